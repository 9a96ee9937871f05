"""The inventory: a second record of the keys that a running station searches for on disk.

A checksum cannot reveal a row that a damaged index or page hides. Consecutive numbers cannot either, because queues are
trimmed independently and leave gaps in every other order. Each search is therefore compared with the inventory, which
is in other pages: one flipped bit can mislead only one of the two. For the same reason, it needs no checksum itself.

Functions raise sqlite3.Error, or ValueError or TypeError if the inventory is corrupt.
"""

from __future__ import annotations

import sqlite3
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from roamcast.mss_station.store.checksums import Corrupt

POSITIONS: Final = 0
"""The positions in the backlog. The owner is 0."""
STREAM: Final = 1
"""The message keys in the backlog. The owner is their slot."""
AUDIENCE: Final = 2
"""The positions in the backlog of the audience that is the owner."""
FAMILY: Final = 3
"""The positions in the backlog of the topic family whose number is the owner."""
SPOOLED: Final = 4
"""The message keys in `spool_item`. The owner is 0."""
ASKING: Final = 5
"""Those positions of `AUDIENCE` whose entries ask for an arrival report. A start finds them without a search."""

ListId = tuple[int, int]
"""One of the kinds above, and an owner."""
Lists = Mapping[ListId, Iterable[int]]
"""Some keys of each of several lists."""

BLOCK_KEYS: Final = 63
"""The keys per row, which are the bits of a positive integer in SQLite."""
IN_LIST: Final = "WHERE kind = ?1 AND owner = ?2"
ADD: Final = (
    "INSERT INTO inventory VALUES (?1,?2,?3,?4) ON CONFLICT (kind, owner, block) DO UPDATE SET bits = bits | ?4"
)
REMOVE_BLOCK: Final = f"DELETE FROM inventory {IN_LIST} AND block = ?3 AND bits & ~?4 = 0"
REMOVE_BITS: Final = f"UPDATE inventory SET bits = bits & ~?4 {IN_LIST} AND block = ?3"
HAS_BITS: Final = f"SELECT 1 FROM inventory {IN_LIST} AND block = ?3 AND bits & ?4 = ?4"
FORWARDS: Final = f"SELECT block, bits FROM inventory {IN_LIST} AND block >= ?3 ORDER BY block"
BACKWARDS: Final = f"SELECT block, bits FROM inventory {IN_LIST} AND block <= ?3 ORDER BY block DESC LIMIT 2"
NEXT_OWNER: Final = (
    "SELECT owner, block, bits FROM inventory WHERE kind = ? AND owner > ? ORDER BY owner, block LIMIT 1"
)
LOWEST: Final = -(1 << 63)
HIGHEST: Final = (1 << 63) - 1


def add(connection: sqlite3.Connection, lists: Lists) -> None:
    """Add keys, inside the caller's transaction."""
    connection.executemany(ADD, _blocks(lists))


def remove(connection: sqlite3.Connection, lists: Lists) -> None:
    """Remove keys, inside the caller's transaction."""
    blocks = list(_blocks(lists))
    if connection.executemany(REMOVE_BLOCK, blocks).rowcount < len(blocks):
        connection.executemany(REMOVE_BITS, blocks)


def clear(connection: sqlite3.Connection) -> None:
    """Remove all keys, inside the caller's transaction."""
    connection.execute("DELETE FROM inventory")


def contains(connection: sqlite3.Connection, lists: Lists) -> bool:
    """Return whether all these keys are listed."""
    return all(connection.execute(HAS_BITS, block).fetchall() for block in _blocks(lists))


def size(connection: sqlite3.Connection) -> int:
    """Return the number of keys in all lists."""
    return sum(len(_keys(*row)) for row in connection.execute("SELECT block, bits FROM inventory"))


def following(connection: sqlite3.Connection, listed: ListId, after: int, limit: int) -> list[int]:
    """Return the first `limit` keys of a list that are above `after`."""
    keys: list[int] = []
    cursor = connection.execute(FORWARDS, (*listed, (after + 1) // BLOCK_KEYS))
    for block, bits in cursor:
        more = _keys(block, bits)
        keys += more if keys else more[bisect_right(more, after) :]
        if len(keys) >= limit:
            break
    cursor.close()
    return keys[:limit]


def last(connection: sqlite3.Connection, listed: ListId, upto: int = HIGHEST) -> int | None:
    """Return the highest key of a list that is not above `upto`, or None."""
    for row in connection.execute(BACKWARDS, (*listed, upto // BLOCK_KEYS)).fetchall():
        keys = _keys(*row)
        if count := bisect_right(keys, upto):
            return keys[count - 1]
    return None


def ends(connection: sqlite3.Connection, kind: int) -> dict[int, tuple[int, int | None]]:
    """Return the first and the last key of each list of a kind, by owner."""
    result = {}
    owner = LOWEST
    while found := connection.execute(NEXT_OWNER, (kind, owner)).fetchone():
        if found[0] <= owner:
            raise Corrupt("the inventory is out of order")
        owner = found[0]
        result[owner] = _keys(*found[1:])[0], last(connection, (kind, owner))
    return result


def _blocks(lists: Lists) -> Iterator[tuple[int, int, int, int]]:
    """Yield the rows that represent the keys."""
    for (kind, owner), unsorted in lists.items():
        keys = sorted(unsorted)
        start = 0
        while start < len(keys):
            block, offset = divmod(keys[start], BLOCK_KEYS)
            base = block * BLOCK_KEYS
            end = bisect_left(keys, base + BLOCK_KEYS, start)
            if keys[end - 1] - keys[start] == end - start - 1:  # consecutive
                bits = ((1 << (end - start)) - 1) << offset
            else:
                bits = sum([1 << (key - base) for key in keys[start:end]])
            yield kind, owner, block, bits
            start = end


def _keys(block: int, bits: int) -> range | list[int]:
    """Return the keys that a row represents, in ascending order."""
    if type(block) is not int or type(bits) is not int or bits <= 0:
        raise Corrupt(f"block {block!r} of the inventory is corrupt")
    base = block * BLOCK_KEYS
    if "01" not in f"{bits:b}":  # consecutive
        end = base + bits.bit_length()
        return range(end - bits.bit_count(), end)
    return [key for key, digit in enumerate(reversed(f"{bits:b}"), base) if digit == "1"]
