"""Secure deletion: the removal of deleted payloads from the files, in a group that has erased a host.

It runs in *passes*, each of which takes several short steps. SQLite leaves deleted content in three places:

- **Pages in use.** `secure_delete = FAST` overwrites a deleted row there, which costs no write.
- **Free pages.** A pass returns all of them to the volume, in short steps. `secure_delete = ON` would overwrite them
  instead, but that writes every payload twice, and needs room in the write-ahead log to delete on a full disk.
- **The write-ahead log.** A pass ends by truncating it.

No mode of `secure_delete` reaches the copy that a row leaves behind when it moves to another page. Only rebuilding the
database does. A pass rebuilds a store that is small enough not to stall the station, and compaction.py any other.
"""

from __future__ import annotations

import sqlite3
from contextlib import suppress
from enum import Enum, auto
from typing import Final

from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.store.space import STEP_PAGES, Space

FIRST_PAUSE: Final = 5 * SECOND
LONGEST_PAUSE: Final = 300 * SECOND
"""The pause before a pass grows with the time since the last erasure, between these limits."""
REBUILD_BYTES_MAX: Final = 8 << 20
CLOSING_STEPS_MAX: Final = 128
"""The most steps for which a pass delays the closing of the store."""


class _Phase(Enum):
    WAITING = auto()
    DUE = auto()
    PAGES = auto()
    LOG = auto()


class SecureDeletion:
    """The passes over one open store. Methods raise sqlite3.Error, and are called outside transactions.

    Nothing about passes is stored: after a start, the files count as holding deleted payloads. Times are monotonic
    microseconds.
    """

    def __init__(self, connection: sqlite3.Connection, space: Space) -> None:
        self._connection = connection
        self._space = space
        self._phase = _Phase.WAITING
        self._has_deleted_data = True
        self._erased_at = 0
        """The time of the last erasure."""
        self._due_at: int | None = None
        """The earliest time of the next pass; None while no host has been erased."""

    def note_erasure(self, now: int) -> None:
        """Note an erasure. The collections that follow it delete the host's payloads."""
        self._erased_at = now
        self._due_at = now + FIRST_PAUSE if self._due_at is None else min(self._due_at, now + FIRST_PAUSE)

    def note_deletion(self) -> None:
        """Note that a committed transaction has deleted payloads."""
        self._has_deleted_data = True

    def step(self, now: int) -> bool:
        """Take one short step if a pass is due or under way. Return whether another one should follow at once."""
        if (
            self._phase is _Phase.WAITING
            and self._has_deleted_data
            and self._due_at is not None
            and now >= self._due_at
        ):
            self._due_at = now + min(max((now - self._erased_at) // 2, FIRST_PAUSE), LONGEST_PAUSE)
            self._phase = _Phase.DUE
        return self._advance()

    def finish(self) -> None:
        """Run a last pass before the store is closed, as far as that is quick."""
        if self._has_deleted_data and self._due_at is not None:
            self._phase = _Phase.DUE
        for _ in range(CLOSING_STEPS_MAX):
            if not self._advance():
                return

    def _advance(self) -> bool:
        space = self._space
        if self._phase is _Phase.DUE and space.truncate_wal():  # behind a reader, a pass would only lengthen the log
            self._phase = _Phase.PAGES
            if space.used_bytes() <= REBUILD_BYTES_MAX and not space.needs_limit():
                with suppress(sqlite3.OperationalError):  # the steps below need less room
                    self._connection.execute("VACUUM")
        if self._phase is _Phase.PAGES:
            if space.needs_limit() and not space.truncate_wal():  # the step needs its space
                return False
            space.shrink(STEP_PAGES)
            if space.unused_bytes():
                return True
            self._has_deleted_data = False
            self._phase = _Phase.LOG
        if self._phase is _Phase.LOG and space.truncate_wal():
            self._phase = _Phase.WAITING
        return False
