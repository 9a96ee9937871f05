"""The index that tells the outbox's bulk rows from its ordinary ones. Without it, a bridge sends both kinds alike.

A migration must not stop the writers of a large outbox, so no revision creates the index. It is built concurrently
afterwards, by `--migrate` or by the active bridge.
"""

from __future__ import annotations

import logging
from typing import Final

import psycopg

from roamcast.mss_station.backend.bridge.database import Database
from roamcast.mss_station.backend.bridge.ownership import lock_key
from roamcast.mss_station.backend.bridge.progress import Options, Progress

KIND: Final = "(CASE reason WHEN 'bulk' THEN 1 ELSE 0 END)"
"""The mark is in `reason`, because a new column would break prepared statements. Sending clears it."""
ORDINARY: Final = f"state || '' = 'new' AND {KIND} = 0"
BULK: Final = f"state || '' = 'new' AND {KIND} = 1"
"""Conditions that can use only this index; see functions.sql."""
DEFINITION: Final = f"outbox_new_by_kind ON roamcast.outbox ({KIND}, (id + 0)) WHERE state || '' = 'new'"
IS_VALID: Final = "SELECT 1 FROM pg_index WHERE indexrelid = to_regclass('roamcast.outbox_new_by_kind') AND indisvalid"
LOCK_CLASS: Final = 0x524D4349
WAIT_S: Final = 10
"""The wait for transactions that are older than the build. Writers do not queue behind it."""
CHECK_S: Final = 0.5
RETRY_S: Final = 300.0

_log = logging.getLogger("roamcast.bridge")


def run(options: Options, progress: Progress) -> None:
    """Build the index whenever the active bridge lacks it, until the bridge stops."""
    pause_s = CHECK_S
    while not progress.stop.wait(pause_s):
        pause_s = CHECK_S
        if progress.lacks_bulk_index:
            progress.lacks_bulk_index = False
            pause_s = CHECK_S if build(options.database) else RETRY_S


def build(database: Database) -> bool:
    """Build the index, unless it exists or another process is building it. Log a failure, and return False for it."""
    try:
        with database.connect("bridge index") as connection:
            key = [LOCK_CLASS, lock_key(database)[1]]
            [(is_free,)] = connection.execute("SELECT pg_try_advisory_lock(%s::int, %s::int)", key)
            if is_free and not connection.execute(database.sql(IS_VALID)).rowcount:
                connection.execute(f"SET statement_timeout = 0; SET lock_timeout = '{WAIT_S}s'")
                # A build that has failed leaves an invalid index.
                connection.execute(database.sql("DROP INDEX CONCURRENTLY IF EXISTS roamcast.outbox_new_by_kind"))
                connection.execute(database.sql(f"CREATE INDEX CONCURRENTLY {DEFINITION}"))
                _log.info("indexed: other rows can now overtake bulk rows")
    except psycopg.Error as error:
        remedy = "run --migrate as the owner of the tables, while no long transaction or dump is open"
        _log.warning("not_indexed: bulk rows are sent as ordinary ones: %s; %s", database.explain(error), remedy)
        return False
    return True
