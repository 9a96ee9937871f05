"""Queue and send messages, and make their receipts.

Only a digest of each idempotency key is stored. `subscribe` and `unsubscribe` take no key, because they are safe to
repeat.

If a message expires in the outbox, the agent must still send an empty placeholder to use up its sequence number.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Sequence
from typing import TypeGuard, cast

from roamcast.mh_agent.delivery.content import checked_key, digest_of
from roamcast.mh_agent.driver import Driver
from roamcast.mh_agent.errors import AgentClosed
from roamcast.mh_agent.receipt import Receipt, ReceiptState, RepeatedReceipt
from roamcast.mh_agent.state.group_commit import GroupCommit, Submission
from roamcast.middleware.errors import LocalProtocolError
from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.lifetimes import Lifetime
from roamcast.middleware.mobile_host.outcomes import Numbered
from roamcast.middleware.mobile_host.settings import deadline_of, ttl_of
from roamcast.middleware.model.rows import Kind
from roamcast.transport.wire.properties import MessageKey


def is_live(deadline_s: float | None, ttl_s: float | None, idempotency_key: str | None) -> TypeGuard[float]:
    """Return whether these arguments make a message live. Raises ValueError if they contradict each other."""
    if deadline_s is None:
        return False
    if ttl_s is not None:
        raise ValueError("pass deadline for a live message, or ttl for a durable one that expires, but not both")
    if idempotency_key is not None:
        raise ValueError("a live message is not saved, so it cannot have an idempotency_key; use ttl, not deadline")
    return True


class Sender:
    """The sending half of an agent."""

    def __init__(self, driver: Driver) -> None:
        self._driver = driver
        self._submitted = 0
        self._group_commit = GroupCommit(self.commit)

    def submit(
        self, payloads: Sequence[bytes], to: str | None, kind: Kind, ttl_s: float | None, idempotency_key: str | None
    ) -> list[Receipt]:
        """Queue durable messages, all or none, in a commit that concurrent callers share."""
        return self._group_commit.submit(self.submission(payloads, to, kind, ttl_s, idempotency_key), self._driver.lock)

    def submission(
        self, payloads: Sequence[bytes], to: str | None, kind: Kind, ttl_s: float | None, idempotency_key: str | None
    ) -> Submission:
        """Return the submission of one call. Its lifetime starts now. Raises TypeError, ValueError."""
        lifetime = None if ttl_s is None else Lifetime(ttl_of(ttl_s), self._driver.instant())
        digest = b"" if idempotency_key is None else digest_of(idempotency_key)
        return Submission(payloads, to, kind, lifetime, digest)

    def receipt(self, key: MessageKey) -> Receipt:
        """Return the receipt of a message of this host. Raises TypeError, ValueError, AgentClosed."""
        sender, incarnation32, number = checked_key(key)
        if sender != self._driver.name:
            raise ValueError(f"this key is that of a message from {sender!r}; only its sender has a receipt")
        return self._driver.tick(lambda _: self._receipt_of((incarnation32, number)))

    def receipts(self) -> list[Receipt]:
        """Return the receipts of all messages that are not `stored`. Raises AgentClosed."""
        return self._driver.tick(lambda core: list(map(self._receipt_of, core.session.outcomes.not_stored())))

    def _receipt_of(self, message: Numbered) -> Receipt:
        (incarnation32, number), state, reason = self._driver.core.session.outcomes.find(message)
        key = self._driver.name, incarnation32, number
        if (receipt := self._driver.receipts.get(number)) is None or receipt.key != key:
            receipt = Receipt(self.wait_for_station, number, cast(ReceiptState, state), reason, key, self._driver.watch)
            if state == "stored" or (
                key == self._driver.key_of(number) and number in self._driver.core.session.outbox.entries
            ):
                self._driver.receipts.add(receipt)
        return receipt

    def send_live(self, payload: bytes, to: str | None, kind: Kind, deadline_s: float, since: int) -> Receipt:
        """Send a live message, whose deadline counts from the time `since`, or drop it."""

        def send(core: AgentCore) -> Receipt:
            has_room = self._driver.has_room_for_live(payload)
            live = core.send_live(payload, deadline_of(deadline_s), to, kind, has_room, since)
            receipt = Receipt(self.wait_for_station, live.number, cast(ReceiptState, live.state), live.reason)
            self._driver.receipts.add(receipt)
            return receipt

        return self._driver.tick(send)

    def commit(self, group: Sequence[Submission]) -> None:
        """Save the submissions in one tick, and set their outcomes. The caller holds the lock.

        The submissions may be those of different callers. An invalid one fails alone, but a failed write fails all.
        """
        if any(one.digest for one in group):
            group = self._answer_repeats(group)
        if not group:
            return
        accepted: list[tuple[Submission, range | None]] = []

        def queue(core: AgentCore) -> None:
            for one in group:
                if one.digest and one.digest in core.keys:  # it repeats a call of this group, and shares its fate
                    accepted.append((one, None))
                    continue
                try:
                    numbers = core.submit_many(one.payloads, one.to, one.kind, one.lifetime)
                except (LocalProtocolError, TypeError, UnicodeError) as error:
                    one.outcome = error
                    continue
                if one.digest:
                    core.keys.add(one.digest, numbers)
                accepted.append((one, numbers))

        size = sum([sum(map(len, one.payloads)) for one in group])
        try:
            self._driver.tick(queue, submits=True, size=size)
        except AgentClosed as error:  # which includes StateWriteError
            for one in group:
                if one.outcome is None:
                    one.fail(error)
            return
        # Receipts are made only after the write, because a failed one withdraws the messages and their numbers.
        for one, numbers in accepted:
            one.outcome = self._repeated_receipts(one.digest) if numbers is None else self.new_receipts(numbers)

    def _answer_repeats(self, group: Sequence[Submission]) -> Sequence[Submission]:
        """Set the outcomes of the submissions whose keys are saved, and return the others.

        This writes nothing, so a repeat succeeds also while a new message would fail.
        """

        def answer(core: AgentCore) -> None:
            core.keys.trim()
            for one in group:
                if one.digest in core.keys:
                    one.outcome = self._repeated_receipts(one.digest)

        with contextlib.suppress(AgentClosed):  # the commit reports it
            self._driver.tick(answer)
        return [one for one in group if one.outcome is None]

    def _repeated_receipts(self, digest: bytes) -> list[Receipt]:
        return [RepeatedReceipt(self._receipt_of(message)) for message in self._driver.core.keys.messages(digest)]

    def new_receipts(self, numbers: range) -> list[Receipt]:
        """Count messages that were just queued, and return their receipts. The caller holds the lock."""
        self._submitted += len(numbers)
        wait, watch, (name, incarnation32, _) = self.wait_for_station, self._driver.watch, self._driver.key_of(0)
        receipts = [Receipt(wait, number, "pending", "", (name, incarnation32, number), watch) for number in numbers]
        self._driver.receipts.add(*receipts)
        return receipts

    def flush_condition(self) -> Callable[[], bool]:
        """Return a test for whether the messages queued so far have left the outbox.

        The test compares counts, because a new incarnation changes the sequence numbers.
        """
        with self._driver.lock:
            submitted = self._submitted
        return lambda: len(self._driver.core.session.outbox) <= self._submitted - submitted

    def wait_for_station(self, condition: Callable[[], bool], timeout: float | None) -> bool:
        """Wait until a station's answers make `condition` true, or none can come any more. Return its result."""
        with self._driver.lock:
            if not condition():
                self._driver.send_held()
            self._driver.wait_for(lambda: condition() or self._driver.has_ended, timeout)
            return condition()
