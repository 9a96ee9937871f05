"""Commits, and what the station does while they fail: nothing is acknowledged, and it resumes by itself.

`open`: all is well. `reserve`: there was no room; the reserve file was given up so that acknowledgements, collection
and handoffs still commit; hosts' messages and peers' rows are not taken. `closed`: not even that goes through, or the
store cannot be written or is locked by another process; nothing is taken in.

Hosts that spoke while nothing can be committed: they are told to wait, in time and again, and called when it can.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Sequence
from typing import Final

from roamcast.middleware.model.host_frames import NoSession, Wait
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.writes import PutStart
from roamcast.mss_station.errors import StoreFull, StoreNotCommitted
from roamcast.mss_station.net.hosts import HostPort
from roamcast.mss_station.store import Store, StoreWrite
from roamcast.mss_station.system.failpoints import KillPoint
from roamcast.mss_station.system.metrics import Metrics

PROBE_INTERVAL: Final = SECOND
TELL_INTERVAL: Final = 10 * SECOND
NO_ROOM: Final = "the disk of the station's store is almost full: it has no room for the reserve"

_log = logging.getLogger("roamcast.station")


class Committer:
    """The store behind its failures.

    Args:
        starts: count of this life; writing it again is the probe.
        wall: reads the clock, UTC microseconds.
    """

    def __init__(self, store: Store, starts: int, metrics: Metrics, kill: KillPoint, wall: Callable[[], int]) -> None:
        self._store = store
        self._probe_write = (PutStart(starts),)
        self._metrics = metrics
        self._kill = kill
        self._wall = wall
        self.state = "open" if store.restore_reserve() else "reserve"
        self.reason: str | None = None if self.state == "open" else NO_ROOM
        """What hosts and operators are told; None while all is well."""
        self.since = 0
        self._probe_at = 0
        self._tell_at = 0

    def commit(self, writes: Sequence[StoreWrite], now: int) -> bool:
        """Make `writes` durable; False: rolled back, and the state of the guard has changed.

        Raises:
            StoreUnusable: the store is damaged.
        """
        self._kill.reached("before-commit")
        begin = time.perf_counter()
        try:
            self._store.commit(writes)
        except StoreNotCommitted as error:
            self._failed(error, now)
            return False
        self._metrics.committed(time.perf_counter() - begin)
        self._kill.reached("after-commit")
        return True

    def _failed(self, error: StoreNotCommitted, now: int) -> None:
        self._metrics.count("commits_failed")
        spare = isinstance(error, StoreFull) and self.state == "open" and self._store.release_reserve()
        self.state = "reserve" if spare else "closed"
        self.reason = str(error)
        self.since = self._wall()
        self._probe_at = now + PROBE_INTERVAL
        self._tell_at = now + TELL_INTERVAL
        self._tell()

    def unreadable(self, error: StoreNotCommitted, now: int) -> None:
        """The store could not be read; it is treated like a failed commit."""
        self.state = "closed"
        self._failed(error, now)

    def probe(self, now: int) -> bool:
        """If one is due, try whether commits go through again; True: the state has improved."""
        if self.state == "open" or now < self._probe_at:
            return False
        self._probe_at = now + PROBE_INTERVAL
        if now >= self._tell_at:
            self._tell_at = now + TELL_INTERVAL
            self._tell()
        before = self.state
        try:
            self._store.commit(self._probe_write)
        except StoreNotCommitted as error:
            self.reason = str(error)
            return False
        if self._store.restore_reserve():
            self.state, self.reason = "open", None
            _log.warning("store_works_again: messages are taken again")
        else:
            self.state, self.reason = "reserve", NO_ROOM
        return self.state != before

    def _tell(self) -> None:
        taken = "no messages are taken" if self.state == "reserve" else "nothing is taken in"
        _log.error("store_failed: %s; %s until it works again", self.reason, taken)


CHANNELS_MAX: Final = 65_536


class WaitingHosts:
    """By channel, when it was last told. Times: monotonic microseconds.

    Args:
        slot: own slot, named as the one that is waited for.
    """

    def __init__(self, hosts: HostPort, guard: Committer, slot: int) -> None:
        self._hosts = hosts
        self._guard = guard
        self._slot = slot
        self._told: dict[bytes, int] = {}

    def spoke(self, channel: bytes, now: int, interval: int) -> None:
        """A frame came that is not taken: the host is told so, at most once in `interval`."""
        if channel not in self._told and len(self._told) >= CHANNELS_MAX:
            return
        if now - self._told.get(channel, -interval) >= interval:
            self._tell(channel, now)

    def repeat(self, now: int, interval: int) -> None:
        """A host with a WAIT under 15 s old has no time-out: say it again in time."""
        for channel in [channel for channel, said in self._told.items() if said <= now - interval]:
            if channel in self._hosts.failed:
                del self._told[channel]
            else:
                self._tell(channel, now)

    def call(self) -> None:
        """Commits go through again: all of them may attach."""
        for channel in self._told:
            self._hosts.send(channel, NoSession())
        self._told.clear()

    def _tell(self, channel: bytes, now: int) -> None:
        self._told[channel] = now
        self._hosts.send(channel, Wait(self._guard.reason or "", self._slot, self._guard.since))
