"""A group with what store format 6 added: messages with lifetimes, and devices that inherit a floor.

Ada has sent `first` to `fourth` to three hosts. The device of each had acknowledged `first`, and was then replaced.

| host | acknowledged by the new device | stored `own_floor` |
|--|--|--|
| bob | nothing | `[0]`, because the whole floor is inherited |
| cyd | `second` | omitted, because the device has reached the whole floor itself |
| dee | `second`, while the old device acknowledged `third` at the other station | a vector below the floor |

Messages with lifetimes wait for eve, and in ada's outbox. The short lifetimes end before the group is resumed.
"""

from __future__ import annotations

import json
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from roamcast.mss_station.testing.fault_proxy import FaultInjector
from tests.compat.deployment import FAILOVER, Deployment, wait
from tests.compat.releases import RECORDED_AT
from tests.compat.relocation import endpoints, set_routes, start_relocated

STATIONS = ("north", "south")
REPLACED = ("bob", "cyd", "dee")
BODIES = (b"first", b"second", b"third", b"fourth")
SHORT_S = 3_600
LONG_S = 300 * 86_400
FLOOR, OWN_FLOOR = 1, 21
"""Positions in a stored host state."""


def interrupt(group: Deployment, faults: FaultInjector) -> None:
    """Bring a new group into the recorded state."""
    group.create_group(*REPLACED, "ada", "eve", settings=FAILOVER)
    group.admin("config set north settings/spool-grace 100ms")
    group.stop(*STATIONS)
    proxies = {station: faults.proxy(endpoint) for station, endpoint in endpoints(group.home, "stations").items()}
    for station, peer in (STATIONS, reversed(STATIONS)):
        set_routes(group.home / station, {peer: proxies[peer].endpoint})
    group.start(*STATIONS)
    group.attach("ada", "north")
    for host in REPLACED:
        group.attach(host, "south", acknowledge="manual", state=f"{host}.old")
    for body in BODIES:
        for host in REPLACED:
            group.call("submit", "ada", "send", host, body)
    for host in REPLACED:
        _acknowledge(group, host, "north")

    group.call("invoke", "dee", "resume")
    group.move("dee", "south")
    for proxy in proxies.values():
        proxy.refuse()
        proxy.cut()
    assert group.call("receive", "dee")[-1] == b"second"
    _acknowledge(group, "dee", "south")
    for host in ("cyd", "dee"):
        group.attach(f"{host}:new", "north", acknowledge="manual")
        assert group.call("receive", f"{host}:new") == ("StateLost",)
        _acknowledge(group, f"{host}:new", "north")
    for proxy in proxies.values():
        proxy.heal()
    wait(lambda: len(_own_floor(group, "dee")) > 1, "north knows what dee's old device has acknowledged")

    _send_with_lifetimes(group)
    group.attach("bob:new", "north", acknowledge="manual")
    wait(lambda: _own_floor(group, "bob"), "bob's new device has joined")
    group.kill("north")
    assert [len(_own_floor(group, host)) for host in REPLACED] == [1, 0, 3]


def _select(station: Path, query: str) -> list:
    with closing(sqlite3.connect(f"file:{station}/station.db?mode=ro", uri=True)) as store:
        return store.execute(f"SELECT {query}").fetchall()


def stored_states(station: Path) -> dict[str, bytes]:
    """Return the encoded states of the replaced hosts, which were the first to be enrolled."""
    states = _select(station, "content FROM host_state ORDER BY number")
    return {host: content for host, (content,) in zip(REPLACED, states, strict=False)}


def _stored(group: Deployment, station: str, host: str) -> list:
    return json.loads(stored_states(group.home / station)[host])


def _own_floor(group: Deployment, host: str) -> list[int]:
    return next(iter(_stored(group, "north", host)[OWN_FLOOR:]), [])


def _acknowledge(group: Deployment, device: str, station: str) -> None:
    """Acknowledge the next message and detach. Wait until `station` has a floor that covers the message."""
    [(slot, n)] = group.call("acknowledge_next", device, "id")
    group.call("invoke", device, "suspend")
    host = device.partition(":")[0]
    wait(lambda: _stored(group, station, host)[FLOOR][slot : slot + 1] >= [n], f"{station} has the floor of {device}")


def _send_with_lifetimes(group: Deployment) -> None:
    def send(method: str, place: bytes) -> None:
        group.call(method, "ada", "send", "eve", b"short, " + place, ttl=SHORT_S)
        group.call(method, "ada", "send", "eve", b"long, " + place, ttl=LONG_S)

    group.move("ada", "north")
    send("submit", b"backlog")
    group.call("submit", "ada", "broadcast", b"short, retained", topic="weather", retain=True, ttl=SHORT_S)
    wait(
        lambda: len(_select(group.home / "north", "id FROM backlog WHERE expires")) >= 2,
        "the messages are in the backlog",
    )
    group.stop("south")  # from now on, north must keep its entries in the log
    send("submit", b"log")
    group.call("invoke", "ada", "suspend")
    group.call("invoke", "ada", "send", "eve", b"long, outbox", ttl=LONG_S)
    group.call("invoke", "ada", "close")


def check(group: Deployment) -> None:
    """Resume the recorded group on the next day, and check what its hosts receive."""
    start_relocated(group)
    for host in ("ada", "eve", *REPLACED):
        group.attach(host, "north")
    group.call("submit", "ada", "broadcast", b"end")
    received = {host: [event[-1] for event in group.receive_until(host, b"end")] for host in REPLACED}
    assert received == {
        "bob": ["StateLost", b"second", b"third", b"fourth"],
        "cyd": [b"third", b"fourth"],
        "dee": [b"fourth"],
    }, received

    # Within the boot of the recording, the agent counts a lifetime by the monotonic clock, which is not shifted.
    for body, slack_s in {b"long, backlog": SHORT_S, b"long, log": SHORT_S, b"long, outbox": LONG_S}.items():
        event = group.call("next_fields", "eve", "body", "expires_at")
        assert event == (body, pytest.approx(RECORDED_AT.timestamp() + LONG_S, abs=slack_s)), event
    assert group.receive_until("eve", b"end") == []
    group.call("submit", "eve", "subscribe", "weather")
    group.call("submit", "eve", "send", "eve", b"end")
    assert group.receive_until("eve", b"end") == [("subscribed", "weather")]

    for host in ("ada", "eve", *REPLACED):
        group.call("invoke", host, "close")
    group.stop(*STATIONS)
    group.audit(*STATIONS)
