"""All that has happened in one history, as plain data that neither the audit nor the simulator is needed to read."""

from __future__ import annotations

import json
import lzma
from collections import defaultdict
from dataclasses import asdict, dataclass
from functools import cached_property
from operator import attrgetter
from pathlib import Path
from types import SimpleNamespace
from typing import Any, NamedTuple

from roamcast.analytics.model.days import DAY
from roamcast.analytics.model.evidence import Segment
from roamcast.analytics.model.ids import NEVER
from roamcast.analytics.model.options import MARGIN
from roamcast.middleware.model.delivery_log import (
    ACK,
    CLOSED,
    ENDED,
    EVENTS,
    EXPIRED,
    GIVEN,
    MEMBER,
    ORDER,
    RESTATED,
    SESSION,
    TOKEN,
    UNACKED,
)
from roamcast.middleware.model.rows import STATION_KINDS, Kind, entry, wildcard_of
from tests.soak.histories.simulation import Client, Entry, Place, Receipt
from tests.unit.analytics import audit_events

SEGMENT_TIME = DAY // 2
SENT_KINDS = set(Kind) - STATION_KINDS - {Kind.REFUSED}


@dataclass(frozen=True)
class Harm:
    """The effect of a planted fault on an application."""

    kind: str
    client: Client
    entry: Entry
    """The message that was skipped, repeated, or overtaken by one of its effects."""
    place: Place
    """The place from which an acknowledgement proves the harm."""


class Gap(NamedTuple):
    """The time for which the audit lacks a station's log: until its next restatement, or until it is declared lost."""

    station: int
    begin: int
    end: int


@dataclass
class File:
    """One segment of a station's log or of a journal."""

    header: dict[str, Any]
    rows: list[audit_events.Row]
    status: str = "closed"
    is_missing: bool = False
    """Whether the audit never gets it."""

    @property
    def station(self) -> int:
        """The slot of its station, or 0 for a journal."""
        return self.header.get("slot", 0)


class Event(SimpleNamespace):
    """The columns of a logged event, with its `wall`, its `station` and its `file`."""

    @property
    def client(self) -> Client:
        return self.host, self.incarnation


@dataclass
class Truth:
    """All that was logged, including what the audit does not get, and all that the applications received."""

    seed: int
    days: list[str]
    files: list[File]
    receipts: list[Receipt]
    harm: Harm | None = None

    def save(self, path: Path) -> None:
        path.write_bytes(lzma.compress(json.dumps(asdict(self)).encode()))

    @classmethod
    def load(cls, path: Path) -> Truth:
        def with_tuples(fields: dict[str, Any]) -> dict[str, Any]:
            return fields | {name: tuple(fields[name]) for name in ("client", "entry", "place")}

        saved = json.loads(lzma.decompress(path.read_bytes()))
        files = [File(**each) for each in saved["files"]]
        receipts = [Receipt(**with_tuples(each)) for each in saved["receipts"]]
        return cls(saved["seed"], saved["days"], files, receipts, saved["harm"] and Harm(**with_tuples(saved["harm"])))

    # ---- logs ----

    @cached_property
    def segments(self) -> list[Segment]:
        """The segment of each file."""
        segments, ends = [], defaultdict(bytes)
        for file in self.files:
            chain = {"prev": ends[file.station]} if file.station else {}
            segments.append(segment := audit_events.segment(file.rows, file.header | chain, file.status))
            if file.station:
                segment.closed, ends[file.station] = file.header["opened"] + SEGMENT_TIME, segment.end
        return segments

    @property
    def uploaded(self) -> list[Segment]:
        """The audit's input."""
        return [segment for segment, file in zip(self.segments, self.files, strict=True) if not file.is_missing]

    @cached_property
    def events(self) -> dict[str, list[Event]]:
        """The events of each kind, by time. Those of a recorded history may lack newer columns."""
        events = defaultdict(list)
        rows = ((*row, file) for file in self.files for row in file.rows)
        for wall, name, values, file in sorted(rows, key=lambda row: row[0]):
            columns = dict(zip(EVENTS[name], values, strict=False))
            events[name].append(Event(wall=wall, station=file.station, file=file, **columns))
        return events

    @cached_property
    def lost(self) -> dict[int, int]:
        """For each lost station, the time at which the last of the others logged its removal."""
        return {each.slot: each.wall for each in self.events[CLOSED] if not each.heir}

    @cached_property
    def gaps(self) -> list[Gap]:
        """The gaps. A history without any has complete logs."""
        gaps = [Gap(station, 0, end) for station, end in self.lost.items() if station not in self.stations]
        for file in (file for file in self.files if file.is_missing):
            begin = file.header["opened"]
            own = (each for each in self.events[RESTATED] if each.station == file.station and not each.file.is_missing)
            repairs = (each.wall for each in own if each.wall > begin)
            gaps.append(Gap(file.station, begin, self.lost.get(file.station) or next(repairs, NEVER)))
        return gaps

    @property
    def stations(self) -> set[int]:
        """The slots of the stations that have logged something."""
        return {file.station for file in self.files} - {0}

    # ---- messages ----

    @cached_property
    def entries(self) -> dict[Entry, Event]:
        """The first `order` event of each entry."""
        return {(each.slot, each.n): each for each in reversed(self.events[ORDER])}

    @cached_property
    def _messages(self) -> dict[Entry, Entry]:
        sent = {entry: (each.client, each.number) for entry, each in self.entries.items() if each.kind in SENT_KINDS}
        lowest = {key: entry for entry, key in sorted(sent.items(), reverse=True)}
        return {entry: lowest[key] for entry, key in sent.items()}

    def message(self, entry: Entry) -> Entry:
        """Return the id of an entry's message. That of a resent message is the lowest of all its entries."""
        return self._messages.get(entry, entry)

    def sent_at(self, entry: Entry) -> int:
        """Return when an entry was accepted. A station that waits for a second copy orders it much later."""
        return min(self.entries[entry].wall, self.entries[entry].hlc)

    # ---- sessions ----

    @cached_property
    def sessions(self) -> dict[tuple[Client, int], Event]:
        """The `session` event of each client and epoch."""
        return {(each.client, each.e): each for each in self.events[SESSION]}

    def overlaps_gap(self, entry: Entry, acknowledged_at: int) -> bool:
        """Return whether a delivery was on its way between the start of a gap and the next restatement after it."""
        sent_at = self.sent_at(entry) if entry in self.entries else 0
        return any(acknowledged_at >= gap.begin - MARGIN and sent_at <= self._restated(gap) for gap in self.gaps)

    def _restated(self, gap: Gap) -> int:
        """Return the time of the next restatement. After a loss, that is the last of the other stations' next ones."""
        later = [each for each in self.events[RESTATED] if each.wall >= gap.end and not each.file.is_missing]
        firsts = {each.station: each.wall for each in reversed(later) if each.wall < later[0].wall + DAY}
        return (max(firsts.values(), default=NEVER) if gap.station in self.lost else gap.end) + 2 * MARGIN

    def is_hidden(self, client: Client, epoch: int) -> bool:
        """Return whether the audit lacks the start of a session."""
        return (client, epoch) not in self.sessions or self.sessions[client, epoch].file.is_missing

    def has_gap_notice(self, client: Client, epoch: int) -> bool:
        return (client, epoch) in self.sessions and bool(self.sessions[client, epoch].gap)

    def reports(self, client: Client, epoch: int) -> list[Event]:
        """Return the events whose `c` is a position of a session: its `ack` events, and the next session's start."""
        reports = [each for each in self.events[ACK] if each.e == epoch]
        reports += [each for each in self.events[SESSION] if each.le == epoch]
        return [each for each in reports if each.client == client]

    def acknowledgement(self, client: Client, place: Place) -> Event | None:
        """Return the first event by which the client has come so far."""
        reports = (each for each in self.reports(client, place[0]) if each.c >= place[1])
        return min(reports, key=lambda each: each.wall, default=None)

    def count_of(self, client: Client, place: Place) -> Event | None:
        """Return the event by which a count covers a place, and the host has come that far.

        For an `unacked` event, that is the later of the event itself and the host's report. No night compares it if it
        follows the day of that report, or if the host has expired in between.
        """
        own = (each for each in self.events[ACK] if (each.client, each.e) == (client, place[0]))
        if ack := next((each for each in own if each.c - getattr(each, "span", 0) < place[1] <= each.c), None):
            return ack
        ends = (each for each in self.events[UNACKED] if (each.client, each.e) == (client, place[0]))
        end = next((each for each in ends if each.c < place[1] <= each.last), None)
        report = end and (self.acknowledgement(client, place) or self._token_report(end, place[1]))
        if not report or end.wall // DAY > report.wall // DAY:
            return None
        if any(each.gap for each in self.events[SESSION] if (each.client, each.le) == (client, end.e)):
            expiries = (each.wall for each in self.events[MEMBER] if (each.host, each.what) == (client[0], EXPIRED))
            ended = min([end.wall, *(wall for wall in expiries if wall >= self.sessions[client, end.e].wall)])
            if ended // DAY < report.wall // DAY:
                return None
        return max(end, report, key=attrgetter("wall"))

    def _token_report(self, end: Event, position: int) -> Event | None:
        """Return the first sign of a session whose token covers a position of an ended one for good."""
        order = [each for each in self.events[ORDER] if each.station == end.station and each.position <= position]
        later = [each for each in self.events[SESSION] if each.client == end.client and each.e > end.e]
        seen = [each for each in later if self.reports(each.client, each.e)]
        if position <= 0 or not seen or seen[0].le != end.e or seen[0].gap:
            return None
        tokens = [each.given for each in self.events[TOKEN] if (each.client, each.e) == (end.client, seen[0].e)]
        vectors = [*tokens, *(each.base for each in seen)]
        if not tokens or any(entry(vector, each.slot) < each.n for vector in vectors for each in order):
            return None
        return min(self.reports(end.client, seen[0].e), key=attrgetter("wall"))

    def is_in_journal(self, client: Client, place: Place) -> bool:
        """Return whether one segment of the client's journal has deliveries on both sides of a place."""
        journals = (file for file in self.files if file.header.get("incarnation") == client[1])
        places = ([tuple(values[:2]) for _, event, values in file.rows if event == GIVEN] for file in journals)
        return any(each and min(each) < place <= max(each) for each in places)

    # ---- subscriptions ----

    @cached_property
    def _contested(self) -> set[Entry]:
        subs, refusals = (
            {self.message(entry) for entry, each in self.entries.items() if each.kind == kind}
            for kind in (Kind.SUB, Kind.NOSUB)
        )
        return subs & refusals

    def why_not_owed(self, delivery: Receipt | Harm) -> str | None:
        """Return the reason for which a delivery's subscription was not certain to be in force, if there is one."""
        topic, (epoch, position) = self.entries[delivery.entry].addressee, delivery.place
        own = (end for end in self.events[ENDED] if end.client == delivery.client)
        ends = [end for end in own if end.topic in (topic, wildcard_of(topic))]
        if any(end.e == epoch and end.c < position <= end.last for end in ends):
            return "in flight at the end of its subscription"
        entries = [delivery.entry, *((end.slot, end.n) for end in ends if delivery.place <= (end.e, end.last))]
        return "contested subscription" if self._contested.intersection(map(self.message, entries)) else None
