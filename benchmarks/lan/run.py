"""Cost of the LAN update layer: the recovery of one station, and the propagation of one configuration change.

Recoveries are simulated with the real core and codec (world.py) and compared with sending all entries. Propagation
is both simulated and measured with station processes on loopback.
"""

from __future__ import annotations

import time
from contextlib import ExitStack
from pathlib import Path

from benchmarks.lan.world import DELAY, LanWorld, full_push
from benchmarks.rig.child import Child, Json
from benchmarks.rig.figures import percentile
from benchmarks.rig.group import StationGroup
from benchmarks.rig.plan import Plan
from benchmarks.station import latency
from roamcast.middleware.model.settings import MS
from roamcast.mss_station.config.schema import setting_value

GROUPS = ((5, 1_000), (10, 5_000))
"""(stations, keys) of the simulated recoveries."""

CHANGES = (0, 1, 20)
"""Numbers of keys changed while the recovering station is down."""

PROPAGATION_GROUPS = (3, 10, 30)
"""Group sizes at which propagation is measured."""

DELAY_MS = DELAY / MS
SETTING = "attach-burst"
FIRST_VALUE = 100

PAUSE_S = 0.3
POLL_S = 0.1
PROPAGATION_S_MAX = 20.0


class NotConverged(Exception):
    """Connected stations did not converge to the same configuration."""


def measure(workdir: Path, plan: Plan) -> Json:
    """Measure all recoveries and propagations, and then the latency that the setting `copies` adds."""
    replication = {
        "delay_ms": DELAY_MS,
        "recovery": [results for stations, keys in GROUPS for results in recoveries(stations, keys, plan)],
        "spread": [propagation(workdir, stations, plan) for stations in PROPAGATION_GROUPS],
    }
    return {"lan": replication, "copies": latency.copies(workdir, plan)}


# ---- recovery, simulated ----


def recoveries(stations: int, keys: int, plan: Plan) -> list[Json]:
    """Simulate a recovery for each of `CHANGES`, and compute the cost of sending all entries for comparison."""
    plan.progress(f"lan: recoveries of one of {stations} stations with {keys:,} keys, simulated")
    lan = LanWorld(stations, keys)
    push = full_push(lan.entries.values())
    results = []
    for changes in CHANGES:
        result = lan.recovery(changes)
        if not result["equal"]:
            raise NotConverged(f"{stations} stations, {keys} keys, {changes} changed: no convergence after a recovery")
        results.append({"stations": stations, "keys": keys, "changes": changes, **result, "push": push})
    return results


# ---- propagation of one change ----


def propagation(workdir: Path, stations: int, plan: Plan) -> Json:
    """Time repeated `config set` commands until all stations have the value, and simulate one such change."""
    plan.progress(f"lan: one change to {stations} stations, simulated")
    simulated = LanWorld(stations, 1, len(setting_value(FIRST_VALUE))).change()
    if not simulated["equal"]:
        raise NotConverged(f"{stations} stations: no convergence after one change")
    plan.progress(f"lan: starting {stations} stations")
    with ExitStack() as stack:
        group = StationGroup(workdir / f"lan-{stations}", stations, ())
        stack.callback(group.close)
        group.wait_linked()
        _poll_meters(group.stations)
        _propagate_once(group, 0)
        plan.progress(f"lan: {plan.lan_changes} changes to {stations} stations")
        rounds = [_propagate_once(group, i) for i in range(1, plan.lan_changes + 1)]
    last = [entry["last_ms"] for entry in rounds]
    return {
        "stations": stations,
        "simulated": simulated,
        "changes": len(rounds),
        "first_p50_ms": percentile([entry["first_ms"] for entry in rounds], 0.5),
        "last_p50_ms": percentile(last, 0.5),
        "last_max_ms": max(last),
        "frames": sum(entry["frames"] for entry in rounds) / len(rounds),
        "bytes": sum(entry["bytes"] for entry in rounds) / len(rounds),
        "rounds": rounds,
    }


def _poll_meters(stations: list[Child]) -> list[Json]:
    return [station.ask("lan") for station in stations]


def _propagate_once(group: StationGroup, number: int) -> Json:
    """Make one change. Return the milliseconds until the first and last commit, and the traffic of all stations."""
    value = str(FIRST_VALUE + number)
    name = f"{SETTING} {value}"
    began = time.monotonic_ns()
    group.config_set(f"settings/{SETTING}", value)
    time.sleep(PAUSE_S)  # polling would disturb the measurement
    end = time.monotonic() + PROPAGATION_S_MAX
    frames: list[list[int]] = []
    while True:
        result = _poll_meters(group.stations)
        frames += [counted for entry in result for counted in entry["frames"].values()]
        held = [entry["held_at"][name] for entry in result if name in entry["held_at"]]
        if len(held) == len(group.stations):
            break
        if time.monotonic() > end:
            raise NotConverged(f"{SETTING} = {value} reached only {len(held)} of {len(group.stations)} stations")
        time.sleep(POLL_S)
    return {
        "first_ms": (min(held) - began) / 1e6,
        "last_ms": (max(held) - began) / 1e6,
        "frames": sum(count for count, _ in frames),
        "bytes": sum(size for _, size in frames),
    }
