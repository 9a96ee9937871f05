"""Check that the operator's actions explain every lost message and every notification of a loss.

A run that knows when it has lost stations passes them to the checker. A notification then excuses only this:

- A message may be missing, or be overtaken, if it was exposed to a loss that discards messages, and the recipient got a
  Discontinuity before anything that follows the message. Its receipt must not stay `stored`.
- A host gets at most one Discontinuity for each such loss, and may get it again after a restart.
- A receipt may become `lost` in such a loss, and `unknown` in any loss or with the sender's state. All others end as
  `stored`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from examples.demo.history import Event
from examples.demo.verdict import CheckState, Message


@dataclass(frozen=True, slots=True)
class Loss:
    """The loss of a station's store. Times are those of the application logs."""

    since: int
    """Messages that were stored before this time are on another station, or in the backup."""
    until: int
    """By this time all hosts had resumed."""
    discards: bool
    """Whether acknowledged messages may be gone, because one copy was in force or no other station remained."""

    def exposes(self, message: Message) -> bool:
        """Return whether `message` may have been only on the lost store, or on its way there."""
        return message.t < self.until and not (message.stored_at is not None and message.stored_at < self.since)


class Losses:
    """The rules above for one history. `events` is `History.events`."""

    def __init__(self, case: CheckState, events: Mapping[str, Sequence[Event]], losses: Sequence[Loss]) -> None:
        self._case = case
        self._events = events
        self._losses = losses
        self._discarding = [loss for loss in losses if loss.discards]
        self._gaps = {host: [e.t for e in events.get(host, ()) if e.kind == "gap"] for host in case.hosts}
        self._states_lost = {host: [e.t for e in events.get(host, ()) if e.kind == "lost"] for host in case.hosts}

    def is_exposed(self, message: Message) -> bool:
        """Return whether a loss may have discarded `message`, or made its sender send it again."""
        return any(loss.exposes(message) for loss in self._discarding)

    def may_be_gone(self, message: Message) -> bool:
        """Return whether a loss may have discarded `message` for good, as far as its sender knows."""
        return self.is_exposed(message) and (message.fate != "sent" or self._has_lost_receipt(message))

    def was_warned(self, host: str, message: Message, before: float) -> bool:
        """Return whether `host` got the Discontinuity of a loss that exposed `message` before the time `before`."""
        exposing = [loss for loss in self._discarding if loss.exposes(message)]
        return any(loss.since < t <= before for loss in exposing for t in self._gaps[host])

    def why_required(self, host: str, message: Message) -> str | None:
        """Return why `host` had to receive `message`, or None if a loss excuses that it has not."""
        if not self.is_exposed(message):
            return "no loss explains that"
        if not self.was_warned(host, message, self._first_successor_at(host, message)):
            return "no Discontinuity came first"
        # A topic message that was sent again may have come after the end of the subscription.
        return None if message.topic or self.may_be_gone(message) else "its receipt stayed `stored`"

    def check_notifications(self) -> None:
        """Report the Discontinuity events and the final receipts that no loss explains."""
        for host in self._case.hosts:
            self._check_gaps(host)
        for message in self._case.messages.values():
            if not self._is_explained(message):
                self._report(f"the receipt of {message.uid} ends as `{message.receipt}`, which no loss explains")

    def _check_gaps(self, host: str) -> None:
        gaps = restarts = 0
        for event in self._events.get(host, ()):
            if event.kind == "start" and gaps:
                restarts += 1
            elif event.kind == "gap":
                gaps += 1
                if gaps > restarts + sum(loss.since < event.t for loss in self._discarding):
                    self._report(f"{host} got a Discontinuity (its number {gaps}), which no loss explains")

    def _is_explained(self, message: Message) -> bool:
        if message.receipt == "unknown":
            return self._has_lost_receipt(message) or any(loss.exposes(message) for loss in self._losses)
        if message.receipt == "lost":
            return self.is_exposed(message)
        return message.receipt in ("", "stored")

    def _has_lost_receipt(self, message: Message) -> bool:
        """Return whether the sender has lost its state since it sent `message`."""
        return any(t > message.t for t in self._states_lost[self._case.hosts[message.sender]])

    def _first_successor_at(self, host: str, message: Message) -> float:
        for event in self._events.get(host, ()):
            later = self._case.messages.get(event.uid) if event.kind == "delivered" else None
            if later is not None and later.clock and later.clock[message.sender] >= message.index:
                return event.t
        return float("inf")

    def _report(self, text: str) -> None:
        self._case.verdict.unexplained += 1
        self._case.verdict.witness(text)
