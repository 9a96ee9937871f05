"""The snapshot with which a joining station starts (docs/internals/membership.md).

The joining station requests its sponsor's store in parts: delivered entries, which become its backlog, then hosts, then
retained messages. Each of the three is sent in the order of the log position at which it last changed, so whatever
changes during the transfer is sent again. The last part completes all three at one instant, and has that instant's
stream counters and view.

The sponsor stores nothing for the transfer, so any part can be built again after a crash on either side.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from itertools import islice

from roamcast.middleware.membership.change_order import ChangeOrder
from roamcast.middleware.model.backlog import NOBODY, audience_of
from roamcast.middleware.model.effects import Halt, Renew, SendPeer
from roamcast.middleware.model.host_state import HostState, pack_state
from roamcast.middleware.model.rows import Row, SpoolItem, Vector
from roamcast.middleware.model.settings import MIB, SECOND
from roamcast.middleware.model.station_frames import Claims, Snapshot, SnapshotReq
from roamcast.middleware.model.timeline import Run
from roamcast.middleware.model.writes import (
    UNREVIEWED,
    HostEntry,
    LastValue,
    PutDuplicate,
    PutHost,
    PutHostState,
    PutItems,
    PutLast,
    PutSettled,
    PutStreams,
    PutUnexplained,
    PutView,
    Write,
)
from roamcast.middleware.state.station import StationState

PART_BYTES = MIB
"""The approximate size limit of a part."""
PART_ROWS = 1_000
PART_HOSTS = 1_000
"""The limit on the hosts, and on the retained messages, in one part."""
ROW_BYTES = 100
"""An upper bound of the encoded size of a log entry, without payload and vector timestamp."""
STAMP_BYTES = 12
"""An upper bound of the encoded size of one component of a vector."""
HOST_BYTES = 600
"""An upper bound of the encoded size of a `HostEntry`."""
RETRY = SECOND


class Sponsor:
    """The sending side of a snapshot."""

    def __init__(self, station: StationState) -> None:
        self.station = station
        self._hosts = ChangeOrder(
            lambda: station.hosts | station.registry.states, lambda host: station.registry.changed_at.get(host, 0)
        )
        self._values = ChangeOrder(station.retained.topics, station.retained.position)

    def receive(self, sender: int, request: SnapshotReq) -> None:
        """Send the next part: entries after `request.after`, then hosts and retained messages as space allows."""
        station = self.station
        if station.view.sponsor:
            return
        part = _Part(station, request)
        complete = part.add_rows() and part.add_hosts(self._hosts) and part.add_values(self._values)
        reached = part.following.after
        snapshot = Snapshot(
            request=request,
            following=part.following,
            rows=tuple(part.rows),
            duplicates=tuple(
                duplicate for duplicate in station.duplicates if request.after < duplicate.position <= reached
            ),
            hosts=tuple(part.hosts),
            host_states=tuple(part.host_states),
            values=tuple(part.values),
            complete=complete,
            delivered=station.vector(),
            settled=tuple(station.table.vector("settled")),
            last_position=station.table.last_position,
            hlc=station.hlc,
            view=replace(station.view, serving=False, retiring=0, handing_over=False),
            runs=tuple(
                Run(slot, id, after)
                for slot, stream in enumerate(station.table.origins if complete else ())
                for after, id in station.table.timeline.starts(slot, stream.settled, stream.delivered)
            ),
        )
        station.out.append(SendPeer(sender, snapshot))


class _Part:
    """The contents of one part. Each `add_` method returns whether everything of its kind has fitted."""

    def __init__(self, station: StationState, request: SnapshotReq) -> None:
        self._station = station
        self._size = 0
        self.following = request
        self.rows: list[tuple[int, int, Vector, Row]] = []
        self.hosts: list[HostEntry] = []
        self.host_states: list[HostState] = []
        self.values: list[tuple[LastValue, SpoolItem]] = []

    def _delivered(self, after: int) -> Iterator[tuple[int, int, Vector, Row]]:
        station = self._station
        table = station.table
        for position, row, audience, cut, *_ in station.queues.backlog.following(after, PART_ROWS + 1):
            if position < table.first_logged:
                yield position, audience, cut, table.with_payload(row)
        for position in range(max(after + 1, table.first_logged), table.last_position + 1):
            if (logged := table.row_at(position)) is not None:
                audience = NOBODY if station.duplicates.is_hidden(logged) else audience_of(logged)
                yield position, audience, table.vector_at(position), logged

    def add_rows(self) -> bool:
        for position, audience, cut, row in islice(self._delivered(self.following.after), PART_ROWS + 1):
            if self.rows and (len(self.rows) >= PART_ROWS or self._size + row.held > PART_BYTES):
                return False
            self.rows.append((position, audience, cut, row))
            self._size += row.held + ROW_BYTES + STAMP_BYTES * (len(row.stamp) + len(cut))
            self.following = replace(self.following, after=position)
        self.following = replace(self.following, after=self._station.table.last_position)
        return True

    def add_hosts(self, order: ChangeOrder) -> bool:
        station = self._station
        registry = station.registry
        for version in order.after(self.following.host):
            if self._size > PART_BYTES or max(len(self.hosts), len(self.host_states)) >= PART_HOSTS:
                return False
            entry = station.hosts.get(version[1])
            state = registry.states.get(version[1])
            if version[1] in station.topics.closed:
                state = replace(registry.state(version[1]), was_closed=True)
            if entry is not None:
                self.hosts.append(entry)
            if state is not None:
                for incarnation in () if entry is None else (*entry.replaced, entry.incarnation):
                    state = registry.with_number(state, incarnation)
                self.host_states.append(state)
                self._size += len(pack_state(state))
            self._size += HOST_BYTES
            self.following = replace(self.following, host=version)
        return True

    def add_values(self, order: ChangeOrder) -> bool:
        for _, topic in order.after((self.following.value + 1, 0)):
            if self._size > PART_BYTES or len(self.values) >= PART_HOSTS:
                return False
            value, kept = self._station.retained.with_payload(topic)
            self.values.append((value, kept))
            self._size += kept.size + HOST_BYTES
            self.following = replace(self.following, value=value.position)
        return True


class JoiningStation:
    """The receiving side of a snapshot. After the last part, `Renew` makes the driver rebuild the core."""

    def __init__(self, station: StationState, is_outdated: bool) -> None:
        """Resume after the entries stored before a restart. `is_outdated` means that they have store format 4."""
        self.station = station
        self.rows = station.queues.entries
        """The number of log entries received so far."""
        self.ended: set[int] = set()
        """The slots of the stations that the configuration shows as removed."""
        self._due = 0
        self._is_complete = False
        self._request = SnapshotReq(max((queue.last_position for queue in station.queues.queues.values()), default=0))
        if is_outdated:
            self._switch_sponsor(station.view.sponsor)

    def next_deadline(self) -> int:
        """Return the monotonic time at which `run_timers` must run."""
        return self._due

    def run_timers(self) -> None:
        """Request the next part if that is due, from another station if the sponsor has been removed."""
        station = self.station
        if self._is_complete:  # the driver may keep this core while it logs the snapshot, which must not change
            self._due = station.now + RETRY
            return
        if station.view.sponsor in self.ended:
            others = [slot for _, slot, _, _ in station.stations if slot not in (station.own, *self.ended)]
            if others:
                self._switch_sponsor(others[0])
        if station.now >= self._due:
            self._due = station.now + RETRY
            station.out.append(SendPeer(station.view.sponsor, self._request))

    def _switch_sponsor(self, sponsor: int) -> None:
        """Discard the partial snapshot and start again with a new sponsor."""
        station = self.station
        self._request = SnapshotReq(0)
        self.rows = 0
        self._due = station.now
        station.view = replace(station.view, sponsor=sponsor)
        station.persist(station.queues.clear(), PutView(station.view))

    def receive_claims(self, claims: Claims) -> None:
        """Halt if the sponsor's view lacks this station, as when its first sponsor was lost before announcing it."""
        view = claims.view
        own = self.station.own
        if view is not None and (own not in view.members or own in view.closed):
            text = "this station is not a member and has never served hosts: join again, in a new directory"
            self.station.out.append(Halt(text))

    def receive(self, sender: int, part: Snapshot) -> None:
        """Store one part atomically. The last part completes the store and ends the join."""
        station = self.station
        own = station.own
        if sender != station.view.sponsor or own not in part.view.members:
            return
        if part.request != self._request or self._is_complete:
            return  # a late duplicate
        self._request = part.following
        self._is_complete = part.complete
        self.rows += sum(row.count for *_, row in part.rows)
        writes: list[Write] = [station.queues.append(part.rows)] if part.rows else []
        writes += [*map(PutDuplicate, part.duplicates), *map(PutHost, part.hosts), *map(PutHostState, part.host_states)]
        for value, kept in part.values:
            writes += [PutLast(value), *([PutItems((kept,))] if kept.size else [])]
        if part.complete:
            streams = tuple((slot, n, n, n) for slot, n in enumerate(part.delivered) if n)
            writes += [PutStreams(streams, part.last_position, part.hlc), PutSettled(part.settled), *part.runs]
            writes += [PutUnexplained(UNREVIEWED), PutView(replace(part.view, sponsor=0))]
        station.persist(*writes)
        self._due = station.now
        if part.complete:
            station.out.append(Renew())
