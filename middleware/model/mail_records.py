"""Data types of station mail: messages and headers, durable writes, and the store image that they produce.

The header follows Manabe et al., section 3.3: a vector V of send counts, and a set R of s-records.
`causal_unicast.station` explains the protocol.
"""

from __future__ import annotations

from dataclasses import dataclass, field

Key = tuple[int, int]
"""(sender, receiver): the key of an s-record."""
MailId = tuple[int, int]
"""(sender, send number)."""

COUNT_MAX = (1 << 63) - 1
OVERHEAD = 64
"""The bytes that each mail counts toward the limits, in addition to its body and header."""
PER_COUNT = 16
"""The bytes that each component of V counts."""
PER_RECORD = 24
"""The bytes that each s-record counts."""


@dataclass(slots=True, frozen=True)
class Mail:
    """A message from the station `src` to the station `dst`. Its header is fixed when it is first sent."""

    src: int
    dst: int
    vector: tuple[tuple[int, int], ...]
    """V: (slot, number of mails that slot has sent in this mail's causal past), ascending. Zeros are omitted."""
    records: tuple[tuple[int, int, int], ...]
    """R: the s-records (sender, receiver, send number), ascending, with at most one per pair."""
    body: bytes

    @property
    def number(self) -> int:
        """The send number, which counts the sender's mail to all stations; 0 if the header is malformed."""
        return next((count for slot, count in self.vector if slot == self.src), 0)

    @property
    def id(self) -> MailId:
        """(sender, send number)."""
        return (self.src, self.number)

    @property
    def size(self) -> int:
        """The bytes that this mail counts toward the limits."""
        return OVERHEAD + PER_COUNT * len(self.vector) + PER_RECORD * len(self.records) + len(self.body)


@dataclass(slots=True, frozen=True)
class MailAcks:
    """Receiver to sender: the send numbers of mail that is durable at the receiver.

    The acknowledgement is not cumulative, because links can reorder and the numbers also count mail to other stations.
    """

    numbers: tuple[int, ...]


MailFrame = Mail | MailAcks


@dataclass(slots=True, frozen=True)
class InboxItem:
    """Mail that has been delivered at this station and awaits the application."""

    position: int
    """The index in the order of delivery, from 1."""
    src: int
    """The sender's slot."""
    number: int
    """The send number."""
    body: bytes

    @property
    def size(self) -> int:
        """The bytes that this mail counts toward the inbox limit."""
        return OVERHEAD + len(self.body)


@dataclass(slots=True, frozen=True)
class PutCount:
    """Set V[slot] to `count`. For this station's own slot, that is the number of its newest mail."""

    slot: int
    count: int


@dataclass(slots=True, frozen=True)
class PutSRecord:
    """Set the s-record of (sender, receiver) to `number`."""

    sender: int
    receiver: int
    number: int


@dataclass(slots=True, frozen=True)
class DropSRecord:
    """Delete the s-record of (sender, receiver)."""

    sender: int
    receiver: int


@dataclass(slots=True, frozen=True)
class PutOutgoing:
    """Store outgoing mail until its receiver acknowledges it."""

    mail: Mail


@dataclass(slots=True, frozen=True)
class DropOutgoing:
    """Delete the outgoing mail that `peer` has acknowledged, and record the highest of the `numbers`."""

    peer: int
    numbers: tuple[int, ...]


@dataclass(slots=True, frozen=True)
class PutHeldMail:
    """Store incoming mail that waits for its causal predecessors."""

    mail: Mail


@dataclass(slots=True, frozen=True)
class DropHeldMail:
    """Delete held mail, because it moves to the inbox."""

    src: int
    number: int


@dataclass(slots=True, frozen=True)
class PutInbox:
    """Append delivered mail to the inbox."""

    item: InboxItem


@dataclass(slots=True, frozen=True)
class DropInbox:
    """Delete the inbox up to and including position `upto`, because the application has consumed it."""

    upto: int
    alone: bool = False
    """Whether earlier mail stays, because the application has not finished it."""


@dataclass(slots=True, frozen=True)
class PutRetired:
    """Mark the station `slot` as removed permanently, and delete its s-records and the mail addressed to it."""

    slot: int


MailWrite = (
    PutCount
    | PutSRecord
    | DropSRecord
    | PutOutgoing
    | DropOutgoing
    | PutHeldMail
    | DropHeldMail
    | PutInbox
    | DropInbox
    | PutRetired
)


@dataclass(slots=True)
class MailImage:
    """The in-memory form (*image*) of one station's stored mail state. `apply` defines the meaning of every write."""

    counts: dict[int, int] = field(default_factory=dict)
    """The vector V, by slot."""
    records: dict[Key, int] = field(default_factory=dict)
    """The s-records R."""
    outgoing: dict[int, dict[int, Mail]] = field(default_factory=dict)
    """Unacknowledged mail, by receiver and then by ascending send number."""
    held: dict[MailId, Mail] = field(default_factory=dict)
    """Incoming mail that waits for its causal predecessors."""
    inbox: dict[int, InboxItem] = field(default_factory=dict)
    """Delivered mail that the application has not consumed, by ascending position."""
    inbox_last: int = 0
    """The highest position ever assigned."""
    inbox_taken: int = 0
    """The position up to which the application has consumed the inbox. It may have consumed later mail too."""
    acknowledged: dict[int, int] = field(default_factory=dict)
    """The highest send number that each receiver has acknowledged."""
    retired: set[int] = field(default_factory=set)
    """The slots of removed stations."""

    def apply(self, write: MailWrite) -> None:
        """Apply one write."""
        match write:
            case PutCount(slot, count):
                self.counts[slot] = count
            case PutSRecord(sender, receiver, number):
                self.records[sender, receiver] = number
            case DropSRecord(sender, receiver):
                self.records.pop((sender, receiver), None)
            case PutOutgoing(mail):
                self.outgoing.setdefault(mail.dst, {})[mail.number] = mail
            case DropOutgoing(peer, numbers):
                for number in numbers:
                    self.outgoing.get(peer, {}).pop(number, None)
                self.acknowledged[peer] = max(self.acknowledged.get(peer, 0), *numbers)
            case PutHeldMail(mail):
                self.held[mail.id] = mail
            case DropHeldMail(src, number):
                self.held.pop((src, number), None)
            case PutInbox(item):
                self.inbox[item.position] = item
                self.inbox_last = max(self.inbox_last, item.position)
            case DropInbox(position, alone=True):
                self.inbox.pop(position, None)
            case DropInbox(upto):
                for position in range(self.inbox_taken + 1, upto + 1):
                    self.inbox.pop(position, None)
                self.inbox_taken = upto
            case PutRetired(slot):
                self.retired.add(slot)
                self.outgoing.pop(slot, None)
                for key in [key for key in self.records if slot in key]:
                    del self.records[key]

    def copy(self) -> MailImage:
        """Return a copy that shares only immutable objects with this image."""
        return MailImage(
            counts=dict(self.counts),
            records=dict(self.records),
            outgoing={peer: dict(mails) for peer, mails in self.outgoing.items()},
            held=dict(self.held),
            inbox=dict(self.inbox),
            inbox_last=self.inbox_last,
            inbox_taken=self.inbox_taken,
            acknowledged=dict(self.acknowledged),
            retired=set(self.retired),
        )
