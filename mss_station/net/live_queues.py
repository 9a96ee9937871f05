"""The queues in which encoded live messages wait: for the station's time, or for room in a socket.

All are bounded in count and in bytes. A full queue drops its oldest message: the newest is the most valuable, and the
order is preserved. Times are monotonic microseconds.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Hashable, Sized
from dataclasses import dataclass
from typing import Final

from roamcast.middleware.model.settings import MIB, MS
from roamcast.mss_station.net.live_budget import LiveBudget

FRAMES_MAX: Final = 2_048
"""The length of one queue, and so the longest burst that is certain to fit."""
BYTES_MAX: Final = 16 * MIB
"""The size of a set of queues. No queue may use more than remains free for the others."""
FRAME_BYTES: Final = 256
"""The charge for a queued message beside its bytes. It limits a set of queues to 65,536 messages."""
RETRY_FIRST: Final = MS
RETRY_MAX: Final = 128 * MS


@dataclass(slots=True)
class _Queue[T]:
    """The (message, bytes charged) pairs of one host, channel or peer, and the sum of those bytes."""

    messages: deque[tuple[T, int]]
    size: int = 0


class BoundedQueues[K: Hashable, T]:
    """One queue of messages per key. The work per message is constant."""

    def __init__(self) -> None:
        self._queues: dict[K, _Queue[T]] = {}
        """The queues that are not empty."""
        self.size = 0
        """The bytes charged for all queued messages; 0 if there are none."""

    def __contains__(self, key: K) -> bool:
        return key in self._queues

    def put(self, key: K, message: T, length: int) -> int:
        """Queue a message of `length` bytes. Return how many were dropped for lack of room: older ones, or this one."""
        size = length + FRAME_BYTES
        queue = self._queues.get(key) or _Queue(deque())
        messages = queue.messages
        dropped = 0
        while len(messages) >= FRAMES_MAX or queue.size + size > BYTES_MAX - self.size:
            dropped += 1
            if self.pop_of(key) is None:
                return dropped
        self._queues[key] = queue
        messages.append((message, size))
        queue.size += size
        self.size += size
        return dropped

    def count_of(self, key: K) -> int:
        """Return the number of messages of `key`."""
        queue = self._queues.get(key)
        return 0 if queue is None else len(queue.messages)

    def first_of(self, key: K) -> T | None:
        """Return the oldest message of `key`."""
        queue = self._queues.get(key)
        return None if queue is None else queue.messages[0][0]

    def pop_of(self, key: K) -> T | None:
        """Remove and return the oldest message of `key`."""
        queue = self._queues.get(key)
        if queue is None:
            return None
        message, size = queue.messages.popleft()
        queue.size -= size
        self.size -= size
        if not queue.messages:
            del self._queues[key]
        return message

    def drop(self, key: K, keep: Callable[[T], bool] | None = None) -> int:
        """Drop the messages of `key`, except those that `keep` selects. Return how many were dropped."""
        queue = self._queues.pop(key, None)
        if queue is None:
            return 0
        self.size -= queue.size
        kept = deque(() if keep is None else (entry for entry in queue.messages if keep(entry[0])))
        if kept:
            rest = self._queues[key] = _Queue(kept, sum(size for _, size in kept))
            self.size += rest.size
        return len(queue.messages) - len(kept)


class FairQueues[K: Hashable, T](BoundedQueues[K, T]):
    """Queues whose senders take turns.

    Each sender gets one turn per round, so a flooding one gets no more than the others. A sender without a turn in this
    round goes first, so an occasional one does not wait behind all flooders.
    """

    def __init__(self) -> None:
        super().__init__()
        self._new: deque[K] = deque()
        """The senders that have had no turn in this round."""
        self._old: deque[K] = deque()
        self.senders: set[K] = set()
        """The senders in `_new` and `_old`. One whose queue is empty stays until its next turn."""

    def put(self, key: K, message: T, length: int) -> int:
        """Queue a message as `BoundedQueues.put` does, and give its sender a turn."""
        if key not in self.senders:
            self.senders.add(key)
            self._new.append(key)
        return super().put(key, message, length)

    def next_turn(self) -> K | None:
        """Return the sender whose turn it is, or None if no message waits."""
        while ring := self._new or self._old:
            key = ring.popleft()
            if key in self._queues:
                self._old.append(key)
                return key
            self.senders.remove(key)
        return None


class LiveOutput[K: Hashable, F: Sized]:
    """The sender of live frames, with a backlog for each connection whose socket queue is full.

    libzmq's queues are short, and fill whenever its I/O thread is descheduled. Longer ones would put more live frames
    in front of durable ones. A frame in a backlog can still be dropped, and is when it expires.

    Args:
        write: Sends a frame without blocking. Returns False if the connection's queue is full.
        on_dropped: Called with a number of frames that were dropped.
    """

    def __init__(self, write: Callable[[K, F], bool], on_dropped: Callable[[int], None]) -> None:
        self._write = write
        self._on_dropped = on_dropped
        self._backlogs: BoundedQueues[K, tuple[F, int]] = BoundedQueues()
        """(frame, time at which it expires) by connection."""
        self.retries: dict[K, tuple[int, int]] = {}
        """For each connection with a backlog: the time of the next attempt, and the delay after that one."""
        self.retry_at: int | None = None
        """The time at which `retry` has work, or None."""
        self._untried: set[K] = set()
        """The connections whose backlog has begun since the last `retry`."""

    def send(self, key: K, frame: F, now: int, expires_at: int) -> None:
        """Send a frame, or keep it until `expires_at`."""
        if key not in self.retries:
            if self._write(key, frame):
                return
            self.retries[key] = now, RETRY_FIRST
            self.retry_at = now
            self._untried.add(key)
        if dropped := self._backlogs.put(key, (frame, expires_at), len(frame)):
            self._on_dropped(dropped)

    def take_untried(self, key: K) -> list[F]:
        """Remove and return a backlog that has only just begun, which is no sign of a slow connection."""
        frames = []
        while key in self._untried and (first := self._backlogs.pop_of(key)) is not None:
            frames.append(first[0])
        return frames

    def drop(self, key: K) -> None:
        """Drop the backlog of a connection, if it has one."""
        if self.retries.pop(key, None) and (dropped := self._backlogs.drop(key)):
            self._on_dropped(dropped)

    def retry(self, now: int, budget: LiveBudget) -> None:
        """Send from the backlogs that are due while the budget lasts. Back off from connections without progress."""
        self._untried.clear()
        if self.retry_at is None or self.retry_at > now:
            return
        for key in [key for key, (due, _) in self.retries.items() if due <= now]:
            if budget.left <= 0:
                break
            _, delay = self.retries.pop(key)  # it goes to the end, so that the connections take turns
            if self._flush(key, now, budget):
                self.retries[key] = now, RETRY_FIRST
            else:
                self.retries[key] = now + delay, min(2 * delay, RETRY_MAX)
            if key not in self._backlogs:
                del self.retries[key]
        self.retry_at = min((due for due, _ in self.retries.values()), default=None)

    def _flush(self, key: K, now: int, budget: LiveBudget) -> bool:
        """Send from one backlog, and drop its expired frames. Return whether the socket accepted a frame."""
        has_sent = False
        while budget.left > 0 and (first := self._backlogs.first_of(key)) is not None:
            frame, expires_at = first
            budget.charge_frame()
            if expires_at < now:
                self._on_dropped(1)
            elif self._write(key, frame):
                has_sent = True
            else:
                break
            self._backlogs.pop_of(key)
        return has_sent
