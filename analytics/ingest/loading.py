"""Loading of a run's segments into a workspace, as one view per kind of event (`order_events` and so on)."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import date, timedelta
from typing import Any

import pyarrow as pa

from roamcast.analytics.engines.interface import EngineError
from roamcast.analytics.engines.workspace import Workspace, ref
from roamcast.analytics.ingest.day_ends import day_ends, journal_spans, opened_late
from roamcast.analytics.ingest.decoding import (
    PEEK,
    READ,
    SCHEMA,
    SKIP,
    SUMMARY,
    VERIFY,
    Decoder,
    event_batches,
    event_view,
    parse_summary,
)
from roamcast.analytics.ingest.folders import SegmentSource
from roamcast.analytics.model import tables
from roamcast.analytics.model.days import DAY
from roamcast.analytics.model.evidence import FOREIGN, OK, Segment, SegmentFile, rows, without_copies
from roamcast.analytics.model.tables import INFO, UNDECIDED
from roamcast.middleware.model.delivery_log import EVENTS
from roamcast.transport.plurals import counted

_EPOCH = date(1970, 1, 1)


@dataclass(frozen=True, slots=True)
class LoadedFiles:
    """The files of a run."""

    group: str
    """Empty if no station has a closed segment."""
    segments: list[SegmentFile]
    """The segments that were read, without copies, sorted by writer and number."""
    later: list[SegmentFile]
    """The first segment of each log that begins after the run's period."""
    carried: int
    """The number of carried segments. Their `file` is -1, -2 and so on."""
    findings: list[dict[str, Any]]
    """The findings about the files, events and columns that are not used."""

    @property
    def first_later_day(self) -> str:
        """The UTC day on which the earliest of the `later` segments was opened, or an empty string."""
        opened = [int(file.header["opened"]) for file in self.later if file.readable]
        days = min(opened, default=0) // DAY
        return str(_EPOCH + timedelta(days)) if 0 < days <= (date.max - _EPOCH).days else ""

    def table(self) -> pa.Table:
        """Return `segments` as `tables.SEGMENTS`."""
        return pa.Table.from_pylist([_row(segment) for segment in self.segments], tables.SEGMENTS)


def load(
    workspace: Workspace,
    source: SegmentSource,
    decoder: Decoder,
    carried: Sequence[Segment] = (),
    settled: Mapping[str, int] | None = None,
) -> LoadedFiles:
    """Decode the segments in tasks, and declare the views of their events and of the `carried` ones.

    `settled` has the last settled segment of each upload folder. Files up to that number are not opened.

    Raises:
        EngineError: The engine failed, or the segments belong to several groups.
    """
    unsettled = source.unsettled(settled or {})
    workspace.progress(f"reading the logs ({len(unsettled):,} {'file' if len(unsettled) == 1 else 'files'})")
    workspace.engine.expect(source.events_in(unsettled))
    files = _decode(workspace, "events", source, unsettled, decoder)
    later: list[SegmentFile] = []
    if decoder.until:
        ends = day_ends(files, decoder.until)
        later = _later(workspace, source, files, replace(decoder, day_ends=ends))
        ends |= opened_late(later, decoder.until)
        decoder = replace(decoder, day_ends=ends, journal_spans=journal_spans(files))
        skipped = sorted(set(unsettled) - {file.file for file in files})
        misdated = _spanned(workspace, source, skipped, decoder)
        if decoder.day_ends or misdated:
            workspace.discard("events", "later_segments")
            files = _decode(workspace, "events", source, sorted(file.file for file in files + misdated), decoder)
            later = _later(workspace, source, files, decoder)
    ignored = [file for file in files if file.status == FOREIGN]
    files = [file for file in files if file.status != FOREIGN]
    read = [file for file in files if decoder.need(file.header) == READ]

    group = _group_of([*read, *later])
    of_other_groups = [file for file in (*read, *later) if group and file.header.get("group", group) != group]
    excluded = {file.file for file in of_other_groups}
    segments = without_copies(file for file in read if file.file not in excluded)
    _declare_views(workspace, read, segments, carried)
    findings = [*map(_ignored, ignored), *map(_of_other_group, of_other_groups), *_skipped(segments)]
    return LoadedFiles(group, segments, [file for file in later if file.file not in excluded], len(carried), findings)


def _decode(
    workspace: Workspace, name: str, source: SegmentSource, files: Sequence[int], decoder: Decoder
) -> list[SegmentFile]:
    workspace.create(name, lambda stored: source.decode(workspace.engine, stored, files, decoder))
    summaries = workspace.rows(f"SELECT file, text FROM {ref(name)} WHERE event = {SUMMARY}", "query file_summaries")
    return sorted((parse_summary(row["file"], row["text"]) for row in summaries), key=lambda file: file.file)


def _later(
    workspace: Workspace, source: SegmentSource, files: Sequence[SegmentFile], decoder: Decoder
) -> list[SegmentFile]:
    """Return the first segment of each log that begins after the run's period, with its status."""
    peeked = (file for file in files if file.status != FOREIGN and decoder.need(file.header) == PEEK)
    firsts = [file.file for file in _first_of_each_log(peeked)]
    verifier = replace(decoder, wanted=lambda _: VERIFY)
    return _decode(workspace, "later_segments", source, firsts, verifier) if firsts else []


def _spanned(workspace: Workspace, source: SegmentSource, files: Sequence[int], decoder: Decoder) -> list[SegmentFile]:
    """Return those of the files that fill a gap in a journal. Only their headers are read."""
    if not files or not decoder.journal_spans:
        return []
    finder = Decoder(lambda header: PEEK if decoder.is_spanned(header) else SKIP)
    return _decode(workspace, "misdated_segments", source, files, finder)


def _first_of_each_log(files: Iterable[SegmentFile]) -> list[SegmentFile]:
    """Return the segments with the lowest number in their log, including copies and forgeries."""
    firsts: dict[tuple[Any, ...], list[SegmentFile]] = {}
    for file in sorted(files, key=lambda file: int(file.header["seq"])):
        same = firsts.setdefault((file.header.get("group"), file.header.get("id"), file.log), [])
        if not same or same[0].header["seq"] == file.header["seq"]:
            same.append(file)
    return [file for same in firsts.values() for file in same]


def _group_of(files: Iterable[SegmentFile]) -> str:
    """Return the group whose stations have closed segments. An unsigned file must not keep an audit from running."""
    groups = sorted({str(file.header["group"]) for file in files if file.is_station and file.status == OK})
    if len(groups) > 1:
        names = " and ".join(map(ascii, groups))
        raise EngineError(f"found logs of the groups {names}: choose one with --group")
    return groups[0] if groups else ""


def _declare_views(
    workspace: Workspace, read: Sequence[SegmentFile], kept: Sequence[SegmentFile], carried: Sequence[Segment]
) -> None:
    counts: Counter[str] = Counter()
    for file in kept:
        counts.update(file.used if file.readable else {})
    dropped = {file.file for file in read if file.used} - {file.file for file in kept}
    exclusion = f" AND file NOT IN ({', '.join(map(str, sorted(dropped)))})" if dropped else ""

    carried_counts: Counter[str] = Counter()
    for segment in carried:
        carried_counts.update({event: rows(columns) for event, columns in segment.events.items()})
    batches = [batch for index, segment in enumerate(carried) for batch in event_batches(-1 - index, segment, 0)]
    table = pa.Table.from_batches(batches, SCHEMA)
    workspace.offer("carried_events", len(table), lambda stored: workspace.engine.put(stored, table))
    workspace.engine.expect(counts.total() + carried_counts.total())
    for event in EVENTS:
        sql = event_view(event, ref("events")) + (exclusion if counts[event] else " AND false")
        if carried_counts[event]:
            sql += " UNION ALL " + event_view(event, ref("carried_events"))
        workspace.declare(f"{event}_events", sql, counts[event] + carried_counts[event])


def _ignored(file: SegmentFile) -> dict[str, Any]:
    return {"kind": "file_ignored", "severity": INFO, "witness": f"{file.path} is not a log segment"}


def _skipped(files: Sequence[SegmentFile]) -> Iterator[dict[str, Any]]:
    first = {name: file.path for file in reversed(files) for name in file.skipped}
    for name, count in sorted(Counter(name for file in files for name in file.skipped).items()):
        text = f"the {'column' if '.' in name else 'event'} {name!a} in {counted(count, 'segment')}"
        yield {"kind": "unknown_skipped", "severity": INFO, "witness": f"{text}, first in {first[name]}"}


def _of_other_group(file: SegmentFile) -> dict[str, Any]:
    text = f"{file.path} is of group {file.header['group']!a}, and no station of that has signed it"
    return {"kind": "segment_of_other_group", "severity": UNDECIDED, "witness": text}


def _row(file: SegmentFile) -> dict[str, Any]:
    header = file.header
    peers = {str(slot): [seq, end.hex()] for slot, (seq, end) in header.get("peers", {}).items()}
    return {
        **{name: str(header.get(name) or "") for name in ("writer", "id", "note")},
        **{name: int(header.get(name) or 0) for name in ("incarnation", "generation", "seq", "opened")},
        "slot": file.station,
        "prev": header.get("prev", b""),
        "end": file.end,
        "status": file.status,
        "events": sum(file.used.values()),
        "closed": file.closed,
        "wall_first": file.wall_first,
        "wall_last": file.wall_last,
        "path": file.path,
        "reason": file.reason,
        "peers": json.dumps(peers, sort_keys=True),
    }
