"""Host-to-host latency over one and two stations, compared with bare relays; and handoff times."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path

from benchmarks.rig.child import Child, Json
from benchmarks.rig.figures import lowest_percentiles, percentile, percentiles_ms
from benchmarks.rig.group import RelayGroup, StationGroup, attach, place_hosts
from benchmarks.rig.plan import Plan
from benchmarks.rig.rounds import alternate

RATE = 100.0
"""Messages per second."""

COPIES = {"copies = 1": 1, "copies = 2": 2}
COPIES_RATES = (100.0, 20.0)
"""Messages per second when comparing `copies`: one rate above and one below one message per `claims_tick`."""

BODY_BYTES = 128
HOSTS = 20
"""Lightweight hosts, split evenly between two stations."""

MOVERS = 8
PAUSE_S = 0.05
WARM_UP_S = 0.5
FULL = "FULL"
NORMAL = "NORMAL"
BARE = "bare"
DURABILITY = {FULL: "power", NORMAL: "process"}


def paths(workdir: Path, plan: Plan) -> Json:
    """Measure two stations at durability FULL and NORMAL, and two bare relays, in alternating rounds.

    Returns:
        For each configuration, the lowest p50 and p99 over one and two stations and the commit times, in milliseconds.
    """
    with ExitStack() as stack:
        pairs: dict[str, Pair] = {}
        for name in (FULL, NORMAL, BARE):
            plan.progress(f"latency: starting two stations, {name}")
            where = workdir / f"latency-{name}"
            if name == BARE:
                pairs[name] = Pair(stack, RelayGroup(where, 2, place_hosts(HOSTS, 2)))
            else:
                pairs[name] = Pair(stack, StationGroup(where, 2, place_hosts(HOSTS, 2), durability=DURABILITY[name]))
        return _alternate(pairs, plan, RATE)


def copies(workdir: Path, plan: Plan) -> Json:
    """Measure like `paths` with the setting `copies` at 1 and 2, at durability FULL and each of `COPIES_RATES`."""
    with ExitStack() as stack:
        pairs: dict[str, Pair] = {}
        for name, count in COPIES.items():
            plan.progress(f"latency: starting two stations, {name}")
            group = StationGroup(workdir / f"copies-{count}", 2, place_hosts(HOSTS, 2))
            pairs[name] = Pair(stack, group)
            group.configure("copies", count)
        return {f"{rate:g}": _alternate(pairs, plan, rate) for rate in COPIES_RATES}


class Pair:
    """Two stations or relays with their hosts attached."""

    def __init__(self, stack: ExitStack, group: StationGroup | RelayGroup) -> None:
        stack.callback(group.close)
        self.stations = group.stations if isinstance(group, StationGroup) else []
        self.fleet = attach(stack, group.fleet())


def _alternate(pairs: Mapping[str, Pair], plan: Plan, rate: float) -> Json:
    """Run alternating rounds at `rate` messages per second, and return each pair's best figures."""
    names = ", ".join(pairs)
    plan.progress(f"latency: {names}, warming up")
    for pair in pairs.values():
        _round(pair, WARM_UP_S, rate)
    rounds = alternate(
        pairs,
        plan.repeats,
        lambda name: _round(pairs[name], plan.latency_s, rate),
        lambda which: plan.progress(f"latency: {names}, {which}"),
    )
    return {name: _best(each) for name, each in rounds.items()}


def _round(pair: Pair, seconds: float, rate: float) -> Json:
    for station in pair.stations:
        station.ask("commits")
    result = pair.fleet.ask("round", seconds=seconds, body_bytes=BODY_BYTES, rate=rate, in_flight=50, sample=1)
    return {
        "one": percentiles_ms(result["latencies_us"]["1"]),
        "two": percentiles_ms(result["latencies_us"]["2"]),
        "commits": [station.ask("commits") for station in pair.stations],
    }


def _best(rounds: list[Json]) -> Json:
    """Return the minimum of each percentile, and the commit times of the round with the lowest two-station p50."""
    commits = min(rounds, key=lambda entry: entry["two"]["p50"])["commits"]
    return {**lowest_percentiles(rounds), "commits": commits, "rounds": rounds}


def agents(workdir: Path, plan: Plan) -> Json:
    """Measure real agents with state on disk: latency at both durabilities, and handoffs at FULL."""
    result: Json = {}
    for name in (FULL, NORMAL):
        with ExitStack() as stack:
            plan.progress(f"agents: starting two stations, {name}, and {MOVERS} agents")
            names = [f"agent{i}" for i in range(MOVERS)]
            where = workdir / f"agents-{name}"
            group = StationGroup(where, 2, place_hosts(HOSTS, 2), names, durability=DURABILITY[name])
            stack.callback(group.close)
            child = Child("agents", where, "station.agents")
            stack.callback(child.close)
            at = [group.station_ids[i % 2] for i in range(MOVERS)]
            if name == FULL:
                fleet = attach(stack, group.fleet())
                child.ask("open", files=group.credentials, at=at)
                result["handoff"] = _handoffs(fleet, child, group, plan)
                fleet.close()
            else:
                child.ask("open", files=group.credentials[:4], at=at[:4])
            plan.progress(f"agents: latency, {name}")
            results = child.ask("latency", seconds=plan.latency_s, rate=RATE, body_bytes=BODY_BYTES)
            local, remote = (results["latencies_us"].get(station, []) for station in group.station_ids)
            call = percentiles_ms(results["call_us"])
            result[name] = {"one": percentiles_ms(local), "two": percentiles_ms(remote), "call": call}
    return result


def _handoffs(fleet: Child, agents: Child, group: StationGroup, plan: Plan) -> Json:
    """Move agents back and forth under a load of `RATE` broadcasts per second."""
    plan.progress(f"handoff: {plan.moves} moves under {RATE:.0f} messages per second")
    seconds = plan.moves * (PAUSE_S + 0.05) + 2
    fleet.send("round", seconds=seconds, body_bytes=BODY_BYTES, rate=RATE, in_flight=100)
    durations_ms = agents.ask("moves", count=plan.moves, stations=group.station_ids, pause_s=PAUSE_S)["ms"]
    messages = fleet.answer()["messages"]
    return {
        "moves": len(durations_ms),
        "p50_ms": percentile(durations_ms, 0.5),
        "p99_ms": percentile(durations_ms, 0.99),
        "messages": messages,
        **agents.ask("verdict", count=messages),
    }
