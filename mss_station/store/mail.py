"""The tables mail_* of station mail: the content of a `MailImage`, and losses that have not been reported yet.

The writes of a tick are coalesced, so the counters and s-records that every message changes are written once.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import chain
from typing import Final, get_args

from roamcast.middleware.model.mail_records import (
    DropHeldMail,
    DropInbox,
    DropOutgoing,
    DropSRecord,
    InboxItem,
    Key,
    Mail,
    MailId,
    MailImage,
    MailWrite,
    PutCount,
    PutHeldMail,
    PutInbox,
    PutOutgoing,
    PutRetired,
    PutSRecord,
)
from roamcast.mss_station.store.locks import Connection
from roamcast.mss_station.store.tables import (
    MAIL_ACKED,
    MAIL_COUNT,
    MAIL_ENDS,
    MAIL_HELD,
    MAIL_INBOX,
    MAIL_LOST,
    MAIL_OUT,
    MAIL_RECORD,
    MAIL_RETIRED,
)


@dataclass(slots=True, frozen=True)
class PutMailLost:
    """Record that mail to a station that left the group is lost, until the application has been notified."""

    to: int
    numbers: tuple[int, ...]


@dataclass(slots=True, frozen=True)
class DropMailLost:
    """Forget a loss that the application has been notified of."""

    to: int


MailStoreWrite = MailWrite | PutMailLost | DropMailLost
MAIL_WRITES: Final = get_args(MailStoreWrite)


def _pack(values: Sequence[int]) -> bytes:
    return struct.pack(f"<{len(values)}q", *values)


def _unpack(data: bytes) -> tuple[int, ...]:
    return struct.unpack(f"<{len(data) // 8}q", data)


def _header(mail: Mail) -> bytes:
    """Encode the vector's length, the vector and the s-records, with 8 bytes per number."""
    return _pack([len(mail.vector), *chain.from_iterable(mail.vector), *chain.from_iterable(mail.records)])


def _decode_header(header: bytes) -> tuple[tuple[tuple[int, int], ...], tuple[tuple[int, int, int], ...]]:
    """Decode the result of `_header` into the vector and the s-records."""
    count, *numbers = _unpack(header)
    vector = numbers[: 2 * count]
    records = numbers[2 * count :]
    return (
        tuple(zip(vector[::2], vector[1::2], strict=True)),
        tuple(zip(records[::3], records[1::3], records[2::3], strict=True)),
    )


class _MailBatch:
    """The last value that a transaction writes to each row. None deletes the row."""

    def __init__(self) -> None:
        self.counts: dict[int, int] = {}
        self.records: dict[Key, int | None] = {}
        self.out: dict[tuple[int, int], Mail | None] = {}
        self.held: dict[MailId, Mail | None] = {}
        self.inbox: dict[int, InboxItem | None] = {}
        self.last: int | None = None
        self.taken: int | None = None
        self.acked: dict[int, int] = {}
        self.retired: dict[int, None] = {}
        self.lost: dict[int, tuple[int, ...] | None] = {}

    def add(self, write: MailStoreWrite) -> None:
        match write:
            case PutCount(slot, count):
                self.counts[slot] = count
            case PutSRecord(sender, receiver, number):
                self.records[sender, receiver] = number
            case DropSRecord(sender, receiver):
                self.records[sender, receiver] = None
            case PutOutgoing(mail):
                self.out[mail.dst, mail.number] = mail
            case DropOutgoing(peer, numbers):
                self.out |= {(peer, number): None for number in numbers}
                self.acked[peer] = max(self.acked.get(peer, 0), *numbers)
            case PutHeldMail(mail):
                self.held[mail.id] = mail
            case DropHeldMail(src, number):
                self.held[src, number] = None
            case PutInbox(item):
                self.inbox[item.position] = item
                # The highest position is kept apart, because a `DropInbox` may remove the item before it is written.
                self.last = max(self.last or 0, item.position)
            case DropInbox(position, alone=True):
                self.inbox[position] = None
            case DropInbox(upto):
                self.inbox = {position: item for position, item in self.inbox.items() if position > upto}
                self.taken = upto
            case PutRetired(slot):
                # `write_mail` deletes the station's rows before it writes any. Earlier writes of this batch would
                # therefore bring them back, unless they are discarded here.
                self.retired[slot] = None
                self.records = {key: number for key, number in self.records.items() if slot not in key}
                self.out = {key: mail for key, mail in self.out.items() if key[0] != slot}
            case PutMailLost(to, numbers):
                self.lost[to] = numbers
            case DropMailLost(to):
                self.lost[to] = None


def write_mail(connection: Connection, writes: Sequence[MailStoreWrite]) -> None:
    """Execute station mail writes inside the caller's transaction. Raises sqlite3.Error."""
    batch = _MailBatch()
    for write in writes:
        batch.add(write)
    for slot in batch.retired:  # first, so that writes made after the retirement survive
        MAIL_RECORD.delete(connection, "WHERE sender = ?1 OR receiver = ?1", [(slot,)])
        MAIL_OUT.delete(connection, "WHERE addressee = ?", [(slot,)])
        MAIL_RETIRED.put(connection, [(slot,)])
    MAIL_COUNT.put(connection, batch.counts.items())
    MAIL_RECORD.change(connection, {key: None if n is None else (*key, n) for key, n in batch.records.items()})
    sent = [key for key, mail in batch.out.items() if mail is None]
    MAIL_OUT.delete(connection, "WHERE addressee = ? AND number = ?", sent)
    MAIL_OUT.put(connection, [(mail.number, mail.dst, _header(mail), mail.body) for mail in batch.out.values() if mail])
    held = {key: (*key, _header(mail), mail.body) if mail else None for key, mail in batch.held.items()}
    MAIL_HELD.change(connection, held)
    inbox = {(at,): (at, item.src, item.number, item.body) if item else None for at, item in batch.inbox.items()}
    MAIL_INBOX.change(connection, inbox)
    if batch.taken is not None:
        MAIL_INBOX.delete(connection, "WHERE position <= ?", [(batch.taken,)])
    if batch.last is not None or batch.taken is not None:
        _write_ends(connection, batch)
    if batch.acked:
        known: dict[int, int] = dict(MAIL_ACKED.select(connection))
        MAIL_ACKED.put(connection, [(slot, max(number, known.get(slot, 0))) for slot, number in batch.acked.items()])
    lost = {(slot,): None if numbers is None else (slot, _pack(numbers)) for slot, numbers in batch.lost.items()}
    MAIL_LOST.change(connection, lost)


def _ends(connection: Connection) -> tuple[int, int]:
    """Return the highest inbox position ever assigned, and the highest one acknowledged."""
    return next(((last, taken) for _, last, taken in MAIL_ENDS.all(connection)), (0, 0))


def _write_ends(connection: Connection, batch: _MailBatch) -> None:
    last, taken = _ends(connection)
    ends = max(last, batch.last or 0), taken if batch.taken is None else batch.taken
    MAIL_ENDS.put(connection, [(1, *ends)])


def load_mail(connection: Connection, own: int) -> MailImage:
    """Load all station mail, including bodies. `own` is this station's slot.

    Raises:
        sqlite3.Error, ValueError, struct.error: The tables are corrupt.
    """
    image = MailImage()
    image.counts = dict(MAIL_COUNT.all(connection))
    image.records = {(sender, receiver): number for sender, receiver, number in MAIL_RECORD.all(connection)}
    for number, addressee, header, body in MAIL_OUT.all(connection):
        image.outgoing.setdefault(addressee, {})[number] = _mail(own, addressee, number, header, body)
    for sender, number, header, body in MAIL_HELD.all(connection):
        image.held[sender, number] = _mail(sender, own, number, header, body)
    image.inbox = {row[0]: InboxItem(*row) for row in MAIL_INBOX.all(connection)}
    image.inbox_last, image.inbox_taken = _ends(connection)
    image.acknowledged = dict(MAIL_ACKED.all(connection))
    image.retired = {slot for (slot,) in MAIL_RETIRED.all(connection)}
    return image


def load_mail_lost(connection: Connection) -> dict[int, tuple[int, ...]]:
    """Return the numbers of lost mail not yet reported, by addressee. Raises as `load_mail`."""
    return {slot: _unpack(numbers) for slot, numbers in MAIL_LOST.all(connection)}


def _mail(src: int, dst: int, number: int, header: bytes, body: bytes) -> Mail:
    mail = Mail(src, dst, *_decode_header(header), body)
    if mail.number != number:
        raise ValueError(f"the header of station mail ({src}, {number}) belongs to another message")
    return mail
