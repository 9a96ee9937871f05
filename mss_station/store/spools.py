"""The replay list of each custody record, and the payloads of spooled and retained messages."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from roamcast.middleware.errors import InvariantError
from roamcast.middleware.model.rows import MessageId, SpoolItem
from roamcast.middleware.model.writes import (
    DropHeld,
    DropRecord,
    SpoolAdd,
    SpoolDrop,
    SpoolMove,
    SpoolRenumber,
    SpoolTrim,
)
from roamcast.mss_station.store import inventory
from roamcast.mss_station.store.checksums import Corrupt, Values
from roamcast.mss_station.store.columns import item_columns, message_key, record_key
from roamcast.mss_station.store.locks import Connection
from roamcast.mss_station.store.payloads import find_payload
from roamcast.mss_station.store.tables import SPOOL, SPOOL_ITEM

SpoolWrite = SpoolAdd | SpoolTrim | SpoolDrop | SpoolRenumber | SpoolMove | DropRecord | DropHeld

OF_RECORD: Final = "WHERE host = ? AND incarnation = ? AND arr = ?"


def write_spool(connection: Connection, writes: list[SpoolWrite]) -> None:
    """Execute spool writes in order, inside the caller's transaction. Consecutive additions share one statement."""
    entries: list[tuple[int, ...]] = []
    for write in writes:
        if isinstance(write, SpoolAdd):
            key = record_key(write.key)
            entries.extend(
                (*key, pos, message_key(slot, n), topic, message_key(*sub))
                for pos, slot, n, topic, sub in write.entries
            )
            continue
        SPOOL.insert(connection, entries)
        entries.clear()
        match write:
            case DropRecord(dropped) | DropHeld(dropped):
                SPOOL.delete(connection, OF_RECORD, [record_key(dropped)])
            case SpoolTrim(trimmed, upto):
                SPOOL.delete(connection, f"{OF_RECORD} AND pos <= ?", [(*record_key(trimmed), upto)])
            case SpoolDrop(owner, positions):
                SPOOL.delete(connection, SPOOL.by_key, [(*record_key(owner), pos) for pos in positions])
            case SpoolRenumber(renumbered):
                _renumber(connection, record_key(renumbered))
            case SpoolMove(source, target):
                _move(connection, record_key(source), record_key(target))
    SPOOL.insert(connection, entries)


def _renumber(connection: Connection, key: Values) -> None:
    """Renumber a spool of L entries as -L to -1."""
    old = list(SPOOL.select(connection, OF_RECORD, key))
    new = [(*key, pos, *row[4:]) for pos, row in enumerate(old, -len(old))]
    if new != old:
        SPOOL.delete(connection, OF_RECORD, [key])
        SPOOL.insert(connection, new)


def _move(connection: Connection, source: Values, target: Values) -> None:
    moved = [target + row[3:] for row in SPOOL.select(connection, OF_RECORD, source)]
    SPOOL.delete(connection, OF_RECORD, [source, target])
    SPOOL.insert(connection, moved)


def write_items(connection: Connection, items: Mapping[MessageId, SpoolItem | None]) -> None:
    """Store each payload, or delete it if the value is None. One that is not in memory is copied within the store."""
    dropped = []
    stored = []
    for message, item in items.items():
        key = message_key(*message)
        if item is None:
            dropped.append(key)
            continue
        payload = find_payload(connection, key) if item.item is None else item.item
        if payload is None:
            raise InvariantError("a spooled message has no payload in the write, the log, the backlog or the spool")
        SPOOL_ITEM.put(connection, [(key, *item_columns(payload, item.count))])
        stored.append(key)
    deleted = SPOOL_ITEM.delete(connection, SPOOL_ITEM.by_key, zip(dropped))
    # A damaged page can hide a row from its deletion, and the payload would then stay for ever.
    listed = (key for key in dropped if inventory.contains(connection, {(inventory.SPOOLED, 0): [key]}))
    if deleted < len(dropped) and deleted < len(list(listed)):
        raise Corrupt("a row of spool_item that the inventory lists cannot be found")
    inventory.remove(connection, {(inventory.SPOOLED, 0): dropped})
    inventory.add(connection, {(inventory.SPOOLED, 0): stored})
