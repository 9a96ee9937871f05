"""The index of held mail, which has arrived before its causal predecessors.

Each held mail is filed under the first sender that it waits for, so a delivery re-examines only the mail it may
release.
"""

from __future__ import annotations

from bisect import insort
from collections.abc import Callable, Iterable
from heapq import heappop, heappush

from roamcast.middleware.causal_unicast.rules import Rules
from roamcast.middleware.model.mail_records import Mail, MailId, MailImage


class HeldMailIndex:
    """An index over `image.held` that returns deliverable mail in order of (sender, number).

    Args:
        image: the station's state, which this class only reads.
        rules: the delivery rules.
        awaits: returns whether mail from a slot can still arrive; False for a removed station.
    """

    def __init__(self, image: MailImage, rules: Rules, awaits: Callable[[int], bool]) -> None:
        self.bytes = 0
        """The total size of the held mail."""
        self._image = image
        self._rules = rules
        self._awaits = awaits
        self._waits_for_held = rules.waits_for_held
        self._numbers: dict[int, list[int]] = {}
        """The numbers of the held mail of each sender, ascending."""
        self._waiting: dict[int, list[MailId]] = {}
        """The mail that waits for each component of V to rise."""
        self._ready: list[MailId] = []
        """A heap of the deliverable mail."""
        for mail in image.held.values():
            self._enter(mail)
        for mail in image.held.values():
            self._place(mail)

    def blocked_by(self, mail: Mail) -> int | None:
        """Return the first sender whose mail must be delivered before `mail`; None if `mail` is deliverable.

        A removed station's s-records may be gone, and only its mail that is already held can still be delivered. That
        includes any undelivered mail that superseded other s-records. Held mail is therefore also compared with the
        vector of `mail`, whether or not an s-record names it.
        """
        counts = self._image.counts
        for sender, number in self._rules.awaited(mail):
            if counts.get(sender, 0) < number and self._awaits(sender):
                return sender
        # Suppose that A sends x to this station, and that Q's later mail z is held here until x arrives. Q then writes
        # to B, with only the s-record of z, and is removed. B drops that s-record, so its next mail to this station
        # names neither x nor z. Only its vector shows that it must wait.
        if self._waits_for_held and self._numbers:
            for sender, count in mail.vector:
                numbers = self._numbers.get(sender)
                if numbers and numbers[0] <= count and (sender != mail.src or numbers[0] < count):
                    return sender
        return None

    def add(self, mail: Mail) -> None:
        """Index blocked mail that has just been added to the image."""
        self._enter(mail)
        self._place(mail)

    def remove(self, mail: Mail) -> None:
        """Remove delivered mail from the index."""
        numbers = self._numbers[mail.src]
        numbers.remove(mail.number)
        if not numbers:
            del self._numbers[mail.src]
        self.bytes -= mail.size

    def wake(self, senders: Iterable[int]) -> None:
        """Re-examine the mail that waits for `senders`, whose count has risen or who have been removed."""
        for sender in senders:
            for mail_id in self._waiting.pop(sender, ()):
                self._place(self._image.held[mail_id])

    def next_ready(self) -> Mail | None:
        """Return the next deliverable mail, or None. The caller must deliver it."""
        return self._image.held[heappop(self._ready)] if self._ready else None

    def _enter(self, mail: Mail) -> None:
        self.bytes += mail.size
        insort(self._numbers.setdefault(mail.src, []), mail.number)

    def _place(self, mail: Mail) -> None:
        sender = self.blocked_by(mail)
        if sender is None:
            heappush(self._ready, mail.id)
        else:
            self._waiting.setdefault(sender, []).append(mail.id)
