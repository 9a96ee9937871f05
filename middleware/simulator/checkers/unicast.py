"""The checker of causal unicast, based on the writes that become durable.

Happened-before is rebuilt from events alone; the causal past of a mail is a bit set. The matrix protocol runs alongside
as a reference: each station must deliver the same mail as the matrix protocol, in the same order and in the same step.
"""

from __future__ import annotations

from collections.abc import Sequence

from roamcast.middleware.model.mail_records import (
    DropInbox,
    DropOutgoing,
    MailId,
    MailImage,
    MailWrite,
    PutHeldMail,
    PutInbox,
    PutOutgoing,
    PutRetired,
)
from roamcast.middleware.simulator.engine.result import Violation
from roamcast.middleware.simulator.reference.unicast_matrix import MatrixStation, Stamped


class MailChecker:
    """Receives every durable step and raises Violation at the first incorrect one. A step is one input of a station."""

    def __init__(self) -> None:
        self.invariants = True
        """Whether s-records are checked after every step.

        Tests turn this off to see what an application would notice.
        """
        self.closed: set[int] = set()
        """Removed stations, from which no station accepts frames."""
        self.deliveries = 0
        self.waits = 0
        self.compared = 0
        self.reported_lost: set[MailId] = set()
        self.acked: dict[tuple[int, int], int] = {}
        """(station, peer) -> highest number that the peer has acknowledged."""
        self.read: dict[int, int] = {}
        """Station -> inbox position up to which its application has durably released the mail."""
        self._bits: dict[MailId, int] = {}
        self._mails: list[MailId] = []
        self._to: list[int] = []
        self._past: list[int] = []
        """By mail index: bit set of its predecessors."""
        self._sent_to: dict[int, int] = {}
        self._sent_by: dict[int, int] = {}
        self._seen: dict[int, int] = {}
        """Station -> bit set of the mail in its causal past."""
        self._accepted: dict[int, int] = {}
        self._delivered: dict[int, int] = {}
        self._lost = 0
        self._positions: dict[int, int] = {}
        self._stamped: list[Stamped | None] = []
        self._matrix: dict[int, MatrixStation] = {}
        self._retired: dict[int, set[int]] = {}

    # ---- steps ----

    def committed(self, slot: int, writes: Sequence[MailWrite], image: MailImage) -> None:
        """Check a step of `slot` that has become durable. `image` is the resulting state."""
        deliveries: list[MailId] = []
        for write in writes:
            match write:
                case PutOutgoing(mail):
                    self._send(slot, mail.dst, mail.id)
                case PutInbox(item):
                    self._place(slot, item.position)
                    if item.src == slot:
                        self._send(slot, slot, (item.src, item.number))
                        self._deliver(slot, (item.src, item.number))
                    else:
                        deliveries.append((item.src, item.number))
                case PutHeldMail(mail):
                    self._accept(slot, mail.id)
                    self.waits += 1
                case PutRetired(station):
                    self._retired.setdefault(slot, set()).add(station)
                case DropInbox(upto):
                    self.read[slot] = upto
                case DropOutgoing(peer, numbers):
                    self.acked[slot, peer] = max(self.acked.get((slot, peer), 0), *numbers)
        self._compare(slot, deliveries)
        if self.invariants:
            self._check_invariants(slot, image)

    def _send(self, slot: int, to: int, mail_id: MailId) -> None:
        if mail_id in self._bits:
            raise Violation("number", [f"{mail_id} was assigned twice"])
        bit = 1 << len(self._mails)
        self._bits[mail_id] = bit
        self._mails.append(mail_id)
        self._to.append(to)
        self._past.append(self._seen.get(slot, 0))
        self._stamped.append(None if to == slot else self._station(slot).send(to))
        self._sent_to[to] = self._sent_to.get(to, 0) | bit
        self._sent_by[slot] = self._sent_by.get(slot, 0) | bit
        self._seen[slot] = self._seen.get(slot, 0) | bit
        if to in self.closed:
            self._lost |= bit

    def _place(self, slot: int, position: int) -> None:
        if position != self._positions.get(slot, 0) + 1:
            raise Violation(
                "position", [f"station {slot} assigned position {position} after {self._positions.get(slot, 0)}"]
            )
        self._positions[slot] = position

    def _accept(self, slot: int, mail_id: MailId) -> None:
        bit = self._bits.get(mail_id)
        if bit is None or self._to[bit.bit_length() - 1] != slot:
            raise Violation("invented", [f"station {slot} accepted {mail_id}"])
        if not self._accepted.get(slot, 0) & bit:
            self._accepted[slot] = self._accepted.get(slot, 0) | bit
            if self._lost & bit:
                raise Violation("accepted after removal", [f"station {slot} accepted {mail_id}"])
            stamped = self._stamped[bit.bit_length() - 1]
            if stamped is not None:
                self._station(slot).held[mail_id] = stamped

    def _deliver(self, slot: int, mail_id: MailId) -> None:
        self._accept(slot, mail_id)
        bit = self._bits[mail_id]
        before = self._past[bit.bit_length() - 1]
        if self._delivered.get(slot, 0) & bit:
            raise Violation("twice", [f"station {slot} delivered {mail_id} again"])
        missing = self._sent_to[slot] & before & ~self._delivered.get(slot, 0) & ~self._lost
        if missing:
            raise Violation("order", [f"station {slot} delivered {mail_id} before {self._names(missing)}"])
        self._delivered[slot] = self._delivered.get(slot, 0) | bit
        self._seen[slot] = self._seen.get(slot, 0) | before | bit
        self.deliveries += 1

    def close(self, slot: int) -> None:
        """Record the removal of `slot`. Mail addressed to it, and mail from it that nobody has accepted, is lost."""
        self.closed.add(slot)
        accepted = 0
        for mails in self._accepted.values():
            accepted |= mails
        self._lost |= self._sent_to.get(slot, 0) | (self._sent_by.get(slot, 0) & ~accepted)

    # ---- comparison with the matrix protocol ----

    def _station(self, slot: int) -> MatrixStation:
        return self._matrix.setdefault(slot, MatrixStation(slot))

    def _compare(self, slot: int, deliveries: Sequence[MailId]) -> None:
        """Check the order and timing of deliveries against the matrix protocol.

        Between the removal of a station and the moment at which `slot` learns of it, mail that waits only for lost mail
        may be delivered at any time, because the s-record may or may not still exist.
        """
        station = self._station(slot)
        retired = self._retired.get(slot, set())
        for mail_id in deliveries:
            self._deliver(slot, mail_id)
            ready = station.ready(retired)
            if self.closed <= retired:
                self.compared += 1
                if mail_id != next(iter(ready), None):
                    raise Violation(
                        "matrix", [f"station {slot} delivered {mail_id}; the matrix protocol would deliver {ready}"]
                    )
            elif not station.is_deliverable(mail_id, self.closed):
                raise Violation("matrix", [f"station {slot} delivered {mail_id}, which the matrix protocol holds"])
            station.deliver(mail_id)
        ready = station.ready(retired)
        if ready:
            raise Violation("matrix", [f"station {slot} holds {ready}, which the matrix protocol delivers"])

    # ---- invariants of the s-records ----

    def _check_invariants(self, slot: int, image: MailImage) -> None:
        seen = self._seen.get(slot, 0)
        records = image.records
        covered = 0
        for (sender, receiver), number in records.items():
            if receiver == slot:
                raise Violation("record to self", [f"station {slot} has a record from {sender} to itself"])
            if number > image.counts.get(sender, 0):
                raise Violation("record of unknown mail", [f"station {slot} has a record of mail {number} of {sender}"])
            if {sender, receiver} & image.retired:
                raise Violation(
                    "record of retired station", [f"station {slot} has a record from {sender} to {receiver}"]
                )
            bit = self._bits.get((sender, number), 0)
            if not bit & self._sent_to.get(receiver, 0):
                raise Violation(
                    "record of unknown mail",
                    [f"station {slot} has a record of mail {number} of {sender} to {receiver}"],
                )
            covered |= (bit | self._past[bit.bit_length() - 1]) & self._sent_to[receiver]
        stations = {station for key in records for station in key} | {slot}
        if len(records) > (len(stations) - 1) ** 2:
            raise Violation(
                "too many records", [f"station {slot} has {len(records)} records among {len(stations)} stations"]
            )
        for receiver, mails in self._sent_to.items():
            if receiver in image.retired or receiver == slot:
                continue
            open_mails = mails & seen & ~self._delivered.get(receiver, 0) & ~self._lost & ~covered
            if open_mails and self.closed:
                open_mails &= ~self._covered_by_held(receiver, seen)
            if open_mails:
                raise Violation("record missing", [f"station {slot} has no record of {self._names(open_mails)}"])
        self._check_counts(slot, image)

    def _covered_by_held(self, receiver: int, seen: int) -> int:
        """Return the mail of removed stations in `seen` that `receiver` holds, with its past. It needs no s-record."""
        covered = 0
        for mail_id in self._station(receiver).held:
            bit = self._bits[mail_id]
            if bit & seen and mail_id[0] in self.closed:
                covered |= bit | self._past[bit.bit_length() - 1]
        return covered

    def _check_counts(self, slot: int, image: MailImage) -> None:
        undelivered = self._sent_to.get(slot, 0) & ~self._delivered.get(slot, 0) & ~self._lost
        while undelivered:
            bit = undelivered & -undelivered
            undelivered ^= bit
            sender, number = self._mails[bit.bit_length() - 1]
            if image.counts.get(sender, 0) >= number:
                raise Violation(
                    "counted before delivery", [f"station {slot} counts {number} of {sender}, which is not delivered"]
                )

    # ---- end of the run ----

    def undelivered(self) -> list[str]:
        """Describe the mail that must still be delivered."""
        pending = 0
        for slot, mails in self._sent_to.items():
            pending |= mails & ~self._delivered.get(slot, 0) & ~self._lost
        return [] if not pending else [f"not delivered: {self._names(pending)}"]

    def unreported(self, slot: int) -> list[str]:
        """Describe mail from `slot` that a removed station never accepted and whose loss was not reported."""
        found = []
        for station in sorted(self.closed):
            open_mails = self._sent_to.get(station, 0) & self._sent_by.get(slot, 0) & ~self._accepted.get(station, 0)
            names = [self._mails[number] for number in _bits_of(open_mails)]
            found += [f"the loss of {name} was not reported" for name in names if name not in self.reported_lost]
        return found

    def knows(self, slot: int, station: int) -> int:
        """Return the highest number of `station` in the causal past of `slot` or of the mail that `slot` holds."""
        past = self._seen.get(slot, 0)
        for mail_id in self._station(slot).held:
            bit = self._bits[mail_id]
            past |= bit | self._past[bit.bit_length() - 1]
        return max((self._mails[number][1] for number in _bits_of(past & self._sent_by.get(station, 0))), default=0)

    @property
    def sent(self) -> int:
        """Number of mails sent."""
        return len(self._mails)

    def _names(self, bits: int) -> str:
        return ", ".join(f"{self._mails[number]} to {self._to[number]}" for number in list(_bits_of(bits))[:5])


def _bits_of(bits: int) -> list[int]:
    found = []
    while bits:
        bit = bits & -bits
        bits ^= bit
        found.append(bit.bit_length() - 1)
    return found
