"""Two groups in which south has only a part of north's configuration, because both were killed during the transfer.

In the first, south was returning after a stop. Meanwhile north had enrolled dee, revoked cyd, and restricted each of
bob's topics to a new host group that contains bob. For some topic, south has the restriction and lacks the membership.
A station that took this mixture for complete would end the subscription, and delete the message that waits for bob.
A third station, east, has none of these changes.

In the second, south had just joined, and has never caught up.
"""

from __future__ import annotations

import json
from typing import Any

from roamcast.mss_station.testing.fault_proxy import FaultInjector
from tests.compat.accounts import hosts_that_are
from tests.compat.deployment import FAILOVER, Deployment, endpoint_options, wait
from tests.compat.relocation import endpoints, relocate, set_routes

TOPICS = [f"news-{number}" for number in range(12)]
READERS = {f"reader-{number}" for number in range(500)}
"""The members of a host group. They make the transfer take several packets."""
TEMPORARY_ERROR = 3


def _members(group: Deployment, name: str) -> set[str]:
    return set(group.query("host-groups list south").get(name, ()))


def _health(group: Deployment) -> dict[str, Any]:
    return json.loads(group.run("mss-station health south --json")[1])


def _is_incomplete(group: Deployment) -> bool:
    return "config_incomplete" in [problem["kind"] for problem in _health(group)["problems"]]


def _cut_transfer_short(group: Deployment, faults: FaultInjector) -> None:
    group.stop("north")
    for station, peer in (("north", "south"), ("south", "north")):
        proxy = faults.proxy(endpoints(group.home, "stations")[peer])
        proxy.slow(delay_s=0.3)
        set_routes(group.home / station, {peer: proxy.endpoint})
    group.start("north", "south", serving=False)
    wait(lambda: len(_members(group, "readers")) > len(READERS) / 4, "south has a part of the configuration")
    for station in ("south", "north"):
        group.kill(station)
    assert _members(group, "readers") < READERS


def interrupt_return(group: Deployment, faults: FaultInjector) -> None:
    """Bring a new group into the first state."""
    group.create_group("ada", "bob", "cyd", stations=("north", "south", "east"), settings=FAILOVER)
    for topic in TOPICS:
        group.admin(f"topics add north {topic}")
    group.admin("config sync north")
    group.attach("ada", "south")
    group.attach("bob", "south", acknowledge="manual")
    for topic in TOPICS:
        group.call("submit", "bob", "subscribe", topic)
        group.call("acknowledge_next", "bob")
    group.call("invoke", "bob", "close")
    for topic in TOPICS:
        group.call("submit", "ada", "broadcast", b"waiting", topic=topic)
    group.call("invoke", "ada", "close")
    group.stop("south", "east")

    group.admin(f"host-groups add north readers {' '.join(sorted(READERS))}")
    for topic in TOPICS:
        group.admin(f"host-groups add north for-{topic} bob")
        group.admin(f"topics grant north {topic} receive @for-{topic} --only")
    group.admin("hosts enrol north dee --out dee.toml")
    group.admin("hosts revoke north cyd")
    _cut_transfer_short(group, faults)
    listing = group.admin("topics list south --json")
    assert [topic for topic in TOPICS if f'"@for-{topic}"' in listing and not _members(group, f"for-{topic}")]
    group.admin("backup south south.backup")


def check_return(group: Deployment) -> None:
    """Check that south serves beside east without trusting its mixture, and that nothing is lost once north is back."""
    relocate(group.home)
    assert "incomplete" in group.run("mss-station hosts list south")[2]
    group.start("south", "east")
    wait(lambda: _is_incomplete(group), "south reports its incomplete configuration")
    assert group.run("mss-station hosts erase south unknown")[0] == TEMPORARY_ERROR
    for host in ("bob", "ada"):
        group.attach(host, "south")
    group.call("submit", "bob", "send", "ada", b"end")
    assert group.receive_until("ada", b"end") == []

    _check_completion(group)
    for topic in TOPICS:
        group.call("submit", "ada", "broadcast", b"later", topic=topic)
    group.call("submit", "ada", "send", "bob", b"end")
    expected = [("topic", topic, "ada", body) for body in (b"waiting", b"later") for topic in TOPICS]
    assert group.receive_until("bob", b"end") == expected
    group.call("submit", "ada", "send", "dee", b"end")
    group.attach("dee", "north")
    assert group.receive_until("dee", b"end") == []


def interrupt_join(group: Deployment, faults: FaultInjector) -> None:
    """Bring a new group into the second state."""
    group.create_group("ada", "bob", "cyd", stations=("north",), settings=FAILOVER)
    group.admin(f"host-groups add north readers {' '.join(sorted(READERS))}")
    group.admin("hosts revoke north cyd")
    group.attach("ada", "north")
    group.call("submit", "ada", "send", "bob", b"waiting")
    group.call("invoke", "ada", "close")
    group.admin(f"join south {group.query('invite north')['token']} --id south {endpoint_options()}")
    _cut_transfer_short(group, faults)


def check_join(group: Deployment) -> None:
    """Check that south neither serves alone nor gives north up, and that it serves after catching up."""
    relocate(group.home)
    group.start("south", serving=False)
    assert "only complete configuration" in group.run("mss-station stations retire south north --lost")[2]
    assert not _health(group)["ready"]

    _check_completion(group)
    address = endpoints(group.home, "hosts")["south"]
    wait(lambda: address in group.admin("stations list north --json"), "north knows the new address of south")
    wait(lambda: "south" in group.query("status north")["group"]["told_to_hosts"], "north lists south")
    group.admin("hosts refresh north bob.toml")
    group.attach("bob", "south")
    group.call("submit", "bob", "send", "bob", b"end")
    assert group.receive_until("bob", b"end") == [("mail", "ada", b"waiting")]


def _check_completion(group: Deployment) -> None:
    group.start("north")
    wait(lambda: "incomplete" not in group.run("mss-station hosts list south")[2], "south has caught up")
    assert _members(group, "readers") == READERS
    assert hosts_that_are(group, "south", "revoked") == ["cyd"]
    wait(lambda: _health(group)["ready"] and not _is_incomplete(group), "south is healthy")
