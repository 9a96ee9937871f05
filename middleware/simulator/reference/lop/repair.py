"""Retransmission requests: point to point, with exponential backoff, and for a bounded number of entries."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from roamcast.middleware.simulator.reference.lop.frames import Nack
from roamcast.middleware.simulator.reference.lop.settings import ClusterSettings
from roamcast.middleware.simulator.reference.lop.table import StreamTable


@dataclass(slots=True)
class _Request:
    due: int
    tries: int = 0
    asked_to: int = 0


class Repair:
    """The open retransmission requests of one element, at most one per stream."""

    def __init__(self, own: int, table: StreamTable, settings: ClusterSettings) -> None:
        self._own = own
        self._table = table
        self._settings = settings
        self._requests: dict[int, _Request] = {}
        self._third: dict[int, int] = {}

    def update(self, stream: int, known: int, now: int, is_progress: bool) -> None:
        """Update the request for a stream that exists up to `known`. `is_progress` means that entries arrived."""
        stored = self._table.streams[stream].stored
        if stream == self._own or stored >= known:
            self._requests.pop(stream, None)
            self._third.pop(stream, None)
            return
        request = self._requests.get(stream)
        if request is None:
            self._requests[stream] = _Request(now + self._settings.nack_timeout)
        elif is_progress:
            is_answered = request.tries > 0 and stored >= request.asked_to
            self._requests[stream] = _Request(now if is_answered else now + self._settings.nack_timeout)

    def forget(self, element: int) -> None:
        """Stop expecting answers from a closed element."""
        self._third = {stream: asked for stream, asked in self._third.items() if asked != element}

    def asked(self, stream: int) -> int | None:
        """Return the element other than the origin that was last asked for `stream`, if any."""
        return self._third.get(stream)

    def tries(self, stream: int) -> int:
        """Return the number of unanswered requests for `stream`."""
        return self._requests[stream].tries

    def ask(self, stream: int, last: int, targets: Sequence[int], now: int) -> tuple[int, Nack] | None:
        """Schedule the next retry, and return the next of `targets` with its NACK, or None if there is no target."""
        request = self._requests[stream]
        first = self._table.streams[stream].stored + 1
        last = min(last, first + self._settings.rows_max - 1)
        delay = min(self._settings.nack_timeout << min(request.tries, 16), self._settings.heartbeat)
        self._requests[stream] = _Request(now + delay, request.tries + 1, last)
        if not targets:
            return None
        target = targets[request.tries % len(targets)]
        if target != stream:
            self._third[stream] = target
        return target, Nack(stream, first, last)

    def due(self, now: int) -> list[int]:
        """Return the streams for which a request is due."""
        return [stream for stream, request in sorted(self._requests.items()) if request.due <= now]

    def deadlines(self) -> Iterable[int]:
        """Return the times at which requests are due."""
        return (request.due for request in self._requests.values())
