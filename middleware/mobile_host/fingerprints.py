"""The rows by which a host remembers messages that may be sent again; `repeats.py` has the rules.

A row is a message's id followed by its *fingerprint*, which a message and its resend have in common: the low 32 bits of
the sender's incarnation, its sequence number, a checksum of topic and body, and the sender's name after its length. The
agent makes and saves a row for every message or pack, so a row is built once, in the form in which it is stored.
"""

from __future__ import annotations

import struct
from collections import deque
from collections.abc import Iterable
from typing import Final
from zlib import crc32

from roamcast.middleware.model.rows import Item, Vector, entry

UNSTABLE_MAX: Final = 1_000
"""The number of rows that the state keeps. The oldest is forgotten first."""
_HEAD: Final = struct.Struct(">HQIQIB")
_ID: Final = struct.Struct(">HQ")
_NUMBERS: Final = struct.Struct(">IQ")
_CHECKSUM: Final = struct.Struct(">I")

Unstable = deque[bytes]
"""The rows of the acknowledged messages that may exist at only one station, oldest first."""


def unstable_of(rows: Iterable[bytes] = ()) -> Unstable:
    """Return a queue that keeps the newest `UNSTABLE_MAX` rows."""
    return deque(rows, UNSTABLE_MAX)


def row_of(item: Item) -> bytes:
    """Return the row of a message."""
    name = item.sender.encode()
    checksum = crc32(item.body, crc32(item.topic.encode()) if item.topic else 0)
    return _HEAD.pack(item.slot, item.n, item.incarnation32, item.number, checksum, len(name)) + name


def row_from(sender: str, incarnation32: int, number: int, checksum: int, slot: int, n: int) -> bytes:
    """Return the row of a message in a `Received` fact."""
    name = sender.encode()
    return _HEAD.pack(slot, n, incarnation32, number, checksum, len(name)) + name


def fingerprint_of(row: bytes) -> bytes:
    """Return the part of a row that does not change when its message is sent again."""
    return row[_ID.size :]


def key_of(fingerprint: bytes) -> bytes:
    """Return a fingerprint without its checksum."""
    return fingerprint[: _NUMBERS.size] + fingerprint[_NUMBERS.size + _CHECKSUM.size :]


def not_covered(rows: Iterable[bytes], vector: Vector) -> list[bytes]:
    """Return the rows whose ids `vector` does not cover."""
    return [row for row in rows for slot, n in (_ID.unpack_from(row),) if n > entry(vector, slot)]


def forget(unstable: Unstable, stable: Vector) -> bool:
    """Remove the rows that `stable` covers. Return whether there were any."""
    kept = not_covered(unstable, stable)
    if len(kept) == len(unstable):
        return False
    unstable.clear()
    unstable.extend(kept)
    return True


def split_rows(data: bytes) -> tuple[bytes, ...]:
    """Return the rows that were joined to `data`. Raises ValueError if the last one is incomplete."""
    rows = []
    start = 0
    while start + _HEAD.size <= len(data):
        end = start + _HEAD.size + data[start + _HEAD.size - 1]
        rows.append(data[start:end])
        start = end
    if start != len(data):
        raise ValueError("an incomplete row of fingerprints")
    return tuple(rows)
