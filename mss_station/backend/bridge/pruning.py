"""Delete the rows that were finished long ago, and the oldest finished rows beyond the inbox's limits.

A message is acknowledged in the transaction that inserts its row, so its key is not needed to recognise a redelivery.
Pruning has a connection of its own, because an application's foreign keys and triggers can delay or refuse it.
"""

from __future__ import annotations

import logging
from typing import Final

import psycopg

from roamcast.mss_station.backend.bridge.capacity import ROW_BYTES
from roamcast.mss_station.backend.bridge.progress import Options, Progress

ROWS: Final = 5_000
INTERVAL_S_MAX: Final = 60.0
FINISHED: Final = {"inbox": "state IN ('done', 'expired')", "outbox": "state NOT IN ('new', 'pending')"}
NEWEST_EXCESS: Final = f"""
SELECT done_at FROM (
    SELECT done_at, count(*) OVER newer AS rows, sum({ROW_BYTES}) OVER newer AS size
    FROM roamcast.inbox WHERE {FINISHED["inbox"]} WINDOW newer AS (ORDER BY done_at DESC ROWS UNBOUNDED PRECEDING)
) AS finished WHERE rows > nullif(%s::numeric, 0) OR size > nullif(%s::numeric, 0) ORDER BY done_at DESC LIMIT 1
"""

_log = logging.getLogger("roamcast.bridge")


def run(options: Options, progress: Progress) -> None:
    """Prune from time to time while the bridge is active, until it stops."""
    while not progress.stop.wait(min(INTERVAL_S_MAX, max(1.0, options.keep_s / 2))):
        for table in FINISHED if progress.role == "active" else ():
            try:
                prune(table, options, progress)
            except psycopg.Error as error:
                _log.warning("not_pruned: the %s keeps its old rows: %s", table, options.database.explain(error))


def prune(table: str, options: Options, progress: Progress) -> None:
    """Delete the rows of `inbox` or `outbox` that are due. Raises psycopg.Error."""
    delete = options.database.sql(
        f"DELETE FROM roamcast.{table} WHERE id = ANY (ARRAY(SELECT id FROM roamcast.{table} WHERE {FINISHED[table]} "
        f"AND done_at <= greatest(now() - make_interval(secs => %s), %s::timestamptz) "
        f"ORDER BY done_at LIMIT {ROWS} FOR UPDATE SKIP LOCKED))"
    )
    with options.database.connect("bridge pruning") as connection:
        limits, excess = [options.inbox_max, options.inbox_bytes_max], None
        if table == "inbox" and any(limits):
            (excess,) = connection.execute(options.database.sql(NEWEST_EXCESS), limits, binary=True).fetchone() or (
                None,
            )
        while connection.execute(delete, [options.keep_s, excess]).rowcount == ROWS and not progress.stop.is_set():
            pass
