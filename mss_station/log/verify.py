"""Verification of a station's delivery log: signatures, the hash chain, and completeness up to the announced head.

The segment format is described in docs/internals/delivery-log.md.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from roamcast.mss_station.config.schema import LogHead
from roamcast.mss_station.log.files import segment_path, segments
from roamcast.mss_station.system.files import StationInfo
from roamcast.transport.errors import DecodeError
from roamcast.transport.segment.contents import CLOSED, OPEN, TORN, Segment
from roamcast.transport.segment.files import end_of
from roamcast.transport.segment.format import CutHeader
from roamcast.transport.segment.keys import SignedBy
from roamcast.transport.segment.reader import Verify, read_segment

MISSING: Final = "missing"


@dataclass(frozen=True, slots=True)
class SegmentReport:
    """The result for one segment. The fields are the keys of `logs verify --json`."""

    seq: int
    status: str
    """A status from `transport/segment/reader.py`, or MISSING."""
    events: int
    opened: int
    """Opening time in UTC microseconds, or 0 if it is unknown."""
    problem: str
    """Empty if the segment passed all checks."""
    note: str = ""
    """Further information that is not a problem."""


def verify_log(
    directory: Path,
    info: StationInfo,
    public_keys: Sequence[bytes],
    head: LogHead | None,
    reach: tuple[int, int],
    progress: Callable[[str], None],
) -> Iterator[SegmentReport]:
    """Yield a report for every segment that exists or should exist.

    Args:
        directory: The station's directory.
        info: The station's identity.
        public_keys: Every key that the station has ever signed with.
        head: Its newest closed segment according to the replicated configuration.
        reach: The segment number and event count that the store records as written.
        progress: Called with a line of progress before each segment.

    Raises:
        OSError: A file cannot be read.
    """
    verify = SignedBy(public_keys)
    seqs = segments(directory)
    previous: Segment | None = None
    for index, seq in enumerate(seqs, 1):
        progress(f"{index} of {len(seqs)} segments")
        if index > 1 and seqs[index - 2] != seq - 1:
            yield from (_missing(absent) for absent in range(seqs[index - 2] + 1, seq))
            previous = None
        is_last = index == len(seqs)
        try:
            segment = _read(directory, seq, verify, is_last)
        except CutHeader:
            if is_last and reach <= (seq, 0):
                yield SegmentReport(seq, TORN, 0, 0, "", "incomplete: the header was being written")
                continue
            yield SegmentReport(seq, "damaged", 0, 0, "it has no header")
            previous = None
            continue
        except DecodeError as error:
            yield SegmentReport(seq, "damaged", 0, 0, error.reason)
            previous = None
            continue
        problem = _problem(segment, info, seq, previous, head) or _truncation(segment, seq, reach, is_last)
        if not problem and index == 1 and seq > 1 and not segment.header.prev:
            problem = f"it is not chained to segment {seq - 1}"
        yield SegmentReport(seq, segment.status, segment.events, segment.header.opened, problem, _note(segment))
        previous = segment
    needed = max(0 if head is None else head.seq, reach[0] if reach[1] else reach[0] - 1)
    yield from (_missing(absent) for absent in range((seqs[-1] if seqs else 0) + 1, needed + 1))


def _read(directory: Path, seq: int, verify: Verify, is_last: bool) -> Segment:
    """Read a segment. If the last one ends inside a block, read it again: the station may be writing that block."""
    path = segment_path(directory, seq)
    data = path.read_bytes()
    while is_last and end_of(data)[1] < len(data):
        again = path.read_bytes()
        if len(again) <= len(data):
            break
        data = again
    return read_segment(data, verify, keeps_events=False)


def _missing(seq: int) -> SegmentReport:
    return SegmentReport(seq, MISSING, 0, 0, "the file is missing")


def _problem(segment: Segment, info: StationInfo, seq: int, previous: Segment | None, head: LogHead | None) -> str:
    header = segment.header
    expected = (info.group, info.id, info.slot, info.generation, seq)
    if (header.group, header.id, header.slot, header.generation, header.seq) != expected:
        return f"its header identifies it as segment {header.seq} of {header.id} in {header.group}"
    if segment.status not in (CLOSED, OPEN, TORN):
        return segment.reason or segment.status
    if previous is not None and header.prev != previous.end:
        return "it is not chained to the previous segment"
    if head is not None and seq == head.seq and (segment.end != head.end or segment.status != CLOSED):
        return "its end differs from the head that this station announced"
    return ""


def _truncation(segment: Segment, seq: int, reach: tuple[int, int], is_last: bool) -> str:
    if seq == reach[0] and segment.events < reach[1]:
        return f"events {segment.events} to {reach[1] - 1} are missing"
    if segment.status != CLOSED and not is_last:
        return f"it was not closed: intact up to byte {segment.whole_bytes}, {segment.events} events"
    return ""


def _note(segment: Segment) -> str:
    """Describe an unclosed segment, and any problem that the writer recorded in the header."""
    state = {
        OPEN: f"incomplete: intact up to byte {segment.whole_bytes}, still open or never closed",
        TORN: f"incomplete: intact up to byte {segment.whole_bytes}, the rest will be rewritten",
    }.get(segment.status, "")
    return "; ".join(filter(None, (state, segment.header.note)))
