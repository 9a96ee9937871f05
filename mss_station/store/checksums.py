"""Row checksums, which are needed because SQLite does not detect a flipped bit inside a value."""

from __future__ import annotations

import json
import sqlite3
import zlib
from collections.abc import Iterator
from typing import Any, Final

_ENCODER: Final = json.JSONEncoder(default=lambda content: [content.hex()], check_circular=False)


def with_checksum(*columns: Any) -> tuple[Any, ...]:
    """Return the columns followed by the CRC-32 of their JSON form, which distinguishes their types."""
    return *columns, zlib.crc32(_ENCODER.encode(columns).encode())


def corrupt(table: str, key: object) -> ValueError:
    """Return the error for a row whose checksum is wrong."""
    return ValueError(f"row {key!r} of {table} is corrupt: its checksum is wrong")


def select_verified(
    connection: sqlite3.Connection, table: str, names: str, rest: str = "", parameters: tuple[Any, ...] = ()
) -> Iterator[tuple[Any, ...]]:
    """Yield the verified rows of a table, without their `checksum` column.

    Args:
        connection: The database.
        table: The name of the table.
        names: All columns that the checksum covers, separated by commas.
        rest: The clauses that follow the table name in the query.
        parameters: The values of the placeholders in `rest`.

    Raises:
        ValueError: A checksum is wrong.
    """
    for row in connection.execute(f"SELECT {names}, checksum FROM {table} {rest}", parameters):
        if with_checksum(*row[:-1]) != row:
            raise corrupt(table, row[0])
        yield row[:-1]
