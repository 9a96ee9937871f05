"""The table of scenarios, and campaigns: many seeds of one scenario, run on several processes."""

from __future__ import annotations

import multiprocessing
import signal
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any

from roamcast.middleware.simulator.engine.result import Result, RunOptions
from roamcast.middleware.simulator.scenarios.clusters.options import draw_clusters
from roamcast.middleware.simulator.scenarios.clusters.run import run_clusters
from roamcast.middleware.simulator.scenarios.lan.options import draw_lan
from roamcast.middleware.simulator.scenarios.lan.run import run_lan
from roamcast.middleware.simulator.scenarios.live.options import draw_live
from roamcast.middleware.simulator.scenarios.live.run import run_live
from roamcast.middleware.simulator.scenarios.networks.options import draw_networks
from roamcast.middleware.simulator.scenarios.networks.run import run_networks
from roamcast.middleware.simulator.scenarios.runner import require_one_of
from roamcast.middleware.simulator.scenarios.stations import options as stations
from roamcast.middleware.simulator.scenarios.stations.rollback import draw_rollback, run_rollback
from roamcast.middleware.simulator.scenarios.stations.run import run
from roamcast.middleware.simulator.scenarios.unicast.options import draw_unicast
from roamcast.middleware.simulator.scenarios.unicast.run import run_unicast


@dataclass(frozen=True, slots=True)
class Scenario:
    """One value of `--scenario`."""

    summary: str
    draw: Callable[[int, Mapping[str, Any]], RunOptions]
    """Function from a seed and overrides to the options."""
    run: Callable[..., Result]
    """Function that runs a seed. It takes the keyword `overrides` and, if the scenario has disks, `disk_faults`."""


def _full_system(name: str, summary: str) -> tuple[str, Scenario]:
    return name, Scenario(summary, partial(stations.draw, name), partial(run, name))


TABLE: dict[str, Scenario] = dict(
    [
        _full_system("mixed", "stations and roaming hosts, with crashes and link faults"),
        _full_system("few", "like mixed, with at most three hosts and many handoffs"),
        _full_system("long", "like mixed, with more messages and more faults"),
        _full_system("group", "stations join, retire and are lost"),
        _full_system("topics", "subscriptions, retained messages, permissions and presence"),
        _full_system("mixed-live", "live messages among durable ones, with clock errors"),
        _full_system("composite", "like group, with clusters and gateways"),
        _full_system("failover", "any of these, with more freezes and partitions, and one station taken out"),
        _full_system("ttl", "like failover, with messages that expire"),
        _full_system("revocations", "like topics, with hosts that are revoked, erased and forgotten"),
        _full_system("upgrade", "any of these, with the hosts without tokens and header-only entries of old stores"),
        _full_system("arrival", "one of the others, with direct messages that ask for arrival reports"),
        ("rollback", Scenario("a station goes back to an earlier state", draw_rollback, run_rollback)),
        ("lan", Scenario("configuration replication alone", draw_lan, run_lan)),
        ("cmd", Scenario("causal unicast (station mail) alone", draw_unicast, run_unicast)),
        ("live", Scenario("delta-causal ordering alone", draw_live, run_live)),
        ("clusters", Scenario("the LOP reference protocol alone", draw_clusters, run_clusters)),
        ("networks", Scenario("slow and delayed host links, with default timers", draw_networks, run_networks)),
    ]
)
SCENARIOS = tuple(TABLE)
"""The names of all scenarios."""


def draw(scenario: str, seed: int, overrides: Mapping[str, Any]) -> RunOptions:
    """Return the options of a seed. Raises ValueError for an unknown scenario or option."""
    require_one_of("scenario", scenario, SCENARIOS)
    return TABLE[scenario].draw(seed, overrides)


def campaign(
    scenario: str,
    seeds: range,
    jobs: int,
    disk_faults: frozenset[str] = frozenset(),
    overrides: Mapping[str, Any] | None = None,
) -> Iterator[Result]:
    """Run `seeds` of `scenario` on `jobs` processes, and yield the results in the order of the seeds.

    Closing the iterator terminates the processes. `disk_faults` are the names of injected disk faults (see
    `parse_disk_faults`); the scenarios `live`, `clusters` and `networks` do not take any.

    Raises:
        ValueError: The scenario or an overridden option is unknown.
    """
    require_one_of("scenario", scenario, SCENARIOS)
    run_seed = partial(TABLE[scenario].run, overrides=dict(overrides or {}))
    if disk_faults:
        run_seed = partial(run_seed, disk_faults=disk_faults)
    if jobs <= 1 or len(seeds) == 1:
        yield from map(run_seed, seeds)
        return
    with multiprocessing.get_context("spawn").Pool(jobs, initializer=_ignore_interrupt) as pool:
        yield from pool.imap(run_seed, seeds, chunksize=max(1, min(16, len(seeds) // (4 * jobs))))


def _ignore_interrupt() -> None:
    """Leave Ctrl-C to the parent process, which terminates the workers."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
