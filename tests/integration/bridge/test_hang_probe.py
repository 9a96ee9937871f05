"""A connection tells a slow statement from a server that hangs."""

from __future__ import annotations

import os
import signal
import sys
import threading
import time
from contextlib import closing

import psycopg
import pytest

from roamcast.mss_station.backend.bridge import hang_probe, watchdog
from roamcast.mss_station.backend.bridge.database import Database
from roamcast.mss_station.testing.fault_proxy import FaultInjector
from tests.support.waiting import until


@pytest.fixture
def db(database, monkeypatch):
    with closing(Database(database).connect("test")) as connection:
        monkeypatch.setattr(watchdog, "SILENCE_S", 1.5)
        yield connection


@pytest.mark.long("1")
@pytest.mark.parametrize("connections_max", [-1, 1])
def test_a_slow_statement_ends_normally_even_if_no_connection_is_left(db, connections_max):
    db.execute(f"ALTER DATABASE {db.info.dbname} CONNECTION LIMIT {connections_max}")
    assert db.execute("SELECT 7 FROM pg_sleep(2.5)").fetchall() == [(7,)]


def test_a_session_that_never_gets_its_statement_is_given_up(db, database):
    pid = db.info.backend_pid
    with psycopg.connect(database, autocommit=True) as other:
        until(lambda: not other.execute(hang_probe.IS_WORKING, [pid]).rowcount, "the session is idle")
    os.kill(pid, signal.SIGSTOP)
    try:
        with pytest.raises(psycopg.OperationalError, match="has not answered"), db.transaction():
            db.execute("SELECT 1")
    finally:
        os.kill(pid, signal.SIGCONT)
    assert db.closed


@pytest.mark.long
def test_a_caller_that_is_slow_within_a_stream_a_copy_or_a_pipeline_keeps_its_connection(db):
    with db.transaction():
        db.execute("CREATE TABLE numbers (n int)")
        for _ in db.cursor().stream("INSERT INTO numbers VALUES (1) RETURNING n"):
            time.sleep(3)
        with db.cursor().copy("COPY numbers FROM STDIN") as copy:
            time.sleep(3)
            copy.write_row([2])
        with db.pipeline():
            db.execute("INSERT INTO numbers VALUES (3)")
            time.sleep(3)
        db.cursor().executemany("INSERT INTO numbers VALUES (%s)", (time.sleep(3) or [n] for n in (4, 5)))
    assert db.execute("TABLE numbers").fetchall() == [(1,), (2,), (3,), (4,), (5,)]


@pytest.mark.long
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux counts a socket's bytes")
def test_a_long_transfer_ends_normally(db, database, postgres):
    with FaultInjector() as injector:
        proxy = injector.proxy(f"tcp://127.0.0.1:{postgres.port}")
        url = database.replace(f"127.0.0.1:{postgres.port}", proxy.endpoint.removeprefix("tcp://"))
        with Database(url).connect("test") as slow:
            proxy.slow(bytes_per_s=200_000)
            assert slow.execute("SELECT repeat('x', 1000000)").fetchone() == ("x" * 1_000_000,)


def test_a_broken_connection_leaves_no_watchdog(database):
    before = set(threading.enumerate())
    with pytest.raises(psycopg.OperationalError), Database(database).connect("test") as connection:
        connection.execute("SELECT pg_terminate_backend(pg_backend_pid())")
    until(lambda: set(threading.enumerate()) <= before, "the thread has ended")


def test_the_url_overrides_a_variable_which_overrides_the_default(database, monkeypatch):
    def timeout_of(url):
        with Database(url).connect("test") as connection:
            return next(option.val for option in connection.pgconn.info if option.keyword == b"connect_timeout")

    monkeypatch.delenv("PGCONNECT_TIMEOUT", raising=False)
    assert timeout_of(database) == b"5"
    monkeypatch.setenv("PGCONNECT_TIMEOUT", "30")
    assert (timeout_of(database), timeout_of(f"{database}?connect_timeout=9")) == (b"30", b"9")
