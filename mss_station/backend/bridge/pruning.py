"""Delete the rows that were finished long ago, and the oldest finished rows beyond the limits.

A message is acknowledged in the transaction that inserts its row, so its key is not needed to recognise a redelivery.
Pruning has a connection of its own, because an application's foreign keys and triggers can delay or refuse it.
"""

from __future__ import annotations

import logging
from typing import Final

import psycopg

from roamcast.mss_station.backend.bridge.capacity import ROW_BYTES
from roamcast.mss_station.backend.bridge.progress import Options, Progress
from roamcast.transport.limits import INT64_MAX

ROWS: Final = 5_000
INTERVAL_S_MAX: Final = 60.0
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
NEWEST_EXCESS: Final = """
SELECT done_at FROM (
    SELECT done_at, count(*) OVER newer AS rows, sum({size}) OVER newer AS size,
        sum(greatest({size}, {least})) OVER newer AS space
    FROM roamcast.{table} WHERE {surplus} WINDOW newer AS (ORDER BY done_at DESC ROWS UNBOUNDED PRECEDING)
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
    sql = options.database.sql
    limits = [
        *((options.inbox_max, options.inbox_bytes_max) if table == "inbox" else (0, 0)),
        options.finished_bytes_max,
    ]
    with options.database.connect("bridge pruning") as connection:

        def delete(condition: str, value: object) -> None:
            due = f"SELECT id FROM roamcast.{table} WHERE {condition} ORDER BY done_at LIMIT {ROWS}"
            statement = sql(f"DELETE FROM roamcast.{table} WHERE id = ANY (ARRAY({due} FOR UPDATE SKIP LOCKED))")
            while connection.execute(statement, [value]).rowcount == ROWS and not progress.stop.is_set():
                pass

        count, last = ROWS, -INT64_MAX
        while table == "outbox" and count == ROWS and not progress.stop.is_set():
            [(count, last)] = connection.execute(sql(PRUNE_OUTCOMES), [last, options.keep_unclaimed_s])
        delete(f"{FINISHED[table]} AND done_at <= now() - make_interval(secs => %s)", options.keep_s)
        if any(limits):
            query = NEWEST_EXCESS.format(table=table, size=SIZES[table], least=ROW_BYTES_MIN, surplus=SURPLUS[table])
            for (newest,) in connection.execute(sql(query), limits, binary=True).fetchall():
                delete(f"{SURPLUS[table]} AND done_at <= %s", newest)
