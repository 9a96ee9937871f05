"""Loading of the whole replicated configuration, which has several entries for each host.

Most history lines repeat the current entry of their key. SQLite compares the two rows, so that the common columns are
read once. The checksums of both rows are verified.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from contextlib import closing, suppress
from functools import cache
from itertools import pairwise, starmap
from operator import lt
from typing import Any, Final

from roamcast.middleware.model.config_records import Entry, LanImage, has_seen
from roamcast.mss_station.store.checksums import Corrupt, Values
from roamcast.mss_station.store.lan import load_incomplete, select_history, version_of
from roamcast.mss_station.store.locks import Connection
from roamcast.mss_station.store.own_row import load_own
from roamcast.mss_station.store.tables import LAN_ENTRY, LAN_HISTORY

_NAMES: Final = LAN_ENTRY.columns
_LINE_REPEATS_ENTRY: Final = " AND ".join(
    [*(f"h.{name} IS e.{name}" for name in _NAMES), "coalesce(lost_time, lost_count, lost_node, lost_boot) IS NULL"]
)
ENTRIES: Final = (
    f"SELECT {', '.join(f'e.{name}' for name in _NAMES)}, e.checksum, h.wall, h.checksum"
    f" FROM lan_entry e LEFT JOIN lan_history h ON {_LINE_REPEATS_ENTRY} ORDER BY e.key"
)
_IS_STORED_LAST: Final = (
    "(+h.time, +h.count, +h.node, +h.boot) IS (SELECT time, count, node, boot FROM lan_history WHERE key = h.key"
    " ORDER BY time DESC, count DESC, node DESC, boot DESC LIMIT 1)"
)
OTHER_LINES: Final = (
    f"h WHERE coalesce((SELECT CASE WHEN {_LINE_REPEATS_ENTRY} THEN 0"
    f" ELSE h.time >= coalesce(e.after_time, 0) OR {_IS_STORED_LAST} END FROM lan_entry e WHERE e.key = h.key),"
    f" {_IS_STORED_LAST} OR NOT EXISTS (SELECT 1 FROM lan_history WHERE key = h.key AND +key = h.key"
    " AND (+time, count, node, boot < 0, boot) > (h.time, h.count, h.node, h.boot < 0, h.boot)))"
)
"""The lines that `ENTRIES` lacks: those since the version that the entry replaced, or the newest of a key without an
entry. A damaged line can be out of order and mislead a search. `+` makes SQLite compare each row that it finds, so that
such a line is selected too, and its checksum is verified. So is the line in a key's last place, because damage can make
the newest line look old."""
OTHER_VERSIONS: Final = (
    "SELECT key, time, count, node, boot FROM lan_history h"
    f" WHERE NOT EXISTS (SELECT 1 FROM lan_entry e WHERE {_LINE_REPEATS_ENTRY}) ORDER BY key, time, count, node, boot"
)


def load_lan(connection: Connection) -> LanImage:
    """Load the entries, and the part of the history that `LanImage.forget` keeps in memory.

    Raises:
        sqlite3.Error, ValueError: The tables are corrupt.
    """
    LAN_ENTRY.check_count(connection)
    LAN_HISTORY.check_count(connection)
    _check_order(connection)
    image = LanImage(incomplete=load_incomplete(connection), alive=load_own(connection).alive)
    _load_entries(connection, image)
    for line in select_history(connection, OTHER_LINES):
        current = image.entries.get(line.entry.key)
        if current is None or not has_seen(current, line.entry.version):
            image.apply(line)
            image.forget(line.entry.key)
    return image


def _check_order(connection: Connection) -> None:
    """Raise Corrupt if a line is out of order, as a needed one usually is when damage has made it look old."""
    with closing(connection.execute(OTHER_VERSIONS)) as versions, suppress(TypeError):
        if all(starmap(lt, pairwise(versions))):
            return
    raise Corrupt("the rows of lan_history are out of order")


def _load_entries(connection: Connection, image: LanImage) -> None:
    """Load the entries with the lines that repeat them. Entries share equal versions and sets of holders."""
    read_version: Callable[[Values], Any] = cache(version_of)
    read_holders = cache(lambda text: frozenset(json.loads(text)))
    for found in LAN_ENTRY.pages(connection, ENTRIES):
        lines = []
        for row in found:
            key, version, after = row[0], read_version(row[1:5]), read_version(row[6:10])
            signature, holders, _, wall, line_checksum = row[10:]
            image.entries[key] = Entry(key, version, row[5], after, signature, read_holders(holders))
            if wall is not None or line_checksum is not None:
                lines.append((*row[: LAN_ENTRY.width], wall, None, None, None, None, line_checksum))
                if after is None or after < version:
                    image.learned[key] = version.time if wall == version.time else wall  # one integer in place of two
        LAN_HISTORY.verify(connection, lines)
