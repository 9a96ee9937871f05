"""The switch from store format 4, in which only a host's custody record had its position and subscriptions.

At its first start, a station gives every known host a *provisional* state. Its floor is what the station had already
collected, and it counts as subscribed to everything, so nothing is dropped that some record still needs. The station
with the host's record then publishes the record's base, subscriptions and sequence number.

During an unfinished handoff two stations have a record, and only the host knows which one counts. Such a record is
published when a HELLO names it. A migrated spool stays a single copy until the host has read it.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from dataclasses import replace

from roamcast.middleware.model.host_state import EndedSub, HostProgress, HostState, LastNumber, Stage
from roamcast.middleware.model.rows import SUBSCRIPTION_KINDS, HostId, MessageId, enrolling_slot, merged
from roamcast.middleware.model.writes import Legacy
from roamcast.middleware.state.host_rules import after_change
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.station import StationState

_SUB = struct.Struct(">QIQ")
"""(topic, slot, n) in the extension 'subs'."""
_ENDED = struct.Struct(">IQ?B")
"""(slot, n, confirmed, length of the topic's name that follows) in the extension 'dead'. (0, 0) ends all."""


def _ended_subs(data: bytes) -> Iterator[tuple[MessageId, bool, str]]:
    at = 0
    while at + _ENDED.size <= len(data):
        slot, n, confirmed, size = _ENDED.unpack_from(data, at)
        at += _ENDED.size + size
        yield (slot, n), confirmed, data[at - size : at].decode(errors="replace")


class Migration:
    """The migration of one station's hosts and records."""

    def __init__(self, station: StationState) -> None:
        self.station = station
        self._published: set[Record] = set()
        """The records whose PROGRESS entry has been written and may not be delivered yet."""

    def start(self) -> None:
        """Give the hosts without a replicated state a provisional one, atomically."""
        station = self.station
        table = station.table
        floor = tuple(table.vector("floor"))
        states = {
            host: HostState(host, floor, Stage.PROVISIONAL, home=enrolling_slot(host), since=station.wall)
            for host in station.hosts
            if host not in station.registry.states
        }
        if not states:
            return
        for position in range(table.first_logged, table.last_position + 1):
            row = table.row_at(position)
            is_change = row is not None and row.kind in SUBSCRIPTION_KINDS and row.host in states
            if row is not None and is_change and station.is_current(HostId(row.host, row.incarnation)):
                states[row.host] = after_change(states[row.host], row)
        for host, state in states.items():
            entry = station.hosts[host]
            if entry.collected:
                states[host] = replace(state, numbers=(LastNumber(entry.incarnation, entry.collected[-1][1]),))
        station.persist(*map(station.registry.put, states.values()))

    def is_published(self, record: Record) -> bool:
        """Return whether the host's state includes the record that a HELLO has named. If not, try to publish it."""
        station = self.station
        if not self._awaits_publication(record):
            return True
        if (update := self.update(record, named=True)) is not None:
            station.publish([update])
        return False

    def _awaits_publication(self, record: Record) -> bool:
        station = self.station
        host = record.host_id.number
        if record.legacy is None or record.join:
            return False
        past = merged(record.stream.base, record.stream.past)
        if not station.has_delivered(past) or host not in station.registry.states:
            return True
        if station.registry.state(host).stage is not Stage.PROVISIONAL:
            return False
        # The entry that binds the incarnation may still be on its way to its position.
        return station.is_current(record.host_id) or any(row.host == host for row in station.table.waiting())

    def update(self, record: Record, *, named: bool = False) -> HostProgress | None:
        """Return the progress that publishes a migrated record; None if that is unnecessary or impossible for now.

        Args:
            named: Whether a HELLO has named the record, which proves that it is the one that counts.
        """
        station = self.station
        legacy = record.legacy
        if legacy is None or not (named or legacy.sole) or record in self._published or not station.may_write:
            return None
        past = merged(record.stream.base, record.stream.past)
        is_ready = station.has_delivered(past) and record.host_id.number in station.registry.states
        if not is_ready or not station.is_current(record.host_id) or not self._awaits_publication(record):
            return None
        self._published.add(record)
        state = station.registry.state(record.host_id.number)
        subs = _SUB.iter_unpack(dict(legacy.extensions).get("subs", b""))
        cursor = record.stream.base_cursor + record.stream.shift if record.session_confirmed else -(1 << 62)
        ends = list(self._ends(state, legacy))
        return HostProgress(
            *record.host_id,
            floor=station.view.void(record.stream.base),
            epoch=record.last_epoch if record.confirmed else 0,
            cursor=cursor,
            ephemeral=record.ephemeral,
            stage=Stage.SPOOLED if record.spool else Stage.COMPLETE,
            ended=tuple(end for end in ends if end.n),
            life=state.life + 1 if legacy.expired and not named and not state.has_expired else 0,
            all_ended=(record.session_epoch, -1) if any(not end.n for end in ends) else (),
            migrated=(legacy.last_number, *(number for sub in subs for number in sub)),
        )

    def _ends(self, state: HostState, legacy: Legacy) -> Iterator[EndedSub]:
        """Yield the record's ended subscriptions that must be removed from the log or reported to the host."""
        station = self.station
        changes = {(change.slot, change.n): change for change in state.changes}
        for index, (sub, confirmed, name) in enumerate(_ended_subs(dict(legacy.extensions).get("dead", b""))):
            if (change := changes.get(sub)) is not None:
                yield EndedSub(change.topic, change.number, *sub, name, confirmed)
            elif not confirmed:
                yield EndedSub(station.topics.number(name, station.numbers) or -1 - index, -1, *sub, name)
