"""Delete the rows that were finished long ago, and the oldest finished rows beyond the limits.

A message is acknowledged in the transaction that inserts its row, so its key is not needed to recognise a redelivery.
Pruning has a connection of its own, because an application's foreign keys and triggers can delay or refuse it.

Rows that wait for their outcome, or for its claim, can stay for weeks among the old rows of the outbox. Only a *full
pass* reads them, and the more there are, the rarer it is. The passes in between begin where the last one has ended.
"""

from __future__ import annotations

import logging
import time
from dataclasses import dataclass
from datetime import datetime
from typing import Final

import psycopg

from roamcast.mss_station.backend.bridge.capacity import ROW_BYTES
from roamcast.mss_station.backend.bridge.database import Connection
from roamcast.mss_station.backend.bridge.progress import Options, Progress
from roamcast.transport.limits import INT64_MAX

ROWS: Final = 5_000
INTERVAL_S_MAX: Final = 60.0
PAUSE_S_PER_OUTCOME: Final = 0.001
FULL_PASS_S_MAX: Final = 3_600.0
"""The pause between two full passes, for each outcome that is kept and at most."""
SETTLED: Final = "(NOT confirm OR (SELECT true FROM roamcast.outcomes WHERE id = outbox.id) IS NULL)"
"""Whether an outbox row waits neither for its outcome, nor for a worker to claim that."""
FINISHED: Final = {"inbox": "state IN ('done', 'expired')", "outbox": f"state NOT IN ('new', 'pending') AND {SETTLED}"}
SURPLUS: Final = FINISHED | {
    "outbox": f"state IN ('stored', 'refused', 'expired') AND done_at IS NOT NULL AND {SETTLED}"
}
"""The rows that a limit may delete early. A flood must not displace those that an operator has yet to look at."""
SIZES: Final = {"inbox": ROW_BYTES, "outbox": "octet_length(body) + coalesce(pg_column_size(headers), 0)"}
ROW_BYTES_MIN: Final = 1 << 10
"""The least that a row counts against `--finished-bytes-max`, which thereby limits small rows too."""
DELETE: Final = f"""
WITH deleted AS (
    DELETE FROM roamcast.{{table}} WHERE id = ANY (ARRAY(
        SELECT id FROM roamcast.{{table}}
        WHERE {{condition}} AND done_at BETWEEN coalesce(%s::timestamptz, '-infinity') AND %s
        ORDER BY done_at LIMIT {ROWS} FOR UPDATE SKIP LOCKED))
    RETURNING done_at)
SELECT count(*), max(done_at) FILTER (WHERE isfinite(done_at)) FROM deleted
"""
NEWEST_EXCESS: Final = """
SELECT done_at FROM (
    SELECT done_at, count(*) OVER newer AS rows, sum({size}) OVER newer AS size,
        sum(greatest({size}, {least})) OVER newer AS space
    FROM roamcast.{table} WHERE {surplus} AND done_at > %s
    WINDOW newer AS (ORDER BY done_at DESC ROWS UNBOUNDED PRECEDING)
) AS finished WHERE rows > nullif(%s::numeric, 0) OR size > nullif(%s::numeric, 0) OR space > nullif(%s::numeric, 0)
ORDER BY done_at DESC LIMIT 1
"""
PRUNE_OUTCOMES: Final = f"""
WITH deleted AS (
    DELETE FROM roamcast.outcomes WHERE id = ANY (ARRAY(
        SELECT id FROM roamcast.outcomes
        WHERE id > %s AND (
            state = 'done' OR state = 'waiting' AND due_at <= now() - make_interval(secs => %s)
            OR (SELECT confirm FROM roamcast.outbox WHERE id = outcomes.id) IS NOT TRUE)
        ORDER BY id LIMIT {ROWS} FOR UPDATE SKIP LOCKED))
    RETURNING id)
SELECT count(*), max(id) FROM deleted
"""

_log = logging.getLogger("roamcast.bridge")


@dataclass
class Bookmark:
    """The progress of a table's pruning. Every pass over the inbox is a full one."""

    cutoff: datetime | None = None
    """The last pass has deleted the rows that were finished before this time, as far as it could."""
    full_pass_at: float = 0.0
    """The monotonic time from which the next pass is a full one."""


def run(options: Options, progress: Progress) -> None:
    """Prune from time to time while the bridge is active, until it stops."""
    bookmarks = {table: Bookmark() for table in FINISHED}
    while not progress.stop.wait(min(INTERVAL_S_MAX, max(1.0, options.keep_s / 2))):
        for table in FINISHED if progress.role == "active" else ():
            try:
                prune(table, options, progress, bookmarks[table])
            except psycopg.Error as error:
                _log.warning("not_pruned: the %s keeps its old rows: %s", table, options.database.explain(error))


def prune(table: str, options: Options, progress: Progress, bookmark: Bookmark | None = None) -> None:
    """Delete the rows of `inbox` or `outbox` that are due, and advance the bookmark. Raises psycopg.Error."""
    sql, bookmark = options.database.sql, bookmark or Bookmark()
    limits = [
        *((options.inbox_max, options.inbox_bytes_max) if table == "inbox" else (0, 0)),
        options.finished_bytes_max,
    ]
    is_full = time.monotonic() >= bookmark.full_pass_at
    since = None if is_full else bookmark.cutoff
    with options.database.connect("bridge pruning") as connection:

        def delete(condition: str, until: datetime) -> None:
            statement, count, last = sql(DELETE.format(table=table, condition=condition)), ROWS, since
            while count == ROWS and not progress.stop.is_set():
                [(count, last)] = connection.execute(statement, [last, until], binary=True)

        if table == "outbox" and is_full:
            kept = _prune_outcomes(connection, options, progress)
            bookmark.full_pass_at = time.monotonic() + min(kept * PAUSE_S_PER_OUTCOME, FULL_PASS_S_MAX)
        [(cutoff,)] = connection.execute("SELECT now() - make_interval(secs => %s)", [options.keep_s], binary=True)
        delete(FINISHED[table], cutoff)
        bookmark.cutoff = cutoff
        if any(limits):
            query = NEWEST_EXCESS.format(table=table, size=SIZES[table], least=ROW_BYTES_MIN, surplus=SURPLUS[table])
            for (newest,) in connection.execute(sql(query), [cutoff, *limits], binary=True).fetchall():
                delete(SURPLUS[table], newest)


def _prune_outcomes(connection: Connection, options: Options, progress: Progress) -> int:
    """Delete the outcomes that were claimed, have waited too long or have no outbox row. Return how many are left."""
    sql, count, last = options.database.sql, ROWS, -INT64_MAX
    while count == ROWS and not progress.stop.is_set():
        [(count, last)] = connection.execute(sql(PRUNE_OUTCOMES), [last, options.keep_unclaimed_s])
    [(kept,)] = connection.execute(sql("SELECT count(*) FROM roamcast.outcomes"))
    return int(kept)
