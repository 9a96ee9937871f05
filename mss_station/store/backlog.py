"""The `Backlog` through which a core queries the backlog table.

Indexes order the rows by id, audience and topic family. Every page is compared with the inventory.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Sequence
from itertools import pairwise
from typing import Final
from zlib import crc32

from roamcast.middleware.errors import InvariantError
from roamcast.middleware.model.backlog import BacklogEntry, BacklogMessage
from roamcast.middleware.model.rows import (
    COUNT_SHIFT,
    FAMILIES_FROM,
    HOST_BITS,
    KIND_MASK,
    REFUSAL_KINDS,
    Kind,
    Vector,
    is_wildcard,
)
from roamcast.mss_station.store import columns, inventory
from roamcast.mss_station.store.checksums import Corrupt, Values
from roamcast.mss_station.store.columns import KINDS, NUMBER_BITS, NUMBER_MASK, UNSIGNED_MASK, message_key
from roamcast.mss_station.store.failures import Guard
from roamcast.mss_station.store.locks import Connection
from roamcast.mss_station.store.payloads import ID, find_payload
from roamcast.mss_station.store.table import Table
from roamcast.mss_station.store.tables import BACKLOG, BACKLOG_EXCERPT, MESSAGE

SELECT: Final = f"SELECT {BACKLOG.selection} FROM backlog"
BY_AUDIENCE: Final = f"{SELECT} INDEXED BY backlog_by_audience"
FIRST_OF_NEXT: Final = f"{BY_AUDIENCE} WHERE audience > ? ORDER BY audience, position LIMIT 1"
LAST_OF_AUDIENCE: Final = f"{BY_AUDIENCE} WHERE audience = ? ORDER BY position DESC LIMIT 1"
SMALL_ITEM_BYTES: Final = 1_024
"""A host's stream reads payloads up to this size with their entries. Larger ones are read only when they are sent."""
SELECT_MESSAGES: Final = (
    f"SELECT {BACKLOG_EXCERPT.selection}, CASE WHEN length(item) <= {SMALL_ITEM_BYTES} THEN item END FROM backlog"
)
# The parameters of a page are the owner of its list in the inventory, the key before the page, and the limit.
AUDIENCE_PAGE: Final = "INDEXED BY backlog_by_audience WHERE audience = ? AND position > ? ORDER BY position LIMIT ?"
FAMILY_PAGE: Final = (
    f"INDEXED BY backlog_by_family WHERE audience >> {HOST_BITS} = ? AND audience >= {FAMILIES_FROM}"
    " AND position > ? ORDER BY position LIMIT ?"
)
OF_AUDIENCE: Final = f"{SELECT} {AUDIENCE_PAGE}"
OF_FAMILY: Final = f"{SELECT} {FAMILY_PAGE}"
MESSAGES_OF_AUDIENCE: Final = f"{SELECT_MESSAGES} {AUDIENCE_PAGE}"
MESSAGES_OF_FAMILY: Final = f"{SELECT_MESSAGES} {FAMILY_PAGE}"
REFUSALS: Final = (
    f"{SELECT_MESSAGES} INDEXED BY backlog_by_audience WHERE audience = ?"
    f" AND kind & {KIND_MASK} IN {tuple(sorted(map(int, REFUSAL_KINDS)))} ORDER BY position DESC LIMIT ?"
)
OF_STREAM: Final = f"{SELECT} WHERE id <= (? << {NUMBER_BITS} | {NUMBER_MASK}) AND id > ? ORDER BY id LIMIT ?"
FOLLOWING: Final = f"{SELECT} WHERE position > ?2 ORDER BY position LIMIT ?3"
CUT_AT: Final = f"{SELECT} WHERE position <= ? ORDER BY position DESC LIMIT 1"

CHECKSUM: Final = BACKLOG.width


def disagreement(listed: inventory.ListId) -> Corrupt:
    """Return the error for a search whose result is not what the inventory lists."""
    return Corrupt(f"an entry of the backlog is hidden or misplaced, according to list {listed} of its inventory")


def _list_of(audience: int) -> inventory.ListId:
    return (inventory.FAMILY, audience >> HOST_BITS) if is_wildcard(audience) else (inventory.AUDIENCE, audience)


def _listed_position(values: Values) -> int | None:
    """Return the position of a row, unless the row is from before format 9 and therefore not in the inventory."""
    return None if values[CHECKSUM] is None else int(values[0])


def decode_entry(values: Values) -> BacklogEntry:
    """Decode a row. Raises ValueError, TypeError or struct.error if it is corrupt."""
    row = columns.row(values[ID], values[0], values[ID + 1 : CHECKSUM])
    return BacklogEntry(values[0], row, values[1], columns.vector(values[2]), *values[3:ID])


def _messages(found: list[Values]) -> list[BacklogMessage]:
    """Decode rows of SELECT_MESSAGES. A corrupt payload is left out, so that it fails only when it is to be sent."""
    # A call for each message, even of the named tuple's constructor, would cost as much as verifying the row.
    return [
        tuple.__new__(
            BacklogMessage,
            (
                position,
                audience,
                key >> NUMBER_BITS,
                key & NUMBER_MASK,
                KINDS[kind] if kind in KINDS else Kind(kind & KIND_MASK),
                host,
                incarnation & UNSIGNED_MASK,
                number,
                item if type(item) is bytes and crc32(item) == checksum else None,
                size if checksum >= 0 else columns.absent_size(key, checksum, size),
                checksum < 0,
                expires,
                (kind >> COUNT_SHIFT) + 1,
            ),
        )
        for position, audience, key, kind, host, incarnation, number, expires, checksum, size, _, item in found
    ]


class StoredBacklog:
    """The `Backlog` of an open store. Only `messages` returns payloads with the entries, unless these are empty.

    Every query raises StoreDamaged if it meets corrupt data, and StoreUnwritable or StoreBusy if it cannot read.
    """

    def __init__(self, connection: Connection, guard: Guard) -> None:
        self._connection = connection
        self._guard = guard

    def _entries(self, query: str, listed: inventory.ListId, after: int, limit: int) -> list[BacklogEntry]:
        return self._guard.run(lambda: list(map(decode_entry, self._page(BACKLOG, query, listed, after, limit))))

    def _page(self, table: Table, query: str, listed: inventory.ListId, after: int, limit: int) -> list[Values]:
        """Return the verified results of a query for the first `limit` keys of a list that are above `after`."""
        connection, (kind, owner), checksum = self._connection, listed, table.width
        found = connection.execute(query, (owner, after, limit)).fetchall()
        table.verify(connection, found)
        key = ID if kind == inventory.STREAM else 0
        keys = [values[key] for values in found if values[checksum] is not None]
        expected = inventory.following(connection, listed, after, limit)
        if found and len(found) == limit:  # with rows from before format 9, it has room for fewer listed ones
            del expected[bisect_right(expected, found[-1][key]) :]
        if keys != expected:
            raise disagreement(listed)
        if len(keys) < len(found):  # a row from before format 9 must not stand in the place of a newer one
            ascends = all(a < b for a, b in pairwise([after, *(values[key] for values in found)]))
            if not ascends or table.get(connection, found[-1][0]) != found[-1][:checksum]:
                raise disagreement(listed)
        return found

    def ends(self) -> list[tuple[BacklogEntry, BacklogEntry]]:
        """See `Backlog.ends`. This takes a few index searches per audience, whatever the length of its queue."""
        return self._guard.run(self._ends)

    def _ends(self) -> list[tuple[BacklogEntry, BacklogEntry]]:
        connection = self._connection
        listed = inventory.ends(connection, inventory.AUDIENCE)
        ends = []
        audience = inventory.LOWEST
        while first := connection.execute(FIRST_OF_NEXT, (audience,)).fetchone():
            previous, audience = audience, first[1]
            last = connection.execute(LAST_OF_AUDIENCE, (audience,)).fetchone()
            if last is None or audience <= previous:
                raise disagreement((inventory.AUDIENCE, audience))
            BACKLOG.verify(connection, [first, last])
            listed_first, listed_last = listed.pop(audience, (None, None))
            if _listed_position(first) not in (None, listed_first) or _listed_position(last) != listed_last:
                raise disagreement((inventory.AUDIENCE, audience))
            head = decode_entry(first)
            ends.append((head, head if last == first else decode_entry(last)))
        if listed:
            raise disagreement((inventory.AUDIENCE, min(listed)))
        return ends

    def of_audience(self, audience: int, after: int, limit: int) -> list[BacklogEntry]:
        """See `Backlog.of_audience`."""
        query = OF_FAMILY if is_wildcard(audience) else OF_AUDIENCE
        return self._entries(query, _list_of(audience), after, limit)

    def messages(self, audience: int, after: int, limit: int) -> list[BacklogMessage]:
        """See `Backlog.messages`."""
        query = MESSAGES_OF_FAMILY if is_wildcard(audience) else MESSAGES_OF_AUDIENCE
        return self._guard.run(lambda: _messages(self._page(BACKLOG_EXCERPT, query, _list_of(audience), after, limit)))

    def refusals(self, audience: int, limit: int) -> list[BacklogMessage]:
        """See `Backlog.refusals`."""

        def read() -> list[BacklogMessage]:
            found = self._connection.execute(REFUSALS, (audience, limit)).fetchall()
            BACKLOG_EXCERPT.verify(self._connection, found)
            return _messages(found)

        return self._guard.run(read)

    def asking(self) -> list[tuple[int, Vector]]:
        """See `Backlog.asking`."""
        ends = self._guard.run(lambda: inventory.ends(self._connection, inventory.ASKING))
        return [(audience, self.cut_at(last or first)) for audience, (first, last) in ends.items()]

    def of_stream(self, slot: int, first: int, limit: int) -> list[BacklogEntry]:
        """See `Backlog.of_stream`."""
        return self._entries(OF_STREAM, (inventory.STREAM, slot), message_key(slot, 0) + max(first - 1, 0), limit)

    def following(self, after: int, limit: int) -> list[BacklogEntry]:
        """See `Backlog.following`."""
        return self._entries(FOLLOWING, (inventory.POSITIONS, 0), after, limit)

    def cut_at(self, position: int) -> Vector:
        """See `Backlog.cut_at`."""

        def read() -> Vector:
            found = self._connection.execute(CUT_AT, (position,)).fetchall()
            BACKLOG.verify(self._connection, found)
            listed = inventory.last(self._connection, (inventory.POSITIONS, 0), position)
            if listed != (_listed_position(found[0]) if found else None):
                raise disagreement((inventory.POSITIONS, 0))
            return columns.vector(found[0][2]) if found else ()

        return self._guard.run(read)

    def payload(self, slot: int, n: int) -> bytes:
        """See `Backlog.payload`."""
        item = self._guard.run(lambda: find_payload(self._connection, message_key(slot, n), [BACKLOG, MESSAGE]))
        if item is None:
            raise InvariantError(f"the backlog has no payload of message ({slot}, {n})")
        return item

    def committed(self, writes: Sequence[object]) -> None:
        """Ignore `writes`: the store has executed them."""
