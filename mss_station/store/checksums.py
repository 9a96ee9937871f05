"""The checksum of a row. SQLite checks the structure of its file, but does not detect a flipped bit inside a value."""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterable, Sequence
from itertools import chain, starmap
from operator import itemgetter
from typing import Any, Final
from zlib import crc32

Values = tuple[Any, ...]
"""The values of one row."""

INTEGER: Final = "INTEGER NOT NULL"
BLOB: Final = "BLOB NOT NULL"
STORED_TYPES: Final = frozenset({int, str, bytes, type(None)})


class RowChecksum:
    """The CRC-32 of rows with given column types.

    It covers the mandatory integers (8 bytes each, little-endian), then the mandatory blobs, and then the `ascii` form
    of a tuple with the other values. This is part of the store's format.
    """

    def __init__(self, types: Sequence[str]) -> None:
        integers = [index for index, kind in enumerate(types) if kind == INTEGER]
        others = [index for index, kind in enumerate(types) if kind not in (INTEGER, BLOB)]
        self._pack = struct.Struct(f"<{len(integers)}q").pack
        self._integers = _tuple_getter(integers)
        self._blobs = [itemgetter(index) for index, kind in enumerate(types) if kind == BLOB]
        self._others = _tuple_getter(others) if others else None

    def of(self, rows: Sequence[Values]) -> list[int]:
        """Return the checksum of each row. Raises TypeError or struct.error if a value has the wrong type."""
        # Chained maps, because a loop in Python would take twice as long for every message.
        sums: Iterable[int] = map(crc32, starmap(self._pack, map(self._integers, rows)))
        for blob in self._blobs:
            sums = map(crc32, map(blob, rows), sums, strict=True)
        if self._others:
            sums = map(crc32, map(str.encode, map(ascii, map(self._others, rows))), sums, strict=True)
        return list(sums)

    def as_stored(self, rows: Sequence[Values]) -> Sequence[Values]:
        """Return the rows as SQLite will return them. The `ascii` form of an enum or a bytearray would differ."""
        if not self._others or STORED_TYPES.issuperset(map(type, chain.from_iterable(map(self._others, rows)))):
            return rows
        return [tuple(map(_as_stored, row)) for row in rows]


def _as_stored(value: Any) -> Any:
    match value:
        case None:
            return None
        case int():
            return int(value)
        case str():
            return str.__str__(value)
    return bytes(memoryview(value))


def _tuple_getter(indexes: list[int]) -> Callable[[Values], Any]:
    """Return an `itemgetter` whose result is a tuple, even for fewer than two indexes."""
    if len(indexes) > 1:
        return itemgetter(*indexes)
    return itemgetter(slice(indexes[0], indexes[0] + 1) if indexes else slice(0))


class Corrupt(ValueError):
    """A check has shown that the store does not hold what was written."""
