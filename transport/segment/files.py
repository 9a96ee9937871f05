"""Segments as numbered files in a folder, and a writer for a folder of unsigned segments, such as an agent's journal.

`SegmentFolder` writes 000001.rclog, 000002.rclog and so on. A segment ends when it is full, at the end of the UTC day,
and when its writer closes. A segment that a crash left open is kept, except that a torn last block is cut off; the next
header reports this. Events that cannot be written are counted and dropped, so the writer never blocks. The next write
then starts a new segment, whose header reports how many are missing.
"""

from __future__ import annotations

import contextlib
import errno
import os
import re
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Final

from roamcast.middleware.errors import Error
from roamcast.transport.durable_files import OwnLock, open_private, sync_file, try_lock
from roamcast.transport.segment.format import MAGIC, TRAILER, SegmentHeader, chained, scan
from roamcast.transport.segment.rows import Event, pack
from roamcast.transport.segment.writer import SegmentEncoder

NAME: Final = re.compile(r"(\d{6,18})\.rclog")
DIGITS: Final = 6
FOLDER_SEGMENT_BYTES: Final = 16 << 20
DAY_US: Final = 86_400_000_000


def segment_file(folder: Path, seq: int, digits: int) -> Path:
    """Return the path of segment `seq`, whose number is padded to `digits`."""
    return folder / f"{seq:0{digits}d}.rclog"


def segments_in(folder: Path, digits: int) -> list[int]:
    """Return the numbers of a folder's segments, ascending. A missing folder has none. Raises OSError."""
    try:
        names = os.listdir(folder)
    except FileNotFoundError:
        return []
    found = (int(match[1]) for name in names if (match := NAME.fullmatch(name)))
    present = set(names)
    return sorted(seq for seq in found if segment_file(folder, seq, digits).name in present)


def end_of(data: bytes) -> tuple[bytes, int, bool]:
    """Scan a segment's blocks without decoding their payloads.

    Returns:
        The chain hash (empty without a complete header), the size of the intact part in bytes, and whether the segment
        is closed.
    """
    chain = b""
    intact_bytes = 0
    kind = 0
    for start, intact_bytes, kind in scan(data) if data.startswith(MAGIC) else ():
        chain = chained(chain, data[start:intact_bytes]) if kind != TRAILER else chain
    return chain, intact_bytes, kind == TRAILER and intact_bytes == len(data)


class FolderInUse(Error):
    """Another process writes segments into this folder."""


class SegmentFolder:
    """The only writer of a folder of segments. It creates the folder if necessary.

    Args:
        header: returns the header of a new segment, given its `seq`, `prev`, `note` and `opened`.

    Raises:
        FolderInUse: another process holds the folder's lock.
        OSError: the folder cannot be used.
    """

    def __init__(self, path: Path, header: Callable[[int, bytes, str, int], SegmentHeader]) -> None:
        self._path = path
        self._header = header
        self._encoder: SegmentEncoder | None = None
        self._owner: Any = None
        self._file = -1
        self._intact_bytes = 0
        """Bytes of the open file that were written completely."""
        self.problem: str | None = None
        """The reason why the last write failed; None if it succeeded."""
        self.unwritten = 0
        """Events that this writer could not write."""
        self._missing = 0
        """Unwritten events that no header has reported yet."""
        path.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._lock = open_private(path / ".lock", os.O_RDWR | os.O_CREAT)
        try:
            if not try_lock(self._lock):
                raise FolderInUse(f"{path} is in use by another process")
            self._seq, self._prev, self._note = self._resume()
        except BaseException:
            os.close(self._lock)
            raise
        self._own_lock = OwnLock(self._lock)

    def _resume(self) -> tuple[int, bytes, str]:
        """Inspect the last segment. Return `seq`, `prev` and `note` for the next header."""
        last = max(segments_in(self._path, DIGITS), default=0)
        if not last:
            return 1, b"", ""
        data = self._file_of(last).read_bytes()
        if not data:  # its writer was killed before it wrote anything
            self._file_of(last).unlink()
            return self._resume()
        end, whole, closed = end_of(data)
        if closed:
            return last + 1, end, ""
        if not end:
            return last + 1, b"", f"segment {last} has no header"
        note = f"segment {last} was not closed: its last events may be missing"
        if whole < len(data):
            os.truncate(self._file_of(last), whole)
            note += f"; {len(data) - whole} bytes of a torn block were cut off"
        return last + 1, end, note

    def _file_of(self, number: int) -> Path:
        return segment_file(self._path, number, DIGITS)

    def write(self, events: Sequence[Event], wall: int, owner: Any = None) -> None:
        """Append the events as one block, starting a segment if none is open. An OSError is recorded in `problem`.

        Args:
            events: may be empty, to start a segment only.
            wall: the current time, in microseconds since the Unix epoch.
            owner: the value that the header depends on. A new segment starts when it changes.
        """
        try:
            if self._encoder is not None and (owner != self._owner or self._must_roll_over(self._encoder, wall)):
                self._close_segment(self._encoder, wall)
            self._owner = owner
            self._append(events, wall)
        except OSError as error:
            self.problem = f"{error.strerror}"
            self.unwritten += len(events)
            self._missing += len(events)
            self._abandon_segment()
        else:
            self.problem = None

    def close(self, wall: int, whole: bool = True) -> None:
        """Release the folder. The segment gets its trailer only if `whole`, meaning that no final event is missing."""
        try:
            if self._encoder is not None and whole:
                self._close_segment(self._encoder, wall)
        except OSError as error:
            self.problem = f"{error.strerror}"
        finally:
            self._abandon_segment()
            self._own_lock.release()
            os.close(self._lock)

    def _must_roll_over(self, encoder: SegmentEncoder, wall: int) -> bool:
        return encoder.size >= FOLDER_SEGMENT_BYTES or encoder.full or encoder.header.opened // DAY_US != wall // DAY_US

    def _append(self, events: Sequence[Event], wall: int) -> None:
        """Write one block. A new segment's header goes into the same write."""
        head = b""
        if self._encoder is None:
            missing = f"{self._missing} events before this could not be written" if self._missing else ""
            note = "; ".join(filter(None, (self._note, missing)))
            flags = os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_EXCL
            self._file = open_private(self._file_of(self._seq), flags)
            self._encoder = SegmentEncoder(self._header(self._seq, self._prev, note, wall))
            head = self._encoder.head()
            self._encoder.accept(head)
            self._intact_bytes = 0
        numbered = enumerate(events, self._encoder.events)
        packed = [pack(event, number, at, values) for number, (event, at, values) in numbered]
        data = self._encoder.data(packed) if packed else b""
        self._write(head + data)
        if packed:
            self._encoder.accept(data)
        if head:
            self._note = ""
            self._missing = 0

    def _write(self, data: bytes) -> None:
        if os.write(self._file, data) < len(data):
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        self._intact_bytes += len(data)

    def _close_segment(self, encoder: SegmentEncoder, wall: int) -> None:
        self._write(encoder.trailer(wall))
        sync_file(self._file)
        self._abandon_segment()

    def _abandon_segment(self) -> None:
        """Close the file, keeping only its complete blocks. Remove it if there are none."""
        encoder, self._encoder = self._encoder, None
        file, self._file = self._file, -1
        if file < 0:
            return
        if encoder is None or not self._intact_bytes:
            os.close(file)  # Windows cannot remove an open file
            with contextlib.suppress(OSError):
                self._file_of(self._seq).unlink()
            return
        self._seq += 1
        self._prev = encoder.end
        with contextlib.suppress(OSError):
            os.ftruncate(file, self._intact_bytes)
        os.close(file)
