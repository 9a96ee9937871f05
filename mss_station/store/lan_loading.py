"""Loading of the whole replicated configuration, which has several entries for each host.

Most history lines repeat the current entry of their key. SQLite compares the two rows, so that the common columns are
read and summed once. The checksums of both rows are verified.
"""

from __future__ import annotations

import json
import sqlite3
from functools import lru_cache
from json.encoder import encode_basestring_ascii as quoted
from typing import Any, Final
from zlib import crc32

from roamcast.middleware.model.config_records import Entry, LanImage, Version, has_seen
from roamcast.mss_station.store.checksums import corrupt
from roamcast.mss_station.store.lan import ENTRY_NAMES, NEWEST_FIRST, load_incomplete, select_history, version_of

_NAMES: Final = ENTRY_NAMES.split(", ")
_LINE_REPEATS_ENTRY: Final = " AND ".join(
    [*(f"h.{name} IS e.{name}" for name in _NAMES), "coalesce(lost_time, lost_count, lost_node, lost_boot) IS NULL"]
)
ENTRIES: Final = (
    f"SELECT {', '.join(f'e.{name}' for name in _NAMES)}, e.checksum, h.wall, h.checksum"
    f" FROM lan_entry e LEFT JOIN lan_history h ON {_LINE_REPEATS_ENTRY} ORDER BY e.key"
)
OTHER_LINES: Final = (
    "h WHERE coalesce((SELECT h.time >= coalesce(e.after_time, 0)"
    f" AND NOT ({_LINE_REPEATS_ENTRY}) FROM lan_entry e WHERE e.key = h.key),"
    " (time, count, node, boot) ="
    f" (SELECT time, count, node, boot FROM lan_history WHERE key = h.key {NEWEST_FIRST} LIMIT 1),"
    " 1)"
)
"""The lines that `ENTRIES` lacks: those since the version that the entry replaced, or the newest of a key without an
entry. A line that cannot be found by its own key is selected too, so that its checksum is verified."""


def load_lan(connection: sqlite3.Connection) -> LanImage:
    """Load the entries, and the part of the history that `LanImage.forget` keeps in memory.

    Raises:
        sqlite3.Error, ValueError: The tables are corrupt.
    """
    image = LanImage(incomplete=load_incomplete(connection))
    (image.alive,) = connection.execute("SELECT alive FROM self").fetchone()
    _load_entries(connection, image)
    for line in select_history(connection, OTHER_LINES):
        current = image.entries.get(line.entry.key)
        if current is None or not has_seen(current, line.entry.version):
            image.apply(line)
            image.forget(line.entry.key)
    return image


def _load_entries(connection: sqlite3.Connection, image: LanImage) -> None:
    """Load the entries with the lines that repeat them. Entries share equal versions and sets of holders.

    The text that `with_checksum` sums is put together here, because a JSON encoder takes several times as long.
    """
    read_version = lru_cache(maxsize=None, typed=True)(_version_and_text)
    read_holders = lru_cache(maxsize=None)(lambda text: frozenset(json.loads(text)))
    for row in connection.execute(ENTRIES):
        key, value = row[0], row[5]
        signature, holders, checksum, wall, line_checksum = row[10:]
        try:
            version, version_text = read_version(*row[1:5])
            after, after_text = read_version(*row[6:10])
            value_text = "null" if value is None else f'["{value.hex()}"]'
            text = (
                f'[{quoted(key)}, {version_text}, {value_text}, {after_text}, ["{signature.hex()}"], {quoted(holders)}'
            )
        except (AttributeError, TypeError):  # a column has the wrong type
            raise corrupt("lan_entry", key) from None
        common = crc32(text.encode())
        if version is None or crc32(b"]", common) != checksum:
            raise corrupt("lan_entry", key)
        image.entries[key] = Entry(key, version, value, after, signature, read_holders(holders))
        if wall is not None or line_checksum is not None:
            if crc32(b", %r, null, null, null, null]" % wall, common) != line_checksum:
                raise corrupt("lan_history", key)
            if after is None or after < version:
                image.learned[key] = version.time if wall == version.time else wall  # one integer in place of two


def _version_and_text(*columns: Any) -> tuple[Version | None, str]:
    """Decode the columns of a version, and return their part of the checksum's text too."""
    time, count, node, boot = columns
    text = json.dumps(columns)[1:-1] if time is None else f"{time!r}, {count!r}, {quoted(node)}, {boot!r}"
    return version_of(columns), text
