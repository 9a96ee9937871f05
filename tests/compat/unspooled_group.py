"""A group of 0.1.0 whose absent hosts have their messages in the log and in no spool.

In store format 4, only a host's custody record says which of those entries the host still needs. So a migration that
gets a position or a subscription wrong loses messages here, whereas a spool would hide the fault.

| host | state in the recording |
|--|--|
| ada | has sent the messages below |
| bob | away from north, subscribed to `weather` |
| cyd | subscribed to `weather` and moving to south: north has not received the request |
"""

from __future__ import annotations

from typing import Any

from tests.compat.deployment import Deployment, wait
from tests.compat.interrupted_group import begin_handoff, host_record
from tests.compat.relocation import start_relocated

SUBSCRIBERS = ("bob", "cyd")
EXPECTED = {
    host: [
        ("broadcast", "ada", b"waiting"),
        ("mail", "ada", host.encode()),
        ("topic", "weather", "ada", b"rain"),
        ("topic", "weather", "ada", b"wind"),
    ]
    for host in SUBSCRIBERS
}


def interrupt(group: Deployment) -> None:
    """Bring a new group into the recorded state. Closing the deployment then kills south."""
    group.create_group("ada", *SUBSCRIBERS)
    group.admin("config set north settings/spool-grace 1h")
    group.attach("ada", "north")
    for host in SUBSCRIBERS:
        group.attach(host, "north", acknowledge="manual")
        group.call("submit", host, "subscribe", "weather")
        group.call("acknowledge_next", host)
        group.call("submit", host, "send", "ada", b"subscribed")
        group.call("acknowledge_next", "ada")
    wait(lambda: group.query("status north")["rows"] == 0, "the subscriptions have left the log")
    for host in SUBSCRIBERS:
        group.call("invoke", host, "suspend" if host == "cyd" else "close")
    group.call("submit", "ada", "broadcast", b"waiting")
    for host in SUBSCRIBERS:
        group.call("submit", "ada", "send", host, host.encode())
    group.call("submit", "ada", "broadcast", b"rain", topic="weather")
    group.call("invoke", "ada", "close")
    assert not any(host_record(group, "north", host)["spooled"] for host in SUBSCRIBERS)
    group.stop("north")
    begin_handoff(group, "cyd")


def resume(group: Deployment) -> dict[str, Any]:
    """Start the recorded group and return what each subscriber receives at south, in the form of `EXPECTED`."""
    start_relocated(group)
    group.attach("ada", "north")
    group.call("submit", "ada", "broadcast", b"wind", topic="weather")
    received = {}
    for host in SUBSCRIBERS:
        group.attach(host, "south")
        group.call("submit", "ada", "send", host, b"end")
        received[host] = group.receive_until(host, b"end")
    return received
