"""A group under `open-signup` with erased hosts, and a Python agent with idempotency keys.

| host | state in the recording |
|--|--|
| ada | has keys for a stored message, a refused one, a batch, and a message in her outbox |
| bob | erased at both stations |
| cyd | erased at north while south was stopped, so south has its retained message and one that waits for it |
| dee | only revoked, so its retained message stays |
"""

from __future__ import annotations

import json
from typing import Any

from tests.compat.deployment import Deployment, wait
from tests.compat.relocation import start_relocated
from tests.support.remains import marked, marks_in

STATIONS = ("north", "south")
ENDED = ("bob", "cyd", "dee")
KEYED = {
    "stored": ("send", "backend", b"stored"),
    "refused": ("send", "nobody", b"refused"),
    "batch": ("send_many", "backend", [b"first", b"second"]),
    "queued": ("send", "backend", b"queued"),
}
"""Ada's call for each idempotency key."""


def hosts_that_are(group: Deployment, station: str, state: str) -> list[str]:
    """Return the names of the hosts that are `revoked` or `erased` at a station."""
    return sorted(host["name"] for host in group.query(f"hosts list {station}") if host[state])


def _send(group: Deployment, key: str) -> list[dict[str, Any]]:
    return group.call("receipts_of", "ada", *KEYED[key], idempotency_key=key)


def interrupt(group: Deployment) -> None:
    """Bring a new group into the recorded state."""
    group.create_group("backend", "ada", *ENDED)
    group.admin("host-groups add north backend backend")
    group.admin(f"host-groups add north phones ada {' '.join(ENDED)}")
    group.admin("config apply north open-signup")
    for host in ENDED:
        group.admin(f"topics add north from-{host} --send @phones")
    group.admin("config sync north")
    group.attach("backend", "north")
    for host in ENDED:
        group.attach(host, "south")
        group.call("submit", host, "broadcast", marked(f"from {host}"), topic=f"from-{host}", retain=True)
        group.call("invoke", host, "close")
        group.call("submit", "backend", "send", host, marked(f"for {host}"))
    group.call("invoke", "backend", "close")

    group.attach("ada", "north")
    sent = {key: _send(group, key) for key in ("stored", "refused", "batch")}
    wait(lambda: group.call("unstored", "ada") == ["refused"], "ada's outbox is empty")
    group.call("invoke", "ada", "suspend")
    sent["queued"] = _send(group, "queued")
    group.call("invoke", "ada", "close")
    (group.home / "receipts.json").write_text(json.dumps(sent))

    group.admin("hosts revoke north dee")
    group.admin("hosts erase north bob")
    wait(lambda: "from bob" not in marks_in(*(group.home / name for name in STATIONS)), "bob's body is gone")
    group.stop("south")
    group.admin("hosts erase north cyd")
    group.stop("north")


def check(group: Deployment) -> None:
    """Start the recorded group, and check that its keys, its profile and its erasures hold."""
    assert {"from cyd", "for cyd"} <= marks_in(group.home / "south")
    start_relocated(group)
    group.attach("backend", "south")
    _check_keys(group)
    _check_profile(group)
    _check_erasures(group)


def _check_keys(group: Deployment) -> None:
    group.attach("ada", "north")
    wait(lambda: group.call("unstored", "ada") == ["refused"], "ada's outbox is empty")
    for key, receipts in json.loads((group.home / "receipts.json").read_text()).items():
        outcome = {"repeated": True, "state": "refused" if key == "refused" else "stored"}
        assert _send(group, key) == [receipt | outcome for receipt in receipts], key
    group.call("submit", "ada", "send", "backend", b"end", idempotency_key="new")
    bodies = (b"stored", b"first", b"second", b"queued")
    assert group.receive_until("backend", b"end") == [("mail", "ada", body) for body in bodies]


def _check_profile(group: Deployment) -> None:
    group.call("submit", "ada", "broadcast", b"hello", expect="refused")
    group.call("submit", "ada", "subscribe", "from-dee", expect="refused")
    assert group.admin("config get south settings/sender-rate").split()[0] == "20"


def _check_erasures(group: Deployment) -> None:
    wait(lambda: "cyd" in hosts_that_are(group, "south", "erased"), "south has erased cyd")
    for station in STATIONS:
        assert hosts_that_are(group, station, "erased") == ["bob", "cyd"]
        assert hosts_that_are(group, station, "revoked") == list(ENDED)
    for host in ENDED:
        assert group.run(f"mss-station hosts enrol south {host} --out again.toml")[0] == 2
        group.call("submit", "backend", "send", host, b"hello?", expect="refused")
        group.call("open", host)
        wait(lambda host=host: group.call("status", host)["key_refused"], f"the key of {host} is refused")
        group.call("invoke", host, "close")
    directories = [group.home / station for station in STATIONS]
    wait(lambda: marks_in(*directories) == {"from dee"}, "only dee's retained message is left")
    for host in ENDED:
        group.call("submit", "backend", "subscribe", f"from-{host}")
    group.call("submit", "ada", "send", "backend", b"end")
    messages = [event for event in group.receive_until("backend", b"end") if event[0] != "subscribed"]
    assert messages == [("retained", "from-dee", "dee", marked("from dee"))]
