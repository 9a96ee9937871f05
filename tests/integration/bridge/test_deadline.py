"""A connection tells a slow statement from a server that hangs."""

from __future__ import annotations

import os
import signal
from contextlib import closing

import psycopg
import pytest

from roamcast.mss_station.backend.bridge import deadline
from roamcast.mss_station.backend.bridge.database import Database
from tests.support.waiting import until


@pytest.fixture
def db(database, monkeypatch):
    with closing(Database(database).connect("test")) as connection:
        monkeypatch.setattr(deadline, "SILENCE_S", 1.5)
        yield connection


@pytest.mark.parametrize("connections_max", [-1, 1])
def test_a_slow_statement_ends_normally_even_if_no_connection_is_left(db, connections_max):
    db.execute(f"ALTER DATABASE {db.info.dbname} CONNECTION LIMIT {connections_max}")
    assert db.execute("SELECT 7 FROM pg_sleep(2.5)").fetchall() == [(7,)]


def test_a_session_that_never_gets_its_statement_is_given_up(db, database):
    pid = db.info.backend_pid
    with psycopg.connect(database, autocommit=True) as other:
        until(lambda: not other.execute(deadline.IS_WORKING, [pid]).rowcount, "the session is idle")
    os.kill(pid, signal.SIGSTOP)
    try:
        with pytest.raises(psycopg.OperationalError, match="has not answered"), db.transaction():
            db.execute("SELECT 1")
    finally:
        os.kill(pid, signal.SIGCONT)
    assert db.closed


def test_the_url_overrides_a_variable_which_overrides_the_default(database, monkeypatch):
    def timeout_of(url):
        with Database(url).connect("test") as connection:
            return next(option.val for option in connection.pgconn.info if option.keyword == b"connect_timeout")

    monkeypatch.delenv("PGCONNECT_TIMEOUT", raising=False)
    assert timeout_of(database) == b"5"
    monkeypatch.setenv("PGCONNECT_TIMEOUT", "30")
    assert (timeout_of(database), timeout_of(f"{database}?connect_timeout=9")) == (b"30", b"9")
