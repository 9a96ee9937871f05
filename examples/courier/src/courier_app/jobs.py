"""Jobs and their durable list. The phone and the dispatcher each keep one."""

from __future__ import annotations

import json
import sqlite3
import uuid
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from roamcast.mh_agent import MessageKey

DISPATCHER: Final = "dispatcher"
"""The dispatcher's host name."""
NEXT_STATES: Final = {"new": ("accepted", "declined"), "accepted": ("delivered",), "declined": (), "delivered": ()}
"""The replies that a courier can give to a job in each state."""


@dataclass(frozen=True)
class Job:
    """A job, identified by the key of the message that assigned it."""

    key: MessageKey
    courier: str
    text: str
    state: str
    note: str
    reply: MessageKey | None
    """The key of the newest reply."""


class JobStore:
    """Jobs in SQLite. A change is durable when its call returns."""

    def __init__(self, file: Path) -> None:
        self._db = sqlite3.connect(file, isolation_level=None)
        self._db.execute("PRAGMA synchronous = EXTRA")
        self._db.execute("CREATE TABLE IF NOT EXISTS jobs (key TEXT PRIMARY KEY, courier, text, state, note, reply)")
        self._db.execute("CREATE TABLE IF NOT EXISTS offers (key TEXT PRIMARY KEY, expires REAL)")
        self._db.execute("CREATE TABLE IF NOT EXISTS unsent (key TEXT PRIMARY KEY, action)")

    def add(self, key: MessageKey, courier: str, text: str) -> None:
        """Save a new job. A known key changes nothing, so a redelivered job does not appear twice."""
        row = (json.dumps(key), courier, text)
        self._db.execute("INSERT OR IGNORE INTO jobs VALUES (?, ?, ?, 'new', '', 'null')", row)

    def expire_at(self, key: MessageKey, moment: float) -> None:
        """Save the Unix time at which a job's offer ends."""
        self._db.execute("INSERT OR REPLACE INTO offers VALUES (?, ?)", (json.dumps(key), moment))

    def expired(self, now: float) -> set[MessageKey]:
        """Return the keys of the jobs whose offers have ended."""
        return {_key(key) for (key,) in self._db.execute("SELECT key FROM offers WHERE expires < ?", (now,))}

    def answer(self, key: MessageKey, courier: str, state: str, note: str, reply: MessageKey | None) -> None:
        """Save a reply, if the job exists and belongs to `courier`."""
        row = (state, note, json.dumps(reply), json.dumps(key), courier)
        self._db.execute("UPDATE jobs SET state = ?, note = ?, reply = ? WHERE key = ? AND courier = ?", row)

    def all(self) -> list[Job]:
        """Return the jobs, newest first."""
        rows = self._db.execute("SELECT * FROM jobs ORDER BY rowid DESC")
        return [
            Job(_key(key), courier, text, state, note, None if reply == "null" else _key(reply))
            for key, courier, text, state, note, reply in rows
        ]

    def add_unsent(self, action: tuple[object, ...]) -> str:
        """Save a user's action, and return its new idempotency key."""
        key = str(uuid.uuid4())
        self._db.execute("INSERT INTO unsent VALUES (?, ?)", (key, json.dumps(action)))
        return key

    def unsent(self) -> list[tuple[str, list[object]]]:
        """Return the saved actions with their keys, oldest first."""
        return [(key, json.loads(action)) for key, action in self._db.execute("SELECT * FROM unsent ORDER BY rowid")]

    def remove_unsent(self, key: str) -> None:
        """Forget an action that is finished."""
        self._db.execute("DELETE FROM unsent WHERE key = ?", (key,))

    def close(self) -> None:
        """Close the database."""
        self._db.close()


def _key(text: str) -> MessageKey:
    sender, incarnation, number = json.loads(text)
    return sender, incarnation, number
