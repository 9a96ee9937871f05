"""The table last_value: the retained message of each topic. Its payload is in `message`, and later in `spool_item`."""

from __future__ import annotations

import sqlite3
from collections.abc import Mapping
from typing import Final

from roamcast.middleware.model.writes import LastValue
from roamcast.mss_station.store.checksums import select_verified, with_checksum
from roamcast.mss_station.store.columns import message_id, message_key

NAMES: Final = "topic, first, second, third, message, position, cleared"
PUT_VALUE: Final = f"INSERT OR REPLACE INTO last_value ({NAMES}, checksum) VALUES (?,?,?,?,?,?,?,?)"


def write_values(connection: sqlite3.Connection, values: Mapping[int, LastValue | None]) -> None:
    """Set each topic's retained message, or delete it if the value is None. Raises sqlite3.Error."""
    deleted = [(topic,) for topic, value in values.items() if value is None]
    connection.executemany("DELETE FROM last_value WHERE topic = ?", deleted)
    connection.executemany(PUT_VALUE, [_columns(value) for value in values.values() if value is not None])


def _columns(value: LastValue) -> tuple[int, ...]:
    place = message_key(value.slot, value.n), value.position
    return with_checksum(value.topic, *value.order, *place, int(value.cleared))


def load_values(connection: sqlite3.Connection) -> dict[int, LastValue]:
    """Return the retained messages by topic. Raises sqlite3.Error, or ValueError if the table is corrupt."""
    values = {}
    for topic, first, second, third, message, position, cleared in select_verified(
        connection, "last_value", NAMES, "ORDER BY topic"
    ):
        values[topic] = LastValue(topic, (first, second, third), *message_id(message), position, bool(cleared))
    return values
