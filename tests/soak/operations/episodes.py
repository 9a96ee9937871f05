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
from tests.soak.operations.context import Context
from tests.soak.operations.fleet import BACKENDS
from tests.soak.operations.group import PATIENCE_S, count_entries, is_ready
from tests.soak.operations.history import Readiness
from tests.soak.operations.scenario import ABSENCES, Episode
from tests.support.incoming_links import hold, reconnect, throttle
from tests.support.passing_days import MONTH, SETTINGS, query, wait_deleted, wait_without_trace

SLEEPERS = 8
FORGOTTEN = 1_200
"""Enough hosts for several steps of deletion."""
VISIT_S = 1.0
HOLD_S = 5.0
PART_S = 30.0


def play(context: Context, episode: Episode) -> None:
    (_return if episode.cause in ABSENCES else _join)(context, episode)
    context.fleet.wake_all()
    if context.rng.random() < 0.5:
        context.operator.sync(context.group.members)


def _return(context: Context, episode: Episode) -> None:
    group, rng = context.group, context.rng
    station = rng.choice(group.members)
    others = group.peers_of(station)
    context.fleet.put_to_sleep(rng.sample(context.fleet.phones, SLEEPERS), station)
    with _absent(context, station, episode.cause):
        new_hosts = workload.sign_up_burst(context, others)
        workload.move_permissions(context, rng.choice(others))
        workload.close_vault(context, others)
        workload.withdraw(context, others)
        context.operator.sync(others)
        workload.write_to(context, new_hosts)
        throttle(group, station, rng.uniform(0.05, 0.2), bits_per_s=800_000)
    context.show(f"{station.id} is back")
    if episode.cause in ("stop", "kill"):
        context.in_background(_watch_readiness, context, station, {*context.crowd, *new_hosts}, False)
    if episode.succeeds_a_peer:
        context.in_background(_retire, context, rng.choice(group.members), rng.choice(others), station)
    with context.repeating(workload.visits(context, station, new_hosts), VISIT_S):
        workload.send_mixed_requests(context, station, new_hosts)
        _interrupt(context, station, episode.interruption)
        context.finish_steps()
    _wait_for_retirements(context)
    for name in new_hosts:
        context.fleet.open(rng.choice(group.members), name, [workload.ALERTS])
    throttle(group, station)


@contextmanager
def _absent(context: Context, station: Station, cause: str) -> Iterator[None]:
    group = context.group
    context.show(f"{cause} of {station.id}")
    if cause in ("stop", "kill"):
        with group.down(station, cleanly=cause == "stop"):
            yield
        return
    with context.history.isolation():
        with partitioned(group, station, silent=cause == "silence"):
            yield
            group.wait_linked(station, False)
        group.wait_linked(station)


def _join(context: Context, episode: Episode) -> None:
    group, fleet, rng = context.group, context.fleet, context.rng
    old, sponsor = rng.choice(group.members), rng.choice(group.members)
    sleepers = rng.sample(fleet.phones, SLEEPERS)
    fleet.put_to_sleep(sleepers, old)
    new = context.operator.join(sponsor)
    throttle(group, new, rng.uniform(0.03, 0.12))
    new.start()
    context.show(f"{new.id} has joined at {sponsor.id}")
    context.in_background(_watch_readiness, context, new, set(context.crowd), True)
    if episode.cause == "replace":
        context.in_background(_retire, context, sponsor, old, new)
    with context.repeating(workload.visits(context, new, sleepers[:2]), VISIT_S):
        workload.send_mixed_requests(context, new, sleepers[:2])
        _interrupt(context, new, episode.interruption)
        context.finish_steps()
    _wait_for_retirements(context)
    throttle(group, new)
    if len(group.members) < 3:  # a host that knew only the former stations could be stranded
        fleet.refresh_credentials([*BACKENDS, *fleet.phones], new)


def forget(context: Context) -> None:
    """Let two months pass under traffic, and kill a station while the erased hosts are being deleted."""
    group, operator, rng = context.group, context.operator, context.rng
    operator.configure(rng.choice(group.members), "away-max", SETTINGS["away-max"])
    operator.erase(rng.choice(group.members), rng.choice(context.fleet.phones), *context.take_from_crowd(FORGOTTEN))
    operator.sync(group.members)
    erased = [name for name, account in context.history.accounts.items() if account.erasure]
    victim = rng.choice(group.members)
    group.calendar.advance(MONTH, group.members)
    operator.configure(victim, "clock-settle", SETTINGS["clock-settle"])  # the clock's jump has paused the deletions
    deleted = "SELECT key FROM lan_entry WHERE key GLOB 'hosts/*' AND value IS NULL"
    wait_for(lambda: query(victim, deleted), "the first deletions", PATIENCE_S)
    context.show(f"killing {victim.id}")
    with context.history.isolation() if len(group.members) < 3 else nullcontext():
        group.kill_and_start(victim)
        group.wait_linked(victim)
    wait_deleted(group.members, erased)
    group.calendar.advance(MONTH, group.members)
    wait_without_trace(group.members, erased)
    for name in erased:
        context.history.accounts[name].is_forgotten = True
    context.show(f"{len(erased):,} hosts are forgotten")


def _retire(context: Context, at: Station, station: Station, successor: Station) -> None:
    context.operator.retire(at, station, successor)
    context.show(f"{at.id} has accepted that {station.id} retires in favour of {successor.id}")


def _wait_for_retirements(context: Context) -> None:
    for station in context.group.leaving.intersection(context.group.members):
        context.group.wait_retired(station)
        context.show(f"{station.id} has exited")


def _watch_readiness(context: Context, station: Station, due: set[str], is_new: bool) -> None:
    """Wait until a station is ready, and record which of the hosts `due` it lacks then."""
    start = context.history.now()
    wait_for(lambda: is_ready(station), f"{station.id} to be ready", PATIENCE_S)
    span = context.history.since(start)
    context.show(f"{station.id} is ready")
    lacking = sorted(due.difference(context.operator.host_numbers(station)))
    context.history.readiness.append(Readiness(station.id, span, is_new, lacking))


def _wait_partly_configured(context: Context, station: Station) -> None:
    """Wait until a station has a random share of the entries that it lacks, or for `PART_S` at most."""
    own, most = count_entries(station), max(map(count_entries, context.group.members))
    target = own + context.rng.uniform(0.2, 0.8) * (most - own)
    poll(lambda: count_entries(station) >= target, PART_S, pause_s_max=0.3)


def _interrupt(context: Context, station: Station, interruption: str) -> None:
    """Let a transfer run for a while, and then interrupt it."""
    group, history = context.group, context.history
    _wait_partly_configured(context, station)
    if interruption == "hold":
        context.show(f"holding the data to {station.id}")
        with history.isolation():
            hold(group, station)
            time.sleep(HOLD_S)
            reconnect(group, station)
            group.wait_linked(station)
    elif interruption != "none":
        peers = group.peers_of(station)
        one_peer = context.rng.sample(peers, min(1, len(peers)))
        victims = {"kill": [station], "kill-peer": one_peer, "kill-all": [station, *peers]}[interruption]
        context.show(f"killing {', '.join(victim.id for victim in victims)}")
        with history.isolation() if set(peers) <= set(victims) else nullcontext():
            group.kill_and_start(*victims)
            group.wait_linked(station)
