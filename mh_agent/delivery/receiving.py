"""Give events to the application, and acknowledge those that it has finished."""

from __future__ import annotations

import contextlib
import logging
from typing import TYPE_CHECKING, Final

from roamcast.mh_agent import clock
from roamcast.mh_agent.delivery.acknowledgements import Acknowledgements, Request, Ticket
from roamcast.mh_agent.delivery.missing_acks import MissingAcks, name_of
from roamcast.mh_agent.delivery.readers import Block, Blocks, current_caller
from roamcast.mh_agent.driver import Driver
from roamcast.mh_agent.errors import AgentClosed
from roamcast.mh_agent.events import Event, Live, Message, event_of, messages_of
from roamcast.middleware.errors import LocalProtocolError
from roamcast.middleware.mobile_host import effects as do
from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.errors import AgentEnded
from roamcast.middleware.model.rows import has_expired
from roamcast.middleware.model.settings import SECOND

if TYPE_CHECKING:
    from roamcast.mh_agent.delivery.readers import Caller

PASSED: Final = (
    "a reader() block had already acknowledged an event that another thread or task was still handling, so a crash "
    'could have lost it; receive outside a block, or pass acknowledge="manual", and call ack() on each event'
)
_log = logging.getLogger("roamcast.mh_agent.agent")


class Receiver:
    """The receiving half of an agent. With `auto`, a block's next request or normal end passes its earlier events."""

    def __init__(self, driver: Driver, acks: Acknowledgements, missing: MissingAcks, auto: bool) -> None:
        self.blocks = Blocks()
        self.auto = auto
        self.closing = False
        """Set once the agent is being closed, which ends the delivery of events."""
        self.end_code = ""
        """The reason why the membership has ended, once the application has been told."""
        self._driver = driver
        self._acks = acks
        self._missing = missing
        self._is_paused = False
        """Whether a caller may be waiting because the application holds too many events."""
        self._on_ack = self._acknowledge_one
        """One bound method for all events, by which `acknowledge` recognises them."""

    # ---- delivering ----

    def poll(self, request: Request, limit: int) -> list[Event]:
        """Return up to `limit` events without waiting. The caller holds the lock.

        Raises AgentClosed, AgentEnded, and LocalProtocolError if the caller's block has passed an event too early.
        """
        if (block := request.block) is not None and block.is_running:
            self.blocks.raise_error(block)
        while True:
            taken, end = self._driver.tick(lambda _: self._take(request, limit))
            if (events := self._without_expired(taken)) or not taken:
                break
        if self._driver.state.error is not None and self._driver.state.has_new_marks and events:
            self.put_back(events)  # after a crash they would not count as redelivered
            events, end = [], None
        if block is not None and not block.is_running:  # the events of a call that outlives its block may reach nobody
            self._deliver_again([event._token for event in events if not isinstance(event, Live)])
        if not events and self.closing:
            raise AgentClosed("the agent is closed")
        if not events and end is not None:
            self.end_code = end.code
            raise AgentEnded(f"{end.code}: {end.text}")
        return events

    def _take(self, request: Request, limit: int) -> tuple[list[Event], do.Ended | None]:
        """Deliver up to `limit` events. Also return the end of the stream, if that follows them."""
        core, acks, on_ack = self._driver.core, self._acks, self._on_ack
        if request.block is not None:
            self._pass_previous(request)
        events: list[Event] = []
        if self.closing or (self._driver.state.error is not None and self._driver.state.has_new_marks):
            return events, None
        while len(events) < limit and (repeated := self._next_repeated(core)) is not None:
            content, redelivered = repeated
            events.append(event := event_of(content, on_ack, acks.deliver(content, request, redelivered)))
            event.redelivered = redelivered
        end = None
        # Without buffered entries, only live messages, notices and the end of the stream can follow.
        self._is_paused = acks.is_saturated(core)
        if self._is_paused and core.session.inbox.buffered:
            limit = 0
        while (room := limit - len(events)) > 0:
            delivery = core.take(room)
            if delivery is None or type(delivery) is do.Ended:
                if not events and core.session.inbox.holds_skipped:  # they could fill the window
                    acks.overtake_all()
                    self._advance(core)
                end = delivery
                break
            if type(delivery) is do.LiveDelivered:
                events.append(event_of(delivery))
            elif type(delivery) is do.Run:
                known = core.redelivery.check(delivery.first, len(delivery.bodies))
                events += messages_of(delivery, on_ack, acks.deliver_run(delivery, request, known), known)
            else:
                redelivered = bool(core.redelivery.check(delivery))
                events.append(event := event_of(delivery, on_ack, acks.deliver(delivery, request, redelivered)))
                event.redelivered = redelivered
        self._missing.note_progress(core.session.now)
        return events, end

    def _without_expired(self, events: list[Event]) -> list[Event]:
        """Skip the messages that have expired since the core checked them, which was before the tick's write."""
        if not [event for event in events if type(event) is Message and event.expires_at]:
            return events
        current: list[Event] = []
        for event in events:
            if type(event) is Message and event.expires_at and self._has_passed(event.expires_at):
                self._acks.finish([event._token])
            else:
                current.append(event)
        if all(type(event) is Live for event in current):  # no acknowledgement need follow
            self._driver.tick(self._advance)
        return current

    def _has_passed(self, station_time: float) -> bool:
        return station_time <= self._driver.core.session.inbox.clock.at(clock.now()) / SECOND

    def _next_repeated(self, core: AgentCore) -> tuple[do.Delivered | do.Notice, bool] | None:
        """Return the next event that a failed block or an earlier run left, and whether the application has had it."""
        while (abandoned := self._acks.next_abandoned()) is not None:
            content = abandoned.content
            if not (isinstance(content, do.Delivered) and has_expired(content.expires, core.station_clock)):
                return content, abandoned.redelivered
            self._acks.finish([abandoned])
            self._advance(core)
        parked = core.parking.take(core.station_clock) if core.parking.undelivered else None
        return None if parked is None else (parked, True)

    def put_back(self, events: list[Event]) -> None:
        """Deliver again what has not reached the application, except live events, which might miss their deadlines."""
        with self._driver.lock:
            for event in events:
                if not isinstance(event, Live):
                    self._acks.abandon(event._token)
            self._driver.notify()

    def _deliver_again(self, tickets: list[Ticket]) -> None:
        for ticket in tickets:
            ticket.redelivered = True
            self._acks.abandon(ticket)
        if tickets:
            self._driver.notify()

    # ---- blocks ----

    def pass_previous(self, request: Request) -> None:
        """Acknowledge what the caller's block has finished, as a `receive` does."""
        self._driver.tick(lambda _: self._pass_previous(request))

    def _pass_previous(self, request: Request) -> None:
        if (block := request.block) is not None and self.auto and block.is_running and not self.blocks.has_error(block):
            self._acks.pass_on(block, request.caller, request.deliveries)
            self._advance(self._driver.core)

    def end_block(self, block: Block, deliveries: int) -> None:
        """Settle the events of a block that has ended. Only those among the first `deliveries` have reached it."""
        driver = self._driver
        with contextlib.suppress(AgentClosed), driver.lock:
            driver.require_open()
            if self.auto and not block.has_failed:
                self._acks.pass_on(block, block.owner, deliveries)
            left = self._acks.release(block)
            self._deliver_again([ticket for ticket in left if block.has_failed or ticket.delivery > deliveries])
            driver.tick(self._advance)
            if left and block.has_failed:
                _log.warning("%s: a reader failed or was cancelled; its unfinished events will come again", driver.name)

    # ---- acknowledging ----

    def acknowledge(self, events: list[Event], caller: Caller) -> None:
        """Finish events with one write. Raises AgentClosed, StateWriteError, LocalProtocolError."""
        on_ack = self._on_ack
        tickets = [event._token for event in events if event._acknowledge is on_ack]
        if len(tickets) < len(events):
            for event in events:
                if event._acknowledge is not on_ack:  # it is live, made by a test, or from another agent
                    event.ack()
        if tickets:
            self._finish(tickets, caller)

    def _acknowledge_one(self, ticket: Ticket) -> None:
        self._finish([ticket], None)

    def _finish(self, tickets: list[Ticket], caller: Caller | None) -> None:
        """`caller` is None for the current thread or task."""
        driver = self._driver
        with driver.lock:
            passed = [ticket for ticket in tickets if ticket.passed_by is not None]
            too_early = [ticket for ticket in passed if ticket.passed_by is not (caller or current_caller())]
            if not driver.stopped:
                self._acks.finish(tickets)
                driver.tick(self._advance)
            if too_early:
                for ticket in too_early:
                    if (block := ticket.request.block) is not None and not self.blocks.has_error(block):
                        self.blocks.set_error(block, PASSED)
                        # A pool may swallow the error, and the block may be over.
                        _log.error("%s: %s (%s)", driver.name, PASSED, name_of(ticket))
                driver.notify()
                raise LocalProtocolError(PASSED)
            driver.require_open()
            driver.require_saved()

    def _advance(self, core: AgentCore) -> None:
        if (token := self._acks.advance(core.parking)) is not None:
            core.ack(token)
        if self._is_paused and not self._acks.is_saturated(core):
            self._is_paused = False
            self._driver.notify()
        self._missing.note_progress(core.session.now)
