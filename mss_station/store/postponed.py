"""The tables of what waits for the peers' configuration: unexplained subscriptions and drafts of topics."""

from __future__ import annotations

import sqlite3
from collections.abc import Sequence

from roamcast.middleware.model.writes import DropUnexplained, DurableState, PutTopicDrafts, PutUnexplained
from roamcast.mss_station.store.checksums import select_verified, with_checksum

PostponedWrite = PutUnexplained | DropUnexplained | PutTopicDrafts


def write_postponed(connection: sqlite3.Connection, writes: Sequence[PostponedWrite]) -> None:
    """Execute the writes in order, inside the caller's transaction. Raises sqlite3.Error."""
    for write in writes:
        match write:
            case PutUnexplained(key):
                connection.execute("INSERT OR REPLACE INTO unexplained VALUES (?,?,?,?)", with_checksum(*key))
            case DropUnexplained(key):
                connection.execute("DELETE FROM unexplained WHERE host = ? AND topic = ? AND source = ?", key)
            case PutTopicDrafts(entries):
                connection.execute("DELETE FROM topic_draft")
                connection.executemany("INSERT INTO topic_draft VALUES (?,?,?)", [with_checksum(*e) for e in entries])


def load_postponed(connection: sqlite3.Connection, state: DurableState) -> None:
    """Load both tables into `state`. Raises sqlite3.Error, or ValueError if they are corrupt."""
    state.unexplained = set(select_verified(connection, "unexplained", "host, topic, source"))
    state.topic_drafts = dict(select_verified(connection, "topic_draft", "key, value", "ORDER BY key"))
