"""Row checksums, which are needed because SQLite does not detect a flipped bit inside a value."""

from __future__ import annotations

import json
import sqlite3
import zlib
from collections.abc import Iterator
from typing import Any


def with_checksum(*columns: Any) -> tuple[Any, ...]:
    """Return the columns followed by the CRC-32 of their JSON form, which distinguishes their types."""
    text = json.dumps(columns, default=lambda content: [content.hex()])
    return *columns, zlib.crc32(text.encode())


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
            raise ValueError(f"row {row[0]!r} of {table} is corrupt: its checksum is wrong")
        yield row[:-1]
