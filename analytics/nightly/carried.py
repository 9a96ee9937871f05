"""The state carried between nightly runs: the cutoff below which all is settled, and the events still needed.

A run starts from an earlier day's state and never from its own, so repeating a run gives the same result. The JSON file
has what concerns stations. What grows with hosts or with pending messages is in Parquet files beside it.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from dataclasses import dataclass, field
from itertools import takewhile
from typing import Any

import numpy as np

from roamcast.analytics.model.backlog import Backlog, PackedTable
from roamcast.analytics.model.counted import CountedPositions
from roamcast.analytics.model.days import span
from roamcast.analytics.model.discards import Discards
from roamcast.analytics.model.doubts import Doubt
from roamcast.analytics.model.evidence import Segment
from roamcast.analytics.model.forgotten import ForgottenHosts
from roamcast.analytics.model.options import LastAck, LastSend, LogContext
from roamcast.analytics.nightly import old_states, state_tables
from roamcast.analytics.nightly.state_tables import Events, Row
from roamcast.analytics.storage.interface import Output
from roamcast.middleware.model.delivery_log import INTS, TEXT, WORD

SCHEMA = 2

STATE = "state.json"
"""The file of a day's state. It lies beside the report, so that both are published together."""

EVENTS_FILE, HOSTS_FILE, DOUBTS_FILE = "state-events.parquet", "state-hosts.parquet", "state-doubts.parquet"
BACKLOG_FILES = ("state-entries.parquet", "state-owed.parquet")
COUNTED_FILE, DISCARDS_FILE = "state-counted.parquet", "state-discards.parquet"
FORGOTTEN_FILE, REQUESTS_FILE = "state-forgotten.parquet", "state-requests.parquet"

Log = tuple[int, int]
"""(slot, generation) of a station's log."""


@dataclass(slots=True)
class CarriedState:
    """The state after a night."""

    day: str = ""
    """UTC day, YYYY-MM-DD."""
    provisional: bool = False
    """Whether evidence was missing. If so, the cutoff stays, and the day is audited again when more logs arrive."""
    held_since: str = ""
    """The first of the consecutive provisional days that end with this one. Empty if this day is not provisional."""
    cutoff: int = 0
    """The cutoff in microseconds since 1970. Every message that was sent before it is settled, or in the backlog."""
    heads: dict[Log, tuple[int, str]] = field(default_factory=dict)
    """The last accepted segment of each log, as (seq, end of the hash chain in hexadecimal)."""
    read_from: dict[Log, int] = field(default_factory=dict)
    """The first segment of each log that the next night reads."""
    settled_segments: dict[str, int] = field(default_factory=dict)
    """The last segment that later nights do not need, by the name of its upload folder (ID-GENERATION)."""
    floor: dict[int, int] = field(default_factory=dict)
    """The first unsettled entry of each origin, by slot."""
    stamps: dict[int, dict[int, int]] = field(default_factory=dict)
    """The vector timestamp of each origin's last settled message, by slot."""
    numbers: dict[tuple[int, int], LastSend] = field(default_factory=dict)
    """The last settled message of each sender, by (host, incarnation)."""
    ended: frozenset[int] = frozenset()
    """The slots of the stations that were retired or lost."""
    events: Events = field(default_factory=dict)
    """The events that the next night needs, by slot and event name, such as memberships and unsettled sessions."""
    has_subscriptions: bool = True
    """Whether `events` has the subscriptions in force. The state of an older version lacks them."""
    ignored_later_subs: bool = False
    """Whether version 0.4.0 or an earlier one has settled the state. They ignored SUBs that follow a gap notice."""
    reported: frozenset[str] = frozenset()
    """The keys of the findings that have been reported, so that the next night does not repeat them."""
    doubts: tuple[Doubt, ...] = ()
    """Like `reported`, they are updated also on a provisional day."""
    backlog: Backlog | None = None
    """The settled entries that hosts still await, if there are any."""
    requests: PackedTable | None = None
    """The requests for arrival reports that later nights must check, if there are any (see model/requests.py)."""
    acknowledged: dict[tuple[int, int], dict[int, LastAck]] = field(default_factory=dict)
    """The last settled entry of each origin that a host has acknowledged, by (host, incarnation) and slot."""
    sessionless: frozenset[tuple[int, int]] = frozenset()
    """The (host, incarnation) of each device that has taken its host's name, but has had no session."""
    counted: CountedPositions = field(default_factory=CountedPositions)
    """The positions up to which the night has counted. Unlike the cutoff, they also advance on a provisional day."""
    discards: Discards = field(default_factory=Discards)
    """The discarded messages that have been counted, also on a provisional day."""
    forgotten: ForgottenHosts = field(default_factory=ForgottenHosts)
    """The hosts that all stations have forgotten, and of which only the numbers are carried."""

    def before(self) -> LogContext:
        """Return the starting point of the completeness check."""
        return LogContext(self.heads, self.ended, read_from=self.read_from)

    def segments(self) -> list[Segment]:
        """Return the carried events as one in-memory segment per station."""
        return [
            Segment(
                {"writer": "station", "slot": slot, "seq": 0, "generation": 0},
                {event: columns_of(event, rows) for event, rows in events.items() if rows},
            )
            for slot, events in sorted(self.events.items())
        ]

    def files(self) -> dict[str, bytes]:
        """Return the content of the state's files by name, in the order in which they are written."""
        tables = self._tables()
        return {name: table.data for name, table in tables.items()} | {STATE: self._text(tables).encode()}

    def _tables(self) -> dict[str, PackedTable]:
        """Return the tables that have rows."""
        tables = {}
        if self.events:
            tables[EVENTS_FILE] = state_tables.pack_events(self.events)
        if self.numbers or self.acknowledged or self.sessionless:
            tables[HOSTS_FILE] = state_tables.pack_hosts(self.numbers, self.acknowledged, self.sessionless)
        if self.doubts:
            tables[DOUBTS_FILE] = state_tables.pack_doubts(self.doubts)
        if self.counted.sessions:
            tables[COUNTED_FILE] = self.counted.sessions
        if self.discards.counts:
            tables[DISCARDS_FILE] = state_tables.pack_discards(self.discards)
        if self.forgotten.ranges:
            tables[FORGOTTEN_FILE] = state_tables.pack_forgotten(self.forgotten)
        if self.requests:
            tables[REQUESTS_FILE] = self.requests
        if self.backlog:
            tables.update(zip(BACKLOG_FILES, (self.backlog.entries, self.backlog.pending), strict=True))
        return tables

    def text(self) -> str:
        """Return the JSON file, which has the digests of the tables. Two states are equal if their texts are."""
        return self._text(self._tables())

    def _text(self, tables: dict[str, PackedTable]) -> str:
        plain = {
            "schema": SCHEMA,
            "day": self.day,
            "provisional": self.provisional,
            "held_since": self.held_since,
            "cut": self.cutoff,
            "heads": [[*log, *head] for log, head in sorted(self.heads.items())],
            "read_from": [[*log, seq] for log, seq in sorted(self.read_from.items())],
            "settled_segments": dict(sorted(self.settled_segments.items())),
            "floor": sorted(self.floor.items()),
            "stamps": [[slot, sorted(stamp.items())] for slot, stamp in sorted(self.stamps.items())],
            "ended": sorted(self.ended),
            "has_subscriptions": self.has_subscriptions,
            "ignored_later_subs": self.ignored_later_subs,
            "reported": sorted(self.reported),
            "counted": self.counted.plain(),
            "discards_since": self.discards.since,
            "tables": {name: table.digest for name, table in tables.items()},
        }
        return json.dumps(plain, separators=(",", ":")) + "\n"

    @classmethod
    def parsed(cls, read: Callable[[str], bytes]) -> CarriedState:
        """Parse the result of `files`, given by name. Raises ValueError if it is not a state of a known schema."""
        plain = json.loads(read(STATE))
        if not isinstance(plain, dict) or plain.get("schema") not in (old_states.SCHEMA, SCHEMA):
            raise ValueError("unknown state format")
        is_old = plain["schema"] == old_states.SCHEMA
        digests = plain.get("backlog", {}) if is_old else plain["tables"]
        names = (EVENTS_FILE, HOSTS_FILE, DOUBTS_FILE, COUNTED_FILE, DISCARDS_FILE, FORGOTTEN_FILE, REQUESTS_FILE)
        tables = {name: _table(read, name, digests[name]) for name in (*names, *BACKLOG_FILES) if name in digests}
        discards_since = int(plain["discards_since"]) if "discards_since" in plain else span(plain["day"])[1]
        return cls(
            day=plain["day"],
            provisional=plain["provisional"],
            held_since=plain["held_since"],
            cutoff=plain["cut"],
            heads={(slot, generation): (seq, end) for slot, generation, seq, end in plain["heads"]},
            read_from={(slot, generation): seq for slot, generation, seq in plain["read_from"]},
            settled_segments={folder: int(seq) for folder, seq in plain.get("settled_segments", {}).items()},
            floor=dict(plain["floor"]),
            stamps={slot: dict(stamp) for slot, stamp in plain["stamps"]},
            ended=frozenset(plain["ended"]),
            has_subscriptions=plain.get("has_subscriptions", not plain["floor"]),
            ignored_later_subs=plain.get("ignored_later_subs", True),
            reported=frozenset(plain["reported"]),
            backlog=Backlog(*(tables[name] for name in BACKLOG_FILES)) if tables.keys() & BACKLOG_FILES else None,
            requests=tables.get(REQUESTS_FILE),
            discards=state_tables.unpack_discards(tables.get(DISCARDS_FILE), discards_since),
            forgotten=state_tables.unpack_forgotten(tables.get(FORGOTTEN_FILE)),
            **(old_states.host_fields(plain) if is_old else _host_fields(plain, tables)),
        )


def _host_fields(plain: dict[str, Any], tables: dict[str, PackedTable]) -> dict[str, Any]:
    numbers, acknowledged, sessionless = state_tables.unpack_hosts(tables.get(HOSTS_FILE))
    return {
        "counted": CountedPositions.parsed(plain["counted"], tables.get(COUNTED_FILE)),
        "numbers": numbers,
        "acknowledged": acknowledged,
        "sessionless": sessionless,
        "events": state_tables.unpack_events(tables.get(EVENTS_FILE)),
        "doubts": state_tables.unpack_doubts(tables.get(DOUBTS_FILE)),
    }


def _table(read: Callable[[str], bytes], name: str, digest: str) -> PackedTable:
    try:
        table = PackedTable(read(name))
    except FileNotFoundError:
        raise ValueError(f"{name} is missing") from None
    if table.digest != digest:
        raise ValueError(f"{name} is damaged or from another run")
    return table


def columns_of(event: str, rows: list[Row]) -> dict[str, Any]:
    """Convert the rows of one kind of event to columns."""
    result: dict[str, Any] = {
        "seq": np.arange(len(rows), dtype=np.int64),
        "wall": np.array([wall for wall, _ in rows], np.int64),
    }
    for i, (name, kind) in enumerate(state_tables.COLUMNS[event].items()):
        values = [row[i] for _, row in rows]
        if kind == INTS:
            result[name + "_len"] = np.array([len(value) for value in values], np.int64)
            result[name] = np.array([number for value in values for number in value], np.int64)
        elif kind == TEXT:
            result[name] = values
        else:
            result[name] = np.array(values, np.uint64 if kind == WORD else np.int64)
    return result


_DAY = re.compile(r"\d{4}-\d\d-\d\d")


def load_before(output: Output, day: str) -> CarriedState:
    """Return the state of the latest day before `day`, or an empty one. Raises ValueError, OSError."""
    earlier = _days_before(output, day)
    return load(output, earlier[-1]) if earlier else CarriedState()


def load(output: Output, day: str) -> CarriedState:
    """Return the state of a day. Raises ValueError, OSError."""
    path = f"{day}/{STATE}"

    def read(name: str) -> bytes:
        with output.open(f"{day}/{name}") as file:
            return file.read()

    try:
        found = CarriedState.parsed(read)
        if found.day != day or CarriedState.parsed(found.files().__getitem__) != found:
            raise ValueError("it belongs to another day" if found.day != day else "its values have the wrong types")
    except (ValueError, KeyError, TypeError, AttributeError, OverflowError, RecursionError) as error:
        raise ValueError(f"{output.shown(path)} cannot be used ({error}): audit that day again") from None
    return found


def provisional_days(output: Output, day: str) -> list[str]:
    """Return the days before `day` that follow the last settled one, in order."""
    days = takewhile(lambda earlier: load(output, earlier).provisional, reversed(_days_before(output, day)))
    return sorted(days)


def _days_before(output: Output, day: str) -> list[str]:
    return [folder for folder in output.folders_with(STATE) if _DAY.fullmatch(folder) and folder < day]
