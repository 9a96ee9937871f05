"""The faults of one station that last until the other two have passed a trial."""

from __future__ import annotations

from collections.abc import Sequence
from concurrent.futures import Future
from contextlib import ExitStack

from examples.support.cluster import Station
from examples.support.link_profiles import LinkProfile
from roamcast.mss_station.testing import wait_for
from roamcast.mss_station.testing.waiting import poll
from tests.soak.faults import partitioned
from tests.soak.operations.context import Context
from tests.soak.operations.fleet import BACKENDS
from tests.soak.operations.group import PATIENCE_S, Group, count_entries, is_ready, summary
from tests.soak.operations.scenario import Fault
from tests.soak.operations.trials import MEASURED_S, STALL_S, trial
from tests.soak.operations.workload import ROOM
from tests.soak.small.group import expect
from tests.support.incoming_links import reconnect
from tests.support.machine_faults import narrow_links, shift_clock, slow_disk

VISITORS = 3
"""The phones that are attached at a station when its fault begins."""
TTL_S = 600


def play(context: Context, fault: Fault) -> None:
    group, fleet = context.group, context.fleet
    station = context.rng.choice(group.members)
    context.show(f"-- {fault} at {station.id}")
    for member in group.members:
        fleet.refresh_credentials([*BACKENDS, *fleet.phones], member)
    visitors = context.rng.sample([name for name in fleet.phones if name not in context.history.groups[ROOM]], VISITORS)
    _wait_in_step(context)
    with fleet.avoiding(station, visitors):
        own_change = PLAYS[fault.kind](context, fault, station, visitors)
        context.show(f"healing {station.id}")
        heal(group, station)
    context.finish_steps()
    if own_change is not None:
        own_change.result()
    _wait_in_step(context)


def heal(group: Group, station: Station) -> None:
    slow_disk(station, 0)
    shift_clock(station, 0)
    narrow_links(group, station)
    reconnect(group, station)


def _wait_in_step(context: Context) -> None:
    def lagging() -> list[str]:
        states = {station.id: summary(station).get("catch_up", {}) for station in context.group.members}
        return [f"{id}: {state}" for id, state in states.items() if state.get("behind") or state.get("incomplete")]

    context.group.wait_all_ready()
    context.operator.sync(context.group.members)
    expect(lagging, "the stations are in step", PATIENCE_S)


# Each of the following returns the faulty station's own change, if it has one. That may outlast the fault.


def _none(context: Context, fault: Fault, station: Station, visitors: Sequence[str]) -> None:
    with trial(context, str(fault), station):
        pass


def _slow(context: Context, fault: Fault, station: Station, visitors: Sequence[str]) -> Future:
    with trial(context, str(fault), station, visitors, _spanning_syncs(fault)):
        slow_disk(station, fault.size)
        return _begin_enrolment(context, station)


def _slow_return(context: Context, fault: Fault, station: Station, visitors: Sequence[str]) -> None:
    """The station has opened its store before its disk gets slow, since until then it would only seem dead."""
    group = context.group
    with ExitStack() as apart:
        apart.enter_context(context.history.isolation())
        with group.down(station, cleanly=True):
            apart.enter_context(partitioned(group, station, silent=False))
            _begin_bulk_change(context, context.rng.choice(group.peers_of(station)), 1_000).result()
        before = count_entries(station)
        narrow_links(group, station, round_trip_s=0.1)
        with trial(context, str(fault), station, visitors, _spanning_syncs(fault)):
            apart.close()
            wait_for(lambda: count_entries(station) > before, f"{station.id} to begin catching up")
            slow_disk(station, fault.size)
            narrow_links(group, station)


def _spanning_syncs(fault: Fault) -> float:
    return MEASURED_S + min(5 * fault.size, 12)


def _narrow(context: Context, fault: Fault, station: Station, visitors: Sequence[str]) -> Future:
    with trial(context, str(fault), station, visitors, 2 * MEASURED_S):
        narrow_links(context.group, station, round_trip_s=0.3, bits_per_s=round(1_000 * fault.size))
        return _begin_enrolment(context, station)


def _backlog(context: Context, fault: Fault, station: Station, visitors: Sequence[str]) -> None:
    """The station's marks to one peer queue for a minute behind the entries that it relays from the other.

    The link has a long round trip, because a low rate would also make the station miss heartbeats now and then.
    """
    group = context.group
    writer, other = context.rng.sample(group.peers_of(station), 2)
    with trial(context, str(fault), station, visitors):
        for proxy in group.links.select(station.id, other.id):
            proxy.shape(LinkProfile(round_trip_s=1.2))
        _begin_bulk_change(context, writer, 5_000).result()


def _clock(context: Context, fault: Fault, station: Station, visitors: Sequence[str]) -> None:
    with trial(context, str(fault), station) as record:
        shift_clock(station, fault.size)
        record.stayed_ready = not poll(lambda: not is_ready(station), STALL_S)
        for name, backend in zip(visitors, BACKENDS, strict=True):
            for sender, recipient in ((name, backend), (backend, name)):
                with context.fleet.device(sender) as device:
                    device.send(to=recipient, ttl=TTL_S)


def _bulk(context: Context, fault: Fault, station: Station, visitors: Sequence[str]) -> Future:
    """The round trip makes the change outlast the patience of a sign-up, however fast the machine is."""
    with trial(context, str(fault), station):
        narrow_links(context.group, station, round_trip_s=0.6)
        return _run_a_part(context, station, 4_000, share=0.02)


def _down(context: Context, fault: Fault, station: Station, visitors: Sequence[str]) -> Future | None:
    group, rng, change = context.group, context.rng, None
    with ExitStack() as outage:
        with trial(context, str(fault), station):
            if fault.kind.startswith("bulk"):
                narrow_links(group, station, round_trip_s=0.2)
                change = _run_a_part(context, station, 1_500, share=rng.uniform(0.05, 0.4))
            outage.enter_context(group.down(station, cleanly=fault.kind.endswith("stop")))
        survivors = group.peers_of(station)
        context.show("restarting the survivors")
        with context.history.isolation():
            for survivor in survivors:
                with group.down(survivor, cleanly=rng.random() < 0.5):
                    pass
                wait_for(lambda: all(map(is_ready, survivors)), "the survivors to be ready", PATIENCE_S)
        with trial(context, f"{fault}, after restarts", station):
            pass
        narrow_links(group, station)
    return change


def _begin_enrolment(context: Context, station: Station) -> Future:
    return context.pool.submit(context.operator.enrol, station, f"patient-{len(context.history.trials)}")


def _begin_bulk_change(context: Context, station: Station, count: int) -> Future:
    names, group = [f"member-{number}" for number in range(count)], f"bulk-{len(context.history.trials)}-{count}"
    return context.pool.submit(context.operator.add_many_members, station, group, names)


def _run_a_part(context: Context, station: Station, count: int, share: float) -> Future:
    """Begin a bulk change, and wait until a peer has that share of it."""
    peer = context.rng.choice(context.group.peers_of(station))
    target = count_entries(peer) + share * count
    change = _begin_bulk_change(context, station, count)
    wait_for(lambda: count_entries(peer) >= target, "a part of the bulk change", PATIENCE_S)
    return change


PLAYS = {
    "none": _none,
    "slow": _slow,
    "slow-return": _slow_return,
    "narrow": _narrow,
    "backlog": _backlog,
    "clock": _clock,
    "bulk": _bulk,
    **dict.fromkeys(("stop", "kill", "bulk-stop", "bulk-kill"), _down),
}
