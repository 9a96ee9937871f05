"""Drop a message that comes a second time because the station with its only copy was lost.

A sender without a receipt resends such a message, and the remaining stations take it for a new one. Only a recipient of
the first copy can know better. A host with a resume token therefore remembers each acknowledged message until every
station has it. If a session begins at a station that lacks such a message, the message is an *orphan*.

Only an exact repeat of an orphan is dropped. A lower number may be on a topic to which the host has subscribed since,
and a sender whose state was restored together with the station uses the same numbers for other messages.
"""

from __future__ import annotations

from collections.abc import Iterable

from roamcast.middleware.mobile_host.fingerprints import Unstable, fingerprint_of, forget, not_covered, unstable_of
from roamcast.middleware.mobile_host.optional_facts import Remembered
from roamcast.middleware.model.rows import Vector


class Repeats:
    """The messages that one host may be sent again, as the rows of `fingerprints.py`."""

    def __init__(self, stored: Unstable) -> None:
        self._unstable = unstable_of(stored)
        self.unsaved: list[bytes] = []
        """The messages that the application has acknowledged in this tick. The inbox adds them."""
        self.orphans: dict[bytes, bytes] = {}
        """The rows of the orphans, by their fingerprints."""

    def open(self, past: Vector, unacknowledged: Iterable[bytes]) -> None:
        """Start a session at a station that has delivered `past`."""
        rows = (*self.orphans.values(), *self._unstable, *self.unsaved, *unacknowledged)
        self.orphans = {fingerprint_of(row): row for row in not_covered(rows, past)}

    def take_unsaved(self) -> Remembered:
        """Return the fact for this tick's acknowledgements."""
        fact, self.unsaved = Remembered(tuple(self.unsaved)), []
        self._unstable += fact.rows
        return fact

    def forget(self, stable: Vector) -> bool:
        """Forget the messages that every station has. Return whether there were any."""
        return forget(self._unstable, stable)
