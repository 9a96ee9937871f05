"""The tables mail_* of station mail: the content of a `MailImage`, and losses that have not been reported yet.

The writes of a tick are coalesced, so the counters and s-records that every message changes are written once. One
checksum covers a message's keys, header and body.
"""

from __future__ import annotations

import sqlite3
import struct
import zlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import chain
from typing import Any, Final, get_args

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
from roamcast.mss_station.store.checksums import select_verified, with_checksum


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

PUT_COUNT: Final = "INSERT OR REPLACE INTO mail_count (slot, count, checksum) VALUES (?,?,?)"
PUT_RECORD: Final = "INSERT OR REPLACE INTO mail_record (sender, receiver, number, checksum) VALUES (?,?,?,?)"
PUT_OUT: Final = "INSERT OR REPLACE INTO mail_out (addressee, number, stamp, checksum, content) VALUES (?,?,?,?,?)"
PUT_HELD: Final = "INSERT OR REPLACE INTO mail_held (sender, number, stamp, checksum, content) VALUES (?,?,?,?,?)"
PUT_INBOX: Final = "INSERT OR REPLACE INTO mail_inbox (position, sender, number, checksum, content) VALUES (?,?,?,?,?)"
PUT_ACKED: Final = "INSERT OR REPLACE INTO mail_acked (slot, number, checksum) VALUES (?,?,?)"
PUT_RETIRED: Final = "INSERT OR REPLACE INTO mail_retired (slot, checksum) VALUES (?,?)"
PUT_ENDS: Final = "INSERT OR REPLACE INTO mail_ends (one, last, taken, checksum) VALUES (?,?,?,?)"
PUT_LOST: Final = "INSERT OR REPLACE INTO mail_lost (slot, numbers, checksum) VALUES (?,?,?)"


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


def _checksum(keys: Sequence[int], header: bytes, body: bytes) -> int:
    return zlib.crc32(body, zlib.crc32(header, zlib.crc32(_pack(keys))))


def _mail_columns(key: int, mail: Mail) -> tuple[Any, ...]:
    header = _header(mail)
    return key, mail.number, header, _checksum((mail.src, mail.dst, mail.number), header, mail.body), mail.body


class _MailBatch:
    """The last value that a transaction writes to each row. None deletes the row."""

    def __init__(self) -> None:
        self.counts: dict[int, int] = {}
        self.records: dict[Key, int | None] = {}
        self.out: dict[tuple[int, int], Mail | None] = {}
        self.held: dict[MailId, Mail | None] = {}
        self.inbox: dict[int, InboxItem] = {}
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
                self.last = max(self.last or 0, item.position)
            case DropInbox(upto):
                self.inbox = {position: item for position, item in self.inbox.items() if position > upto}
                self.taken = upto
            case PutRetired(slot):
                self.retired[slot] = None
                self.records = {key: number for key, number in self.records.items() if slot not in key}
                self.out = {key: mail for key, mail in self.out.items() if key[0] != slot}
            case PutMailLost(to, numbers):
                self.lost[to] = numbers
            case DropMailLost(to):
                self.lost[to] = None


def write_mail(connection: sqlite3.Connection, writes: Sequence[MailStoreWrite]) -> None:
    """Execute station mail writes inside the caller's transaction. Raises sqlite3.Error."""
    batch = _MailBatch()
    for write in writes:
        batch.add(write)
    for slot in batch.retired:  # first, so that writes made after the retirement survive
        connection.execute("DELETE FROM mail_record WHERE sender = ? OR receiver = ?", (slot, slot))
        connection.execute("DELETE FROM mail_out WHERE addressee = ?", (slot,))
        connection.execute(PUT_RETIRED, with_checksum(slot))
    execute_many = connection.executemany
    if batch.counts:
        execute_many(PUT_COUNT, [with_checksum(*pair) for pair in batch.counts.items()])
    _change(execute_many, batch.records, "mail_record", "sender = ? AND receiver = ?", PUT_RECORD, _record_columns)
    _change(execute_many, batch.out, "mail_out", "addressee = ? AND number = ?", PUT_OUT, _out_columns)
    _change(execute_many, batch.held, "mail_held", "sender = ? AND number = ?", PUT_HELD, _held_columns)
    if batch.inbox:
        execute_many(PUT_INBOX, [_item_columns(item) for item in batch.inbox.values()])
    if batch.taken is not None:
        connection.execute("DELETE FROM mail_inbox WHERE position <= ?", (batch.taken,))
    if batch.last is not None or batch.taken is not None:
        _write_ends(connection, batch)
    if batch.acked:
        known = dict(select_verified(connection, "mail_acked", "slot, number"))
        execute_many(
            PUT_ACKED, [with_checksum(slot, max(number, known.get(slot, 0))) for slot, number in batch.acked.items()]
        )
    for slot, numbers in batch.lost.items():
        if numbers is None:
            connection.execute("DELETE FROM mail_lost WHERE slot = ?", (slot,))
        else:
            connection.execute(PUT_LOST, with_checksum(slot, _pack(numbers)))


def _change(
    execute_many: Callable[[str, Any], object],
    rows: dict[Any, Any],
    table: str,
    key: str,
    put: str,
    columns: Callable[[Any, Any], tuple[Any, ...]],
) -> None:
    """Delete the rows whose value is None, and write the others."""
    if deleted := [name for name, value in rows.items() if value is None]:
        execute_many(f"DELETE FROM {table} WHERE {key}", deleted)
    if written := [columns(name, value) for name, value in rows.items() if value is not None]:
        execute_many(put, written)


def _record_columns(key: Key, number: int) -> tuple[Any, ...]:
    return with_checksum(*key, number)


def _out_columns(key: tuple[int, int], mail: Mail) -> tuple[Any, ...]:
    return _mail_columns(key[0], mail)


def _held_columns(key: MailId, mail: Mail) -> tuple[Any, ...]:
    return _mail_columns(key[0], mail)


def _item_columns(item: InboxItem) -> tuple[Any, ...]:
    keys = item.position, item.src, item.number
    return *keys, _checksum(keys, b"", item.body), item.body


def _ends(connection: sqlite3.Connection) -> tuple[int, int]:
    """Return the highest inbox position ever assigned, and the highest one acknowledged."""
    return next(
        ((last, taken) for _, last, taken in select_verified(connection, "mail_ends", "one, last, taken")), (0, 0)
    )


def _write_ends(connection: sqlite3.Connection, batch: _MailBatch) -> None:
    last, taken = _ends(connection)
    ends = max(last, batch.last or 0), taken if batch.taken is None else batch.taken
    connection.execute(PUT_ENDS, with_checksum(1, *ends))


def load_mail(connection: sqlite3.Connection, own: int) -> MailImage:
    """Load all station mail, including bodies. `own` is this station's slot.

    Raises:
        sqlite3.Error, ValueError, struct.error: The tables are corrupt.
    """
    image = MailImage()
    image.counts = dict(select_verified(connection, "mail_count", "slot, count", "ORDER BY slot"))
    rows = select_verified(connection, "mail_record", "sender, receiver, number", "ORDER BY sender, receiver")
    image.records = {(sender, receiver): number for sender, receiver, number in rows}
    for addressee, number, *rest in connection.execute(
        "SELECT addressee, number, stamp, checksum, content FROM mail_out ORDER BY number"
    ):
        image.outgoing.setdefault(addressee, {})[number] = _mail(own, addressee, number, *rest)
    for sender, number, *rest in connection.execute(
        "SELECT sender, number, stamp, checksum, content FROM mail_held ORDER BY sender, number"
    ):
        image.held[sender, number] = _mail(sender, own, number, *rest)
    for position, src, number, checksum, body in connection.execute(
        "SELECT position, sender, number, checksum, content FROM mail_inbox ORDER BY position"
    ):
        _check((position, src, number), b"", checksum, body)
        image.inbox[position] = InboxItem(position, src, number, body)
    image.inbox_last, image.inbox_taken = _ends(connection)
    image.acknowledged = dict(select_verified(connection, "mail_acked", "slot, number", "ORDER BY slot"))
    image.retired = {slot for (slot,) in select_verified(connection, "mail_retired", "slot")}
    return image


def load_mail_lost(connection: sqlite3.Connection) -> dict[int, tuple[int, ...]]:
    """Return the numbers of lost mail not yet reported, by addressee. Raises as `load_mail`."""
    return {
        slot: _unpack(numbers)
        for slot, numbers in select_verified(connection, "mail_lost", "slot, numbers", "ORDER BY slot")
    }


def _mail(src: int, dst: int, number: int, header: bytes, checksum: int, body: bytes) -> Mail:
    _check((src, dst, number), header, checksum, body)
    mail = Mail(src, dst, *_decode_header(header), body)
    if mail.number != number:
        raise ValueError(f"the header of station mail ({src}, {number}) belongs to another message")
    return mail


def _check(keys: tuple[int, int, int], header: bytes, checksum: int, body: bytes) -> None:
    if type(body) is not bytes or type(header) is not bytes or _checksum(keys, header, body) != checksum:
        raise ValueError(f"station mail {keys} is corrupt: its checksum is wrong")
