"""Track the unfinished events, and how far the stream may be acknowledged.

The protocol's acknowledgement is cumulative, but an application finishes its events in any order. The stream is
acknowledged up to the newest finished event, and unfinished ones before it are parked in the agent's state.

An event is finished by its `ack`, or when the `reader` block that received it *passes* it. The events of a block that
failed are *abandoned*, and delivered again.
"""

from __future__ import annotations

import heapq
from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from itertools import takewhile
from typing import TYPE_CHECKING

from roamcast.mh_agent.delivery.readers import Block, has_ended
from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.effects import Delivered, Notice, Run
from roamcast.middleware.mobile_host.parking import EVENTS_MAX, Parking

if TYPE_CHECKING:
    from roamcast.mh_agent.delivery.readers import Caller


@dataclass(slots=True)
class Request:
    """One call of `receive` or `close`, as of the moment at which the application made it."""

    block: Block | None
    caller: Caller
    exception: BaseException | None
    """The exception that the caller was handling."""
    deliveries: int
    """Deliveries before the call. A block can have overlapping calls, which must not pass each other's events."""


@dataclass(slots=True, eq=False)
class Ticket:
    """One delivery of an event to the application. The event refers to it, so it outlives the acknowledgement."""

    token: int
    first: Delivered | Notice
    """The event itself, or the first message of its `Run`."""
    body: bytes
    """Its own payload, if it is in a `Run`."""
    request: Request
    delivery: int
    """The value of `Acknowledgements.deliveries` after it."""
    redelivered: bool
    is_abandoned: bool = False
    passed_by: Caller | None = None
    """The thread or task whose call has made the block pass it."""

    @property
    def content(self) -> Delivered | Notice:
        """The core's delivery."""
        first = self.first
        return (
            first.later(self.token - first.token, self.body)
            if first.token != self.token and isinstance(first, Delivered)
            else first
        )

    def __lt__(self, other: Ticket) -> bool:
        return self.token < other.token


class Acknowledgements:
    """The events that were delivered and not acknowledged. Guarded by the agent's lock."""

    def __init__(self) -> None:
        self.deliveries = 0
        self.unfinished: dict[int, Ticket] = {}
        """The latest delivery of each unfinished event, by token."""
        self._tokens: deque[int] = deque()
        """The events that the stream's acknowledgement does not cover, ascending."""
        self._newest_finished = 0
        self._just_finished: list[int] = []
        """The events finished since the last `advance`."""
        self._held: dict[Block | None, dict[int, Ticket]] = {}
        """Each block's unfinished events, in order of delivery."""
        self._abandoned: list[Ticket] = []
        """Heap of the events to deliver again."""

    def deliver(self, content: Delivered | Notice, request: Request, redelivered: bool) -> Ticket:
        """Record that `request` returns this event."""
        token = content.token
        # A parked event of an earlier run has a negative token, and an event that comes again has been listed before.
        # Appending either would put an old token behind newer ones, and `advance` could return it in their place.
        if token > 0 and token not in self.unfinished:
            self._tokens.append(token)
        self.deliveries += 1
        ticket = self.unfinished[token] = Ticket(token, content, b"", request, self.deliveries, redelivered)
        if (block := request.block) is not None and block.is_running:
            self._held.setdefault(block, {})[token] = ticket
        return ticket

    def deliver_run(self, run: Run, request: Request, redelivered: int) -> list[Ticket]:
        """Record that `request` returns these messages, of which the first `redelivered` may have been given before."""
        first, start, deliveries = run.first, run.first.token, self.deliveries + 1
        tickets = {
            (token := start + step): Ticket(token, first, body, request, deliveries + step, step < redelivered)
            for step, body in enumerate(run.bodies)
        }
        self.deliveries += len(tickets)
        self._tokens += tickets
        self.unfinished |= tickets
        if (block := request.block) is not None and block.is_running:
            self._held.setdefault(block, {}).update(tickets)
        return list(tickets.values())

    def finish(self, tickets: Iterable[Ticket]) -> None:
        """Finish these events, also if they have been delivered again meanwhile."""
        unfinished, held, finished = self.unfinished, self._held, self._just_finished
        for ticket in tickets:
            if (latest := unfinished.pop(ticket.token, None)) is not None:
                finished.append(latest.token)
                if held and (of_block := held.get(latest.request.block)):
                    of_block.pop(latest.token, None)

    def pass_on(self, block: Block, caller: Caller, deliveries: int) -> None:
        """Finish the events that the block has received among the first `deliveries`."""
        passed = list(takewhile(lambda ticket: ticket.delivery <= deliveries, self._held.get(block, {}).values()))
        for ticket in passed:
            ticket.passed_by = caller
        self.finish(passed)

    def release(self, block: Block) -> list[Ticket]:
        """Forget a block that has ended, and return its unfinished events."""
        return list(self._held.pop(block, {}).values())

    def abandon(self, ticket: Ticket) -> None:
        """Deliver an event again, unless it is finished or has come again already."""
        if self.unfinished.get(ticket.token) is ticket and not ticket.is_abandoned:
            ticket.is_abandoned = True
            self._held.get(ticket.request.block, {}).pop(ticket.token, None)
            heapq.heappush(self._abandoned, ticket)

    def next_abandoned(self) -> Ticket | None:
        """Remove and return the oldest event that must be delivered again."""
        while self._abandoned:
            ticket = heapq.heappop(self._abandoned)
            # The application may have acknowledged the event after its block failed. It must not come again then.
            if ticket.token in self.unfinished:
                return ticket
        return None

    def overtake_all(self) -> None:
        """Make `advance` park all unfinished events, because the agent has skipped expired ones behind them."""
        # A skipped message is acknowledged with the delivery before it. Behind one unfinished event, expired messages
        # would fill the window, and no later event would arrive whose acknowledgement could overtake it.
        if self._tokens:
            self._newest_finished = max(self._newest_finished, self._tokens[-1])

    def advance(self, parking: Parking) -> int | None:
        """Park overtaken events and release finished ones.

        Returns the token up to which the stream must be acknowledged in this tick, or None if it has not moved.
        """
        if finished := self._just_finished:
            self._newest_finished = max(self._newest_finished, *finished)
            if parking:
                for one in finished:
                    parking.release(one)
            finished.clear()
        token = None
        tokens, unfinished = self._tokens, self.unfinished
        while tokens and tokens[0] <= self._newest_finished:
            # Once the acknowledgement has passed an event, no station sends it again. If an unfinished event were
            # passed without being parked, a crash would lose it.
            if (token := tokens.popleft()) in unfinished:
                parking.park(unfinished[token].content)
        return token

    def is_saturated(self, core: AgentCore) -> bool:
        """Return whether the application holds so many events that it must get no new ones."""
        # The window alone is no bound, because a session with a resume token grants a new one.
        return core.parking.is_full or len(self.unfinished) >= EVENTS_MAX + core.session.window

    def is_unwinding(self, request: Request) -> bool:
        """Return whether the caller is handling an exception that was raised after its block's last event came."""
        # A handler raises, and a `finally` clause closes the agent. If that passed the event, it would be lost. But a
        # program can also receive and close entirely within an `except` clause. If that older exception counted, a
        # finished event would come again.
        last = next(reversed(self._held.get(request.block, {}).values()), None)
        return request.exception is not None and not (last and last.request.exception is request.exception)

    def finish_condition(self) -> Callable[[], bool]:
        """Return a test for whether the events delivered so far are finished."""
        tokens = set(self.unfinished)
        return lambda: tokens.isdisjoint(self.unfinished)

    def advance_condition(self) -> Callable[[], bool]:
        """Return a test for whether the events delivered so far, except notices, are acknowledged or parked."""
        # With a resume token, a new session does not repeat the events that the application still holds. A drain that
        # looked only at that session would complete while another thread was still handling one of them.
        tokens = [token for token, ticket in self.unfinished.items() if isinstance(ticket.first, Delivered)]
        last = max(tokens, default=0)
        return lambda: not self._tokens or self._tokens[0] > last

    def in_application(self) -> list[Ticket]:
        """Return the unfinished events that the application holds, oldest first."""
        return sorted(ticket for ticket in self.unfinished.values() if not ticket.is_abandoned)

    def others_are_busy(self, request: Request) -> bool:
        """Return whether another block, or another thread or task outside a block, may still be handling an event."""
        return any(_is_another(ticket.request, request) for ticket in self.in_application())


def _is_another(holder: Request, request: Request) -> bool:
    if holder.block is not None and holder.block.is_running:
        return holder.block is not request.block
    return holder.caller is not request.caller and not has_ended(holder.caller)
