"""The other end of an app that a test kills: a real bridge, and a worker that books every message in PostgreSQL.

The ledger has no unique constraint, so a message that the app sends twice is booked twice.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import NamedTuple

import psycopg

from roamcast.mss_station.backend.bridge import InboxRow, Worker, send
from tests.support.bridges import BridgeProcess
from tests.support.waiting import until


class Entry(NamedTuple):
    text: str
    answers: str | None
    """The text of the backend's message that this one replies to."""


class Ledger:
    def __init__(self, db: psycopg.Connection) -> None:
        self._db = db

    def send(self, host: str, *texts: str) -> None:
        """Send messages through the bridge, and wait until a station has stored them."""
        for text in texts:
            send(self._db, text, to=host)
        unfinished = "SELECT 1 FROM roamcast.outbox WHERE state IS DISTINCT FROM 'stored'"
        until(lambda: not self._db.execute(unfinished).fetchall(), "the backend's messages are stored")

    def entries(self, host: str) -> list[Entry]:
        """Return what was booked for a host so far, in order."""
        query = """SELECT ledger.text, roamcast.utf8(request.body) FROM ledger
            LEFT JOIN roamcast.outbox request ON request.key = ledger.in_reply_to
            WHERE ledger.sender = %s ORDER BY ledger.id"""
        return [Entry(*row) for row in self._db.execute(query, [host])]

    def entries_through(self, host: str, last: str) -> list[Entry]:
        """Wait for the host's message `last`, and return its entries. No earlier message can arrive after that one."""
        until(lambda: any(entry.text == last for entry in self.entries(host)), f"{last!r} is booked")
        return self.entries(host)


def _book(db: psycopg.Connection, row: InboxRow) -> None:
    if row.kind == "message":
        insert = "INSERT INTO ledger (sender, text, in_reply_to) VALUES (%s, %s, %s)"
        db.execute(insert, [row.sender, row.text, row.in_reply_to])


@contextmanager
def open_ledger(credential: Path, url: str, home: Path) -> Iterator[Ledger]:
    """Run a backend as the host of `credential`, on the empty database at `url`. Its log is written to `home`."""
    with (
        closing(BridgeProcess(credential, url, log=home / "bridge.log")) as bridge,
        psycopg.connect(url, autocommit=True) as db,
    ):
        db.execute("CREATE TABLE ledger (id serial, sender text, text text, in_reply_to text)")
        bridge.wait_role("active")
        worker = Worker(url, _book)
        thread = threading.Thread(target=worker.run, daemon=True)
        thread.start()
        try:
            yield Ledger(db)
        finally:
            worker.stop()
            thread.join()
