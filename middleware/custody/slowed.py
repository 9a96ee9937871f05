"""The messages of senders that a quota slows down, that a hold stops, or whose refusal waits for a check.

They wait in memory, in order and unacknowledged, while the session's other frames pass. The agent keeps them in its
outbox, so nothing is lost with the session or the station. Messages for which there is no room are ignored, and are
requested again once the others have been accepted: a UACK that follows a WAIT makes every agent resend its outbox.

A station may lag behind its peers, so it refuses a message only after a quick check that began after the message
arrived (docs/internals/catching-up.md). One check covers all the messages that wait when it begins.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from heapq import heappop, heappush
from itertools import count

from roamcast.middleware.model.effects import Channel
from roamcast.middleware.model.host_frames import Data, Leave, Progress, TopicData, Wait
from roamcast.middleware.model.rows import SUBSCRIPTION_KINDS, numbers_of
from roamcast.middleware.model.settings import MIB, MS, SECOND
from roamcast.middleware.state.backpressure import CATCHING_UP
from roamcast.middleware.state.quotas import DISK_ROOM, HELD, HOLD, Quotas
from roamcast.middleware.state.session import HostSession
from roamcast.middleware.state.station import StationState

SESSION_BYTES_MAX = 9 * MIB
"""The memory for one session's messages. It holds an outbox of the default size, which is then sent only once."""
STATION_BYTES_MAX = 64 * MIB
"""The memory for all sessions. Beyond it, each session still keeps one message."""
MESSAGE_OVERHEAD = 256
"""The bytes that each waiting message counts in addition to its body."""
MESSAGES_PER_TICK = 512
INTERVAL = 50 * MS
"""The shortest time between two turns of a session, which lets its messages share commits."""
HELD_INTERVAL = 500 * MS
"""The same during a hold, which can last long and concern many sessions."""
KEEPALIVE = 2 * SECOND
"""The silence after which the agent is told that its messages are not stuck. It reports a stall after 3 s."""
CHECK = "check"
"""In place of a setting: the delay is caused by a check."""


@dataclass(slots=True)
class _Queue:
    """The waiting messages of one session."""

    session: HostSession
    next_number: int
    """The sequence number that the next queued message must have."""
    setting: str
    """The setting that causes the delay, `HOLD`, `DISK_ROOM` or `CHECK`."""
    answered_at: int
    """The monotonic time of the last frame that showed the host that its messages make progress."""
    messages: deque[Data | TopicData] = field(default_factory=deque)
    size: int = 0
    """The memory that `messages` use, in bytes."""
    has_overflowed: bool = False
    """True if a message was ignored for lack of room, so that the host must resend its outbox."""
    leave: Leave | None = None
    """A LEAVE that has followed the messages."""
    checked: int = 0
    """The last sequence number that a finished check covers."""
    awaits_check: bool = False
    """True if the first message would be refused, and no finished check covers it."""
    turn: int = 0
    """The tie-breaker of the queue's next turn. Its other turns are void."""


class SlowedSenders:
    """The queues of all slowed sessions at one station.

    Args:
        accept: Handles a frame whose turn has come, and is told whether a check covers it.
        acknowledge: Sends a session a UACK at the end of the tick.
    """

    def __init__(
        self,
        station: StationState,
        quotas: Quotas,
        accept: Callable[[HostSession, Data | TopicData | Leave, bool], None],
        acknowledge: Callable[[HostSession], None],
    ) -> None:
        self.station = station
        self.queues: dict[Channel, _Queue] = {}
        self.size = 0
        """The memory that all queues use, in bytes."""
        self._quotas = quotas
        self._accept = accept
        self._acknowledge = acknowledge
        self._turns: list[tuple[int, int, _Queue]] = []
        """A heap of (time, tie-breaker, queue)."""
        self._order = count()
        self.needs_check = False
        """Whether the driver must begin a check."""
        self._checking: list[tuple[_Queue, int]] | None = None
        """While a check is open, the queues that it covers, each with its last sequence number."""

    def holds(self, session: HostSession, frame: Data | TopicData) -> bool:
        """Take over a message that must wait, or that follows one. Return False if the caller must handle it now."""
        station = self.station
        queue, first = self._queue_of(session.channel), numbers_of(frame.number, frame.count).start
        if queue is None:
            is_next = first == station.registry.accepted(session.host_id) + 1
            if not is_next or (setting := self._cause_of_delay(session, frame)) is None:
                return False
            queue = _Queue(session, first, setting, station.now)
            self.queues[session.channel] = queue
            self._quotas.report(session.host_id.number, "slowed", setting)
            self._schedule(queue, self._quotas.allowed_at(session.host_id.number))
        size = len(frame.body) + MESSAGE_OVERHEAD
        has_room = queue.size + size <= SESSION_BYTES_MAX and self.size + size <= STATION_BYTES_MAX
        if first == queue.next_number and not queue.has_overflowed and (has_room or not queue.messages):
            queue.messages.append(frame)
            queue.next_number += frame.count
            queue.size += size
            self.size += size
        elif frame.number >= queue.next_number:
            queue.has_overflowed = True
        return True

    def await_check(self, session: HostSession, frame: Data | TopicData) -> None:
        """Keep the host's next message, which would be refused, until a check covers it."""
        if (queue := self._queue_of(session.channel)) is None:
            queue = self.queues[session.channel] = _Queue(session, frame.number + 1, CHECK, self.station.now)
            self._schedule(queue, self.station.now + KEEPALIVE)
        queue.messages.appendleft(frame)
        queue.size += len(frame.body) + MESSAGE_OVERHEAD
        self.size += len(frame.body) + MESSAGE_OVERHEAD
        queue.setting, queue.awaits_check = CHECK, True
        self.needs_check = self._checking is None

    def begin_check(self) -> None:
        """Let the check that begins now cover all waiting messages. Call this only if `needs_check`."""
        self._checking = [(queue, queue.next_number - 1) for queue in self.queues.values() if queue.awaits_check]
        self.needs_check = False

    def end_check(self) -> None:
        """Give the sessions that have waited for the last check their turns."""
        for queue, last in self._checking or ():
            queue.checked, queue.awaits_check = last, False
            self._set_turn(queue, self.station.now)
        self._checking = None
        self.needs_check = any(queue.awaits_check for queue in self.queues.values())

    def holds_leave(self, session: HostSession, frame: Leave) -> bool:
        """Take over a LEAVE that must not overtake waiting messages."""
        queue = self._queue_of(session.channel)
        if queue is not None:
            queue.leave = frame
        return queue is not None

    def next_deadline(self) -> int | None:
        """Return the monotonic time of the next turn, or None."""
        if self.needs_check:
            return self.station.now
        return self._turns[0][0] if self._turns else None

    def run_timers(self) -> None:
        """Give the sessions their turns, within the budget of one tick."""
        budget = MESSAGES_PER_TICK
        while self._turns and self._turns[0][0] <= self.station.now and budget > 0:
            _, turn, queue = heappop(self._turns)
            budget -= 1
            if turn == queue.turn and self._queue_of(queue.session.channel) is queue:
                budget -= self._release(queue, budget + 1)
                if queue.session.channel in self.queues:
                    self._continue(queue)

    def _release(self, queue: _Queue, limit: int) -> int:
        """Accept up to `limit` messages that the quotas allow. Return their number.

        A message that is ignored, as under backpressure, ends the queue. The agent then resends it with all its
        successors when the WAIT ends, and a queue that still existed would take them for duplicates.
        """
        for released in range(limit):
            if not queue.messages or queue.awaits_check:
                return released
            if (setting := self._cause_of_delay(queue.session, queue.messages[0])) is not None:
                queue.setting = setting
                return released
            frame = queue.messages.popleft()
            queue.size -= len(frame.body) + MESSAGE_OVERHEAD
            self.size -= len(frame.body) + MESSAGE_OVERHEAD
            self._accept(queue.session, frame, frame.number <= queue.checked)
            if queue.awaits_check:
                return released
            queue.answered_at = self.station.now
            if self.station.registry.accepted(queue.session.host_id) < frame.number:
                self._end(queue)
                return released
        return limit

    def _continue(self, queue: _Queue) -> None:
        """Schedule the queue's next turn, or end it."""
        station = self.station
        session = queue.session
        allowed_at = self._quotas.allowed_at(session.host_id.number)
        # A whole outbox is requested only when a second's worth of it can be accepted.
        due = allowed_at if queue.messages else allowed_at - 1 + min(SECOND, station.settings.sender_burst)
        if queue.messages or (queue.has_overflowed and due > station.now):
            if queue.setting != CHECK:
                self._quotas.report(session.host_id.number, "slowed", queue.setting)
            if station.now - queue.answered_at >= KEEPALIVE:
                queue.answered_at = station.now
                station.send_to_host(session.channel, Progress())
            self._schedule(queue, due)
            return
        self._end(queue)
        if queue.has_overflowed:  # an agent that is leaving times out after its last UACK, and repeats its LEAVE
            reasons = {HOLD: HELD, CHECK: CATCHING_UP, DISK_ROOM: "the station's disk has little room for this queue"}
            reason = reasons.get(queue.setting, f"this host is slowed down by settings/{queue.setting}")
            station.send_to_host(session.channel, Wait(reason, 0, 0))
            self._acknowledge(session)
        elif queue.leave is not None:
            self._accept(session, queue.leave, False)

    def _schedule(self, queue: _Queue, due: int) -> None:
        if queue.setting == HOLD or queue.awaits_check:
            interval = HELD_INTERVAL
        elif queue.setting == CHECK and queue.messages:
            interval = 0  # its check is over, and only the tick's budget has stopped it
        else:
            interval = INTERVAL
        self._set_turn(queue, max(self.station.now + interval, min(due, queue.answered_at + KEEPALIVE)))

    def _set_turn(self, queue: _Queue, due: int) -> None:
        queue.turn = next(self._order)
        heappush(self._turns, (due, queue.turn, queue))

    def _cause_of_delay(self, session: HostSession, frame: Data | TopicData) -> str | None:
        is_change = isinstance(frame, TopicData) and frame.kind in SUBSCRIPTION_KINDS
        if is_change and self._quotas.has_too_many_changes(session.host_id):
            return "subscription-changes-max"
        return self._quotas.cause_of_delay(session.host_id.number, frame)

    def _queue_of(self, channel: Channel) -> _Queue | None:
        """Return the queue of the channel's session. One whose session has ended is discarded."""
        queue = self.queues.get(channel)
        if queue is None:
            return None
        if self.station.is_open(queue.session):
            return queue
        self._end(queue)
        return None

    def _end(self, queue: _Queue) -> None:
        del self.queues[queue.session.channel]
        queue.messages.clear()
        self.size -= queue.size
