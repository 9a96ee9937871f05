"""The idempotency keys that a host remembers, in the form in which its state stores them.

A key is kept as a digest, so that its length does not affect the size of the state. It has one *row* for each run of
its messages. There is more than one only if a new incarnation has renumbered a part of a batch.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from itertools import islice
from typing import Final

DIGEST_BYTES: Final = 16
ROW: Final = struct.Struct(f">{DIGEST_BYTES}sIqI")
"""A key's digest, and a run's incarnation32, first sequence number and length."""

Run = tuple[int, range]
"""Consecutive messages of this host: the low 32 bits of their incarnation, and their sequence numbers."""


def rows_of(digest: bytes, runs: Iterable[Run]) -> bytes:
    """Return the rows of one key."""
    return b"".join([ROW.pack(digest, incarnation32, numbers.start, len(numbers)) for incarnation32, numbers in runs])


@dataclass(slots=True)
class KeyTable:
    """The keys in the order of their first use."""

    _rows: dict[bytes, bytes] = field(default_factory=dict)

    def __len__(self) -> int:
        return len(self._rows)

    def __iter__(self) -> Iterator[bytes]:
        return iter(self._rows)

    def __contains__(self, digest: object) -> bool:
        return digest in self._rows

    def __bytes__(self) -> bytes:
        return b"".join(self._rows.values())

    def copy(self) -> KeyTable:
        """Return an independent table with the same keys."""
        return KeyTable(self._rows.copy())

    def runs(self, digest: bytes) -> list[Run]:
        """Return the messages of a key in the table."""
        rows = ROW.iter_unpack(self._rows[digest])
        return [(incarnation32, range(first, first + count)) for _, incarnation32, first, count in rows]

    def reaches(self, digest: bytes, incarnation32: int, number: int) -> bool:
        """Return whether a key in the table has a message of this incarnation from `number` on."""
        return any(each == incarnation32 and numbers.stop > number for each, numbers in self.runs(digest))

    def update(self, rows: bytes) -> None:
        """Set the messages of the keys in `rows`. A known key keeps its place."""
        table, size, previous = self._rows, ROW.size, b""
        for start in range(0, len(rows), size):
            row = rows[start : start + size]
            digest = row[:DIGEST_BYTES]
            table[digest] = table[digest] + row if digest == previous else row
            previous = digest

    def trim(self, keep: int) -> None:
        """Forget all but the newest `keep` keys."""
        for digest in list(islice(self._rows, max(0, len(self._rows) - keep))):
            del self._rows[digest]

    def withdraw(self, incarnation32: int, first: int) -> None:
        """Forget the keys of the newest messages, from number `first` on."""
        while self._rows and self.reaches(next(reversed(self._rows)), incarnation32, first):
            self._rows.popitem()
