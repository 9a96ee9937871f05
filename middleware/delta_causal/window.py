"""The unexpired live messages of one station: those that wait, and the ids of those delivered.

A waiting message is indexed only by its first obstacle, which is either the delivery of another message or a clock
value. The cost of a delivery therefore does not grow with the messages that wait for something else.
"""

from __future__ import annotations

from collections import Counter
from heapq import heappop, heappush

from roamcast.middleware.delta_causal.messages import LiveMessage
from roamcast.middleware.errors import InvariantError
from roamcast.middleware.model.live_past import Id, Past

Block = tuple[int, Id | None]
"""(clock value at which the obstacle expires, id of the message whose delivery also removes it)."""


class Window:
    """The messages that the station `own` has accepted within `delta`. The `clock` arguments must never decrease."""

    def __init__(self, own: int, delta: int) -> None:
        self.held: Counter[int] = Counter()
        """The number of messages in the window, by sender."""
        self.bytes_waiting = 0
        self._own = own
        self._delta = delta
        self._messages: dict[Id, LiveMessage | None] = {}
        """Each accepted message; None once it is delivered."""
        self._ages: list[Id] = []
        """A heap of all ids, oldest first."""
        self._awaited: dict[Id, Past] = {}
        """The predecessors of each waiting message."""
        self._blocks: dict[Id, Block] = {}
        """The first obstacle of each waiting message."""
        self._dependent: dict[Id, list[Id]] = {}
        """The messages that each message blocks."""
        self._timers: list[tuple[int, Id, Id | None]] = []
        """A heap of (clock value, waiting message, blocker). Entries that do not match `_blocks` are obsolete."""
        self._ready: list[Id] = []
        """A heap of the deliverable messages."""
        self.settled = 0
        """The timestamp up to which no further message is accepted or awaited."""

    def __contains__(self, message: Id) -> bool:
        return message in self._messages

    def __len__(self) -> int:
        return len(self._messages)

    def waiting(self) -> list[LiveMessage]:
        """Return the undelivered messages in timestamp order, which respects causality."""
        return [message for _, message in sorted(self._messages.items()) if message is not None]

    @property
    def blocked(self) -> int:
        """The number of messages that wait for an obstacle."""
        return len(self._blocks)

    def newest_blocked(self) -> int:
        """Return the largest timestamp of a message that waits for an obstacle. There must be one."""
        return max(self._blocks)[0]

    def has_to_wait(self, awaited: Past, clock: int) -> bool:
        """Return whether a message with the predecessors `awaited` would have to wait."""
        return self._block(awaited, clock) is not None

    def take(self, message: LiveMessage, awaited: Past, clock: int) -> None:
        """Add a new, unexpired message with the predecessors `awaited`."""
        message_id = message.id
        self._messages[message_id] = message
        self.held[message.src] += 1
        self.bytes_waiting += message.size
        heappush(self._ages, message_id)
        self._awaited[message_id] = awaited
        self._place(message_id, clock)

    def next_ready(self, clock: int) -> LiveMessage | None:
        """Return the deliverable message with the lowest timestamp, or None. It then counts as delivered."""
        timers = self._timers
        while timers and timers[0][0] <= clock:
            reading, message_id, blocker = heappop(timers)
            if blocker is not None:
                self._dependent.pop(blocker, None)  # all its dependents have timers with this same value
            if self._blocks.get(message_id) == (reading, blocker):
                self._place(message_id, clock)
        return self._deliver(heappop(self._ready), clock) if self._ready else None

    def settle(self, stamp: int, clock: int) -> None:
        """Stop waiting for timestamps up to `stamp`, which also releases the waiting messages up to `stamp`."""
        if stamp > self.settled:
            self.settled = stamp
            for message_id in list(self._blocks):
                self._place(message_id, clock)

    def lacks(self, message: Id, clock: int) -> bool:
        """Return whether the message is still waiting or can still arrive."""
        is_settled = message[0] <= self.settled or self._has_expired(message, clock)
        return not is_settled and message[1] != self._own and not self._is_delivered(message)

    def forget(self, clock: int) -> None:
        """Remove the expired messages. They can be neither accepted again nor awaited."""
        while self._ages and self._has_expired(self._ages[0], clock):
            message_id = heappop(self._ages)
            if self._messages.pop(message_id, None) is not None:
                raise InvariantError(f"live message {message_id} waited beyond its deadline")
            self.held[message_id[1]] -= 1
            if not self.held[message_id[1]]:
                del self.held[message_id[1]]

    def next_deadline(self) -> int | None:
        """Return the next clock value at which a waiting message may become deliverable, or None."""
        timers = self._timers
        while timers and self._blocks.get(timers[0][1]) != (timers[0][0], timers[0][2]):
            heappop(timers)
        return timers[0][0] if timers else None

    def _deliver(self, message_id: Id, clock: int) -> LiveMessage | None:
        message = self._messages[message_id]
        self._messages[message_id] = None
        self.bytes_waiting -= message.size if message is not None else 0
        for dependent in self._dependent.pop(message_id, ()):
            if dependent in self._awaited:
                self._place(dependent, clock)
        return message

    def _place(self, message_id: Id, clock: int) -> None:
        block = self._block(self._awaited[message_id], clock)
        if block is None:
            self._blocks.pop(message_id, None)
            del self._awaited[message_id]
            heappush(self._ready, message_id)
            return
        reading, blocker = self._blocks[message_id] = block
        heappush(self._timers, (reading, message_id, blocker))
        if blocker is not None:
            self._dependent.setdefault(blocker, []).append(message_id)

    def _block(self, awaited: Past, clock: int) -> Block | None:
        """Return the first obstacle in `awaited`: the horizon or an entry that is not expired, settled or delivered."""
        # A message is still accepted at the very instant of its deadline, so it is awaited until one microsecond later.
        # Otherwise its successor could be delivered at that instant, and the message itself right after it.
        oldest_awaited = max(clock - self._delta, self.settled + 1)
        # Suppose that the lists {a, b} and {b, c} were merged into one of two entries, which has cut a. If only the
        # listed messages were awaited, a message with that list would be delivered before a delayed a. The horizon
        # covers a.
        if awaited.horizon >= oldest_awaited:
            return awaited.horizon + self._delta + 1, None
        for entry in awaited.entries:
            if entry[0] >= oldest_awaited and entry[1] != self._own and not self._is_delivered(entry):
                return entry[0] + self._delta + 1, entry
        return None

    def _is_delivered(self, entry: Id) -> bool:
        return entry in self._messages and self._messages[entry] is None

    def _has_expired(self, message: Id, clock: int) -> bool:
        return message[0] + self._delta < clock
