"""The table of runs (middleware/model/timeline.py), to which rows are only appended."""

from __future__ import annotations

from collections.abc import Sequence

from roamcast.middleware.model.timeline import Run
from roamcast.mss_station.store.locks import Connection
from roamcast.mss_station.store.tables import RUN


def write_runs(connection: Connection, runs: Sequence[Run]) -> None:
    """Append runs, inside the caller's transaction. Raises sqlite3.Error."""
    (count,) = connection.execute("SELECT count(*) FROM run").fetchone()
    RUN.insert(connection, [(i, run.slot, run.id, run.after, run.position) for i, run in enumerate(runs, count)])


def load_runs(connection: Connection) -> list[Run]:
    """Return all runs, oldest first. Raises sqlite3.Error, or ValueError if they are corrupt."""
    return [Run(*values) for _, *values in RUN.all(connection)]
