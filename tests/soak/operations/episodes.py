"""The episodes. In each, a station catches up over slow links, and nobody waits for it."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext

from examples.support.cluster import Station
from roamcast.mss_station.testing import wait_for
from roamcast.mss_station.testing.waiting import poll
from tests.soak.faults import partitioned
from tests.soak.operations import workload
from tests.soak.operations.fleet import BACKENDS
from tests.soak.operations.group import PATIENCE_S, count_entries, is_ready
from tests.soak.operations.history import Readiness
from tests.soak.operations.scenario import ABSENCES, Episode
from tests.soak.operations.stage import Stage
from tests.support.incoming_links import hold, reconnect, throttle
from tests.support.passing_days import MONTH, SETTINGS, query, wait_deleted, wait_without_trace

SLEEPERS = 8
FORGOTTEN = 1_200
"""Enough hosts for several steps of deletion."""
VISIT_S = 1.0
HOLD_S = 5.0
PART_S = 30.0


def play(stage: Stage, episode: Episode) -> None:
    (_return if episode.cause in ABSENCES else _join)(stage, episode)
    stage.fleet.wake_all()
    if stage.rng.random() < 0.5:
        stage.operator.sync(stage.group.members)


def _return(stage: Stage, episode: Episode) -> None:
    group, rng = stage.group, stage.rng
    station = rng.choice(group.members)
    others = group.peers_of(station)
    stage.fleet.put_to_sleep(rng.sample(stage.fleet.phones, SLEEPERS), station)
    with _absent(stage, station, episode.cause):
        newcomers = workload.sign_up_burst(stage, others)
        workload.move_permissions(stage, rng.choice(others))
        workload.close_vault(stage, others)
        workload.withdraw(stage, others)
        stage.operator.sync(others)
        workload.write_to(stage, newcomers)
        throttle(group, station, rng.uniform(0.05, 0.2), bits_per_s=800_000)
    stage.show(f"{station.id} is back")
    if episode.cause in ("stop", "kill"):
        stage.meanwhile(_watch_readiness, stage, station, {*stage.crowd, *newcomers}, False)
    if episode.inherits:
        stage.meanwhile(_retire, stage, rng.choice(group.members), rng.choice(others), station)
    with stage.repeating(workload.visits(stage, station, newcomers), VISIT_S):
        workload.besiege(stage, station, newcomers)
        _upset(stage, station, episode.upset)
        stage.finish_steps()
    _wait_for_retirements(stage)
    for name in newcomers:
        stage.fleet.open(rng.choice(group.members), name, [workload.ALERTS])
    throttle(group, station)


@contextmanager
def _absent(stage: Stage, station: Station, cause: str) -> Iterator[None]:
    group = stage.group
    stage.show(f"{cause} of {station.id}")
    if cause in ("stop", "kill"):
        with group.down(station, cleanly=cause == "stop"):
            yield
        return
    with stage.history.isolation():
        with partitioned(group, station, silent=cause == "silence"):
            yield
            group.wait_linked(station, False)
        group.wait_linked(station)


def _join(stage: Stage, episode: Episode) -> None:
    group, fleet, rng = stage.group, stage.fleet, stage.rng
    old, sponsor = rng.choice(group.members), rng.choice(group.members)
    sleepers = rng.sample(fleet.phones, SLEEPERS)
    fleet.put_to_sleep(sleepers, old)
    new = stage.operator.join(sponsor)
    throttle(group, new, rng.uniform(0.03, 0.12))
    new.start()
    stage.show(f"{new.id} has joined at {sponsor.id}")
    stage.meanwhile(_watch_readiness, stage, new, set(stage.crowd), True)
    if episode.cause == "replace":
        stage.meanwhile(_retire, stage, sponsor, old, new)
    with stage.repeating(workload.visits(stage, new, sleepers[:2]), VISIT_S):
        workload.besiege(stage, new, sleepers[:2])
        _upset(stage, new, episode.upset)
        stage.finish_steps()
    _wait_for_retirements(stage)
    throttle(group, new)
    if len(group.members) < 3:  # a host that knew only the former stations could be stranded
        fleet.refresh_credentials([*BACKENDS, *fleet.phones], new)


def forget(stage: Stage) -> None:
    """Let two months pass under traffic, and kill a station while the erased hosts are being deleted."""
    group, operator, rng = stage.group, stage.operator, stage.rng
    operator.configure(rng.choice(group.members), "away-max", SETTINGS["away-max"])
    operator.erase(rng.choice(group.members), rng.choice(stage.fleet.phones), *stage.take_from_crowd(FORGOTTEN))
    operator.sync(group.members)
    erased = [name for name, account in stage.history.accounts.items() if account.erasure]
    victim = rng.choice(group.members)
    group.calendar.advance(MONTH, group.members)
    operator.configure(victim, "clock-settle", SETTINGS["clock-settle"])  # until now, the jump has held up forgetting
    deleted = "SELECT key FROM lan_entry WHERE key GLOB 'hosts/*' AND value IS NULL"
    wait_for(lambda: query(victim, deleted), "the first deletions", PATIENCE_S)
    stage.show(f"killing {victim.id}")
    with stage.history.isolation() if len(group.members) < 3 else nullcontext():
        group.kill_and_start(victim)
        group.wait_linked(victim)
    wait_deleted(group.members, erased)
    group.calendar.advance(MONTH, group.members)
    wait_without_trace(group.members, erased)
    for name in erased:
        stage.history.accounts[name].is_forgotten = True
    stage.show(f"{len(erased):,} hosts are forgotten")


def _retire(stage: Stage, at: Station, station: Station, successor: Station) -> None:
    stage.operator.retire(at, station, successor)
    stage.show(f"{at.id} has accepted that {station.id} retires in favour of {successor.id}")


def _wait_for_retirements(stage: Stage) -> None:
    for station in stage.group.leaving.intersection(stage.group.members):
        stage.group.wait_retired(station)
        stage.show(f"{station.id} has exited")


def _watch_readiness(stage: Stage, station: Station, due: set[str], is_new: bool) -> None:
    """Wait until a station is ready, and record which of the hosts `due` it lacks then."""
    start = stage.history.now()
    wait_for(lambda: is_ready(station), f"{station.id} to be ready", PATIENCE_S)
    span = stage.history.since(start)
    stage.show(f"{station.id} is ready")
    lacking = sorted(due.difference(stage.operator.host_numbers(station)))
    stage.history.readiness.append(Readiness(station.id, span, is_new, lacking))


def _wait_for_a_part(stage: Stage, station: Station) -> None:
    """Wait until a station has a random share of the entries that it lacks, or for `PART_S` at most."""
    own, most = count_entries(station), max(map(count_entries, stage.group.members))
    target = own + stage.rng.uniform(0.2, 0.8) * (most - own)
    poll(lambda: count_entries(station) >= target, PART_S, pause_s_max=0.3)


def _upset(stage: Stage, station: Station, upset: str) -> None:
    """Let a transfer run for a while, and then interrupt it."""
    group, history = stage.group, stage.history
    _wait_for_a_part(stage, station)
    if upset == "hold":
        stage.show(f"holding the data to {station.id}")
        with history.isolation():
            hold(group, station)
            time.sleep(HOLD_S)
            reconnect(group, station)
            group.wait_linked(station)
    elif upset != "none":
        peers = group.peers_of(station)
        one_peer = stage.rng.sample(peers, min(1, len(peers)))
        victims = {"kill": [station], "kill-peer": one_peer, "kill-all": [station, *peers]}[upset]
        stage.show(f"killing {', '.join(victim.id for victim in victims)}")
        with history.isolation() if set(peers) <= set(victims) else nullcontext():
            group.kill_and_start(*victims)
            group.wait_linked(station)
