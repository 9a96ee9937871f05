"""The checker of arrival reports: no outcome is false, and none is missing once the message's fate is decided."""

from __future__ import annotations

from collections.abc import Callable, Collection

from roamcast.middleware.model.reports import Outcome
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.simulator.checkers.delivery import DeliveryChecker
from roamcast.middleware.simulator.checkers.history import Sent
from roamcast.middleware.simulator.engine.result import Violation
from roamcast.middleware.simulator.engine.world import Event

LIFETIME_LEFT = 1_200 * SECOND
"""A message whose lifetime ends later than this needs its report, whatever a station's clock has shown in the run."""


class MarkChecker:
    """Checks that `delivered` is never false, which holds in any history. Other events go on to `forward`."""

    def __init__(self, forward: Callable[[Event], None]) -> None:
        self._forward = forward
        self._asking: set[tuple[str, str]] = set()
        self._acknowledged: set[str] = set()
        self.open: dict[str, None] = {}
        """The labels that ask and have no outcome yet, in the order of sending."""
        self.outcomes = dict.fromkeys(Outcome, 0)
        """The number of messages with each first outcome."""

    def observe(self, event: Event) -> None:
        """Check one event: (time, kind, host, details...)."""
        time, kind, host, *details = event
        if kind == "asks":
            self._asking.add((host, details[0]))
            self.open[details[0]] = None
        elif kind == "outcome":
            label, outcome = details[0], Outcome(details[1])
            self._check(f"{host} was told at {time} us that {label or 'a message'} is {outcome}", host, label, outcome)
            if self.open.pop(label, False) is None:
                self.outcomes[outcome] += 1
        else:
            if kind == "acked":
                self._acknowledged.add(details[0])
            self._forward(event)

    def _check(self, told: str, host: str, label: str, outcome: Outcome) -> None:
        if (host, label) not in self._asking:
            raise Violation("report not asked for", [told, "it has not asked for that"])
        if outcome is Outcome.DELIVERED and label not in self._acknowledged:
            raise Violation("false mark", [told, "its recipient has not acknowledged it"])


class ArrivalChecker(MarkChecker):
    """Also checks the other outcomes against the history in `checker`, and finds the missing ones.

    Args:
        is_ended: Returns whether all stations know that a host has expired, has left or was revoked.
    """

    def __init__(
        self, checker: DeliveryChecker, forward: Callable[[Event], None], is_ended: Callable[[str], bool]
    ) -> None:
        super().__init__(forward)
        self._checker = checker
        self._is_ended = is_ended
        self._gap_at: dict[str, int] = {}
        """By host, the time at which it was last told of a gap or a lost state, which can hide reports."""

    def observe(self, event: Event) -> None:
        """Check one event: (time, kind, host, details...)."""
        if event[1] == "gap" or (event[1] == "identity" and event[3] != "wiped"):
            self._gap_at[event[2]] = event[0]
        super().observe(event)

    def _check(self, told: str, host: str, label: str, outcome: Outcome) -> None:
        super()._check(told, host, label, outcome)
        message = self._checker.by_label[label]
        if not self._is_possible(message, outcome):
            raise Violation("outcome without cause", [told, f"nothing of that kind has happened to {message.to}"])

    def _is_possible(self, message: Sent, outcome: Outcome) -> bool:
        checker = self._checker
        has_loss = checker.losses is not None and checker.losses.is_any_lost
        match outcome:
            case Outcome.GONE:
                return message.to in checker.gone
            case Outcome.DISCARDED:
                return has_loss or any(checker.lives(message.to or ""))
            case Outcome.UNKNOWN:
                return has_loss or checker.is_gone(message)
            case _:
                return True

    def unanswered(self, hosts: Collection[str], now: int) -> list[str]:
        """Describe the first message without its outcome. `hosts` have come back, and have read their messages."""
        checker = self._checker
        for message in map(checker.by_label.__getitem__, self.open):
            is_decided = message.to in hosts or self._is_ended(message.to or "")
            is_accepted = (message.stored or message.delivered_to_any) and not self._has_failed(message)
            is_awaited = message.host in hosts and self._gap_at.get(message.host, -1) < message.time
            if is_decided and is_accepted and is_awaited and not 0 < message.expires < now + LIFETIME_LEFT:
                return [f"{message.host} has no outcome of {message.label} to {message.to}"]
        return []

    def _has_failed(self, message: Sent) -> bool:
        """Return whether the message's receipt is its outcome."""
        resends = self._checker.resends
        return self._checker.is_gone(message) or (resends is not None and resends.is_refused(message.label))
