"""Run a bridge: wait for the database, stand by, serve as the owner, and start again after any failure."""

from __future__ import annotations

import logging
import os
import signal
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, wait
from contextlib import ExitStack, closing
from typing import Final

import psycopg

from roamcast.mss_station.backend.bridge import bulk_index, holds, owner, ownership, pruning, schema
from roamcast.mss_station.backend.bridge.database import Connection, Unusable
from roamcast.mss_station.backend.bridge.exporter import Exporter
from roamcast.mss_station.backend.bridge.group_check import GroupCheck
from roamcast.mss_station.backend.bridge.progress import Options, Progress
from roamcast.mss_station.backend.bridge.session import SessionOver
from roamcast.mss_station.backend.bridge.step_down import StandbySide
from roamcast.mss_station.monitoring.server import HttpServer
from roamcast.mss_station.monitoring.systemd import Notifier
from roamcast.transport.version import package_version

STANDBY_POLL_S: Final = 0.25
RECONNECT_S: Final = 0.5
STOP_S: Final = 5.0
"""The wait for an orderly stop. A bridge can end at any point, so it need not wait for a database that hangs."""

_log = logging.getLogger("roamcast.bridge")


def migrate(options: Options) -> None:
    """Create or migrate the schema. Raises Unusable."""
    database = options.database
    try:
        with closing(database.connect("bridge")) as connection:
            ownership.prepare(connection, options.session_pooler)
            GroupCheck(options).check(connection)
            for pause_s in schema.migrate(connection, database, options.credential):
                time.sleep(pause_s)
    except psycopg.Error as error:
        raise Unusable(f"the database cannot be used: {database.explain(error)}") from None
    bulk_index.build(database)


def run(options: Options, http: str | None) -> None:
    """Run until SIGTERM or SIGINT, with a monitoring port at `http`. Raises Unusable, CannotBind."""
    logging.getLogger("psycopg").setLevel(logging.ERROR)  # its records describe connections
    progress = Progress()
    notifier = Notifier(os.environ)
    signals: list[int] = []
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda received, _: signals.append(received))
    with ExitStack() as stack:
        if http is not None:
            stack.enter_context(closing(HttpServer(http, Exporter(options.database, progress).get, "--http")))
        name, schema_name = options.credential.name, options.database.schema
        _log.info("started: bridge %s for the host %s, in the schema %s", package_version(), name, schema_name)
        work = _in_thread(_work, options, progress)
        _in_thread(pruning.run, options, progress)
        _in_thread(bulk_index.run, options, progress)
        holding = _in_thread(holds.run, options, progress)
        while not signals and not wait([work], 0.5).done and not (holding.done() and holding.exception()):
            notifier.report(progress.problem or progress.role)
        notifier.stopping()
        progress.stop.set()
        if not wait([work], STOP_S).done:
            _log.warning("stopped: without an answer from the database")
            os._exit(0)  # the agent's exit handler would wait for its lock
        work.result()
        if holding.done():
            holding.result()
    _log.info("stopped")


def _in_thread(work: Callable[[Options, Progress], None], options: Options, progress: Progress) -> Future[None]:
    result: Future[None] = Future()

    def target() -> None:
        try:
            work(options, progress)
            result.set_result(None)
        except BaseException as error:
            result.set_exception(error)

    threading.Thread(target=target, name="roamcast-bridge", daemon=True).start()
    return result


def _work(options: Options, progress: Progress) -> None:
    group_check = GroupCheck(options)
    while not progress.stop.is_set():
        try:
            _run_session(options, progress, group_check)
        except (psycopg.Error, SessionOver) as error:
            problem = f"no database: {options.database.explain(error)}"
            if problem != progress.problem:
                _log.warning("database_failed: %s; trying again", problem.partition(": ")[2])
            progress.end_session("starting", problem)
            progress.database_errors += 1
            progress.alive_at = time.monotonic()
            progress.stop.wait(RECONNECT_S)


def _migrate_until_stopped(connection: Connection, options: Options, progress: Progress) -> bool:
    """Migrate the schema if it is older, and return False if the bridge was stopped first."""
    for pause_s in schema.migrate(connection, options.database, options.credential):
        progress.problem, progress.alive_at = f"not migrated: {schema.BLOCKED}", time.monotonic()
        if progress.stop.wait(pause_s):
            return False
    return True


def _run_session(options: Options, progress: Progress, group_check: GroupCheck) -> None:
    database = options.database
    with closing(database.connect("bridge")) as connection:
        ownership.prepare(connection, options.session_pooler)
        group_check.check(connection)
        try:
            if not _migrate_until_stopped(connection, options, progress):
                return
        except schema.BridgeIsActive:
            _log.info("migration_deferred: this bridge migrates the schema when it takes over from the earlier release")
        if options.hold_api is not None:
            ownership.announce_holds(connection, database)
        standby = StandbySide(lambda query, values: connection.execute(database.sql(query), values).fetchall(), options)
        while not (standby.may_acquire() and ownership.try_acquire(connection, database)):
            if progress.role != "standby":
                _log.info("standby: another bridge is active")
            progress.role, progress.problem, progress.alive_at = "standby", None, time.monotonic()
            if progress.stop.wait(STANDBY_POLL_S):
                return
        standby.withdraw()
        group_check.check(connection)  # the schema may have changed during the wait
        if not _migrate_until_stopped(connection, options, progress):
            return
        progress.problem, progress.role = "not attached: connecting to a station", "active"
        progress.takeovers += 1
        _log.info("active: this bridge owns the schema %s", database.schema)
        owner.serve(connection, options, progress)
    if not progress.stop.is_set():
        _log.warning("yielded: this bridge reaches no station, and a standby does")
        progress.yields += 1
        progress.end_session("standby", None)
