"""Virtual time, timers and the event trace."""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from heapq import heappop, heappush
from typing import Any

Event = tuple[Any, ...]
"""(virtual time in microseconds, kind, details...). Only plain values, because the digest uses their `repr`."""


class World:
    """An event queue and its virtual clock. Events run in time order, and in scheduling order at equal times."""

    def __init__(self) -> None:
        self.now = 0
        self.events_run = 0
        self._heap: list[tuple[int, int, Callable[..., None], tuple[Any, ...]]] = []
        self._sequence = 0

    def at(self, time: int, action: Callable[..., None], *arguments: Any) -> None:
        """Schedule `action(*arguments)` at the virtual `time` in microseconds, or now if that time has passed."""
        self._sequence += 1
        heappush(self._heap, (time if time > self.now else self.now, self._sequence, action, arguments))

    def after(self, delay: int, action: Callable[..., None], *arguments: Any) -> None:
        """Schedule `action(*arguments)` `delay` microseconds from now."""
        self._sequence += 1
        heappush(self._heap, (self.now + delay, self._sequence, action, arguments))

    def run_until(self, time: int, events_max: int) -> bool:
        """Run all events up to and including `time`. Return False if the total exceeded `events_max` first."""
        heap = self._heap
        while heap and heap[0][0] <= time:
            self.now, _, action, arguments = heappop(heap)
            self.events_run += 1
            if self.events_run > events_max:
                return False
            action(*arguments)
        self.now = max(self.now, time)
        return True


class Alarm:
    """A node's timer. It calls `ring`, which runs a tick of the node and sets the alarm again."""

    def __init__(self, world: World, ring: Callable[[], object]) -> None:
        self._world = world
        self._ring = ring
        self._due: int | None = None

    def set(self, due: int | None) -> None:
        """Set the alarm to the virtual time `due`. None leaves the alarm unchanged."""
        if due is not None and due != self._due:
            self._due = due
            self._world.at(due, self._expire)

    def clear(self) -> None:
        """Cancel the alarm."""
        self._due = None

    def _expire(self) -> None:
        if self._due is not None and self._due <= self._world.now:
            self._due = None
            self._ring()


class Trace:
    """The events of a run, in order."""

    def __init__(self, world: World) -> None:
        self.events: list[Event] = []
        self.listener: Callable[[Event], None] | None = None
        """The checker that receives each event passed to `report`."""
        self._world = world

    def note(self, *event: Any) -> None:
        """Record an event, such as a frame or a fault, that only helps to diagnose a failure."""
        self.events.append((self._world.now, *event))

    def report(self, *event: Any) -> None:
        """Record an application event and pass it to the listener, which may raise Violation."""
        full = (self._world.now, *event)
        self.events.append(full)
        if self.listener is not None:
            self.listener(full)

    def sha256(self) -> str:
        """Return a digest of the trace. Equal seeds give equal digests on every machine."""
        digest = hashlib.sha256()
        for start in range(0, len(self.events), 4096):
            digest.update(repr(self.events[start : start + 4096]).encode())
        return digest.hexdigest()

    def tail(self, count: int) -> list[str]:
        """Return the last `count` events, formatted for display."""
        return [f"{event[0] / 1000:12.3f} ms  {' '.join(map(str, event[1:]))}" for event in self.events[-count:]]
