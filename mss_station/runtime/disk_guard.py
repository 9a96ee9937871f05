"""The limit on messages from hosts that keeps a tenth of the disk free. Sizes are in bytes.

The free tenth is for everything that shrinks the backlog or must not wait: sessions, acknowledgements, garbage
collection, and the entries of other stations, which carry the acknowledgements of their hosts.
"""

from __future__ import annotations

import logging
import shutil
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from roamcast.middleware.model.rows import STATION_KINDS, Row
from roamcast.middleware.model.settings import MIB
from roamcast.middleware.state.queue_room import MOVE_COPIES, UNLIMITED, footprint
from roamcast.mss_station.errors import StoreNotCommitted
from roamcast.mss_station.store import RESERVE_BYTES, Store
from roamcast.mss_station.system.datadir import FREE_SHARE
from roamcast.mss_station.system.metrics import Metrics

DISK_LOW: Final = (
    "the station's disk is nearly full; free or add disk space, let absent hosts fetch their backlog, start the "
    "stations that are down, or discard the messages of hosts that never read with `mss-station hosts expire`"
)

SMALL_STORE_BYTES: Final = 64 * MIB
SMALL_STORE_FREE_BYTES: Final = 128 * MIB
"""A station that holds less than `SMALL_STORE_BYTES` keeps at most this much free: other files have filled its disk."""
RESUME_SHARE: Final = 100
RESUME_BYTES_MAX: Final = 16 * MIB
"""Intake resumes when one part in `RESUME_SHARE` of the disk, or this much, is available for messages."""
KEPT_FROM_MESSAGES: Final = RESERVE_BYTES * 3 // 4
KEPT_FROM_ENTRIES: Final = RESERVE_BYTES // 4
"""The space that the peers' messages, and their other entries, must leave on a full disk."""
ENTRY_BYTES: Final = 256
"""The space that an entry takes beside its payload."""


class DiskGuard:
    """The decision whether the disk of the station directory `path` has room for messages from hosts."""

    def __init__(self, path: Path, store: Store, metrics: Metrics) -> None:
        self._path = path
        self._store = store
        self._metrics = metrics
        self.reason: str | None = None
        """The reason why hosts must wait, with its remedy; None while there is room."""
        self.capacity = UNLIMITED
        """The `footprint` that uses up the room found by the last `measure`."""
        self._spare = 0
        """The unused space at that time, less what `admit_to_reserve` has given out since."""

    def measure(self, log_bytes: int, backlog_bytes: int) -> None:
        """Find the room for messages, given the committed sizes. If the disk cannot be measured, change nothing."""
        with suppress(OSError, StoreNotCommitted):
            room, needed = self._room(log_bytes, backlog_bytes)
            if room < needed and self._store.wal_bytes():
                self._store.checkpoint()  # the write-ahead log keeps the size of the largest transaction
                room, needed = self._room(log_bytes, backlog_bytes)
            self.capacity = footprint(log_bytes, backlog_bytes) + room
            if room < needed:
                self.stop_intake()
                return
            if self.reason is not None:
                self._metrics.line(logging.WARNING, "disk_has_room", "messages from hosts are accepted again")
            self.reason = None

    def is_used_up(self, log_bytes: int, backlog_bytes: int) -> bool:
        """Return whether the log and the backlog have outgrown the room that the last `measure` found."""
        # The backlog must count too. Between two measurements, messages move from the log to the backlog. With a limit
        # on the log alone, their room would be given out again although they are still on the disk.
        return footprint(log_bytes, backlog_bytes) > self.capacity and self.reason is None

    def admit_to_reserve(self, rows: Sequence[Row]) -> bool:
        """Return whether a full disk has room for these entries of a peer, and count them if so.

        Suppose that all disks fill at once. If no station stored any more entries of its peers, no acknowledgement
        would get its second copy, so no host could attach again and no backlog would shrink. The messages that were in
        transit precede those entries in their streams, so they must be stored too.
        """
        size = sum(footprint(row.size, 0) + ENTRY_BYTES for row in rows)
        has_messages = any(row.kind not in STATION_KINDS for row in rows)
        if self._spare - size < (KEPT_FROM_MESSAGES if has_messages else KEPT_FROM_ENTRIES):
            return False
        self._spare -= size
        return True

    def stop_intake(self) -> None:
        """Make hosts wait until a `measure` finds room."""
        self.reason = DISK_LOW
        self._metrics.line(logging.WARNING, "disk_low", f"messages from hosts are not accepted: {DISK_LOW}")

    def _room(self, log_bytes: int, backlog_bytes: int) -> tuple[int, int]:
        """Return the space available for messages, and the space that intake needs to continue or to resume."""
        usage = shutil.disk_usage(self._path)
        kept_free = usage.total // FREE_SHARE
        if log_bytes + backlog_bytes < SMALL_STORE_BYTES:
            kept_free = min(kept_free, SMALL_STORE_FREE_BYTES)
        self._spare = usage.free + self._store.unused_bytes()
        room = self._spare - kept_free - MOVE_COPIES * log_bytes
        if not self._store.has_reserve():
            room -= RESERVE_BYTES  # the store accepts no messages until it has taken this space back
        return room, 1 if self.reason is None else min(usage.total // RESUME_SHARE, RESUME_BYTES_MAX)
