"""Drop a message that comes a second time because the station with its only copy was lost.

A sender without a receipt resends such a message, and the remaining stations take it for a new one. Only a recipient of
the first copy can know better. A host with a resume token therefore remembers each acknowledged message until every
station has it. If a session begins at a station that lacks such a message, the message is an *orphan*.

Only an exact repeat of an orphan is dropped. A lower number may be on a topic to which the host has subscribed since,
and a sender whose state was restored together with the station uses the same numbers for other messages.
"""

from __future__ import annotations

from collections.abc import Iterable
from zlib import crc32

from roamcast.middleware.mobile_host.optional_facts import (
    Fingerprint,
    Received,
    Stable,
    Unstable,
    forget,
    received,
    remember,
)
from roamcast.middleware.model.rows import Item, MessageId, Vector, entry


def fingerprint(item: Item) -> Fingerprint:
    """Return what a message and its resend have in common."""
    return item.sender, item.incarnation32, item.number, crc32(item.body, crc32(item.topic.encode()))


class Repeats:
    """The messages that one host may be sent again."""

    def __init__(self, stored: Unstable) -> None:
        self._unstable = dict(stored)
        self.unsaved: Unstable = {}
        """The messages that the application has acknowledged in this tick. The inbox adds them."""
        self.orphans: Unstable = {}

    def open(self, past: Vector, unacknowledged: Iterable[tuple[Fingerprint, MessageId]]) -> None:
        """Start a session at a station that has delivered `past`."""
        messages = (*self.orphans.items(), *self._unstable.items(), *self.unsaved.items(), *unacknowledged)
        self.orphans = {message: (slot, n) for message, (slot, n) in messages if n > entry(past, slot)}

    def take_unsaved(self) -> Received:
        """Return the fact for this tick's acknowledgements."""
        fact, self.unsaved = received(self.unsaved), {}
        remember(self._unstable, fact)
        return fact

    def forget(self, stable: Stable) -> bool:
        """Forget the messages that every station has. Return whether there were any."""
        return forget(self._unstable, stable)
