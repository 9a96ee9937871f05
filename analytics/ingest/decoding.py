"""The tasks that turn segment files into rows of the relation `events`.

All kinds of events share one schema, whose columns are numbered. `event_view` gives them their names again. Each file
also yields one row of the kind `SUMMARY`, which is all that the driver reads.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, BinaryIO

import numpy as np
import pyarrow as pa

from roamcast.analytics.engines.interface import EngineError
from roamcast.analytics.ingest.bounds import select_rows, without_invalid_rows
from roamcast.analytics.ingest.day_ends import Journal, journal_of
from roamcast.analytics.ingest.reading import BYTES_MAX, HEADER_BYTES, Keys, decode, header_in
from roamcast.analytics.model.evidence import DAMAGED, FOREIGN, OPEN, Columns, Segment, SegmentFile, rows
from roamcast.middleware.model.delivery_log import EVENTS, INTS, LIVE_EVENTS, RESTATED, RESTATING, TEXT
from roamcast.transport.segment.format import MAGIC

SKIP, READ, PEEK, VERIFY = range(4)
"""The part of a segment that a run needs: nothing, its events, its header, or its summary without the events."""

SegmentFilter = Callable[[Mapping[str, Any]], int]
"""Returns what a run needs of the segment with a header, which is empty if the file has none."""

SUFFIX = ".rclog"
SUMMARY = -1
EVENT_CODES = {event: code for code, event in enumerate(EVENTS)}
BATCH_ROWS = 65_536
RESTATEMENT_BOUNDS_MAX = 16
SEQ_MAX = (1 << 31) - 1

RENAMED = {
    "e": "epoch",
    "le": "previous_epoch",
    "c": "cursor",
    "taken_e": "taken_epoch",
    "taken_c": "taken_cursor",
    "at": "opening",
    "left": "remaining",
}
"""The SQL names of the columns whose own names are abbreviations or reserved words."""


def _layout(columns: Mapping[str, str]) -> dict[str, str]:
    """Return the column of `SCHEMA` for each column of an event."""
    numbers = [name for name, kind in columns.items() if kind not in (INTS, TEXT)]
    lists = [name for name, kind in columns.items() if kind == INTS]
    return (
        {name: f"number{index}" for index, name in enumerate(numbers)}
        | {name: f"list{index}" for index, name in enumerate(lists)}
        | {name: "text" for name, kind in columns.items() if kind == TEXT}
    )


LAYOUTS = {event: _layout(columns) for event, columns in EVENTS.items()}
_TYPES = {"number": pa.int64(), "list": pa.list_(pa.int64()), "text": pa.string()}
_SHARED = sorted({column for layout in LAYOUTS.values() for column in layout.values()})
SCHEMA = pa.schema(
    [(name, pa.int64()) for name in ("file", "station", "seg", "off", "wall")]
    + [(name, _TYPES[name.rstrip("0123456789")]) for name in _SHARED]
    + [("event", pa.int32())]
)


def event_view(event: str, source: str) -> str:
    """Return the query that selects one kind of event from `source`, with the names of its columns."""
    columns = "".join(f", {column} AS {RENAMED.get(name, name)}" for name, column in LAYOUTS[event].items())
    return f"SELECT file, station, seg, off, wall{columns} FROM {source} WHERE event = {EVENT_CODES[event]}"


@dataclass(frozen=True)
class Decoder:
    """Reads, verifies and converts segments. Whatever a file contains, it yields rows and does not raise."""

    wanted: SegmentFilter
    keys: Keys | None = None
    """None: signatures are not checked."""
    until: int = 0
    """Events from this time on are left out; 0 for none."""
    day_ends: Mapping[tuple[int, int], int] = field(default_factory=dict)
    """The last segment before `until` of the logs whose dates do not show it (see day_ends.py)."""
    journal_spans: Mapping[Journal, range] = field(default_factory=dict)
    """The segments of journals that precede one of the day, and are read whole whatever their dates."""

    def need(self, header: Mapping[str, Any]) -> int:
        """Return what the run needs of the segment with this header."""
        if self.is_spanned(header):
            return READ
        need, last = self.wanted(header), self._day_end(header)
        if not last or need not in (READ, PEEK):
            return need
        return READ if header["seq"] <= last else PEEK

    def is_spanned(self, header: Mapping[str, Any]) -> bool:
        """Return whether the segment with this header is among `journal_spans`."""
        journal = journal_of(header)
        return journal is not None and header["seq"] in self.journal_spans.get(journal, ())

    def _day_end(self, header: Mapping[str, Any]) -> int:
        return self.day_ends.get((header.get("slot") or 0, header.get("generation") or 0), 0)

    def of_file(self, file: int, path: str, open_file: Callable[[], BinaryIO]) -> Iterator[pa.RecordBatch]:
        """Yield the rows of the file with the number `file`. `path` is its name in reports.

        Raises:
            EngineError: A segment cannot be read, which says nothing about its content.
        """
        try:
            with open_file() as stream:
                segment = self._read(stream, path)
        except FileNotFoundError:  # removed since the listing; the check of the hash chains tells if it was needed
            return
        except OSError as error:
            if path.endswith(SUFFIX) or not isinstance(error, PermissionError):
                raise unreadable(path, error) from None
            segment = Segment({}, {}, FOREIGN, f"{path} ({error.strerror})")
        if segment is not None:
            yield from self.of_segment(file, segment)

    def of_segment(self, file: int, segment: Segment) -> Iterator[pa.RecordBatch]:
        """Yield the rows of a decoded segment."""
        need = self.need(segment.header)
        if need == SKIP:
            return
        if need != VERIFY:
            segment = without_invalid_rows(self._clipped(segment)) if need == READ else replace(segment, events={})
        yield _batch(1, {"file": file, "event": SUMMARY, "text": pa.array([_summary(segment)])})
        if segment.readable and need == READ:
            yield from event_batches(file, segment, min(max(1, int(segment.header.get("seq") or 0)), SEQ_MAX))

    def _read(self, stream: BinaryIO, path: str) -> Segment | None:
        head = stream.read(HEADER_BYTES)
        if not head.startswith(MAGIC) and not path.endswith(SUFFIX):
            return Segment({}, {}, FOREIGN, path)
        header = header_in(head) or {}
        need = self.need(header)
        if need == SKIP:
            return None
        if need == PEEK:
            return Segment(header, {}, OPEN, path)
        if stream.seek(0, 2) > BYTES_MAX:
            status = DAMAGED if path.endswith(SUFFIX) else FOREIGN
            return Segment({}, {}, status, f"{path} (larger than a segment can be)")
        stream.seek(len(head))
        return decode(head + stream.read(), path, self.keys)

    def _clipped(self, segment: Segment) -> Segment:
        header = segment.header
        if not self.until or 0 < header.get("seq", 0) < self._day_end(header) or self.is_spanned(header):
            return segment
        early = {event: np.asarray(columns["wall"]) < self.until for event, columns in segment.events.items()}
        if all(flags.all() for flags in early.values()):
            return segment
        if segment.is_station:
            early |= _as_prefix(segment, early, is_shortest=0 < header.get("seq", 0) == self._day_end(header))
        return replace(
            segment, events={event: select_rows(segment.events[event], flags) for event, flags in early.items()}
        )


def _as_prefix(segment: Segment, early: Mapping[str, Any], *, is_shortest: bool) -> dict[str, Any]:
    """Choose the durable events up to the last `early` one, or before the first other one. A clock can step back."""
    numbers = {
        event: _numbers(columns, "seq")
        for event, columns in segment.events.items()
        if event not in LIVE_EVENTS and columns.get("seq") is not None
    }
    if is_shortest:
        end = min((seq[~early[event]].min(initial=SEQ_MAX) for event, seq in numbers.items()), default=0)
    else:
        end = max((seq[early[event]].max(initial=-1) + 1 for event, seq in numbers.items()), default=0)
    return {event: seq < end for event, seq in numbers.items()}


def unreadable(path: str, error: OSError) -> EngineError:
    """Return the error that ends a run which cannot read a file or folder of the logs."""
    return EngineError(f"{path}: cannot be read ({error.strerror or error}); make it readable and try again")


def event_batches(file: int, segment: Segment, seq: int) -> Iterator[pa.RecordBatch]:
    """Yield the events of a segment. `seq` is its number, or 0 for events that an earlier night has carried."""
    for event, columns in segment.events.items():
        if not (count := rows(columns)):
            continue
        values: dict[str, Any] = {"file": file, "station": segment.station, "seg": seq, "event": EVENT_CODES[event]}
        values["off"] = np.arange(count) if columns.get("seq") is None else _numbers(columns, "seq")
        values["wall"] = _numbers(columns, "wall")
        for name, column in LAYOUTS[event].items():
            values[column] = _CONVERTERS.get(EVENTS[event][name], _numbers)(columns, name)
        batch = _batch(count, values)
        for start in range(0, count, BATCH_ROWS):
            yield batch.slice(start, BATCH_ROWS)


def _numbers(columns: Columns, name: str) -> Any:
    """Return a column as signed integers with the same bits. The count that a carried `ack` lacks is 0."""
    return 0 if columns.get(name) is None else np.asarray(columns[name]).astype(np.int64, copy=False)


def _lists(columns: Columns, name: str) -> pa.Array:
    offsets = np.zeros(rows(columns) + 1, np.int32)
    offsets[1:] = np.cumsum(columns[name + "_len"])
    return pa.ListArray.from_arrays(offsets, _numbers(columns, name))


def _texts(columns: Columns, name: str) -> pa.Array:
    return pa.array(columns[name], pa.string())


_CONVERTERS: dict[str, Callable[[Columns, str], Any]] = {INTS: _lists, TEXT: _texts}


def _batch(count: int, values: Mapping[str, Any]) -> pa.RecordBatch:
    """Return a batch of `SCHEMA`. An integer stands for a constant column, and absent columns are null."""

    def array(field: pa.Field) -> Any:
        value = values.get(field.name)
        if value is None:
            return pa.nulls(count, field.type)
        return np.full(count, value, field.type.to_pandas_dtype()) if isinstance(value, int) else value

    return pa.record_batch([array(field) for field in SCHEMA], schema=SCHEMA)


def _summary(segment: Segment) -> str:
    walls = [columns["wall"] for columns in segment.events.values() if rows(columns)]
    fields = {
        "header": dict(segment.header),
        "status": segment.status,
        "path": segment.path,
        "end": segment.end,
        "closed": segment.closed,
        "count": segment.count,
        "reason": segment.reason,
        "skipped": segment.skipped,
        "used": {event: rows(columns) for event, columns in segment.events.items()},
        "restatement_bounds": sorted(_restatement_bounds(segment), key=lambda bound: bound["row"]),
        "wall_first": min((int(np.min(wall)) for wall in walls), default=0),
        "wall_last": max((int(np.max(wall)) for wall in walls), default=0),
    }
    return json.dumps(fields, default=bytes.hex)


def _restatement_bounds(segment: Segment) -> Iterator[dict[str, Any]]:
    """Yield `SegmentFile.restatement_bounds`. If there are too many, only the last ones are used."""
    for event in {RESTATING, RESTATED} & segment.events.keys():
        columns = segment.events[event]
        last = select_rows(columns, np.arange(rows(columns)) >= rows(columns) - RESTATEMENT_BOUNDS_MAX)
        names = {"row": "off", "wall": "wall", **LAYOUTS[event]}
        for batch in event_batches(0, replace(segment, events={event: last}), 0):
            for row in batch.to_pylist():
                yield {"event": event, **{name: row[column] for name, column in names.items()}}


def parse_summary(file: int, text: str) -> SegmentFile:
    """Return the segment that a `SUMMARY` row describes."""
    fields = json.loads(text)
    header = fields["header"]
    if header:
        header["prev"] = bytes.fromhex(header.get("prev") or "")
        header["peers"] = {int(slot): (seq, bytes.fromhex(end)) for slot, (seq, end) in header.get("peers", {}).items()}
    return SegmentFile(**fields | {"end": bytes.fromhex(fields["end"])}, events={}, file=file)
