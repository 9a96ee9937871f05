"""The backend's side of teams.sql: ``python worker.py``. Run any number, and kill them at any moment."""

import logging
import os
import threading
import time
from typing import Any

import psycopg

from roamcast.mss_station.backend.bridge import InboxRow, Worker

PAUSE_S = 0.25


def handle(db: psycopg.Connection[Any], row: InboxRow) -> None:
    """Handle one inbox row. The stations vouch for its sender, so a device can ask only for itself."""
    if row.kind == "message" and row.headers.get("teams") == "request":
        db.execute("SELECT teams.request_snapshot(%s)", [row.sender])
    elif row.kind in ("state_lost", "discontinuity"):  # requests may be lost, or the database was restored
        db.execute("SELECT teams.request_snapshot(host) FROM teams.devices")


def repair(url: str) -> None:
    """Send probes and snapshots to the devices that are behind."""
    while True:
        try:
            with psycopg.connect(url, autocommit=True, connect_timeout=5) as db:
                while True:
                    if db.execute("SELECT teams.repair()").fetchone() == (False,):
                        time.sleep(PAUSE_S)
        except psycopg.Error as error:
            logging.warning("the repair has failed, and will be tried again: %s", error)
            time.sleep(1)


if __name__ == "__main__":
    logging.basicConfig()
    database = os.environ["ROAMCAST_DATABASE"]
    threading.Thread(target=repair, args=[database], daemon=True).start()
    Worker(database, handle, fair=True).run()
