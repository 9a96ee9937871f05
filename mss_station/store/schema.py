"""The current store format, as schema.sql defines it."""

from __future__ import annotations

import re
import sqlite3
import zlib
from importlib.resources import files
from typing import Final

SCHEMA_VERSION: Final = 10
CHECKED_VERSION: Final = 9
"""The first format with the present checksums, which cover the definitions of its tables too."""
SCHEMA: Final = files("roamcast.mss_station.store").joinpath("schema.sql").read_text("utf-8")
DEFINITIONS: Final = {
    found[1]: found[0]
    for found in re.finditer(r"CREATE (?:TABLE|INDEX|UNIQUE INDEX) (\w+) [^;]*;", re.sub("--.*", "", SCHEMA))
}
"""The statement that creates each table and index."""


def column_types(table: str) -> dict[str, str]:
    """Return the type of each column of a table, followed by " NOT NULL" if it always has a value."""
    found = re.findall(r"(\w+) (INTEGER|TEXT|BLOB)( NOT NULL| PRIMARY KEY)?", DEFINITIONS[table])
    return {name: f"{kind} NOT NULL" if is_mandatory else kind for name, kind, is_mandatory in found}


def primary_key(table: str) -> list[str]:
    """Return the columns of a table's primary key."""
    ((single, several),) = re.findall(r"(\w+) \w+ PRIMARY KEY|PRIMARY KEY \((.*?)\)", DEFINITIONS[table])
    return str(single or several).split(", ")


def stored_columns(connection: sqlite3.Connection, table: str) -> set[str]:
    """Return the columns that a table has in a store of any format; none if the table does not exist there."""
    return {name for (name,) in connection.execute("SELECT name FROM pragma_table_info(?)", (table,))}


def schema_checksum(connection: sqlite3.Connection, version: int = SCHEMA_VERSION) -> int:
    """Return the CRC-32 of a format's number and of the definitions that SQLite has stored."""
    stored = connection.execute("SELECT name, type, tbl_name, sql FROM sqlite_master ORDER BY name")
    return zlib.crc32(ascii([version, *(row for row in stored if row[0] in DEFINITIONS)]).encode())
