"""The core's part of `mss-station status`: plain data, without message bodies or keys."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from itertools import chain, islice, takewhile
from typing import Any

from roamcast.middleware.custody.admission import Admission
from roamcast.middleware.custody.failover import Failover
from roamcast.middleware.custody.latency import DeliveryLatency
from roamcast.middleware.custody.retention import Retention
from roamcast.middleware.delivery.bodies import Bodies
from roamcast.middleware.delivery.places import Places
from roamcast.middleware.live.service import Live
from roamcast.middleware.model.backlog import EVERYBODY, NOBODY
from roamcast.middleware.model.rows import PRESENCE, has_expired
from roamcast.middleware.state.queues import FIRST_PAGE
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.station import StationState
from roamcast.middleware.state.stream import PendingEntry, backlog_size, pending_entries, subs_after
from roamcast.middleware.station.absence import Absence

ISOLATED = "this station is isolated: no peer stores a second copy of its messages"
READ_PER_HOST = FIRST_PAGE
"""The most waiting messages of a host that are read to count them. They take one query for each queue."""


@dataclass(frozen=True, slots=True)
class CoreStatus:
    """Read-only queries on a core. The result of `StationCore.inspect`, valid until the core's next input."""

    station: StationState
    backpressure_reason: str | None
    admission: Admission
    failover: Failover
    places: Places
    bodies: Bodies
    retention: Retention
    live: Live
    latency: DeliveryLatency

    def complete(self) -> dict[str, Any]:
        """Return the totals and the state of all hosts."""
        return {**self.totals(), **self.hosts(self.host_numbers())}

    def waiting_ages(self, wall: int) -> tuple[int, int] | None:
        """Return the ages at `wall` of the oldest message for any host and for an attached one; None until surveyed."""
        survey = self.retention.waiting
        return (survey.oldest_age(wall), survey.attached_age(wall)) if survey.has_surveyed else None

    def streams(self) -> list[dict[str, int]]:
        """Return the counters of each station's stream."""
        return [_stream(self.station, origin) for origin in self.station.fifo.origins]

    def totals(self, wall: int = 0) -> dict[str, Any]:
        """Return the state of streams, garbage collection and live messages. The cost is independent of the hosts.

        Args:
            wall: The present UTC time in microseconds. The last tick of an idle station may be long ago.
        """
        station, failover = self.station, self.failover
        table, fifo = station.table, station.fifo
        return {
            "slot": station.own,
            "position": table.last_position,
            "hlc": station.hlc,
            "uplinks": self.backpressure_reason or (ISOLATED if failover.isolation.is_isolated else "open"),
            "streams": self.streams(),
            "oldest_undelivered": _oldest_undelivered(station),
            "rows": table.rows_total,
            "row_bytes": table.bytes_total,
            "spool_items": len(station.spools),
            "backlog": {"entries": station.queues.entries, "bytes": station.queues.bytes},
            "full_queues": self.retention.full_queues.reports(),
            "failover": {
                "enabled": True,
                "copies": fifo.copies,
                "isolated": failover.isolation.is_isolated,
                "one_copy": failover.pair.has_one_copy,
                "duplicates": len(station.duplicates),
            },
            "lean_rows": table.header_only_total,
            "bodies_awaited": len(self.bodies),
            "collection_held_by": self.retention.slowest_station() if table.rows_total or station.queues.entries else 0,
            "live": dict(sorted(self.live.counts.items())),
            "live_refused": self.live.refusal_reason(wall),
            "peers": [{"slot": slot, "live": fifo.is_live(slot, station.now)} for slot in fifo.peers],
        }

    @property
    def attaching(self) -> int:
        """The number of hosts whose attachment waits, usually for their former station."""
        return len(self.admission.attempts)

    def holders_of(self, topic: str | None) -> list[str]:
        """Return the hosts that hold the full queue of a topic or a wildcard, or that of the broadcasts for None."""
        station = self.station
        queue = EVERYBODY if topic is None else station.topics.number(topic, station.numbers) or NOBODY
        return [station.name_of(host) for host in self.retention.full_queues.hosts_of(queue) if station.is_member(host)]

    def home_of(self, number: int) -> int:
        """Return the slot of the station that is known to have the host's latest session, or else has enrolled it."""
        return self.station.registry.state(number).home

    def keeper_of(self, number: int) -> int:
        """Return the slot of the host's last station, or of that station's successor; 0 if it is lost."""
        return self.station.view.successor_of(self.home_of(number))

    def waiting_for(self, absence: Absence) -> tuple[int, PendingEntry] | None:
        """Return the number of an absent host's messages and the first one; None if it has none.

        The cost does not depend on its backlog on disk. From `READ_PER_HOST` on, the count comes from the sizes of
        queues, and includes messages that have expired.

        Raises:
            StoreNotCommitted: The driver cannot read the backlog.
        """
        station, record, upto = self.station, absence.record, absence.upto
        table, acknowledged = station.table, record.stream.acked_cursor
        spooled = ((each.position, each.item) for each in record.spool if each.position > acknowledged)
        pending = chain(spooled, pending_entries(station, record, acknowledged, with_presence=False))
        first = list(islice(takewhile(lambda each: each[0] <= upto, pending), READ_PER_HOST))
        unexpired = [each for each in first if not has_expired(each[1].expires, station.wall)]
        if len(first) < READ_PER_HOST:
            return (sum(holder.count for _, holder in unexpired), unexpired[0]) if unexpired else None
        if not (unexpired or absence.has_messages()):
            return None
        after = min(upto, max(first[0][0], table.first_logged) - 1)
        topics = (topic for topic in subs_after(station, record, upto) if topic < PRESENCE)
        if table.packed_between(after, upto):  # the indexes count entries
            logged = pending_entries(station, record, after, with_presence=False)
            count = sum(holder.count for _, holder in takewhile(lambda each: each[0] <= upto, logged))
        else:
            count = table.pending_count(record.host_id.number, after, upto)
            count += sum(table.topic_count(topic, after, upto) for topic in topics)
        return backlog_size(station, record)[0] + count, (unexpired or first[-1:])[0]

    def time_of(self, pending: PendingEntry) -> int:
        """Return the UTC time at which a station has accepted a waiting message; 0 if only a spool has it.

        Raises:
            StoreNotCommitted: The driver cannot read the backlog.
        """
        row = self.station.table.find(pending[1].slot, pending[1].n)
        return 0 if row is None else row.hlc

    def host_numbers(self) -> list[int]:
        """Return the numbers of the hosts that have a state, a custody record or an attachment, in ascending order."""
        host_ids = (*self.station.records, *self.admission.attempts)
        return sorted({*self.station.registry.states, *(number for number, _ in host_ids)})

    def hosts(self, numbers: Iterable[int]) -> dict[str, list[Any]]:
        """Return the lists of the status that have an element per host, restricted to the hosts `numbers`.

        Raises:
            StoreNotCommitted: The driver cannot read the backlog.
        """
        station = self.station
        chosen = dict.fromkeys(numbers)
        records = sorted((each for number in chosen for each in station.records_of(number)), key=lambda each: each.key)
        states = station.registry.states
        attempts = sorted(item for item in self.admission.attempts.items() if item[0][0] in chosen)
        return {
            "attached": [station.name_of(record.host_id.number) for record in records if record.channel is not None],
            "records": [_record(station, self.places, record) for record in records],
            "expired_hosts": sorted(
                station.name_of(number)
                for number in chosen
                if number in states and states[number].has_expired and station.is_member(number)
            ),
            "pending": [
                {"host": station.name_of(number), "epoch": at.hello.epoch, "former": at.hello.last, "since": at.since}
                for (number, _), at in attempts
            ],
        }


def _record(station: StationState, places: Places, record: Record) -> dict[str, Any]:
    waiting, waiting_bytes = backlog_size(station, record)
    session = station.session_of(record)
    return {
        "host": station.name_of(record.host_id.number),
        "number": record.host_id.number,
        "state": "open" if record.moved_to is None or record.moved_to[0] == station.own else "moved",
        "epoch": record.highest_epoch,
        "arrived": record.arrival_epoch,
        "attached": record.channel is not None,
        "token": record.tokens,
        "confirmed": record.confirmed,
        "former": record.former or None,
        "moved_to": record.moved_to,
        "join": bool(record.join),
        "acknowledged": record.stream.acked_cursor,
        "sent": record.stream.last_sent if session is None else places.sent_to(session),
        "spooled": waiting,
        "spool_bytes": waiting_bytes,
        "away_since": record.away_since,
    }


def _stream(station: StationState, origin: int) -> dict[str, int]:
    stream = station.table.origins[origin]
    return {
        "origin": origin,
        "stored": stream.stored,
        "delivered": stream.delivered,
        "floor": stream.floor,
        "settled": stream.settled,
        "known": station.fifo.known[origin],
        "stable": station.fifo.stable[origin],
        "rows": len(stream.rows),
        "waiting": stream.stored - stream.delivered,
    }


def _oldest_undelivered(station: StationState) -> dict[str, Any] | None:
    """Return the oldest entry that is blocked at the head of a stream, and the message that it waits for."""
    blocked = []
    for origin, missing in station.causal.blocked().items():
        stream = station.table.origins[origin]
        if (row := stream.get(stream.delivered + 1)) is not None:
            blocked.append((row, missing))
    if not blocked:
        return None
    oldest, missing = min(blocked, key=lambda pair: pair[0].hlc)
    return {"message": oldest.id, "waits_for": missing}
