"""The part of the delivery checker that covers lifetimes. It goes by true time, which no station or host knows."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from roamcast.middleware.simulator.checkers.history import Sent
from roamcast.middleware.simulator.engine.result import Violation


@dataclass(frozen=True, slots=True)
class Lifetimes:
    """The rules for messages with a lifetime."""

    now: Callable[[], int]
    early: int
    late: int
    """The most by which the errors of clocks and the delays of frames can shorten and extend a lifetime."""

    def may_skip(self, message: Sent) -> bool:
        """Return whether hosts need not receive the message any more."""
        return message.is_unsent or self.may_have_expired(message)

    def may_have_expired(self, message: Sent) -> bool:
        """Return whether a station or an agent may regard the message as expired."""
        return 0 < message.expires <= self.now() + self.early

    def delivered(self, message: Sent, host: str) -> None:
        """Check that the application of `host` may be given the message now."""
        received = f"{host} received {message.label} at {self.now()} us"
        if message.is_unsent:
            raise Violation("expired and delivered", [f"{message.host} was notified that it has expired", received])
        if 0 < message.expires < self.now() - self.late:
            raise Violation("late", [f"{message.label} expired at {message.expires} us", received])

    def unsent(self, message: Sent) -> None:
        """Check the receipt "expired"."""
        if not 0 < message.expires <= self.now() or message.stored or message.delivered_to_any:
            told = f"{message.host} was notified at {self.now()} us that {message.label} has expired unsent"
            raise Violation("expired wrongly", [told, f"its lifetime ends at {message.expires} us"])
        message.is_unsent = True
