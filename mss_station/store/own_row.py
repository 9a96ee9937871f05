"""The only row of the table `self`: the station's identity and counters."""

from __future__ import annotations

from typing import Any, NamedTuple

from roamcast.mss_station.store.checksums import Corrupt
from roamcast.mss_station.store.locks import Connection
from roamcast.mss_station.store.tables import SELF


class OwnRow(NamedTuple):
    """The columns of `self`, which schema.sql describes."""

    one: int
    station_id: str
    slot: int
    generation: int
    starts: int = 0
    last_position: int = 0
    hlc: int = 0
    alive: int = 0
    clock_lag: int = 0
    incomplete: str = ""
    highest_forgotten: int = 0
    schema_checksum: int = 0


def load_own(connection: Connection) -> OwnRow:
    """Return the row, from a store of any format. Raises sqlite3.Error, or ValueError if it is corrupt."""
    row = next(SELF.select(connection), None) if connection.has_older_format else SELF.get(connection, 1)
    if row is None:
        raise Corrupt("it has no station identity")
    return OwnRow._make(row)


def change_own(connection: Connection, **values: Any) -> None:
    """Set some columns, inside the caller's transaction. Raises as `load_own`."""
    SELF.update(connection, [load_own(connection)._replace(**values)])
