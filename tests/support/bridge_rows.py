"""Fill a bridge's inbox without a bridge, for measuring and testing `claim`."""

from __future__ import annotations

from typing import Any

import psycopg

from roamcast.mss_station.backend.bridge import schema

SENDERS = {"most from one sender": "CASE WHEN n > {rows} - 500 THEN 'p' || n % 100 ELSE 'big' END"}
SENDERS["each from another sender"] = "CASE WHEN n = 1 THEN 'big' ELSE 'p' || n END"
"""Mixes of senders. The oldest row is always that of `big`."""


def create_schema(db: psycopg.Connection[Any]) -> None:
    """Create the tables and functions."""
    db.execute("CREATE SCHEMA roamcast")
    db.execute(schema.migration(0))


def fill(db: psycopg.Connection[Any], rows: int, senders: str) -> None:
    """Add waiting rows to an empty inbox. `senders` is the SQL for the sender of row `n`, as in `SENDERS`."""
    db.execute(
        f"INSERT INTO roamcast.inbox (key, kind, sender, body) SELECT n, 'message', {senders.format(rows=rows)}, "
        f"'body' FROM generate_series(1, {rows}) AS n"
    )
    db.execute("INSERT INTO roamcast.heads SELECT min(id), sender FROM roamcast.inbox GROUP BY sender")
