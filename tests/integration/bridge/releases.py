"""Load the schema that a release has made, and migrate it."""

from __future__ import annotations

import tarfile
from pathlib import Path
from types import SimpleNamespace

import psycopg

from roamcast.mss_station.backend.bridge import schema
from roamcast.mss_station.backend.bridge.database import Database

RECORDED = Path(__file__).parents[2] / "compat" / "recorded"
HOST = SimpleNamespace(group="g", name="h")


def load(url, release):
    """Load the tables and functions that a release has made, without its messages."""
    with tarfile.open(RECORDED / release / "bridge.tar.xz") as archive, psycopg.connect(url) as db:
        db.execute(archive.extractfile("database.sql").read())
        db.execute("TRUNCATE roamcast.inbox, roamcast.heads, roamcast.outbox")
        db.execute("UPDATE roamcast.bridge SET group_name = 'g', host = 'h'")


def revision(url):
    with Database(url).connect("test") as connection:
        return schema.stored_revision(connection, Database(url), HOST)


def migrate(url):
    with Database(url).connect("test") as connection:
        assert next(schema.migrate(connection, Database(url), HOST), None) is None, "the migration had to wait"
