"""The matrix protocol of Raynal, Schiper and Toueg, which attaches N^2 counters to every mail.

It is simple enough to be evidently correct. The checker runs it alongside the stations, on the same arrivals.
"""

from __future__ import annotations

from collections.abc import Set
from dataclasses import dataclass

from roamcast.middleware.model.mail_records import MailId

Pair = tuple[int, int]


@dataclass(slots=True)
class Stamped:
    """A mail with its matrix."""

    src: int
    dst: int
    matrix: dict[Pair, int]
    """(k, l) -> number of mails from k to l in this mail's causal past. A missing pair means 0."""

    @property
    def index(self) -> int:
        """The position of this mail among all from `src` to `dst`, from 1."""
        return self.matrix.get((self.src, self.dst), 0) + 1


class MatrixStation:
    """One station of the matrix protocol."""

    def __init__(self, own: int) -> None:
        self.held: dict[MailId, Stamped] = {}
        self._own = own
        self._sent: dict[Pair, int] = {}
        self._delivered: dict[int, int] = {}

    def send(self, to: int) -> Stamped:
        """Stamp and return a mail to another station."""
        mail = Stamped(self._own, to, dict(self._sent))
        self._sent[self._own, to] = mail.index
        return mail

    def is_deliverable(self, mail_id: MailId, ended: Set[int]) -> bool:
        """Return whether all predecessors that are addressed to this station have been delivered.

        From the stations in `ended`, only mail that is already held here counts, because no more will arrive.
        """
        mail = self.held[mail_id]
        for (sender, receiver), count in mail.matrix.items():
            if receiver != self._own:
                continue
            if sender in ended:
                if any(other.src == sender and other.index <= count for other in self.held.values()):
                    return False
            elif self._delivered.get(sender, 0) < count:
                return False
        return True

    def ready(self, ended: Set[int]) -> list[MailId]:
        """Return the held mail that is deliverable, sorted by id."""
        return sorted(mail_id for mail_id in self.held if self.is_deliverable(mail_id, ended))

    def deliver(self, mail_id: MailId) -> None:
        """Deliver a held mail and merge its matrix."""
        mail = self.held.pop(mail_id)
        self._delivered[mail.src] = self._delivered.get(mail.src, 0) + 1
        for pair, count in mail.matrix.items():
            self._sent[pair] = max(count, self._sent.get(pair, 0))
        self._sent[mail.src, mail.dst] = max(mail.index, self._sent.get((mail.src, mail.dst), 0))
