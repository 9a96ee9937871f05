"""Direct messages per CPU second by number of stations.

Hosts are spread evenly, do not move, and send 2 KiB to random hosts, so all but 1 / stations of the messages cross
stations. All stations send at the same rate. Groups of up to sixteen stations run in one process (core_world.py); the
smaller ones also run as processes, with sockets, CURVE and the delivery log.
"""

from __future__ import annotations

from contextlib import ExitStack
from pathlib import Path
from random import Random

from benchmarks.rig.child import Child, Json
from benchmarks.rig.core_world import CoreWorld
from benchmarks.rig.figures import difference
from benchmarks.rig.group import StationGroup, attach, place_hosts
from benchmarks.rig.plan import Plan
from roamcast.middleware.model.topics import Topics

BODY_BYTES = 2_048

HOSTS_EACH = 8
PER_TICK = 8
"""Messages that each station accepts from its hosts per tick."""

TICKS = 40
IN_PROCESSES = (2, 4)
MAILS = 1_500
WARM_UP = 200


def measure(workdir: Path, plan: Plan) -> Json:
    """Measure in one process and with station processes."""
    return {
        "cores": [_cores(workdir, stations, plan) for stations in plan.topic_stations],
        "processes": [
            _processes(workdir, stations, plan) for stations in IN_PROCESSES if stations in plan.topic_stations
        ],
    }


def _cores(workdir: Path, stations: int, plan: Plan) -> Json:
    """Return the best in-process round."""
    plan.progress(f"direct messages: {stations} stations in one process")
    rounds = [cores(workdir / f"mail-{stations}-{i}", stations) for i in range(plan.repeats)]
    return {"stations": stations, **min(rounds, key=lambda entry: entry["us_per_mail"])}


def cores(workdir: Path, stations: int, ticks: int = TICKS) -> Json:
    """Run one round. Return the mean CPU time per station and the bytes between stations, both per message."""
    rng = Random(stations)
    body = bytes(BODY_BYTES)
    with CoreWorld(workdir, stations) as world:
        world.set_topics(Topics())
        for slot in world.slots:
            world.enrol([f"h{slot:02d}-{i:02d}" for i in range(HOSTS_EACH)], slot)
        world.attach(world.hosts, lambda i: i // HOSTS_EACH + 1)
        world.collect()
        delivered = [host.delivered for host in world.hosts]
        world.reset()
        for _ in range(ticks):
            for i in range(PER_TICK):
                for slot in world.slots:
                    host = world.hosts[(slot - 1) * HOSTS_EACH + i % HOSTS_EACH]
                    host.send(body, rng.choice(world.hosts).name)
            world.turn()
        world.settle()
        mails = ticks * PER_TICK * stations
        arrived = sum(host.delivered for host in world.hosts) - sum(delivered)
        if arrived != mails:
            raise RuntimeError(f"only {arrived} of {mails} direct messages were delivered")
        cpu = sum(station.cpu_s for station in world.stations.values())
        return {**_rates(cpu, mails, stations), "bytes": _bytes(world) / mails}


def _bytes(world: CoreWorld) -> int:
    return sum(size for station in world.stations.values() for kind, size in station.sent.items() if kind != "rows")


def _rates(cpu_s: float, mails: int, stations: int) -> Json:
    """Convert the CPU seconds of all stations together into per-message costs and rates."""
    station_cpu_s = cpu_s / stations
    return {
        "us_per_mail": 1e6 * station_cpu_s / mails,
        "group_rate": mails / station_cpu_s,
        "own_rate": mails / stations / station_cpu_s,
    }


def _processes(workdir: Path, stations: int, plan: Plan) -> Json:
    """Return the best round with station processes."""
    plan.progress(f"direct messages: {stations} stations as processes")
    with ExitStack() as stack:
        group = StationGroup(workdir / f"mails-{stations}", stations, place_hosts(HOSTS_EACH * stations, stations))
        stack.callback(group.close)
        group.wait_linked()
        fleet = attach(stack, group.fleet())
        _round(group, fleet, WARM_UP)
        rounds = [_round(group, fleet, MAILS) for _ in range(plan.repeats)]
        return {"stations": stations, **min(rounds, key=lambda entry: entry["us_per_mail"])}


def _round(group: StationGroup, fleet: Child, count: int) -> Json:
    for station in group.stations:
        station.ask("peer_frames")
    before = group.usage()
    hosts = HOSTS_EACH * len(group.stations)
    publishers = Random(count).sample(range(hosts), hosts)
    result = fleet.ask(
        "round",
        seconds=60.0,
        body_bytes=BODY_BYTES,
        rate=0.0,
        in_flight=PER_TICK * len(group.stations) * 4,
        count=count,
        mail=True,
        publishers=publishers,
    )
    used = [difference(after, entry) for after, entry in zip(group.usage(), before, strict=True)]
    sent = [station.ask("peer_frames") for station in group.stations]
    mails = result["messages"]
    return {
        **_rates(sum(entry["cpu_s"] for entry in used), mails, len(group.stations)),
        "mails_per_tick": mails / max(1, max(entry["counters"]["commits"] for entry in used)),
        "encoded": sum(size for kinds in sent for _, size in kinds.values()) / mails,
    }
