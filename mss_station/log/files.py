"""The segment files of a station's delivery log: paths, expiry, and recovery at startup."""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from roamcast.mss_station.system.datadir import has_room
from roamcast.transport.errors import DecodeError
from roamcast.transport.segment.files import segment_file, segments_in
from roamcast.transport.segment.format import CutHeader
from roamcast.transport.segment.reader import read_segment
from roamcast.transport.segment.writer import SegmentEncoder

FOLDER: Final = "logs"
DIGITS: Final = 8


def segment_path(directory: Path, seq: int) -> Path:
    """Return the path of segment `seq` of the station in `directory`."""
    return segment_file(directory / FOLDER, seq, DIGITS)


def segments(directory: Path) -> list[int]:
    """Return the numbers of the existing segments in ascending order."""
    return segments_in(directory / FOLDER, DIGITS)


def remove_old(directory: Path, current: int, before: int, is_safe: Callable[[int], bool]) -> int:
    """Remove expired segments, but never the newest one.

    Args:
        directory: The station's directory.
        current: The number of the segment being written. Only lower numbers are removed.
        before: Segments last modified before this time (UTC microseconds) have expired.
        is_safe: Returns whether a segment may be removed without loss. Any other expired segment is kept until less
            than a tenth of the disk is free.

    Returns:
        The number of segments that were removed although they were not safe.
    """
    lost = 0
    for seq in segments(directory)[:-1]:
        path = segment_path(directory, seq)
        with suppress(OSError):
            if seq >= current or path.stat().st_mtime_ns // 1_000 >= before:
                continue
            safe = is_safe(seq)
            if safe or not has_room(directory):
                path.unlink()
                lost += not safe
    return lost


@dataclass(slots=True)
class Resumed:
    """The point at which writing continues after a restart."""

    seq: int
    """Number of the segment to write next."""
    prev: bytes
    """Last chain hash of the preceding segment."""
    encoder: SegmentEncoder | None
    """Encoder that continues an unclosed segment after its last whole block, or None for a new segment."""
    note: str = ""
    """Any problem found during recovery, to be recorded in the next header."""
    reached: int | None = None
    """Closing time of the preceding segment in UTC microseconds; 0 if unknown, None if there is none."""


def resume(directory: Path, highest_stored: int) -> Resumed:
    """Inspect the segments of the previous boot, and truncate a torn block.

    Args:
        directory: The station's directory.
        highest_stored: The highest segment number recorded in the store, or 0.

    Raises:
        OSError: The files cannot be read or truncated.
    """
    seqs = segments(directory)
    last = seqs[-1] if seqs else 0
    if last < highest_stored:
        note = f"segments {last + 1} to {highest_stored} are missing"
        return Resumed(highest_stored + 1, b"", None, note, 0)
    if not last:
        return Resumed(1, b"", None)
    path = segment_path(directory, last)
    data = path.read_bytes()
    try:
        segment = read_segment(data, keeps_events=False)
    except CutHeader:  # the header is incomplete, so the segment has no events
        path.unlink()
        return resume(directory, highest_stored)
    except DecodeError as error:
        return Resumed(last + 1, b"", None, f"segment {last} is damaged ({error})", 0)
    if segment.trailer is not None:
        return Resumed(last + 1, segment.end, None, reached=segment.trailer.closed)
    if segment.status == "damaged":
        note = f"segment {last} is damaged after {segment.whole_bytes} bytes"
        return Resumed(last + 1, segment.end, None, note, 0)
    note = ""
    if segment.whole_bytes < len(data):
        note = f"segment {last}: a torn block of {len(data) - segment.whole_bytes} bytes was cut off"
        os.truncate(path, segment.whole_bytes)
    return Resumed(last, segment.header.prev, SegmentEncoder.resume(segment), note)
