"""Station mail for a program that embeds a station: the implementation of `Station.send` and `Station.receive`.

The mailbox connects the program's threads to the station's thread. Requests go through a queue and wake the station.
Delivered mail is offered once it is durable. There is one reader at a time: either the program, from its first
`receive` on, or a command.
"""

from __future__ import annotations

import math
import os
import threading
import time
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future, InvalidStateError
from concurrent.futures import TimeoutError as FutureTimeout
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final

from roamcast.middleware.causal_unicast.errors import MailRefused
from roamcast.mss_station.errors import MailReaderBusy, MailUnknown, StationStopped
from roamcast.transport.condition import InterruptibleCondition

PROGRAM: Final = "the program in which this station runs"
NOT_STARTED: Final = "this station is not running yet"
FORKED: Final = (
    "forked: this station belongs to the process that runs it; call it there, or send with `mss-station mail send`"
)


@dataclass(frozen=True, slots=True)
class SendRequest:
    """A request to send a mail. The result is its number."""

    to: str
    body: bytes
    result: Future[int]


@dataclass(frozen=True, slots=True)
class AckRequest:
    """An acknowledgement of all mail up to the position `upto`, or of a loss report. It completes when durable."""

    upto: int
    lost: int
    """The destination slot of the loss report; 0 if `upto` applies."""
    result: Future[None]
    alone: bool = False
    """Whether it covers no earlier mail. A program may finish its mail in any order, whereas a command does not."""


@dataclass(slots=True, frozen=True)
class _Received:
    _acknowledge: Callable[[], None] = field(repr=False, compare=False)

    def ack(self) -> None:
        """Acknowledge this result, and wait until the acknowledgement is durable.

        It is then never delivered again. This covers no other result, and any thread may call it.

        Raises:
            StationStopped: The station has stopped, and the result may be delivered again after a restart.
        """
        self._acknowledge()


@dataclass(slots=True, frozen=True)
class StationMessage(_Received):
    """A message from the program at another station or at this one, returned by `Station.receive`.

    Attributes:
        sender: The id of the sending station.
        body: The message.
        number: The number that `Station.send` returned to the sender. Numbers count all mail from that station to
            any destination, so one receiver may see gaps.
    """

    sender: str
    body: bytes
    number: int


@dataclass(slots=True, frozen=True)
class MailLoss(_Received):
    """A report that mail sent from this station was discarded, returned by `Station.receive`.

    The destination's membership ended before it had acknowledged these messages.

    Attributes:
        station: The id of the destination station.
        numbers: The numbers of the messages, as returned by `Station.send`.
    """

    station: str
    numbers: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class Offer:
    """A result that waits for the reader: a mail at an inbox position, or a loss report (position 0)."""

    station: str
    position: int
    number: int = 0
    body: bytes = b""
    lost: int = 0
    """The destination slot of a loss report; 0 for a mail."""
    numbers: tuple[int, ...] = ()


class Mailbox:
    """The thread-safe boundary between the program and the station. It outlives `Station.run`."""

    def __init__(self) -> None:
        self.requests: deque[SendRequest | AckRequest] = deque()
        """The program's requests. The station's thread removes them."""
        self.delay_reason: str | None = None
        """The reason why sends are waiting, for the text of a timeout."""
        self.reader: str | None = None
        """A description of the current reader."""
        self._lock = threading.RLock()
        self._changed = InterruptibleCondition(self._lock)
        self._wake: Callable[[], None] = lambda: None
        self._closed_reason: str | None = NOT_STARTED
        """The reason why the station is not running; None while it runs."""
        self._thread: int | None = None
        self._process: int | None = None
        self._offers: deque[Offer] = deque()
        self._unfinished: set[Future[Any]] = set()
        """The results of all unfinished requests."""
        self._taken: dict[tuple[int, int], Offer] = {}
        """The results of `receive` that lack their `ack`, by position and loss report, oldest first."""
        self._reader: object = None

    # ---- called by the program ----

    def send(self, station: str, body: bytes, timeout: float | None) -> int:
        """See `Station.send`."""
        if not isinstance(station, str):
            raise TypeError(f"station must be the id of one station, a str, not {_type(station)}")
        try:
            data = bytes(memoryview(body))
        except TypeError:
            raise TypeError(f"body must be bytes, not {_type(body)}") from None
        limit = _limit(timeout)
        sending = SendRequest(str.__str__(station), data, Future())
        self._submit(sending)
        try:
            return sending.result.result(limit)
        except FutureTimeout:
            if not sending.result.cancel():  # the station is about to commit the mail, or to stop
                return sending.result.result()
        reason = self.delay_reason or "the station is busy"
        raise MailRefused("not-now", f"not accepted within {timeout:g} s: {reason}")

    def receive(self, timeout: float | None) -> StationMessage | MailLoss | None:
        """See `Station.receive`."""
        limit = _limit(timeout)
        end = None if limit is None else time.monotonic() + limit
        self._check_process()
        with self._lock:
            if self._closed_reason is not None:
                raise StationStopped(self._closed_reason)
        self.become_reader(self, PROGRAM)
        with self._lock:
            while self._closed_reason is None and not self._offers:
                left = None if end is None else end - time.monotonic()
                if left is not None and left <= 0:
                    return None
                self._changed.wait(left)
            if self._closed_reason is not None:
                raise StationStopped(self._closed_reason)
            offer = self._offers.popleft()
            self._taken[offer.position, offer.lost] = offer
        if offer.lost:
            return MailLoss(lambda: self._acknowledge(offer), offer.station, offer.numbers)
        return StationMessage(lambda: self._acknowledge(offer), offer.station, offer.body, offer.number)

    def _acknowledge(self, offer: Offer) -> None:
        taking = AckRequest(offer.position, offer.lost, Future(), alone=True)
        self._submit(taking)
        with self._lock:
            self._taken.pop((offer.position, offer.lost), None)
        taking.result.result()

    def _settled(self, result: Future[Any]) -> None:
        with self._lock:
            self._unfinished.discard(result)

    def _check_process(self) -> None:
        if self._process not in (None, os.getpid()):  # a forked child has no station thread, and the lock may be stuck
            raise StationStopped(FORKED)

    def _submit(self, request: SendRequest | AckRequest) -> None:
        self._check_process()
        with self._lock:
            if self._closed_reason is not None:
                raise StationStopped(self._closed_reason)
            if threading.get_ident() == self._thread:
                raise RuntimeError("the station's own thread cannot wait for itself; call from another thread")
            self._unfinished.add(request.result)
            self.requests.append(request)
        request.result.add_done_callback(self._settled)
        self._wake()

    def become_reader(self, key: object, description: str) -> None:
        """Make `key` the reader, named `description`. Raise MailReaderBusy if there is another reader."""
        with self._lock:
            if self._reader not in (None, key):
                raise MailReaderBusy(
                    f"the mail of this station is read by {self.reader}; there is one reader at a time"
                )
            self._reader = key
            self.reader = description

    # ---- called by the station ----

    def open(self, wake: Callable[[], None]) -> None:
        """Accept requests; the station runs in the calling thread. `wake` makes it serve `requests`."""
        with self._lock:
            self._wake = wake
            self._thread = threading.get_ident()
            self._closed_reason = None
            self._process = os.getpid()

    def offer(self, offers: list[Offer]) -> None:
        """Append durable results for `receive`."""
        with self._lock:
            self._offers += offers
            self._changed.notify_all()

    def withdraw(self, upto: int, lost: int) -> None:
        """Remove the offers that the acknowledgement of a command covers."""
        with self._lock:
            self._offers = deque(
                each for each in self._offers if (each.lost != lost if lost else each.lost or each.position > upto)
            )

    def missing_acks(self) -> str | None:
        """Describe the results that the program has received and not acknowledged, if there are any."""
        with self._lock:
            if (oldest := next(iter(self._taken.values()), None)) is None:
                return None
            what = (
                f"the loss report for {oldest.station}" if oldest.lost else f"{oldest.station}'s mail {oldest.number}"
            )
            return f"call ack() on each result of receive() ({len(self._taken)} in all; the oldest is {what})"

    @property
    def is_read(self) -> bool:
        """Whether the program has received everything that was offered."""
        return not self._offers

    def end_reading(self, key: object) -> None:
        """Release the reader role if `key` holds it."""
        with self._lock:
            if self._reader is key:
                self._reader = self.reader = None

    def close(self, text: str) -> None:
        """Fail all current and future calls with the reason `text`, because the station has stopped."""
        with self._lock:
            self._closed_reason = text
            self._thread = None
            left, self._unfinished = self._unfinished, set()
            self.requests.clear()
            self._offers.clear()
            self._taken.clear()
            self._reader = self.reader = None
            self._changed.notify_all()
        for result in left:
            error = MailUnknown(f"{text}; the outcome of this call is unknown") if result.running() else None
            with suppress(InvalidStateError):  # it was cancelled meanwhile
                result.set_exception(error or StationStopped(text))


def _limit(timeout: float | None) -> float | None:
    """Validate `timeout` and return it in seconds, or None for no limit."""
    if timeout is None:
        return None
    if not isinstance(timeout, int | float):
        raise TypeError(f"timeout must be a number of seconds or None, not {_type(timeout)}")
    if timeout > threading.TIMEOUT_MAX:
        return None
    if math.isnan(timeout):
        raise ValueError("timeout must be a number of seconds or None, not nan")
    return timeout


def _type(value: object) -> str:
    return type(value).__name__
