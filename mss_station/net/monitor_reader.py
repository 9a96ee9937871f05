"""The times at which a station reads the events of its listening sockets.

A connection has three events: its acceptance, the outcome of its handshake, and its end. Waking the loop for them would
cost a tenth of the CPU time of a host's short visit. They therefore wait for a poll that ends for another reason,
except when there may be none soon, and in a flood, because libzmq's I/O thread blocks on a full queue of events. The
start of a flood can still block that thread until the next reading.

A guard reads the events itself before it identifies or measures a connection. Times are monotonic microseconds.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from roamcast.middleware.model.settings import MS, SECOND
from roamcast.mss_station.net.guard import PortGuard
from roamcast.mss_station.system.loop import EventLoop

READ_INTERVAL: Final = 50 * MS
"""The least time between two regular readings. A `GuardSchedule` ends a poll at most 100 ms later."""
FLOOD_EVENTS: Final = 200
"""The events between two regular readings that show a flood. A queue holds at least 1,000."""
FLOOD_LASTS: Final = 10 * SECOND


class MonitorReader:
    """The reader of the guards' monitors. The guards' `GuardSchedule` must run in the same loop."""

    def __init__(self, loop: EventLoop, guards: Sequence[PortGuard]) -> None:
        self._loop = loop
        self._guards = guards
        self._is_polled = False
        self._read_at = self._flood_until = self._events = 0
        loop.before_poll(self._prepare_poll)

    def read(self) -> None:
        """Read all events that have happened. Call this before a handshake is admitted."""
        for guard in self._guards:
            guard.monitor.catch_up()

    def _prepare_poll(self) -> None:
        if (now := self._loop.clock.now()) >= self._read_at:
            self._read_at = now + READ_INTERVAL
            self.read()
            before, self._events = self._events, sum(guard.monitor.counted for guard in self._guards)
            if self._events - before >= FLOOD_EVENTS:
                self._flood_until = now + FLOOD_LASTS
        if self._is_polled != (now < self._flood_until or not any(self._guards)):
            self._is_polled = not self._is_polled
            for guard in self._guards:
                if self._is_polled:
                    self._loop.add_reader(guard.monitor.socket, guard.monitor.count)
                else:
                    self._loop.remove(guard.monitor.socket)
