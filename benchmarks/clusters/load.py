"""Frames received and CPU time per broadcast and station, in a flat group and in composite clusters.

Groups of 20, 50 and 100 stations run in one process (core_world.py), with the clusters that `mss-station plan`
proposes. Twelve stations also run as processes with sockets and CURVE, flat and in three clusters of four. Each station
has one host.
"""

from __future__ import annotations

from contextlib import ExitStack
from pathlib import Path

from benchmarks.rig.child import Child, Json
from benchmarks.rig.core_world import CoreStation, CoreWorld
from benchmarks.rig.figures import difference
from benchmarks.rig.group import StationGroup, attach, place_hosts
from benchmarks.rig.plan import Plan
from benchmarks.rig.rounds import alternate
from roamcast.middleware.fifo_broadcast.cluster_costs import pairs
from roamcast.middleware.fifo_broadcast.layout import FLAT, Layout
from roamcast.middleware.model.settings import DAY, SECOND
from roamcast.middleware.station.core import StationCore

FLAT_GROUP = "flat"
COMPOSITE = "composite"
BODY = bytes(128)
TURNS_PER_MESSAGE = 20
"""Each station sends one message per this many ticks."""

WARM_UP_TURNS = 10
QUIET_TURNS = 2
"""The rounds of delayed CLAIMS that the last messages cause, a second apart: one for `stored` and one for `stable`."""
SITES = "north: s1 s2 s3 s4 s12 / east: s5 s6 s7 s8 s4 / south: s9 s10 s11 s12 s8"
"""Three clusters of four stations, each extended by a gateway from another cluster."""

GATEWAYS = (4, 8, 12)
PROCESSES = 12
RATE = 60.0
"""Messages per second from all hosts together."""

DATA = "DataBatch"
CLAIMS = "Claims"


def measure(workdir: Path, plan: Plan) -> Json:
    """Measure in one process and with station processes."""
    return {
        "cores": [_cores(workdir, stations, plan) for stations in plan.cluster_stations],
        "processes": _processes(workdir, plan),
    }


def _cores(workdir: Path, stations: int, plan: Plan) -> Json:
    """Return the best in-process round of each layout, by the CPU time of the busiest station."""
    plan.progress(f"clusters: {stations} stations in one process")
    results: Json = {"stations": stations, "clusters": len(pairs(stations).clusters)}
    for name, layout in ((FLAT_GROUP, FLAT), (COMPOSITE, pairs(stations))):
        rounds = [
            cores(workdir / f"clusters-{stations}-{name}-{i}", stations, layout, plan.cluster_turns)
            for i in range(plan.repeats)
        ]
        results[name] = min(rounds, key=lambda entry: float(entry["busiest"]["us"]))
    return results


def cores(workdir: Path, stations: int, layout: Layout, turns: int) -> Json:
    """Run one round, and return the load per message of ordinary stations, gateways and the busiest station."""
    with CoreWorld(workdir, stations, collect_interval=DAY) as world:  # a collection would add entries of its own
        for station in world.stations.values():
            station.tick(lambda core: StationCore.set_layout(core, layout))
        for slot in world.slots:
            world.enrol([f"host{slot}"], slot)
        world.attach(world.hosts, lambda i: i + 1)
        _send(world, 0, WARM_UP_TURNS)
        delivered = sum(host.delivered for host in world.hosts)
        world.reset()
        messages = _send(world, WARM_UP_TURNS, turns)
        if sum(host.delivered for host in world.hosts) - delivered != messages * stations:
            raise RuntimeError(f"some of the {messages} messages did not reach all hosts")
        used = {slot: _core_load(station, messages) for slot, station in world.stations.items()}
        return summary(used, [slot for slot in world.slots if layout.is_gateway(slot)])


def _send(world: CoreWorld, first: int, turns: int) -> int:
    """Send for `turns` ticks, wait until the group is quiet, and return the number of messages."""
    count = 0
    for turn in range(first, first + turns):
        for host in world.hosts[turn % TURNS_PER_MESSAGE :: TURNS_PER_MESSAGE]:
            host.send(BODY)
            count += 1
        world.turn()
    world.settle(30)
    for _ in range(QUIET_TURNS):
        world.now += SECOND
        world.turn()
        world.turn()
    return count


def _core_load(station: CoreStation, messages: int) -> Json:
    result = station.received
    return {DATA: result[DATA] / messages, CLAIMS: result[CLAIMS] / messages, "us": 1e6 * station.cpu_s / messages}


def summary(used: dict[int, Json], gateways: list[int]) -> Json:
    """Return the mean load of ordinary stations and of gateways (None if there are none), and the highest load."""
    plain = [entry for slot, entry in used.items() if slot not in gateways]
    return {
        "station": _mean(plain) if plain else None,
        "gateway": _mean([used[slot] for slot in gateways]) if gateways else None,
        "busiest": max(used.values(), key=lambda entry: float(entry["us"])),
    }


def _mean(loads: list[Json]) -> Json:
    return {name: sum(entry[name] for entry in loads) / len(loads) for name in loads[0]}


def _processes(workdir: Path, plan: Plan) -> Json:
    """Run alternating rounds of both layouts with station processes, and return the best of each."""
    with ExitStack() as stack:
        groups = {}
        for name in (FLAT_GROUP, COMPOSITE):
            plan.progress(f"clusters: {PROCESSES} stations as processes, {name}")
            group = StationGroup(workdir / f"sites-{name}", PROCESSES, place_hosts(PROCESSES, PROCESSES))
            stack.callback(group.close)
            group.wait_linked()
            if name == COMPOSITE:
                group.configure("clusters", SITES)
            fleet = attach(stack, group.fleet())
            groups[name] = group, fleet
            _round(group, fleet, 1.0)
        rounds = alternate(groups, plan.repeats, lambda name: _round(*groups[name], plan.latency_s))
        best = {name: min(result, key=lambda entry: float(entry["busiest"]["us"])) for name, result in rounds.items()}
        return {"stations": PROCESSES, "clusters": SITES.count("/") + 1, **best}


def _round(group: StationGroup, fleet: Child, seconds: float) -> Json:
    for station in group.stations:
        station.ask("received_frames")
    before = group.usage()
    result = fleet.ask(
        "round", seconds=seconds, body_bytes=len(BODY), rate=RATE, in_flight=50, publishers=list(range(PROCESSES))
    )
    used = [difference(after, entry) for after, entry in zip(group.usage(), before, strict=True)]
    frames = [station.ask("received_frames") for station in group.stations]
    messages = result["messages"]
    loads = {
        slot: {
            DATA: incoming.get(DATA, [0])[0] / messages,
            CLAIMS: incoming.get(CLAIMS, [0])[0] / messages,
            "us": 1e6 * entry["cpu_s"] / messages,
        }
        for slot, (entry, incoming) in enumerate(zip(used, frames, strict=True), 1)
    }
    is_split = group.workdir.name.endswith(COMPOSITE)
    return summary(loads, list(GATEWAYS) if is_split else [])
