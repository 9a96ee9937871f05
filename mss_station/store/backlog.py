"""The `Backlog` through which a core queries the backlog table.

Indexes order the rows by id, audience and topic family. Every result is compared with the inventory.
"""

from __future__ import annotations

import zlib
from collections.abc import Callable, Sequence
from itertools import pairwise
from operator import itemgetter
from pathlib import Path
from typing import Final, TypeVar

from roamcast.middleware.errors import InvariantError
from roamcast.middleware.model.backlog import BacklogEntry, BacklogMessage
from roamcast.middleware.model.rows import FAMILIES_FROM, HOST_BITS, Kind, Vector, is_wildcard
from roamcast.mss_station.store import columns, inventory
from roamcast.mss_station.store.checksums import Corrupt, Values
from roamcast.mss_station.store.columns import KINDS, NUMBER_BITS, NUMBER_MASK, UNSIGNED_MASK, message_key
from roamcast.mss_station.store.failures import translate_errors
from roamcast.mss_station.store.locks import Connection
from roamcast.mss_station.store.payloads import ID, find_payload
from roamcast.mss_station.store.tables import BACKLOG

SELECT: Final = f"SELECT {BACKLOG.selection} FROM backlog"
BY_AUDIENCE: Final = f"{SELECT} INDEXED BY backlog_by_audience"
FIRST_OF_NEXT: Final = f"{BY_AUDIENCE} WHERE audience > ? ORDER BY audience, position LIMIT 1"
LAST_OF_AUDIENCE: Final = f"{BY_AUDIENCE} WHERE audience = ? ORDER BY position DESC LIMIT 1"
SMALL_ITEM_BYTES: Final = 1_024
"""A host's stream reads payloads up to this size with their entries. Larger ones are read only when they are sent."""
SELECT_MESSAGES: Final = (
    f"SELECT {BACKLOG.selection}, CASE WHEN length(item) <= {SMALL_ITEM_BYTES} THEN item END FROM backlog"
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
OF_STREAM: Final = f"{SELECT} WHERE id <= (? << {NUMBER_BITS} | {NUMBER_MASK}) AND id > ? ORDER BY id LIMIT ?"
FOLLOWING: Final = f"{SELECT} WHERE position > ?2 ORDER BY position LIMIT ?3"
CUT_AT: Final = f"{SELECT} WHERE position <= ? ORDER BY position DESC LIMIT 1"

CHECKSUM: Final = BACKLOG.width
_message_columns: Final = itemgetter(
    *map(BACKLOG.columns.index, ("position", "audience", "id", "kind", "host", "incarnation", "number", "expires")),
    CHECKSUM - 2,
    CHECKSUM - 1,
    CHECKSUM + 1,
)

T = TypeVar("T")


def disagreement(listed: inventory.ListId) -> Corrupt:
    """Return the error for a search whose result is not what the inventory lists."""
    return Corrupt(f"an entry of the backlog is hidden or misplaced, according to list {listed} of its inventory")


def _listed_position(values: Values) -> int | None:
    """Return the position of a row, unless the row is from before format 9 and therefore not in the inventory."""
    return None if values[CHECKSUM] is None else int(values[0])


def _entry(values: Values) -> BacklogEntry:
    row = columns.row(values[ID], values[0], values[ID + 1 : CHECKSUM])
    return BacklogEntry(values[0], row, values[1], columns.vector(values[2]), *values[3:ID])


def _message(values: Values) -> BacklogMessage:
    """Decode a row of SELECT_MESSAGES. A corrupt payload is left out, so that it fails only when it is to be sent."""
    position, audience, key, kind, host, incarnation, number, expires, checksum, size, item = _message_columns(values)
    if type(item) is not bytes or zlib.crc32(item) != checksum:
        item = None
    if (lean := checksum < 0) and size:
        raise Corrupt(f"message {columns.message_id(key)} is marked as header-only but has a payload")
    # Positional, because keywords would add about 1 us to every message.
    return BacklogMessage(
        position,
        audience,
        key >> NUMBER_BITS,
        key & NUMBER_MASK,
        KINDS[kind] if kind in KINDS else Kind(kind),
        host,
        incarnation & UNSIGNED_MASK,
        number,
        item,
        -checksum if lean else size,
        lean,
        expires,
    )


class StoredBacklog:
    """The `Backlog` of an open store. Only `messages` returns payloads with the entries, unless these are empty.

    Every query raises StoreDamaged if it meets corrupt data, and StoreUnwritable or StoreBusy if it cannot read.
    """

    def __init__(self, connection: Connection, path: Path) -> None:
        """Read through `connection`. Errors name `path`."""
        self._connection = connection
        self._path = path

    def _page(
        self, decode: Callable[[Values], T], query: str, kind: int, owner: int, after: int, limit: int
    ) -> list[T]:
        def read() -> list[T]:
            found = self._connection.execute(query, (owner, after, limit)).fetchall()
            BACKLOG.verify(self._connection, found)
            key = ID if kind == inventory.STREAM else 0
            keys = [values[key] for values in found if values[CHECKSUM] is not None]
            wanted = len(keys) + (len(found) < limit)  # nothing may follow a page that is not full
            if keys != inventory.following(self._connection, (kind, owner), after, wanted):
                raise disagreement((kind, owner))
            if len(keys) < len(found) and not self._is_plausible(found, key, after):
                raise disagreement((kind, owner))
            return list(map(decode, found))

        return translate_errors(self._path, read)

    def _is_plausible(self, found: list[Values], key: int, after: int) -> bool:
        """Check a page with rows from before format 9, whose last one could stand in the place of a newer row."""
        ascends = all(a < b for a, b in pairwise([after, *(values[key] for values in found)]))
        return ascends and BACKLOG.get(self._connection, found[-1][0]) == found[-1][:CHECKSUM]

    def ends(self) -> list[tuple[BacklogEntry, BacklogEntry]]:
        """See `Backlog.ends`. This takes a few index searches per audience, whatever the length of its queue."""
        return translate_errors(self._path, self._ends)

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
            head = _entry(first)
            ends.append((head, head if last == first else _entry(last)))
        if listed:
            raise disagreement((inventory.AUDIENCE, min(listed)))
        return ends

    def of_audience(self, audience: int, after: int, limit: int) -> list[BacklogEntry]:
        """See `Backlog.of_audience`."""
        if is_wildcard(audience):
            return self._page(_entry, OF_FAMILY, inventory.FAMILY, audience >> HOST_BITS, after, limit)
        return self._page(_entry, OF_AUDIENCE, inventory.AUDIENCE, audience, after, limit)

    def messages(self, audience: int, after: int, limit: int) -> list[BacklogMessage]:
        """See `Backlog.messages`."""
        if is_wildcard(audience):
            return self._page(_message, MESSAGES_OF_FAMILY, inventory.FAMILY, audience >> HOST_BITS, after, limit)
        return self._page(_message, MESSAGES_OF_AUDIENCE, inventory.AUDIENCE, audience, after, limit)

    def of_stream(self, slot: int, first: int, limit: int) -> list[BacklogEntry]:
        """See `Backlog.of_stream`."""
        return self._page(_entry, OF_STREAM, inventory.STREAM, slot, message_key(slot, 0) + max(first - 1, 0), limit)

    def following(self, after: int, limit: int) -> list[BacklogEntry]:
        """See `Backlog.following`."""
        return self._page(_entry, FOLLOWING, inventory.POSITIONS, 0, after, limit)

    def cut_at(self, position: int) -> Vector:
        """See `Backlog.cut_at`."""

        def read() -> Vector:
            found = self._connection.execute(CUT_AT, (position,)).fetchall()
            BACKLOG.verify(self._connection, found)
            listed = inventory.last(self._connection, (inventory.POSITIONS, 0), position)
            if listed != (_listed_position(found[0]) if found else None):
                raise disagreement((inventory.POSITIONS, 0))
            return columns.vector(found[0][2]) if found else ()

        return translate_errors(self._path, read)

    def payload(self, slot: int, n: int) -> bytes:
        """See `Backlog.payload`."""
        item = translate_errors(self._path, lambda: find_payload(self._connection, message_key(slot, n), [BACKLOG]))
        if item is None:
            raise InvariantError(f"the backlog has no payload of message ({slot}, {n})")
        return item

    def committed(self, writes: Sequence[object]) -> None:
        """Ignore `writes`: the store has executed them."""
