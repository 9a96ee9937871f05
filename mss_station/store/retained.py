"""The table last_value: the retained message of each topic. Its payload is in `message`, and later in `spool_item`."""

from __future__ import annotations

from collections.abc import Mapping

from roamcast.middleware.model.writes import LastValue
from roamcast.mss_station.store.columns import message_id, message_key
from roamcast.mss_station.store.locks import Connection
from roamcast.mss_station.store.tables import LAST_VALUE


def write_values(connection: Connection, values: Mapping[int, LastValue | None]) -> None:
    """Set each topic's retained message, or delete it if the value is None. Raises sqlite3.Error."""
    LAST_VALUE.change(connection, {(topic,): _columns(value) if value else None for topic, value in values.items()})


def _columns(value: LastValue) -> tuple[int, ...]:
    place = message_key(value.slot, value.n), value.position
    return value.topic, *value.order, *place, int(value.cleared)


def load_values(connection: Connection) -> dict[int, LastValue]:
    """Return the retained messages by topic. Raises sqlite3.Error, or ValueError if the table is corrupt."""
    values = {}
    for topic, first, second, third, message, position, cleared in LAST_VALUE.all(connection):
        values[topic] = LastValue(topic, (first, second, third), *message_id(message), position, bool(cleared))
    return values
