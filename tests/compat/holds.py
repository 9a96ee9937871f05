"""A hold on ada, whose message for office waits in her outbox, and a host that is over `recipient-backlog-max`.

A station times a hold from its own start, so the recorded hold is in force whenever the group is started.
"""

from __future__ import annotations

import json
from collections.abc import Callable

from tests.compat.deployment import Deployment, request, wait
from tests.support.apis import HOLD, write_tokens

STATIONS = ("north", "south")


def api_of_north(group: Deployment) -> Callable[[int], list[str]]:
    """Start an API, and return a function that holds ada for some seconds and returns the warnings."""
    write_tokens(group.home / "tokens")
    port = group.serve("api", "api north --token-file tokens", "--listen")

    def hold(seconds: int) -> list[str]:
        status, text = request(port, "POST", "/v1/holds", json.dumps({"hosts": ["ada"], "seconds": seconds}), HOLD)
        assert status == 200, text
        return json.loads(text)["warnings"]

    return hold


def _wait_until_held(group: Deployment) -> None:
    wait(lambda: "ada slowed by hold" in group.admin("status south"), "the message waits")


def interrupt(group: Deployment) -> None:
    """Start a stopped group that has the host ada, and bring it into the recorded state."""
    group.start(*STATIONS)
    for host in ("office", "swamped"):  # at north, so that south's highest host number stays a forgotten one
        group.admin(f"hosts enrol north {host} --out {host}.toml")
    group.admin("config sync north")
    group.admin("config set south settings/recipient-backlog-max 8KiB")
    group.attach("ada", "south")
    group.call("submit", "ada", "send", "swamped", bytes(10_000))
    api_of_north(group)(300)
    group.admin("config sync north")
    group.call("invoke", "ada", "send", "office", b"held")
    _wait_until_held(group)
    group.call("invoke", "ada", "close")
    group.stop("api", *STATIONS)


def check(group: Deployment) -> None:
    """Check that ada's message waits until the hold is ended, and that the full backlog still counts."""
    for station in STATIONS:
        assert group.query(f"status {station}")["holds"]["hosts"] == ["ada"]
    for host in ("ada", "office"):
        group.attach(host, "south")
    _wait_until_held(group)
    group.call("submit", "office", "send", "office", b"end")
    assert group.receive_until("office", b"end") == []
    api_of_north(group)(0)
    group.call("submit", "ada", "send", "office", b"end")
    assert group.receive_until("office", b"end") == [("mail", "ada", b"held")]
    group.call("submit", "ada", "send", "swamped", b"more", expect="refused")
