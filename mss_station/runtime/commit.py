"""Commits, and the station's behaviour while they fail: it acknowledges nothing and recovers by itself.

The store is in one of three states, which `mss-station status` shows:

- `open`: commits succeed.
- `reserve`: the disk is full. The reserve file has been deleted, so that acknowledgements, garbage collection and
  handoffs still commit. Messages from hosts are not accepted, and those of peers only while `DiskGuard` has room.
- `closed`: even small commits fail, or the store is unwritable or locked by another process. No input is accepted.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final

from roamcast.middleware.custody.attempt import may_fail_over
from roamcast.middleware.model.host_frames import Hello, Move, NoSession, UpFrame, Wait
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.writes import PutStart
from roamcast.mss_station.errors import StoreFull, StoreNotCommitted
from roamcast.mss_station.net.hosts import HostPort
from roamcast.mss_station.store import Store, StoreWrite
from roamcast.mss_station.system.failpoints import KillPoint
from roamcast.mss_station.system.metrics import Metrics

OPEN: Final = "open"
RESERVE: Final = "reserve"
CLOSED: Final = "closed"

PROBE_INTERVAL: Final = SECOND
SYNCS_PER_SLOW_PROBE: Final = 6
SLOW_PROBE_SYNC_MAX_S: Final = 8.0
"""An idle slow disk is tested after the time of so many syncs, of at most this duration, before it is forgotten."""
LOG_INTERVAL: Final = 10 * SECOND
NO_ROOM: Final = (
    "the disk of the station's store is almost full: it has no room for the reserve file; free space on the volume, "
    "enlarge it, or retire the station"
)
WAITING_CHANNELS_MAX: Final = 65_536

_log = logging.getLogger("roamcast.station")


class Committer:
    """The writer of each tick's transaction, and the tracker of the store's state. `now` is monotonic microseconds.

    Args:
        starts: The current start count. A probe of the store raises it by one and then restores it, because SQLite
            commits an unchanged row without any write. Skipping a count is harmless.
        wall: The UTC clock, in microseconds.
    """

    def __init__(self, store: Store, starts: int, metrics: Metrics, kill: KillPoint, wall: Callable[[], int]) -> None:
        self._store = store
        self._probe_writes = (PutStart(starts + 1), PutStart(starts))
        self._metrics = metrics
        self._kill = kill
        self._wall = wall
        self.state = OPEN if store.restore_reserve() else RESERVE
        self.reason: str | None = None if self.state == OPEN else NO_ROOM
        """The cause of the failure, for hosts and operators; None while the store is open."""
        self.since = 0
        """The time of the last failed commit, in UTC microseconds."""
        self._probe_at = self._committed_at = 0
        self._log_at = 0

    def commit(self, writes: Sequence[StoreWrite], now: int) -> bool:
        """Make `writes` durable in one transaction. If it is rolled back, update `state` and return False.

        Raises:
            StoreUnusable: The store is damaged.
        """
        self._kill.reached("before-commit")
        begin = time.perf_counter()
        try:
            self._store.commit(writes)
        except StoreNotCommitted as error:
            self._failed(error, now)
            return False
        self._metrics.committed(time.perf_counter() - begin)
        self._committed_at = now
        self._kill.reached("after-commit")
        return True

    def read_failed(self, error: StoreNotCommitted, now: int) -> None:
        """Close the store after a failed read, as after a failed commit."""
        self.state = CLOSED
        self._failed(error, now)

    def _failed(self, error: StoreNotCommitted, now: int) -> None:
        self._metrics.count("commits_failed")
        released = isinstance(error, StoreFull) and self.state == OPEN and self._store.release_reserve()
        self.state = RESERVE if released else CLOSED
        self.reason = str(error)
        self.since = self._wall()
        self._probe_at = now + PROBE_INTERVAL
        self._log_failure(now)

    def probe(self, now: int) -> bool:
        """Test a failed store with small commits, if a probe is due. Return whether `state` has improved."""
        if self.state == OPEN or now < self._probe_at:
            return False
        self._probe_at = now + PROBE_INTERVAL
        if now >= self._log_at:
            self._log_failure(now)
        before = self.state
        try:
            self._write_probe()
        except StoreNotCommitted as error:
            self.reason = str(error)
            return False
        if self._store.restore_reserve():
            self.state, self.reason = OPEN, None
            _log.warning("store_works_again: messages are accepted again")
        else:
            self.state, self.reason = RESERVE, NO_ROOM
        return self.state != before

    def _write_probe(self) -> None:
        # The probe must change a row. SQLite skips an update that changes nothing, so such a probe would succeed on
        # an unwritable disk, and the station would report a recovery every second.
        for write in self._probe_writes:
            self._store.commit((write,))

    def time_slow_disk(self, now: int) -> None:
        """Sync a slow disk now and then, so that an idle station knows whether it is still slow."""
        pause = SYNCS_PER_SLOW_PROBE * min(self._store.latest_sync_s(), SLOW_PROBE_SYNC_MAX_S)
        if self._store.slow_sync_s() is not None and now >= self._committed_at + pause * SECOND:
            self._committed_at = now
            with suppress(StoreNotCommitted):  # the next tick's commit reports it
                self._write_probe()

    def log_slow_disk(self) -> None:
        """Log a warning, at a limited rate, while the store's syncs are slow."""
        if (seconds := self._store.slow_sync_s()) is not None:
            text = f"a sync takes {seconds:.1f} s; check the disk and the other programs that use it"
            self._metrics.line(logging.WARNING, "disk_slow", text, fields={"sync_s": round(seconds, 1)})

    def _log_failure(self, now: int) -> None:
        self._log_at = now + LOG_INTERVAL
        effect = "no messages are accepted" if self.state == RESERVE else "no input is accepted"
        _log.error("store_failed: %s; %s until the store works again", self.reason, effect)


class TurnedAwayHosts:
    """The hosts that sent a frame while the station served none. Each gets WAIT frames until `release`.

    If the store is closed, a host with a resume token, or a new device, is sent to another station instead.

    Times are monotonic microseconds.

    Args:
        slot: This station's slot, which WAIT names as the cause of the delay.
        cause: Returns the text for WAIT, and the UTC time since which it applies.
    """

    def __init__(self, hosts: HostPort, slot: int, cause: Callable[[], tuple[str, int]]) -> None:
        self._hosts = hosts
        self._cause = cause
        self._slot = slot
        self._notified_at: dict[bytes, int] = {}

    def redirect(self, channel: bytes, frame: UpFrame, move: Move) -> bool:
        """Answer a discarded frame so that a host with a token fails over. Return False if the host must wait.

        Only HELLO shows whether a host has a token, so a host that assumes a session is made to attach again.
        """
        if isinstance(frame, Hello):
            if not may_fail_over(frame):
                return False
            self._notified_at.pop(channel, None)
            self._hosts.send(channel, move)
        elif channel in self._notified_at:
            return False
        else:
            self._hosts.send(channel, NoSession())
        return True

    def add(self, channel: bytes, now: int, interval: int) -> None:
        """Answer a discarded frame with WAIT, at most once per `interval` and channel."""
        if channel not in self._notified_at and len(self._notified_at) >= WAITING_CHANNELS_MAX:
            return
        if now - self._notified_at.get(channel, -interval) >= interval:
            self._send_wait(channel, now)

    def repeat(self, now: int, interval: int) -> None:
        """Repeat WAIT every `interval`. An agent suspends its timeout only while its last WAIT is under 15 s old."""
        for channel in [channel for channel, at in self._notified_at.items() if at <= now - interval]:
            if channel in self._hosts.failed:
                del self._notified_at[channel]
            else:
                self._send_wait(channel, now)

    def release(self) -> None:
        """Send NO_SESSION to every waiting host, which makes it attach again."""
        for channel in self._notified_at:
            self._hosts.send(channel, NoSession())
        self._notified_at.clear()

    def _send_wait(self, channel: bytes, now: int) -> None:
        self._notified_at[channel] = now
        reason, since = self._cause()
        self._hosts.send(channel, Wait(reason, self._slot, since))
