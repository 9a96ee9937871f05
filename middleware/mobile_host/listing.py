"""The application's queries for the host's subscriptions, which a PING asks and its PONG answers.

Only the stations know the subscriptions, because a new state inherits them without any event. A query waits until a
station has acknowledged the messages that precede it, so that the answer includes every earlier SUB and UNSUB.
"""

from __future__ import annotations

from roamcast.middleware.model.host_frames import Pong


class Listing:
    """The queries of one process, numbered from 1. The answer to one also answers those before it."""

    def __init__(self) -> None:
        self.is_open = False
        """Whether a query has not been answered."""
        self.sent = 0
        """The last query that a PING of the current session has asked."""
        self._asked = self._answered = 0
        self._after = 0
        """The sequence number of the last message before the last query."""
        self._topics: tuple[str, ...] = ()

    def ask(self, after: int) -> int:
        """Start a query that follows the messages up to the sequence number `after`, and return its number."""
        self.is_open = True
        self._asked += 1
        self._after = after
        return self._asked

    def renew(self, highest: int) -> None:
        """Follow a new incarnation, whose outbox has been renumbered up to `highest`."""
        self._after = highest

    def due(self, first_unacked: int) -> int:
        """Return the query for the next PING, or 0."""
        return self._asked if self.is_open and first_unacked > self._after else 0

    def receive(self, pong: Pong) -> None:
        """Keep the answer in `pong`, if it has one."""
        if self._answered < pong.query <= self._asked:
            self._answered, self._topics = pong.query, pong.topics
            self.is_open = pong.query < self._asked

    def answer(self, query: int) -> list[str] | None:
        """Return the names of the subscriptions, or None if the query has not been answered."""
        return list(self._topics) if query <= self._answered else None
