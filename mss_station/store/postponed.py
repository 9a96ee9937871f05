"""The tables of what waits for the peers' configuration: unexplained subscriptions and drafts of topics."""

from __future__ import annotations

from collections.abc import Sequence

from roamcast.middleware.model.writes import DropUnexplained, DurableState, PutTopicDrafts, PutUnexplained
from roamcast.mss_station.store.locks import Connection
from roamcast.mss_station.store.tables import TOPIC_DRAFT, UNEXPLAINED

PostponedWrite = PutUnexplained | DropUnexplained | PutTopicDrafts


def write_postponed(connection: Connection, writes: Sequence[PostponedWrite]) -> None:
    """Execute the writes in order, inside the caller's transaction. Raises sqlite3.Error."""
    for write in writes:
        match write:
            case PutUnexplained(key):
                UNEXPLAINED.put(connection, [key])
            case DropUnexplained(key):
                UNEXPLAINED.delete(connection, UNEXPLAINED.by_key, [key])
            case PutTopicDrafts(entries):
                TOPIC_DRAFT.clear(connection)
                TOPIC_DRAFT.insert(connection, entries)


def load_postponed(connection: Connection, state: DurableState) -> None:
    """Load both tables into `state`. Raises sqlite3.Error, or ValueError if they are corrupt."""
    state.unexplained = set(UNEXPLAINED.all(connection))
    state.topic_drafts = dict(TOPIC_DRAFT.all(connection))
