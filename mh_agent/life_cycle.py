"""The calls that turn the link on and off: `suspend`, `resume`, `leave`, and the steps of `drain` and `catch_up`."""

from __future__ import annotations

import functools
import logging
import time
from typing import Final, Literal

from roamcast.mh_agent.delivery.acknowledgements import Acknowledgements, Request
from roamcast.mh_agent.delivery.active_drains import ActiveDrains, DrainProgress
from roamcast.mh_agent.delivery.missing_acks import REMEDY, summary
from roamcast.mh_agent.delivery.receiving import Receiver
from roamcast.mh_agent.delivery.sending import Sender
from roamcast.mh_agent.driver import Driver
from roamcast.middleware.mobile_host.attachment import Phase
from roamcast.middleware.mobile_host.backlog import BacklogMark
from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.errors import AgentEnded

LEAVE_UNCONFIRMED: Final = "no station has confirmed yet that this host leaves"
DRAIN_UNFINISHED: Final = "messages may still be waiting; a partly transferred one restarts, so allow more time for it"
DRAIN_UNACKNOWLEDGED: Final = f"events were received and not acknowledged; {REMEDY}"
DRAIN_UNSENT: Final = "queued messages are not confirmed yet; allow more time for them"
DRAIN_UNATTACHED: Final = "no station has answered yet"
DRAIN_SUSPENDED: Final = "the agent was suspended or closed"
UNREAD: Final = "events are waiting for a reader; keep one running in another thread or task, or use drain()"
_log = logging.getLogger("roamcast.mh_agent.agent")

Step = Literal["receive", "wait", "end"]
"""The next step of a drain: wait briefly for an event, wait briefly without taking one, or call `end_drain`."""


class LifeCycle:
    """Whether the application wants the agent attached: its latest call decides. Every method may raise AgentClosed."""

    def __init__(self, driver: Driver, sender: Sender, receiver: Receiver, acks: Acknowledgements) -> None:
        self._driver = driver
        self._sender = sender
        self._receiver = receiver
        self._acks = acks
        self._drains = ActiveDrains(acks)
        self._calls = 0
        """The number of calls of `resume` and `suspend`."""
        self._is_drained = False
        """Whether the end of a drain has suspended the agent, which does not stop the other drains."""

    def suspend(self) -> None:
        """Detach, and close the sockets."""
        with self._driver.lock:
            self._calls += 1
            self._is_drained = False
            self._driver.disconnect()

    def resume(self) -> None:
        """Attach, unless that is under way, and stay attached."""
        with self._driver.lock:
            self._calls += 1
            self._driver.tick(AgentCore.resume)
            self._driver.retry_renewal()

    def begin_leave(self) -> None:
        """Ask a station to end the membership."""
        self._driver.tick(AgentCore.leave)
        self.resume()

    def rejoin(self) -> None:
        """Continue as a new incarnation, if another has replaced this one."""
        with self._driver.lock:
            self._driver.tick(AgentCore.rejoin)
            self._receiver.end_code = ""

    def next_step(self, drain: DrainProgress, request: Request) -> Step:
        """Let the caller's block pass the drain's last event, and return what the drain does next."""
        with self._driver.lock:
            drain.request = request
            self._begin_step(drain, suspends=True)
            holder = self._drains.holder
            # If two drains share a block, one must not pass the event that the other is handling.
            if holder is None or holder.request is None or holder.request.block is not request.block:
                self._receiver.pass_previous(request)
            drain.unfinished = {token for token in drain.unfinished if token in self._acks.unfinished}
            if drain.epoch != (epoch := self._driver.core.session.inbox.last_epoch):
                drain.epoch, drain.has_passed_older = epoch, self._acks.advance_condition()
            step = self._driver.tick(functools.partial(_advance, drain))
            if step == "wait" and any(self._acks.unfinished[token].is_abandoned for token in drain.unfinished):
                step = "receive"  # a failed block has given back a parked event
            if step == "receive" and holder is None:
                self._drains.holder = drain
            elif step == "receive":
                step = "wait"
            return step if drain.seconds_left > 0 else "end"

    def is_catching_up(self, drain: DrainProgress) -> bool:
        """Take a step of a `catch_up`, and return whether another must follow. Raises AgentEnded."""
        with self._driver.lock:
            self._driver.require_open()
            self._begin_step(drain, suspends=self._driver.core.phase is Phase.OFF)
            if self._driver.has_ended:
                raise AgentEnded(str(self._driver.status()["problem"]))
            if self._driver.is_offline:
                return False
            drain.is_complete = self._driver.tick(functools.partial(self._has_caught_up, drain))
            return not drain.is_complete and drain.seconds_left > 0

    def _begin_step(self, drain: DrainProgress, suspends: bool) -> None:
        attaches = self._is_drained and self._driver.core.phase is Phase.OFF and drain.seconds_left > 0
        if is_first := drain.end is None:
            drain.end = time.monotonic() + drain.timeout
            drain.is_flushed = self._sender.flush_condition()
            attaches = suspends
        if attaches:
            drain.suspends_after = self._calls
            self._driver.tick(AgentCore.resume)
        if is_first:
            self._driver.tick(AgentCore.reconnect_if_dead)
            self._driver.retry_renewal()
        self._drains.enter(drain)

    def _has_caught_up(self, drain: DrainProgress, core: AgentCore) -> bool:
        if drain.is_handled is None:
            if not _is_delivered(drain, core):
                if drain.backlog is not None and not core.session.inbox.unacknowledged:
                    core.probe()
                return False
            drain.is_handled = self._acks.finish_condition()  # a parked event counts as acknowledged
        if drain.confirmation is None:
            if not drain.is_handled():
                return False
            drain.confirmation = BacklogMark.confirming(core.session)
            drain.is_flushed = self._sender.flush_condition()  # an open app may never stop sending
        return _is_answered(drain.confirmation, core) and drain.is_flushed()

    def probe(self, drain: DrainProgress) -> None:
        """Ask the station whether more is waiting, because a drain has found no event."""
        with self._driver.lock:
            # Before the mark, the answer would not count. After the backlog, the PING would delay the confirmation.
            if (mark := drain.backlog) is not None and not (mark.update() and mark.is_received):
                self._driver.tick(AgentCore.probe)

    def interrupt(self, drain: DrainProgress) -> None:
        """Let the other drains go on, because a step has failed or was cancelled. The agent stays attached."""
        with self._driver.lock:
            if drain.event is None:
                self._drains.leave(drain)

    def end_drain(self, drain: DrainProgress) -> bool:
        """Suspend if that is due, or leave it to the drains that continue. Return whether this one is complete."""
        with self._driver.lock:
            self._drains.leave(drain)
            if self._driver.stopped or self._driver.is_offline:
                drain.problem = None if drain.is_complete else DRAIN_SUSPENDED
                return drain.is_complete
            if not drain.is_complete and drain.seconds_left <= 0:
                drain.problem = self._awaited(drain)
                call = "catch_up" if drain.request is None else "drain"
                _log.warning("%s: %s timed out: %s", self._driver.name, call, drain.problem)
            if drain.suspends_after == self._calls:
                others = self._drains.continuing()
                for other in others:
                    other.suspends_after = self._calls
                if not others:
                    self._is_drained = True
                    self._driver.disconnect()
            return drain.is_complete

    def _awaited(self, drain: DrainProgress) -> str:
        """Say what a drain is waiting for."""
        status = self._driver.status()
        if status["state"] != "open":
            return status["problem"] or DRAIN_UNATTACHED
        if held := self._acks.in_application():
            return f"{DRAIN_UNACKNOWLEDGED} ({summary(held)})"
        if drain.request is None and status["in_hand"]:
            return UNREAD
        return status["problem"] or (DRAIN_UNSENT if status["outbox"] else DRAIN_UNFINISHED)


def _advance(drain: DrainProgress, core: AgentCore) -> Step:
    if core.phase is Phase.OFF:
        return "end"
    if core.phase is Phase.ENDED:
        return "receive"  # which reports the end
    if drain.confirmation is None:
        if not (_is_delivered(drain, core) and drain.has_passed_older()):
            return "receive"
        if drain.unfinished:  # they are parked, so the backlog counts as acknowledged
            return "wait"
        drain.confirmation = BacklogMark.confirming(core.session)
    drain.is_complete = _is_answered(drain.confirmation, core) and not core.session.outbox
    return "end" if drain.is_complete else "wait"


def _is_delivered(drain: DrainProgress, core: AgentCore) -> bool:
    """Advance through the first two stages, and return whether they are over."""
    if drain.backlog is None:
        if not (core.session.is_open and drain.is_flushed()):
            return False
        drain.backlog = BacklogMark(core.session)
    return _is_answered(drain.backlog, core) and drain.backlog.is_acknowledged and not core.parking.undelivered


def _is_answered(mark: BacklogMark, core: AgentCore) -> bool:
    """Return whether the station has answered the mark. Otherwise keep a PING outstanding."""
    if not (is_answered := mark.update()):
        core.probe()
    return is_answered
