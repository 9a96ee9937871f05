"""The outcomes of this host's durable messages, which outlive the process.

Only failures are saved. A message that has left the outbox without one is stored. The state keeps the newest
`FAILED_MAX` failures, and as many ranges of lost messages; the outcome of a message before those, or of an earlier
incarnation, is unknown.
"""

from __future__ import annotations

from roamcast.middleware.mobile_host.effect_buffer import EffectBuffer
from roamcast.middleware.mobile_host.effects import Receipt
from roamcast.middleware.mobile_host.optional_facts import Lost
from roamcast.middleware.mobile_host.outbox import Outbox
from roamcast.middleware.mobile_host.state import FAILED_MAX, AgentImage, Failed, add_failure

Numbered = tuple[int, int]
"""A message of this host: the low 32 bits of its incarnation, and its sequence number."""


class Outcomes:
    """The failures of one host's messages."""

    def __init__(self, image: AgentImage, outbox: Outbox, effects: EffectBuffer) -> None:
        self.incarnation32 = image.incarnation & 0xFFFFFFFF
        self.exclusion = ""
        """The reason why the stations will never take the outbox; empty if they may."""
        self._failed = dict(image.failed)
        self._lost = image.lost_ranges
        self._outbox = outbox
        self._effects = effects

    def fail(self, receipt: Receipt) -> None:
        """Save and emit a receipt that is refused, expired, lost or unknown. Nothing follows `expired`."""
        known = self._failed.get((self.incarnation32, receipt.number))
        if known is not None and known.state == "expired":
            return
        self._save(Failed(self.incarnation32, receipt.number, receipt.state, receipt.reason))
        self._effects.emit(receipt)

    def lose(self, first: int, last: int) -> None:
        """Save and emit that no station has the messages `first` to `last`, as far as their receipts were `stored`."""
        lost = Lost(self.incarnation32, first, min(last, self._outbox.first_unacked - 1))
        numbers = [number for number in range(first, lost.last + 1) if self._is_stored(number)]
        if numbers:
            self._lost = (*self._lost, lost)[-FAILED_MAX:]
            self._effects.save(lost)
        for number in numbers:
            self._outbox.unreplicated.pop(number, None)
            self._effects.emit(Receipt(number, "lost"))

    def set_exclusion(self, reason: str) -> None:
        """Set `exclusion`, and emit the receipts of the outbox. Its messages stay there for a new incarnation."""
        self.exclusion = reason
        for number in self._outbox.pending():
            self._effects.emit(Receipt(number, self._queued_state(number), reason=reason))

    def _queued_state(self, number: int) -> str:
        if not self.exclusion:
            return "pending"
        return "unknown" if number <= self._outbox.highest_sent else "refused"

    def _is_stored(self, number: int) -> bool:
        message = self.incarnation32, number
        return message not in self._failed and not self._is_lost(message)

    def _is_lost(self, message: Numbered) -> bool:
        return any(lost.incarnation32 == message[0] and lost.first <= message[1] <= lost.last for lost in self._lost)

    def renew(self, incarnation: int, unknown: list[int], moved: list[tuple[int, int]], last_number: int) -> None:
        """Start a new incarnation, with the result and the argument of `Outbox.renumber`."""
        renewed = incarnation & 0xFFFFFFFF
        for number in unknown:
            # A message is queued, backed up and sent. In the restored backup it expires before it is sent, but its
            # recipients may have it, so its outcome must not stay `expired`.
            self._failed.pop((self.incarnation32, number), None)
            self.fail(Receipt(number, "unknown"))
        for old, new in moved:
            # A restored state has given this number to a new message, but the stations may have another message with
            # it. A lookup of that one's key must not lead to the renumbered message.
            if old > last_number:
                self._save(Failed(self.incarnation32, old, "renumbered", became=(renewed, new)))
            self._effects.emit(Receipt(old, "renumbered", became=new))
        self.incarnation32 = renewed

    def find(self, message: Numbered) -> tuple[Numbered, str, str]:
        """Return the message's current numbering, its state as in a receipt, and the reason of a refusal."""
        while (failure := self._failed.get(message)) is not None:
            if failure.state != "renumbered":
                return message, failure.state, failure.reason
            message = failure.became[0], failure.became[1]
        if self._is_lost(message):
            return message, "lost", ""
        incarnation32, number = message
        if incarnation32 != self.incarnation32 or not 0 < number <= self._outbox.highest:
            return message, "unknown", ""
        if (entry := self._outbox.entries.get(number)) is not None:
            if entry.is_placeholder:
                return message, "expired", ""
            return message, self._queued_state(number), self.exclusion
        may_be_forgotten = len(self._failed) >= FAILED_MAX and all(
            each == incarnation32 and failed > number for each, failed in self._failed
        )
        if len(self._lost) >= FAILED_MAX and self._lost[0].incarnation32 == incarnation32:
            may_be_forgotten = may_be_forgotten or number < self._lost[0].first
        return message, "unknown" if may_be_forgotten else "stored", ""

    def not_stored(self) -> list[Numbered]:
        """Return the messages that have failed or are pending, in the order of sending."""
        lost = [(one.incarnation32, n) for one in self._lost for n in range(one.first, one.last + 1)[-FAILED_MAX:]]
        others = [message for message, failure in self._failed.items() if failure.state != "renumbered"]
        earlier = [incarnation32 for incarnation32, _ in (*self._failed, *lost) if incarnation32 != self.incarnation32]
        order = list(dict.fromkeys([*earlier, self.incarnation32]))

        def place(message: Numbered) -> Numbered:
            return order.index(message[0]), message[1]

        failed = sorted({*lost, *others}, key=place)[-FAILED_MAX:]
        return sorted([*failed, *((self.incarnation32, number) for number in self._outbox.pending())], key=place)

    def _save(self, failure: Failed) -> None:
        if self._failed.get((failure.incarnation32, failure.number)) != failure:  # a refusal is reported twice
            add_failure(self._failed, failure)
            self._effects.save(failure)
