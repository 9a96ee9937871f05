"""The send window and retransmission timer for station mail to one peer."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Mapping

from roamcast.middleware.causal_unicast.settings import MailSettings
from roamcast.middleware.model.mail_records import Mail


class SendWindow:
    """The transmission state of one outbox. It is volatile: after a start, the whole outbox is sent again.

    Times are monotonic microseconds.
    """

    def __init__(self, outgoing: Mapping[int, Mail], settings: MailSettings) -> None:
        self.bytes = sum(mail.size for mail in outgoing.values())
        """The total size of the unacknowledged mail."""
        self.due: int | None = None
        """The time of the next retransmission; None if nothing is in flight."""
        self._settings = settings
        self._in_flight: dict[int, int] = {}
        """The size of each mail in flight, by number."""
        self._in_flight_bytes = 0
        """The total size of the mail in flight."""
        self._queue = deque(outgoing)
        """The numbers of the mail not sent yet, ascending. Some may already be acknowledged."""
        self._retry = settings.retry

    def configure(self, settings: MailSettings) -> None:
        """Apply new settings."""
        self._settings = settings

    def add(self, mail: Mail) -> None:
        """Queue new mail."""
        self.bytes += mail.size
        self._queue.append(mail.number)

    def acknowledged(self, mail: Mail, now: int) -> None:
        """Remove acknowledged mail from the window, and restart the retransmission timer."""
        self.bytes -= mail.size
        self._in_flight_bytes -= self._in_flight.pop(mail.number, 0)
        self._retry = self._settings.retry
        self.due = now + self._retry if self._in_flight else None

    def link_up(self, now: int) -> None:
        """Make the retransmission due at once, because the peer has a new connection."""
        self._retry = self._settings.retry
        if self._in_flight:
            self.due = now

    def take(self, outgoing: Mapping[int, Mail], now: int) -> Iterator[Mail]:
        """Yield the mail to send: everything in flight if the timer has expired, then whatever fits in the window."""
        if self.due is not None and self.due <= now:
            self._retry = min(2 * self._retry, self._settings.retry_max)
            self.due = now + self._retry
            yield from [outgoing[number] for number in self._in_flight]
        while self._queue:
            mail = outgoing.get(self._queue[0])
            if mail is not None:
                if not self._has_room(mail.size):
                    break
                self._in_flight[mail.number] = mail.size
                self._in_flight_bytes += mail.size
                yield mail
            self._queue.popleft()
        if self._in_flight and self.due is None:
            self.due = now + self._retry

    def _has_room(self, size: int) -> bool:
        settings = self._settings
        return not self._in_flight or (
            len(self._in_flight) < settings.window_mails and self._in_flight_bytes + size <= settings.window_bytes
        )
