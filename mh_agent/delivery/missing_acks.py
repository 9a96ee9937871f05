"""Tell a program that it has not acknowledged events, so that it never waits in silence."""

from __future__ import annotations

import logging
from typing import Final

from roamcast.mh_agent.delivery.acknowledgements import Acknowledgements, Ticket
from roamcast.mh_agent.events import Message, event_of
from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.model.settings import SECOND
from roamcast.transport.plain_text import printable

STOPPED_AFTER: Final = 30 * SECOND
REMEDY: Final = "call ack() on each event when it is done"
STOPPED: Final = f"unacknowledged events have stopped the delivery; {REMEDY}"
_log = logging.getLogger("roamcast.mh_agent.agent")


class MissingAcks:
    """Notices that unacknowledged events have stopped the delivery. Guarded by the agent's lock."""

    def __init__(self, name: str, acks: Acknowledgements) -> None:
        self._name = name
        self._acks = acks
        self._check_at = 0
        self._progress = (0, 0)
        """The counts of deliveries and of unfinished events at the last `note_progress`."""
        self._is_overdue = False
        """Whether they have not changed for `STOPPED_AFTER`."""
        self._has_logged = False

    @property
    def next_wakeup(self) -> int | None:
        """The time at which `check` is due."""
        return self._check_at if self._acks.unfinished else None

    def note_progress(self, now: int) -> None:
        """Start the wait again if an event has been delivered or finished."""
        if (progress := (self._acks.deliveries, len(self._acks.unfinished))) != self._progress:
            self._progress, self._check_at = progress, now + STOPPED_AFTER
            self._is_overdue = self._has_logged = False

    def check(self, core: AgentCore, now: int) -> None:
        """Log a stop once. The agent's thread calls this in each of its ticks."""
        if self._acks.unfinished and now >= self._check_at:
            self._is_overdue, self._check_at = True, now + STOPPED_AFTER
            # Whether the next message fits into the rest of the window depends on its size, which only a station knows.
            if core.session.is_window_tight:
                core.probe()
        if self._is_overdue and not self._has_logged and self.problem(core):
            self._has_logged = True
            _log.warning("%s: %s (%s)", self._name, STOPPED, summary(self._acks.in_application()))

    def problem(self, core: AgentCore) -> str | None:
        """Return the problem for the status, if the delivery is stopped."""
        if not self._is_overdue or all(ticket.is_abandoned for ticket in self._acks.unfinished.values()):
            return None
        is_stopped = self._acks.is_saturated(core) if core.session.inbox.buffered else core.session.is_window_full
        return STOPPED if is_stopped else None

    def log_at_close(self, blocks_acknowledge: bool) -> None:
        """Warn of the events that lack their `ack`. A block that was interrupted has not forgotten one."""
        held = [one for one in self._acks.in_application() if not (blocks_acknowledge and one.request.block)]
        if held:
            _log.warning("%s: unacknowledged events will come again; %s (%s)", self._name, REMEDY, summary(held))


def summary(tickets: list[Ticket]) -> str:
    """Count events and name the first."""
    return f"{len(tickets)} in all; the oldest is {name_of(tickets[0])}"


def name_of(ticket: Ticket) -> str:
    """Name an event without its content."""
    event = event_of(ticket.content)
    return f"the message {printable(event.key_text)}" if isinstance(event, Message) else f"a {type(event).__name__}"
