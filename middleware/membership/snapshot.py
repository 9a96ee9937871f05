"""The snapshot with which a joining station starts (docs/internals/membership.md).

The joining station requests its sponsor's store in parts: log entries with their positions, hosts, then retained
messages. The last part has the stream counters and the view of the same instant as its entries.

The sponsor keeps no state for the transfer. Once the joining station is a member, nothing that it needs is dropped, so
any part can be built again after a crash on either side.
"""

from __future__ import annotations

from dataclasses import replace

from roamcast.middleware.model.effects import Halt, Renew, SendPeer
from roamcast.middleware.model.rows import Row, SpoolItem
from roamcast.middleware.model.settings import MIB, SECOND
from roamcast.middleware.model.station_frames import Claims, Snapshot, SnapshotReq
from roamcast.middleware.model.writes import (
    DropSnapshot,
    HostEntry,
    LastValue,
    PutHost,
    PutItems,
    PutLast,
    PutRow,
    PutStreams,
    PutView,
    Write,
)
from roamcast.middleware.state.station import StationState

PART_BYTES = MIB
"""The approximate size limit of a part."""
PART_ROWS = 4_000
PART_HOSTS = 4_000
"""The limit on the hosts, and on the retained messages, in one part."""
ROW_BYTES = 100
"""An upper bound of the encoded size of a log entry, without payload and vector timestamp."""
STAMP_BYTES = 12
"""An upper bound of the encoded size of one component of a vector timestamp."""
HOST_BYTES = 600
"""An upper bound of the encoded size of a `HostEntry`."""
RETRY = SECOND


class Sponsor:
    """The sending side of a snapshot."""

    def __init__(self, station: StationState) -> None:
        self.station = station

    def receive(self, sender: int, request: SnapshotReq) -> None:
        """Send the next part: entries after `request.after`, then hosts and retained messages as space allows."""
        station = self.station
        table = station.table
        if station.view.sponsor:
            return
        rows: list[tuple[int, Row]] = []
        size = 0
        for position in range(max(request.after + 1, table.first_logged), table.last_position + 1):
            row = table.row_at(position)
            if row is None:
                continue
            if rows and (len(rows) >= PART_ROWS or size + row.held > PART_BYTES):
                break
            rows.append((position, row))
            size += row.held + ROW_BYTES + STAMP_BYTES * len(row.stamp)
        reached = rows[-1][0] if rows else table.last_position
        complete = reached >= table.last_position
        hosts: list[HostEntry] = []
        if complete:
            for number in sorted(number for number in station.hosts if number > request.host):
                if size > PART_BYTES or len(hosts) >= PART_HOSTS:
                    complete = False
                    break
                hosts.append(station.hosts[number])
                size += HOST_BYTES
        values: list[tuple[LastValue, SpoolItem]] = []
        for value, kept in station.retained.all(request.topic) if complete else ():
            if size > PART_BYTES or len(values) >= PART_HOSTS:
                complete = False
                break
            values.append((value, kept))
            size += kept.size + HOST_BYTES
        counters = [(k, table.origins[k].delivered, table.origins[k].floor) for k in station.fifo.origins]
        view = replace(station.view, serving=False, retiring=0, handing_over=False)
        station.out.append(
            SendPeer(
                sender,
                Snapshot(
                    request.after,
                    request.host,
                    request.topic,
                    tuple(rows),
                    tuple(hosts),
                    tuple(values),
                    complete,
                    tuple(counters),
                    table.last_position,
                    station.hlc,
                    view,
                ),
            )
        )


class JoiningStation:
    """The receiving side of a snapshot. After the last part, `Renew` makes the driver rebuild the core."""

    def __init__(self, station: StationState, after: int, rows: int) -> None:
        """Resume after position `after`, with `rows` entries stored before a restart."""
        self.station = station
        self.rows = rows
        """The number of log entries received so far."""
        self.ended: set[int] = set()
        """The slots of the stations that the configuration shows as removed."""
        self._due = 0
        self._after = after
        self._host = max(station.hosts, default=0)
        self._topic = 0

    def next_deadline(self) -> int:
        """Return the monotonic time at which `run_timers` must run."""
        return self._due

    def run_timers(self) -> None:
        """Request the next part if that is due, from another station if the sponsor has been removed."""
        station = self.station
        if station.view.sponsor in self.ended:
            others = [slot for _, slot, _, _ in station.stations if slot not in (station.own, *self.ended)]
            if others:
                self._switch_sponsor(others[0])
        if station.now >= self._due:
            self._due = station.now + RETRY
            station.out.append(SendPeer(station.view.sponsor, SnapshotReq(self._after, self._host, self._topic)))

    def _switch_sponsor(self, sponsor: int) -> None:
        """Discard the partial snapshot and start again with a new sponsor."""
        station = self.station
        self._after = self._host = self._topic = self.rows = 0
        self._due = station.now
        station.view = replace(station.view, sponsor=sponsor)
        station.persist(DropSnapshot(), PutView(station.view))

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
        if (part.after, part.host, part.topic) != (self._after, self._host, self._topic):
            return  # a late duplicate
        writes: list[Write] = [PutRow(row, position) for position, row in part.rows]
        writes += [PutHost(entry) for entry in part.hosts]
        self.rows += len(part.rows)
        self._after = max([self._after, *(position for position, _ in part.rows)])
        self._host = max([self._host, *(entry.number for entry in part.hosts)])
        self._topic = max([self._topic, *(value.topic for value, _ in part.values)])
        for value, kept in part.values:
            writes += [PutLast(value), *([PutItems((kept,))] if kept.size else [])]
        if part.complete:
            streams = tuple((k, delivered, delivered, floor) for k, delivered, floor in part.streams if k != own)
            writes += [PutStreams(streams, part.last_position, part.hlc), PutView(replace(part.view, sponsor=0))]
        station.persist(*writes)
        self._due = station.now
        if part.complete:
            station.out.append(Renew())
