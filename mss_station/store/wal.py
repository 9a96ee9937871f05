"""Examining the write-ahead log that a crash has left, before a writer overwrites the evidence.

SQLite replays the log up to the first invalid frame, and silently drops the rest. That is right after a torn write,
but after damage it drops confirmed commits. The two can look the same, so a dropped commit only puts the store *in
doubt* (docs/internals/restore.md). The format is described at https://www.sqlite.org/fileformat2.html#walformat.

One case can be told apart. A kill between a frame's header and its page leaves a broken commit at the very end, and
also leaves SQLite's index of the log, which shows that this commit was never completed.

The dropped frames are also compared with the database. If a checkpoint has evidently copied them, the store is damaged.
If it only may have, the whole store is verified.
"""

from __future__ import annotations

import errno
import os
import struct
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from roamcast.mss_station.errors import StoreFull, StoreUnwritable
from roamcast.mss_station.store import opening
from roamcast.mss_station.store.failures import damaged, unreadable
from roamcast.mss_station.store.locks import take_last_commit
from roamcast.mss_station.store.verification import verify
from roamcast.mss_station.system.markers import DOUBT_MARKER
from roamcast.transport.durable_files import sync_folder

HEADER: Final = struct.Struct(">I12x4I")
"""The log's magic number, two salts and two checksums."""
FRAME_HEADER: Final = struct.Struct(">6I")
"""A frame's page number, `commit_size`, two salts and two checksums."""


class _Frame(NamedTuple):
    page: int
    content: bytes
    commit_size: int
    """The pages of the database if the frame ends a transaction, and otherwise 0."""
    is_intact: bool


def examine_log(path: Path) -> bool:
    """Return whether SQLite may drop a commit from the log of the store at `path`, which no station has open.

    Raises:
        StoreDamaged: The database has pages of the dropped commits, which SQLite would mix with older ones.
        StoreUnwritable, sqlite3.Error, ValueError, TypeError: The store cannot be read, or is corrupt.
    """
    log = Path(f"{path}-wal")
    try:
        if not log.exists() or not log.stat().st_size:
            return False
        with opening.reading(path) as connection:
            (page_bytes,) = connection.execute("PRAGMA page_size").fetchone()
        last_commit = take_last_commit(path)
        kept = _kept_frames(_read_frames(log, page_bytes))
        if kept is None or (last_commit == (_salts(log), kept) and _ends_in_torn_commit(_read_frames(log, page_bytes))):
            return False
        may_be_mixed = _compare_with_database(path, _read_frames(log, page_bytes), kept)
    except OSError as error:
        raise unreadable(Path(error.filename or log), str(error.strerror)) from error
    if may_be_mixed:
        with opening.reading(path) as connection:
            verify(connection, path)
    return True


def mark_in_doubt(directory: Path) -> None:
    """Durably record that the store may lack commits. Raises StoreFull, StoreUnwritable."""
    marker = directory / DOUBT_MARKER
    try:
        marker.touch()
        sync_folder(directory)
    except OSError as error:
        kind = StoreFull if error.errno in (errno.ENOSPC, errno.EDQUOT) else StoreUnwritable
        raise kind(f"{marker}: cannot be created ({error.strerror}); check the disk and its free space") from error


def _kept_frames(frames: Iterator[_Frame]) -> int | None:
    """Return the number of frames that SQLite replays, or None if it drops no commit.

    A transaction that was interrupted or rolled back leaves frames behind, but no commit.
    """
    kept, is_broken = 0, False
    for count, frame in enumerate(frames, 1):
        is_broken |= not frame.is_intact
        if frame.commit_size:
            if is_broken:
                return kept
            kept = count
    return None


def _salts(log: Path) -> bytes:
    with log.open("rb") as file:
        return file.read(HEADER.size)[16:24]


def _ends_in_torn_commit(frames: Iterator[_Frame]) -> bool:
    """Return whether the first broken frame is a commit, which only frames from an earlier use of the file follow."""
    broken = next(frame for frame in frames if not frame.is_intact)
    return bool(broken.page and broken.commit_size) and not any(frame.page for frame in frames)


def _compare_with_database(path: Path, frames: Iterator[_Frame], kept: int) -> bool:
    """Return whether the database has a page of a dropped frame that none of the `kept` frames replaces.

    Such a page may be from an interrupted checkpoint, or a transaction may have written it unchanged.

    Raises:
        StoreDamaged: A checkpoint, which copies pages in ascending order, has evidently passed both such a page and
            one that SQLite would set back. It syncs the log first, so this is no torn write.
    """
    replayed: set[int] = set()
    different: set[int] = set()
    set_back: set[int] = set()
    left_newer: set[int] = set()
    with path.open("rb") as database:
        for count, (page, content, commit_size, is_intact) in enumerate(frames, 1):
            if not page:
                continue
            stored = os.pread(database.fileno(), len(content), (page - 1) * len(content))
            flipped_bits = (int.from_bytes(stored) ^ int.from_bytes(content)).bit_count()
            is_copied = bool(stored) and flipped_bits <= (0 if is_intact else 1)
            (different.discard if is_copied else different.add)(page)
            if count <= kept:
                replayed.add(page)
            elif is_copied and page not in replayed:
                left_newer.add(page)
            if count == kept:
                set_back = set(different)
            if commit_size and set_back and left_newer:
                first_uncopied = min([commit_size + 1, *different])
                if max(min(set_back), min(left_newer)) < first_uncopied:
                    raise damaged(path, "its write-ahead log is corrupt, and would mix older pages with newer ones")
    return bool(left_newer)


def _read_frames(log: Path, page_bytes: int) -> Iterator[_Frame]:
    """Yield the complete frames. One from an earlier use of the file has other salts, and is yielded without a page."""
    with log.open("rb") as file:
        header = file.read(HEADER.size)
        if len(header) < HEADER.size:
            return
        magic, salt_1, salt_2, *previous = HEADER.unpack(header)
        checksum = partial(_checksum, ">II" if magic & 1 else "<II")
        if checksum([0, 0], header[:-8]) != previous:
            yield _Frame(0, b"", commit_size=1, is_intact=False)  # SQLite drops the whole log, whatever it contains
        is_chained = True
        while len(data := file.read(FRAME_HEADER.size + page_bytes)) == FRAME_HEADER.size + page_bytes:
            page, commit_size, first, second, *stored = FRAME_HEADER.unpack_from(data)
            content = data[FRAME_HEADER.size :]
            is_intact = (first, second) == (salt_1, salt_2) and checksum(previous, data[:8] + content) == stored
            if first != salt_1 and second != salt_2:
                page = commit_size = 0
            elif is_chained and not is_intact and not commit_size:  # a flip may have cleared the only bit of the size
                sizes = (1 << bit for bit in range(32))
                commit_size = sum(n for n in sizes if checksum(previous, data[:4] + n.to_bytes(4) + content) == stored)
            yield _Frame(page, content, commit_size, is_intact)
            is_chained &= is_intact
            previous = stored


def _checksum(words: str, previous: list[int], data: bytes) -> list[int]:
    first, second = previous
    for even, odd in struct.iter_unpack(words, data):
        first = (first + even + second) & 0xFFFF_FFFF
        second = (second + odd + first) & 0xFFFF_FFFF
    return [first, second]
