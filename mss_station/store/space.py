"""The size of the database file: its growth is limited on a nearly full disk, and it shrinks when pages stay unused.

**Growth.** A commit writes new pages only to the write-ahead log, and the checkpoint extends the file later. If the
file cannot grow then, the log can never be emptied: it fills the disk, and not even a deletion commits. On a nearly
full disk, a transaction may therefore add only as many pages as fit twice, in the log and in the file, and they are
checkpointed before the next transaction.

**Shrinking.** Stores of every format have incremental auto-vacuum. The message log frees and refills its pages with
each garbage collection, so only pages that have been free for longer than that are returned to the volume.
"""

from __future__ import annotations

import os
import sqlite3
from collections import deque
from contextlib import suppress
from pathlib import Path
from typing import Final

from roamcast.mss_station.errors import StoreFull
from roamcast.mss_station.store.opening import BUSY_TIMEOUT_MS
from roamcast.mss_station.store.reserve import RESERVE_BYTES, Reserve, free_bytes

NEARLY_FULL_BYTES: Final = 64 << 20
"""The free space below which growth is limited."""
FREE_AFTER_MESSAGES: Final = 6 << 20
"""The space, including the reserve, that a transaction with new messages must leave for other transactions."""
FREE_AFTER_ANY_WRITE: Final = 2 << 20
"""The space that every transaction must leave for the write-ahead log."""
NO_PAGE_LIMIT: Final = (1 << 32) - 2

SAMPLE_INTERVAL: Final = 1_000_000
"""The microseconds between two counts of the free pages."""
SAMPLES: Final = 7
"""The number of counts for which a page must be free. They span more than one interval of the garbage collection."""
KEPT_FREE_BYTES: Final = 1 << 20
"""The free pages that stay in the file, so that small changes of its content do not resize it."""
STEP_PAGES: Final = 128


class Space:
    """The disk space of one open store. Methods raise sqlite3.Error, and are called outside transactions."""

    def __init__(self, connection: sqlite3.Connection, path: Path, reserve: Reserve) -> None:
        """Manage the database at `path`, which `connection` writes."""
        self._connection = connection
        self._path = path
        self._directory = os.fspath(path.parent)
        self._reserve = reserve
        self._page_bytes = self._pragma("page_size")
        self.is_limited = False
        """Whether the disk was nearly full at the last call of `needs_limit`."""
        self._free_pages: deque[int] = deque([0], SAMPLES)
        """The recent counts of free pages, less those that have been returned since."""
        self._sample_at = 0

    def needs_limit(self) -> bool:
        """Return whether the disk is nearly full, so that `limit_growth` must precede the next transaction."""
        try:
            nearly_full = free_bytes(self._directory) < NEARLY_FULL_BYTES
        except OSError:
            nearly_full = False  # the transaction reports the fault, if it is affected
        if self.is_limited and not nearly_full:
            self._pragma(f"max_page_count = {NO_PAGE_LIMIT}")
        self.is_limited = nearly_full
        return nearly_full

    def limit_growth(self, has_messages: bool) -> None:
        """Make the next transaction fail with SQLITE_FULL if it adds more pages than the disk has room for.

        Raises:
            StoreFull: The transaction has new messages, which would use free pages that other transactions need.
        """
        pages = self._pragma("page_count")
        try:
            if pages * self._page_bytes > self._path.stat().st_size:
                with suppress(sqlite3.OperationalError):  # no space: the missing bytes are subtracted below
                    self._pragma("wal_checkpoint(PASSIVE)")
            free = free_bytes(self._directory) - max(0, pages * self._page_bytes - self._path.stat().st_size)
            available = free + (RESERVE_BYTES if self._reserve.is_held() else 0)
        except OSError:
            return  # the transaction reports the fault, if it is affected
        # The page limit below does not restrict the reuse of free pages. Without this check, new messages would take
        # the pages that archiving has just freed, until archiving itself had no room to continue.
        if has_messages and available + self.unused_bytes() < FREE_AFTER_MESSAGES:
            raise StoreFull(f"{self._path}: no space left for new messages; free space on its volume")
        room = min(free, available - (FREE_AFTER_MESSAGES if has_messages else FREE_AFTER_ANY_WRITE))
        self._pragma(f"max_page_count = {pages + max(0, room) // 2 // self._page_bytes}")

    def truncate_wal(self) -> bool:
        """Checkpoint and truncate the write-ahead log without waiting. Return False if a reader prevented this."""
        self._pragma("busy_timeout = 0")
        try:
            return self._pragma("wal_checkpoint(TRUNCATE)") == 0
        finally:
            self._pragma(f"busy_timeout = {BUSY_TIMEOUT_MS}")

    def copy_wal(self) -> bool:
        """Checkpoint the write-ahead log and keep it. Return False if a reader prevented this."""
        return self._pragma("wal_checkpoint(FULL)") == 0

    def unused_bytes(self) -> int:
        """Return the bytes in free pages."""
        return self._pragma("freelist_count") * self._page_bytes

    def used_bytes(self) -> int:
        """Return the bytes in the pages that are not free."""
        return self._pragma("page_count") * self._page_bytes - self.unused_bytes()

    def shrink_gradually(self, now: int) -> bool:
        """Return up to STEP_PAGES pages that have stayed free to the volume. Return whether more of them remain."""
        free = self._pragma("freelist_count")
        if now >= self._sample_at:
            self._sample_at = now + SAMPLE_INTERVAL
            self._free_pages.append(free)
        surplus = min(free, *self._free_pages) - KEPT_FREE_BYTES // self._page_bytes
        if surplus < STEP_PAGES:
            return False
        if self.needs_limit():
            self.truncate_wal()  # the step needs its space
        self.shrink(STEP_PAGES)
        self._free_pages = deque((count - STEP_PAGES for count in self._free_pages), SAMPLES)
        if surplus >= 2 * STEP_PAGES:
            return True
        self.truncate_wal()
        return False

    def shrink(self, pages: int) -> None:
        """Remove up to `pages` free pages from the database. The file shrinks at the next checkpoint."""
        synchronous = self._pragma("synchronous")
        self._connection.execute("PRAGMA synchronous = NORMAL")  # no content changes, so this need not be durable
        try:
            # `execute` would stop this pragma after the first page.
            self._connection.executescript(f"PRAGMA incremental_vacuum({pages})")
        finally:
            self._connection.execute(f"PRAGMA synchronous = {synchronous}")

    def _pragma(self, text: str) -> int:
        value: int = self._connection.execute(f"PRAGMA {text}").fetchone()[0]
        return value
