"""The receipt of a sent message, and the index through which the agent updates it."""

from __future__ import annotations

import inspect
import weakref
from collections.abc import Callable
from typing import Any, Final, Literal

from roamcast.middleware.model.rows import MessageId
from roamcast.transport.wire.properties import MessageKey

ReceiptState = Literal["pending", "stored", "refused", "expired", "lost", "unknown", "sent", "dropped"]
"""The values of `Receipt.state`."""
WaitFunction = Callable[[Callable[[], bool], float | None], object]
ReceiptCallback = Callable[["Receipt"], object]
WatchFunction = Callable[["Receipt", ReceiptCallback], bool]
"""Registers a callback. It returns False instead if the call is due already."""
_SWEEP_MIN: Final = 1_024


def _no_wait(_condition: Callable[[], bool], _timeout: float | None) -> None:
    """Return at once: no agent updates a receipt that a test has made."""


class Receipt:
    """The outcome of a sent message. The agent updates the attributes as it learns more.

    `Agent.receipt` returns the receipt of a message of an earlier run. A test can make one with keywords:
    `Receipt(state="refused", reason="no such topic")`.

    Attributes:
        state: One of

            - `pending`: queued, and not confirmed by a station yet.
            - `stored`: durable at a station. `lost` or `refused` may follow.
            - `refused`: the station does not allow it, or the host's membership ended before it was sent; see `reason`.
            - `expired`: its `ttl` ended before it could be sent, so nobody receives it. A message that expires later
              is `stored`.
            - `lost`: the only station that had it is lost or was restored, or its refusal expired with this host's
              backlog. Some recipients may have it already.
            - `unknown`: it was in transit when the station or this host's state or backlog was lost. It may have
              arrived. `Agent.receipt` also reports this for a message of which the state has no record.
            - `sent`: a live message was passed to the link. This does not confirm delivery.
            - `dropped`: a live message was dropped here or by the station, possibly after reaching some hosts; or
              an agent without state was closed before it could send the message.

        reason: The cause of a refusal or a drop: `not-attached`, `congested`, `expired`, `closed`, or the station's
            reason.
        number: The host's sequence number for the message; negative for a live message. It changes if the host
            continues as a new incarnation.
        id: The message's `Message.id`, or None while the agent does not know it.
        key: The message's `Message.key`, which is known at once, also offline; None for a live message. It changes with
            `number`.
        repeated: Whether the call that returned this receipt queued nothing, because an earlier call had used its
            `idempotency_key`. The other attributes then describe that call's message.
    """

    def __init__(
        self,
        wait: WaitFunction = _no_wait,
        number: int = 0,
        state: ReceiptState = "pending",
        reason: str = "",
        key: MessageKey | None = None,
        watch: WatchFunction | None = None,
        *,
        repeated: bool = False,
    ) -> None:
        self.number = number
        self.state: ReceiptState = state
        self.reason = reason
        self.id: MessageId | None = None
        self.key = key
        self.repeated = repeated
        self._wait = wait
        self._watch = watch

    def __repr__(self) -> str:
        return f"Receipt(number={self.number}, state={self.state!r}, reason={self.reason!r}, id={self.id})"

    def wait(self, timeout: float | None = None) -> ReceiptState:
        """Wait until the state is no longer `pending`, the agent is closed, or its membership ends.

        Args:
            timeout: Seconds to wait; None waits indefinitely.

        Returns:
            The state, which is still `pending` after a timeout.
        """
        self._wait(lambda: self.state != "pending", timeout)
        return self.state

    def add_done_callback(self, callback: ReceiptCallback) -> None:
        """Call `callback` with this receipt, once, at the moment at which `wait` would return.

        The call is made at once if that moment has passed. Otherwise it runs in a thread of the agent, in the order of
        the outcomes; it may block and use the agent, and its exceptions are logged. The caller need not keep the
        receipt.

        Args:
            callback: A plain function. The state is still `pending` if the agent was closed first.

        Raises:
            TypeError: `callback` is not callable, or is a coroutine function; in asyncio, use `AsyncAgent.wait`.
        """
        if not callable(callback) or inspect.iscoroutinefunction(callback):
            raise TypeError("a receipt's callback must be a plain function; in asyncio, await agent.wait(receipt)")
        if self._watch is None or not self._watch(self, callback):
            callback(self)


class RepeatedReceipt(Receipt):
    """The receipt of a repeating call: a view of the first call's receipt, which the agent keeps updating."""

    def __init__(self, first: Receipt) -> None:
        self.repeated = True
        self._first = first
        watch = first._watch
        self._watch = None if watch is None else lambda view, callback: watch(first, lambda _: callback(view))

    def __getattr__(self, name: str) -> Any:
        return getattr(object.__getattribute__(self, "_first"), name)

    def __repr__(self) -> str:
        return f"{super().__repr__()[:-1]}, repeated=True)"


class Receipts:
    """The receipts that the application still holds, by number.

    Unlike `WeakValueDictionary`, this has no callback for a freed receipt, which would cost as much as the rest of its
    handling. Dead references are removed together, whenever the index has doubled.
    """

    def __init__(self) -> None:
        self._references: dict[int, weakref.ref[Receipt]] = {}
        self._sweep_at = _SWEEP_MIN

    def add(self, *receipts: Receipt) -> None:
        """Index receipts under their current numbers."""
        for receipt in receipts:
            self._references[receipt.number] = weakref.ref(receipt)
        if len(self._references) >= self._sweep_at:
            self._references = {number: each for number, each in self._references.items() if each() is not None}
            self._sweep_at = max(_SWEEP_MIN, 2 * len(self._references))

    def get(self, number: int) -> Receipt | None:
        """Return the receipt with this number, if it still exists."""
        reference = self._references.get(number)
        return None if reference is None else reference()

    def among(self, numbers: range) -> list[Receipt]:
        """Return the receipts with these numbers that still exist."""
        references = map(self._references.get, numbers)
        return [receipt for each in references if each is not None and (receipt := each()) is not None]

    def discard(self, number: int) -> None:
        """Stop updating the receipt with this number, if there is one."""
        self._references.pop(number, None)

    def renumber(self, receipt: Receipt, number: int) -> None:
        """Give an indexed receipt a new number."""
        del self._references[receipt.number]
        receipt.number = number
        self.add(receipt)
