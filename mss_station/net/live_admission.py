"""Live messages of hosts that wait, unread, until there is time for them: a short queue for each host, and turns.

Every host has one turn in a round, so who floods gets no more than others. A host that has had no turn in this round
goes first: who sends now and then need not wait for all that flood. Of a full queue the oldest message goes, for the
newest is worth most and the order stays; so what a flooding host is given is fresh.

How much of the station's one thread goes to live messages, so that a flood of them holds nothing else up.

A sixth of the time, and of what was not used no more than some milliseconds are kept. What comes from hosts when the
share is used up waits (live_queue.py), and when there is too much of it, it is dropped before it is read: that costs a
tenth of what taking it would. It is in no order yet and nobody misses it, while all that follows a message of another
station waits for it until it is over: so these may take some time in advance. Stations that are flooded take fewer of
hosts, and not more than they can pass on to each other.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Final

from roamcast.middleware.model.settings import MIB
from roamcast.mss_station.net.auth import Owner
from roamcast.mss_station.system.metrics import Metrics

PART: Final = 6
"""One of so many parts. What is not counted (ticks around the messages, reading what is dropped) is as much again."""

KEPT_US_MAX: Final = 10_000
"""Time that is kept for a burst. Longer than one live message ever takes, shorter than a commit."""

PEERS_US: Final = 20_000
"""What stations' messages may take beyond that, in advance: for as long this thread may have had no time at all."""


REST_US: Final = 2_000
"""When all was used up it goes on after a rest of so long: not a tick for every message."""

TAKEN_MAX: Final = 8
"""Of hosts' messages in one tick: what goes out at its end has to fit into hosts' queues, beside what is durable."""


class LiveShare:
    """One for a station process.

    Args:
        now: reads the monotonic clock, microseconds.
    """

    def __init__(self, now: Callable[[], int], metrics: Metrics) -> None:
        self._now = now
        self._metrics = metrics
        self._left = PART * KEPT_US_MAX
        """Parts of microseconds."""
        self._since = now()
        self._taken = 0

    def admits_peer(self) -> bool:
        """Whether a live message that another station has taken may be taken now; if not it is counted: drop it."""
        self._refill()
        if self._left > -PART * PEERS_US:
            return True
        self._metrics.count("live_shed_of_peers")
        return False

    def admits(self, most: int = TAKEN_MAX) -> bool:
        """Whether a live message of a host may be taken now. most: of this tick."""
        self._refill()
        return self._left > 0 and self._taken < most

    def admits_at(self) -> int:
        """When the next tick may take some of them."""
        return self._since if self._left > 0 else self._since - self._left + REST_US

    def took(self) -> None:
        """One of a host has been taken."""
        self._taken += 1

    def _refill(self) -> None:
        now = self._now()
        self._left = min(PART * KEPT_US_MAX, self._left + now - self._since)
        self._since = now

    def next_tick(self) -> None:
        """What was taken has gone out."""
        self._taken = 0

    @contextmanager
    def used(self) -> Iterator[None]:
        """What is done within is for live messages."""
        begun = self._now()
        try:
            yield
        finally:
            self._left -= PART * (self._now() - begun)


HOST_FRAMES_MAX: Final = 32
BYTES_MAX: Final = 8 * MIB
"""Of all queues. No host has more than what is left for others."""

FRAME_BYTES: Final = 256
"""What one takes beside its own bytes; so there are no more than 32,768."""


@dataclass(frozen=True, slots=True)
class Waiting:
    """A live message that has come."""

    channel: bytes
    owner: Owner
    data: bytes
    since: int
    """Monotonic, microseconds."""

    @property
    def size(self) -> int:
        """Of memory."""
        return len(self.data) + FRAME_BYTES


@dataclass(slots=True)
class _Line:
    """The queue of one host."""

    frames: deque[Waiting] = field(default_factory=deque)
    size: int = 0


class LiveQueue:
    """Of one station. Work for a message does not grow with hosts or with what waits."""

    def __init__(self) -> None:
        self._lines: dict[int, _Line] = {}
        """By host number; it stays until its turn, though it may be empty."""
        self._new: deque[int] = deque()
        self._old: deque[int] = deque()
        """Hosts that have had no turn in this round, and the others: each line is in one of them."""
        self.size = 0
        """Bytes of all, `FRAME_BYTES` each included; 0: nothing waits."""

    def put(self, waiting: Waiting) -> int:
        """Take it in. Returns how many were dropped for want of room: the oldest of its host, or itself."""
        number = waiting.owner.number
        line = self._lines.get(number)
        if line is None:
            line = self._lines[number] = _Line()
            self._new.append(number)
        dropped = 0
        while line.frames and (len(line.frames) >= HOST_FRAMES_MAX or not self._fits(line, waiting)):
            self._pop(line)
            dropped += 1
        if not self._fits(line, waiting):
            return dropped + 1
        line.frames.append(waiting)
        self._grow(line, waiting.size)
        return dropped

    def _fits(self, line: _Line, waiting: Waiting) -> bool:
        return line.size + waiting.size <= BYTES_MAX - self.size

    def take(self) -> Waiting | None:
        """The oldest message of the host whose turn it is."""
        while ring := self._new or self._old:
            number = ring.popleft()
            if (line := self._lines[number]).frames:
                self._old.append(number)
                return self._pop(line)
            del self._lines[number]
        return None

    def take_of(self, number: int) -> Waiting | None:
        """The oldest message of this host, out of turn."""
        line = self._lines.get(number)
        return self._pop(line) if line is not None and line.frames else None

    def drop(self, number: int, channel: bytes | None = None) -> int:
        """Drop what has come from this host, on this channel or on any. Returns how many."""
        line = self._lines.get(number)
        if line is None:
            return 0
        kept = [waiting for waiting in line.frames if channel is not None and waiting.channel != channel]
        dropped = len(line.frames) - len(kept)
        self._grow(line, sum(waiting.size for waiting in kept) - line.size)
        line.frames = deque(kept)
        return dropped

    def _pop(self, line: _Line) -> Waiting:
        waiting = line.frames.popleft()
        self._grow(line, -waiting.size)
        return waiting

    def _grow(self, line: _Line, size: int) -> None:
        line.size += size
        self.size += size
