"""The checksums of store formats 1 to 8, for the migration and for commands that read a store before it."""

from __future__ import annotations

import json
import sqlite3
import struct
from collections.abc import Sequence
from typing import Final
from zlib import crc32

from roamcast.middleware.model.host_state import unpack_state
from roamcast.mss_station.store.checksums import Values
from roamcast.mss_station.store.schema import stored_columns

WITHOUT_CHECKSUM: Final = frozenset(
    {"self", "stream", "message", "backlog", "record", "held", "spool", "spool_item", "host", "log_tail"}
)
SUBSTITUTES: Final = {"length(item)": "length(item)", "item_checksum": "checksum", "incomplete": "''"}
"""The expressions for columns that an older table lacks. Any other such column reads as 0."""
_ENCODER: Final = json.JSONEncoder(default=lambda content: [content.hex()], check_circular=False)


def selection(connection: sqlite3.Connection, table: str, columns: Sequence[str]) -> str:
    """Return the expressions with which to select the current `columns` from an older table."""
    stored = stored_columns(connection, table)
    return ", ".join(name if name in stored else SUBSTITUTES.get(name, "0") for name in columns)


def json_checksum(row: Values) -> int:
    """Return the checksum that most tables used: the CRC-32 of the row's JSON form."""
    return crc32(_ENCODER.encode(row).encode())


def is_intact(connection: sqlite3.Connection, table: str, row: Values, checksum: int) -> bool:
    """Return whether a row matches its checksum, or has none. Raises TypeError or struct.error for a wrong type."""
    match table, row:
        case "host_state", (number, content):
            return crc32(content) == checksum and bool(unpack_state(content).number == number)
        case "lan_found", _:
            return json_checksum(row[1:]) == checksum
        case "mail_out", (number, addressee, stamp, content):
            return _mail_checksum((_own_slot(connection), addressee, number), stamp + content) == checksum
        case "mail_held", (sender, number, stamp, content):
            return _mail_checksum((sender, _own_slot(connection), number), stamp + content) == checksum
        case "mail_inbox", (*keys, content):
            return _mail_checksum(keys, content) == checksum
    return table in WITHOUT_CHECKSUM or json_checksum(row) == checksum


def _mail_checksum(keys: Sequence[int], content: bytes) -> int:
    return crc32(content, crc32(struct.pack("<3q", *keys)))


def _own_slot(connection: sqlite3.Connection) -> int:
    return int(connection.execute("SELECT slot FROM self").fetchone()[0])
