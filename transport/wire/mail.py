"""Layouts of the station-mail frames: batches, acknowledgements, and the query before a station retires."""

from __future__ import annotations

from itertools import chain
from typing import Any, Final

from roamcast.middleware.model.mail_frames import MailBatch, MailNone, MailQuery
from roamcast.middleware.model.mail_records import Mail, MailAcks
from roamcast.transport import limits
from roamcast.transport.limits import INT64_MAX, SLOT_MAX
from roamcast.transport.wire.cbor import Reader
from roamcast.transport.wire.fields import MEMBER, ascending
from roamcast.transport.wire.schema import Field, Layout, integer

MAIL_ELEMENTS: Final = 3

NUMBER = integer(1, INT64_MAX)
"""The sequence number of a mail at its sender."""


def _read_vector(reader: Reader) -> tuple[tuple[int, int], ...]:
    """Read the flat array [slot, count, slot, count, ...] as pairs. Slots must be strictly ascending."""
    flat = reader.integers(reader.count(2 * limits.STATIONS_MAX))
    if len(flat) & 1:
        raise reader.error("slot without a count")
    pairs = tuple(zip(flat[::2], flat[1::2], strict=True))
    before = 0
    for slot, count in pairs:
        if not before < slot <= SLOT_MAX or not 1 <= count <= INT64_MAX:
            raise reader.error("slots of a vector not ascending, or a count out of range")
        before = slot
    return pairs


def _read_records(reader: Reader) -> tuple[tuple[int, int, int], ...]:
    """Read the flat array [sender, receiver, number, ...] as triples. (sender, receiver) must be strictly ascending."""
    flat = reader.integers(reader.count(3 * limits.MAIL_RECORDS_MAX))
    if len(flat) % 3:
        raise reader.error("incomplete s-record")
    records = tuple(zip(flat[::3], flat[1::3], flat[2::3], strict=True))
    before = (0, 0)
    for sender, receiver, number in records:
        if (sender, receiver) <= before or not 1 <= number <= INT64_MAX:
            raise reader.error("s-records not ascending, or a number out of range")
        if not (1 <= sender <= SLOT_MAX and 1 <= receiver <= SLOT_MAX):
            raise reader.error("a slot of an s-record is out of range")
        before = (sender, receiver)
    return records


def _plain_mail(mail: Mail) -> list[Any]:
    return [list(chain.from_iterable(mail.vector)), list(chain.from_iterable(mail.records)), mail.body]


class _BatchLayout(Layout[MailBatch]):
    """MAILS, which states sender and receiver once for all its mails."""

    def read(self, reader: Reader, count: int) -> MailBatch:
        src = MEMBER.read(reader)
        dst = MEMBER.read(reader)
        mails = []
        for _ in range(reader.count(limits.MAILS_MAX)):
            if reader.count(MAIL_ELEMENTS) != MAIL_ELEMENTS:
                raise reader.error(f"mail of {MAIL_ELEMENTS} elements expected")
            vector = _read_vector(reader)
            records = _read_records(reader)
            mails.append(Mail(src, dst, vector, records, reader.octets(0, limits.BODY_BYTES_MAX)))
        return MailBatch(src, dst, tuple(mails))


_MAILS = Field(lambda reader: (), lambda mails: [_plain_mail(mail) for mail in mails])  # read by _BatchLayout

MAIL_LAYOUTS: Final[tuple[Layout[Any], ...]] = (
    _BatchLayout(66, MailBatch, MEMBER, MEMBER, _MAILS),
    Layout(67, MailAcks, ascending(NUMBER, limits.MAIL_ACKS_MAX, int)),
    Layout(68, MailQuery),
    Layout(69, MailNone),
)
