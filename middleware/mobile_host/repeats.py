"""Drop a message that comes a second time because the station with its only copy was lost.

A sender without a receipt resends such a message, and the remaining stations take it for a new one. Only a recipient of
the first copy can know better. A host with a resume token therefore remembers each sender's last acknowledged message
until every station has it. If a session begins at a station that lacks such a message, the message is an *orphan*. A
sender's messages arrive in the order of their numbers, so all up to the orphan's are repeats.
"""

from __future__ import annotations

from collections.abc import Iterable

from roamcast.middleware.mobile_host.optional_facts import (
    Received,
    Sender,
    Senders,
    Stable,
    forget,
    received,
    remember,
)
from roamcast.middleware.model.rows import Item, Vector, entry


class Repeats:
    """The senders whose messages one host may be sent again."""

    def __init__(self, stored: Senders) -> None:
        self._senders = dict(stored)
        self.unsaved: Senders = {}
        """The messages that the application has acknowledged in this tick. The inbox adds them."""
        self.orphans: dict[Sender, int] = {}
        """The sequence number of each sender's last orphan."""

    def open(self, past: Vector, unacknowledged: Iterable[tuple[Sender, tuple[int, int, int]]]) -> None:
        """Start a session at a station that has delivered `past`. `unacknowledged` is in the order of delivery."""
        messages = (*self._senders.items(), *self.unsaved.items(), *unacknowledged)
        self.orphans = {sender: number for sender, (number, slot, n) in messages if n > entry(past, slot)}

    def is_repeat(self, item: Item) -> bool:
        """Return whether the host has been given this message under another id."""
        return item.number <= self.orphans.get((item.sender, item.incarnation32), 0)

    def take_unsaved(self) -> Received:
        """Return the fact for this tick's acknowledgements."""
        fact, self.unsaved = received(self.unsaved), {}
        remember(self._senders, fact)
        return fact

    def forget(self, stable: Stable) -> bool:
        """Forget the messages that every station has. Return whether there were any."""
        return forget(self._senders, stable)
