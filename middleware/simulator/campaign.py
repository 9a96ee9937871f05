"""Many seeds on several processes; results come in the order of the seeds."""

from __future__ import annotations

import multiprocessing
import signal
from collections.abc import Iterator, Mapping
from typing import Any

from roamcast.middleware.simulator.engine.result import Drawn, Result
from roamcast.middleware.simulator.scenarios.clusters.options import draw_clusters
from roamcast.middleware.simulator.scenarios.clusters.run import run_clusters
from roamcast.middleware.simulator.scenarios.lan.options import draw_keys
from roamcast.middleware.simulator.scenarios.lan.run import run_keys
from roamcast.middleware.simulator.scenarios.live.options import draw_live
from roamcast.middleware.simulator.scenarios.live.run import run_live
from roamcast.middleware.simulator.scenarios.networks.options import draw_networks
from roamcast.middleware.simulator.scenarios.networks.run import run_networks
from roamcast.middleware.simulator.scenarios.stations import options as stations
from roamcast.middleware.simulator.scenarios.stations.run import run
from roamcast.middleware.simulator.scenarios.unicast.options import draw_unicast
from roamcast.middleware.simulator.scenarios.unicast.run import run_unicast

LAN = "lan"
"""The LAN update layer alone."""
CMD = "cmd"
"""The causal unicast alone."""
LIVE = "live"
"""Delta-causal messages alone."""
CLUSTERS = "clusters"
"""Composite clusters of stations and gateways alone; all other scenarios are of stations and hosts."""
NETWORKS = "networks"
"""Slow and delayed host links, with default timers."""
SCENARIOS = (*stations.SCENARIOS, LAN, CMD, LIVE, CLUSTERS, NETWORKS)

Job = tuple[str, int, frozenset[str], Mapping[str, Any]]


def draw(scenario: str, seed: int, overrides: Mapping[str, Any]) -> Drawn:
    """The options of a seed. Raises ValueError for an unknown scenario or option."""
    if scenario == CMD:
        return draw_unicast(seed, overrides)
    if scenario == LIVE:
        return draw_live(seed, overrides)
    if scenario == CLUSTERS:
        return draw_clusters(seed, overrides)
    if scenario == NETWORKS:
        return draw_networks(seed, overrides)
    return draw_keys(seed, overrides) if scenario == LAN else stations.draw(scenario, seed, overrides)


def campaign(
    scenario: str,
    seeds: range,
    jobs: int,
    disk_faults: frozenset[str] = frozenset(),
    overrides: Mapping[str, Any] | None = None,
) -> Iterator[Result]:
    """Run `seeds` of `scenario` on `jobs` processes. Closing the iterator ends them."""
    work = [(scenario, seed, disk_faults, dict(overrides or {})) for seed in seeds]
    if jobs <= 1 or len(work) == 1:
        yield from map(_one, work)
        return
    with multiprocessing.get_context("spawn").Pool(jobs, initializer=_ignore_interrupt) as pool:
        yield from pool.imap(_one, work, chunksize=max(1, min(16, len(work) // (4 * jobs))))


def _one(job: Job) -> Result:
    scenario, seed, disk_faults, overrides = job
    if scenario == LAN:
        return run_keys(seed, disk_faults, overrides)
    if scenario == CMD:
        return run_unicast(seed, disk_faults, overrides)
    if scenario == LIVE:
        return run_live(seed, overrides)
    if scenario == CLUSTERS:
        return run_clusters(seed, overrides)
    if scenario == NETWORKS:
        return run_networks(seed, overrides)
    return run(scenario, seed, disk_faults, overrides)


def _ignore_interrupt() -> None:
    """Ctrl-C reaches the parent alone, which ends the workers."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
