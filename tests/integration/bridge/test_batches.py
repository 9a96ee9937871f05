"""The rows of one transaction do not affect each other, on the current schema and on that of release 0.3.0."""

from __future__ import annotations

import threading
import time
from contextlib import ExitStack

import psycopg
import pytest

from roamcast.mss_station.backend.bridge import schema, send
from roamcast.mss_station.backend.bridge.workers import batches, loop
from roamcast.mss_station.backend.bridge.workers.pace import Pace
from tests.integration.bridge.tables import Tables
from tests.support.waiting import TIMEOUT_S, until

TRANSACTIONS = "SELECT string_agg(roamcast.utf8(body), ' ' ORDER BY id) FROM roamcast.inbox GROUP BY done_at ORDER BY 1"


@pytest.fixture
def tables(database):
    with ExitStack() as cleanup:
        yield Tables(database, cleanup)


@pytest.fixture
def full_batches(monkeypatch):
    """Workers that batch from the start, however busy the machine is."""
    monkeypatch.setattr(Pace, "size", lambda self, now: 10)
    monkeypatch.setattr(batches, "BATCH_S", TIMEOUT_S)
    monkeypatch.setattr(loop, "RETRY_S", 0.02)


def test_a_handler_inherits_the_sessions_settings_and_role_but_not_another_rows(tables, postgres, full_batches):
    guest, own = (f"{name}_{tables.db.info.dbname}" for name in ("guest", "own"))
    postgres.administer(f"CREATE ROLE {guest} ROLE app; CREATE ROLE {own} ROLE app")
    tables.db.execute(
        f"GRANT USAGE ON SCHEMA roamcast TO {own}; GRANT ALL ON ALL TABLES IN SCHEMA roamcast TO {own}; "
        "CREATE TABLE notes (tenant text); CREATE POLICY own ON notes USING (tenant = current_setting('app.tenant'))"
    )
    seen = []

    def handle(db, row):
        if row.text == "setup":
            db.execute(f"SET ROLE {own}; SET TIME ZONE 'Asia/Tokyo'; SET app.tenant = 'it''s 100%s roamcast.x'")
            return
        names = ["role", "TimeZone", "app.tenant", "app.user"]
        seen.append([db.execute("SELECT current_setting(%s, true)", [name]).fetchone()[0] or "" for name in names])
        for name, value in zip(names, [guest, "UTC", "other", row.sender], strict=True):
            db.execute("SELECT set_config(%s, %s, true)", [name, value])
        if row.text == "b1":
            raise ValueError("no")

    tables.start_worker(handle, attempts_max=1)
    for bodies in ("setup", "a1 b1 a2 c1", "d1"):
        tables.add(bodies)
        tables.wait_finished()
    assert seen == [[own, "Asia/Tokyo", "it's 100%s roamcast.x", ""]] * 5
    assert ("a1 b1 a2 c1",) in tables.all(TRANSACTIONS)


def test_a_quick_row_is_answered_while_the_next_is_slow(tables):
    answered = threading.Event()

    def handle(db, row):
        if row.text == "a-slow":
            answered.wait(2 * TIMEOUT_S)
        send(db, row.text, to=row.sender)

    tables.add("b1 a-slow c1")
    for _ in range(2):
        tables.start_worker(handle)
    try:
        until(lambda: sorted(tables.sent().split()) == ["b1", "c1"], "the quick rows are answered")
    finally:
        answered.set()


def test_an_old_transaction_gives_back_its_remaining_rows_in_order(tables, full_batches, monkeypatch):
    monkeypatch.setattr(batches, "BATCH_S", 0.01)
    tables.add("a1 b1 a2 c1")
    tables.start_worker(lambda db, row: (time.sleep(0.01), send(db, row.text, to="ada")))
    tables.wait_finished()
    assert (tables.sent(), len(tables.all(TRANSACTIONS)), tables.errors()) == ("a1 b1 a2 c1", 4, {})


def test_a_handler_can_erase_its_sender_or_discard_its_own_writes(tables, full_batches):
    def handle(db, row):
        send(db, row.text, to="office")
        if row.text == "a-leaves":
            db.execute("SELECT roamcast.erase(%s)", [row.sender])
        if row.text == "b-discards":
            raise psycopg.Rollback

    tables.add("a-leaves b-discards a2 b2")
    tables.start_worker(handle)
    tables.wait_finished()
    assert (tables.sent(), tables.errors()) == ("a-leaves b2", {})


def test_a_worker_uses_the_released_schema_and_follows_its_migration(database, full_batches):
    def handle(db, row):
        if row.text == "a-ends":
            db.execute("ROLLBACK")
        send(db, row.text, to="ada")

    with ExitStack() as cleanup:
        tables = Tables(database, cleanup, lambda db: db.execute(f"CREATE SCHEMA roamcast; {schema.migration(1)}"))
        tables.add("a1 a-ends b1 a2")
        tables.start_worker(handle, attempts_max=1)
        tables.wait_finished()
        tables.db.execute(schema.migration(2))
        tables.db.execute("INSERT INTO roamcast.suspects SELECT id FROM generate_series(5, 1000) AS id")

        def is_acquitting():
            tables.add("c1")
            return tables.all("SELECT count(*) < 996 FROM roamcast.suspects") == [(True,)]

        until(is_acquitting, "the worker uses the new table")
        assert tables.sent().startswith("a1 b1 a2 c1") and list(tables.errors()) == ["a-ends"]


def test_the_workers_of_one_process_try_one_suspect_at_a_time(tables):
    tables.add("a1 b1 c1")
    with tables.db.transaction(force_rollback=True):
        tables.db.execute("SELECT roamcast.claim(3)")
    running = threading.Lock()

    def handle(db, row):
        assert running.acquire(blocking=False)
        time.sleep(0.2)
        running.release()

    for _ in range(3):
        tables.start_worker(handle, attempts_max=1)
    tables.wait_finished()
    assert tables.errors() == {}


def test_the_owners_functions_have_a_fixed_path_and_touch_only_claimed_rows(tables):
    paths = "SELECT DISTINCT proconfig FROM pg_proc WHERE prosecdef AND pronamespace = 'roamcast'::regnamespace"
    assert all("search_path=pg_catalog, pg_temp" in settings for (settings,) in tables.all(paths))
    tables.add("a1 b1")
    tables.db.execute("INSERT INTO roamcast.suspects VALUES (1), (99)")
    tables.db.execute("SELECT roamcast.acquit(1), roamcast.count_break(1), roamcast.suspect('{2}')")
    assert tables.all("SELECT * FROM roamcast.suspects") == [(1, 0)]


def test_only_a_backlog_of_quick_rows_is_batched():
    pace = Pace(10)

    def size_after(rows, seconds, now=0):
        for _ in range(rows):
            pace.handled(now - seconds, now)
        return pace.size(now)

    assert [size_after(3, 0.001), size_after(17, 0.001), size_after(50, 0.03)] == [1, 10, 3]
    assert [size_after(1, 6), size_after(100, 0.001, now=179), size_after(1, 0.001, now=181)] == [1, 1, 10]
    pace.restart()
    assert pace.size(200) == 1
