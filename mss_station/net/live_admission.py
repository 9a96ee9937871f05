"""Admission control for live messages, so that a flood of them cannot delay durable traffic.

`LiveShare` limits live messages to a sixth of the station thread's time. While that budget is exhausted, messages from
hosts wait undecoded in `LiveQueue`, and the excess is dropped at a tenth of the cost of accepting it. Such a message is
not ordered yet, so nothing depends on it. A message from a peer is different: its causal successors wait until it
arrives or expires. Peers may therefore overdraw the budget. As a result, flooded stations accept fewer messages from
hosts, and no more than they can pass on to each other.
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

SHARE_DIVISOR: Final = 6
"""Live messages get 1/SHARE_DIVISOR of the time. Untimed work (extra ticks, reading dropped frames) doubles that."""
BURST_US: Final = 10_000
"""The most unused time saved for a burst: longer than any live message takes, and shorter than a commit."""
OVERDRAFT_US: Final = 20_000
"""The time by which peers' messages may overdraw the budget. The thread may have been stalled for this long."""
REST_US: Final = 2_000
"""The pause after the budget ran out, which avoids one tick per message."""
PER_TICK_MAX: Final = 8
"""The most live messages from hosts per tick. The tick's output must fit in hosts' queues beside durable frames."""

HOST_FRAMES_MAX: Final = 32
"""The length of one host's queue."""
BYTES_MAX: Final = 8 * MIB
"""The size of all queues together. No host may use more than remains free for the others."""
FRAME_BYTES: Final = 256
"""The charge for a queued message beside its bytes. It limits the queues to 32,768 messages."""


class LiveShare:
    """The time budget for live messages: a token bucket that is charged with measured time.

    Args:
        now: The monotonic clock, in microseconds.
    """

    def __init__(self, now: Callable[[], int], metrics: Metrics) -> None:
        self._now = now
        self._metrics = metrics
        self._left = SHARE_DIVISOR * BURST_US
        """The balance, in units of 1/SHARE_DIVISOR microseconds."""
        self._since = now()
        self._accepted = 0

    def admits_peer(self) -> bool:
        """Return whether a peer's live message may be handled. If not, it is counted, and the caller drops it."""
        self._refill()
        if self._left > -SHARE_DIVISOR * OVERDRAFT_US:
            return True
        self._metrics.count("live_shed_of_peers")
        return False

    def admits(self, per_tick: int = PER_TICK_MAX) -> bool:
        """Return whether a host's live message may be handled, given a limit of `per_tick` in this tick."""
        self._refill()
        return self._left > 0 and self._accepted < per_tick

    def admits_at(self) -> int:
        """Return the earliest time at which a new tick may handle hosts' live messages."""
        return self._since if self._left > 0 else self._since - self._left + REST_US

    def count_accepted(self) -> None:
        """Count one live message from a host against this tick's limit."""
        self._accepted += 1

    def _refill(self) -> None:
        now = self._now()
        self._left = min(SHARE_DIVISOR * BURST_US, self._left + now - self._since)
        self._since = now

    def next_tick(self) -> None:
        """Reset the per-tick count."""
        self._accepted = 0

    @contextmanager
    def timed(self) -> Iterator[None]:
        """Charge the duration of the block to the budget."""
        begun = self._now()
        try:
            yield
        finally:
            self._left -= SHARE_DIVISOR * (self._now() - begun)


@dataclass(frozen=True, slots=True)
class Waiting:
    """A queued live message, still encoded."""

    channel: bytes
    owner: Owner
    data: bytes
    since: int
    """The time of arrival, in monotonic microseconds."""

    @property
    def size(self) -> int:
        """The bytes charged for this message."""
        return len(self.data) + FRAME_BYTES


@dataclass(slots=True)
class _HostQueue:
    """The queue of one host."""

    frames: deque[Waiting] = field(default_factory=deque)
    size: int = 0


class LiveQueue:
    """A short queue of live messages per host, served round-robin. The work per message is constant.

    Each host gets one turn per round, so a flooding host gets no more than the others. A host without a turn in this
    round goes first, so an occasional sender does not wait behind all flooders. A full queue drops its oldest message:
    the newest is the most valuable, and the order is preserved.
    """

    def __init__(self) -> None:
        self._queues: dict[int, _HostQueue] = {}
        """By host number. An emptied queue stays until its next turn."""
        self._new: deque[int] = deque()
        """The hosts that have had no turn in this round."""
        self._old: deque[int] = deque()
        """All other hosts in `_queues`."""
        self.size = 0
        """The bytes charged for all queued messages; 0 if there are none."""

    def put(self, waiting: Waiting) -> int:
        """Queue a message. Return how many were dropped for lack of room: the host's oldest ones, or this one."""
        number = waiting.owner.number
        queue = self._queues.get(number)
        if queue is None:
            queue = self._queues[number] = _HostQueue()
            self._new.append(number)
        dropped = 0
        while queue.frames and (len(queue.frames) >= HOST_FRAMES_MAX or not self._fits(queue, waiting)):
            self._pop(queue)
            dropped += 1
        if not self._fits(queue, waiting):
            return dropped + 1
        queue.frames.append(waiting)
        self._grow(queue, waiting.size)
        return dropped

    def _fits(self, queue: _HostQueue, waiting: Waiting) -> bool:
        return queue.size + waiting.size <= BYTES_MAX - self.size

    def pop(self) -> Waiting | None:
        """Remove and return the oldest message of the host whose turn it is."""
        while ring := self._new or self._old:
            number = ring.popleft()
            if (queue := self._queues[number]).frames:
                self._old.append(number)
                return self._pop(queue)
            del self._queues[number]
        return None

    def pop_of(self, number: int) -> Waiting | None:
        """Remove and return the oldest message of the host `number`, out of turn."""
        queue = self._queues.get(number)
        return self._pop(queue) if queue is not None and queue.frames else None

    def drop(self, number: int, channel: bytes | None = None) -> int:
        """Drop a host's queued messages, or only those from `channel`. Return how many were dropped."""
        queue = self._queues.get(number)
        if queue is None:
            return 0
        kept = [waiting for waiting in queue.frames if channel is not None and waiting.channel != channel]
        dropped = len(queue.frames) - len(kept)
        self._grow(queue, sum(waiting.size for waiting in kept) - queue.size)
        queue.frames = deque(kept)
        return dropped

    def _pop(self, queue: _HostQueue) -> Waiting:
        waiting = queue.frames.popleft()
        self._grow(queue, -waiting.size)
        return waiting

    def _grow(self, queue: _HostQueue, size: int) -> None:
        queue.size += size
        self.size += size
