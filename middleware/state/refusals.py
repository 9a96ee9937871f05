"""The refusals that a gap hides from their sender.

A sender that has missed REJECTED takes its message for stored, until the refusal arrives in its stream. If the stream
skips the refusal, because the sender has expired, WELCOME lists the message as absent instead. Each station keeps the
numbers of the refusals that it deletes meanwhile. The stations may differ in those that the host already knows of.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace
from heapq import nlargest
from itertools import chain

from roamcast.middleware.model.backlog import BacklogMessage, count_of
from roamcast.middleware.model.host_frames import ABSENT_MAX, STORED_MAX
from roamcast.middleware.model.rows import REFUSAL_KINDS, HostId, Row, numbers_of
from roamcast.middleware.model.writes import Write
from roamcast.middleware.state.host_rules import REFUSED_KEPT
from roamcast.middleware.state.station import StationState


def note_deleted(station: StationState, deleted: Iterable[Row | BacklogMessage]) -> Iterator[Write]:
    """Save the numbers of the refusals among the `deleted` entries that their senders may not have received."""
    registry = station.registry
    numbers: dict[int, set[int]] = {}
    for row in [row for row in deleted if row.kind in REFUSAL_KINDS]:
        if registry.state(row.host).may_lack_gap and station.is_current(HostId(row.host, row.incarnation)):
            numbers.setdefault(row.host, set()).update(numbers_of(row.number, count_of(row)))
    for host, added in numbers.items():
        state = registry.state(host)
        newest = sorted(added.union(state.discarded_refusals))[-ABSENT_MAX:]
        yield registry.put(replace(state, discarded_refusals=tuple(newest)))


def skipped_refusals(station: StationState, host_id: HostId, first_unacked: int) -> set[int]:
    """Return the sequence numbers whose refusals a host may miss if its stream continues from the end of the log.

    Of the numbers below `first_unacked`, which have their receipts, only the newest are included. The agent may have
    heard older refusals and forgotten them, and would then report those messages again.
    """
    if not station.is_current(host_id):
        return set()
    host, incarnation = host_id
    state, table = station.registry.state(host), station.table
    logged = (row for _, row in table.to_host(host, 0))
    if len(state.refused) == REFUSED_KEPT:  # the table has no index of refused SUBs, and the state lacks some
        logged = (row for origin in table.origins for row in origin.rows if row.host == host and row.position)
    kept: Iterable[Row | BacklogMessage] = chain(station.queues.backlog.refusals(-host, ABSENT_MAX), logged)
    refusals = (row for row in kept if row.kind in REFUSAL_KINDS and row.incarnation == incarnation)
    numbers = {number for row in refusals for number in numbers_of(row.number, count_of(row))}
    numbers.update(state.discarded_refusals, state.refused)
    unconfirmed = {number for number in numbers if number >= first_unacked}
    return unconfirmed.union(nlargest(STORED_MAX, numbers - unconfirmed))
