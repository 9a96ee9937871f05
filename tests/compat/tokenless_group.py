"""A group of 0.6.0 with failover off that is shut down with work in progress, and what it must deliver afterwards.

No host has a resume token. The group has `lean-bodies` and uses PUB/SUB, and north's station.toml has `publish-port`.

| host | state in the recording | stations with the body of its large message |
|--|--|--|
| ada | has sent the messages below at north; one more waits in her outbox | |
| bob | away from south, subscribed to `weather` | north and south |
| cyd | away from north; only her state knows that she has acknowledged `finished` | north |
| dee | moving to south: north has handed her over, but south has not received that | north |
| fay | moving to south: north has not received the request | north |
| eve | enrolled at north, never attached | north |

The other stations have header-only entries. North was stopped; south and east were killed and have a write-ahead log.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from examples.support.ports import free_port
from roamcast.mss_station.testing.fault_proxy import FaultInjector
from tests.compat.deployment import Deployment, wait
from tests.compat.interrupted_group import LARGE, begin_handoff, host_record
from tests.compat.relocation import endpoints, set_routes

STATIONS = ("north", "south", "east")
SETTINGS = {"failover": "off", "lean-bodies": "1000", "publish-peers": "1", "spool-grace": "100ms"}
OWN_STATIONS = {"bob": "south", "cyd": "north", "dee": "south", "fay": "south", "eve": "north"}
"""The station that each sleeping host has used or tried last."""


def _backlog(host: str) -> list[tuple[Any, ...]]:
    return [
        ("broadcast", "ada", b"waiting"),
        ("mail", "ada", host.encode() + LARGE),
        ("mail", "ada", b"small"),
        *([("topic", "weather", "ada", b"rain")] if host == "bob" else []),
        ("broadcast", "ada", b"from the outbox"),
    ]


EXPECTED = {host: _backlog(host) for host in OWN_STATIONS}


def interrupt(group: Deployment, faults: FaultInjector) -> None:
    """Bring a new group into the recorded state. Closing the deployment then kills south and east."""
    group.create_group("ada", *OWN_STATIONS, stations=STATIONS, settings=SETTINGS)
    group.stop("north")
    to_south = faults.proxy(endpoints(group.home, "stations")["south"])
    set_routes(group.home / "north", {"south": to_south.endpoint})
    config = group.home / "north/station.toml"
    config.write_text(f"publish-port = {free_port()}\n{config.read_text()}")
    group.start("north")
    _fill_backlogs(group)

    to_south.blackhole()
    begin_handoff(group, "dee")
    wait(lambda: host_record(group, "north", "dee")["moved_to"], "north has handed dee over")
    group.stop("north")
    begin_handoff(group, "fay")


def _fill_backlogs(group: Deployment) -> None:
    for host in ("ada", "cyd", "dee", "fay"):
        group.attach(host, "north", acknowledge="manual")
    group.attach("bob", "south", acknowledge="manual")
    group.call("submit", "bob", "subscribe", "weather")
    group.call("acknowledge_next", "bob")
    group.call("submit", "ada", "send", "cyd", b"finished")
    group.call("acknowledge_offline", "cyd")
    group.call("submit", "bob", "send", "ada", b"bob is at south")
    group.call("acknowledge_next", "ada")
    for host in ("bob", "cyd"):
        group.call("invoke", host, "close")
    for host in ("dee", "fay"):
        group.call("invoke", host, "suspend")

    group.call("submit", "ada", "broadcast", b"waiting")
    for host in OWN_STATIONS:
        group.call("submit", "ada", "send", host, host.encode() + LARGE)
        group.call("submit", "ada", "send", host, b"small")
    group.call("submit", "ada", "broadcast", b"rain", topic="weather")
    group.call("invoke", "ada", "suspend")
    group.call("invoke", "ada", "broadcast", b"from the outbox")
    group.call("invoke", "ada", "close")
    for station in STATIONS:
        wait(lambda station=station: group.query(f"status {station}")["backlog"]["bytes"], f"{station} has a backlog")
    group.admin("config set north settings/attach-burst 21")  # confirmed only when all before it is committed
    group.admin("config sync north")


def wake(agents: Deployment, places: Mapping[str, str], sender_at: str = "north") -> dict[str, Any]:
    """Attach sleeping hosts at these stations of the running group, and return what each receives."""
    agents.open_at("ada", sender_at)
    agents.call("submit", "ada", "broadcast", b"end")
    received = {}
    for host, station in places.items():
        agents.open_at(host, station)
        received[host] = agents.receive_until(host, b"end")
    for host in ("ada", *places):
        agents.call("invoke", host, "close")
    return received
