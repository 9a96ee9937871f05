"""Each row has a transaction of its own."""

from __future__ import annotations

import pickle
import threading
import time
from contextlib import nullcontext, suppress

import psycopg
import pytest
from sqlalchemy import create_engine

from roamcast.mss_station.backend.bridge import SQLAlchemyWorker, Worker, send
from roamcast.mss_station.backend.bridge.workers import loop
from tests.support.waiting import TIMEOUT_S, until

TRANSACTIONS = "SELECT string_agg(roamcast.utf8(body), ' ' ORDER BY id) FROM roamcast.inbox GROUP BY done_at ORDER BY 1"


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch):
    monkeypatch.setattr(loop, "POLL_S", 0.05)
    monkeypatch.setattr(loop, "RETRY_S", 0.02)


def test_a_handler_inherits_the_sessions_settings_and_role_but_not_another_rows(tables, postgres):
    guest, own = (f"{name}_{tables.db.info.dbname}" for name in ("guest", "own"))
    postgres.administer(f"CREATE ROLE {guest} ROLE app; CREATE ROLE {own} ROLE app")
    tables.db.execute(
        f"GRANT USAGE ON SCHEMA roamcast TO {own}; GRANT ALL ON ALL TABLES IN SCHEMA roamcast TO {own}; "
        "CREATE TABLE notes (tenant text); CREATE POLICY own ON notes USING (tenant = current_setting('app.tenant'))"
    )
    seen = []

    db = tables.connect()
    db.execute(f"SET ROLE {own}; SET TIME ZONE 'Asia/Tokyo'; SET app.tenant = 'it''s 100%s roamcast.x'")
    db.commit()

    def handle(session, row):
        names = ["role", "TimeZone", "app.tenant", "app.user"]
        seen.append([db.execute("SELECT current_setting(%s, true)", [name]).fetchone()[0] or "" for name in names])
        for name, value in zip(names, [guest, "UTC", "other", row.sender], strict=True):
            db.execute("SELECT set_config(%s, %s, true)", [name, value])
        if row.text == "b1":
            raise ValueError("no")

    tables.run(SQLAlchemyWorker(create_engine("postgresql+psycopg://", creator=lambda: db), handle, attempts_max=1))
    for bodies in ("a1 b1 a2 c1", "d1"):
        tables.add(bodies)
        tables.wait_finished()
    assert seen == [[own, "Asia/Tokyo", "it's 100%s roamcast.x", ""]] * 5


@pytest.mark.long("set_config", "function")
@pytest.mark.parametrize(
    "statement",
    ["/* once */ SET app.x = 'kept'", "SELECT set_config('app.' || 'x', lower('KEPT'), false)", "SELECT set_up()"],
    ids=["set", "set_config", "function"],
)
def test_a_handlers_session_setting_lasts_and_its_local_ones_do_not(tables, statement):
    if "set_up" in statement:
        tables.db.execute("CREATE FUNCTION set_up() RETURNS void LANGUAGE plpgsql AS 'BEGIN SET app.x = kept; END'")
    seen = []

    def handle(db, row):
        seen.extend(db.execute("SELECT concat(current_setting('app.x', true), current_setting('app.user', true))"))
        if row.text == "b1":
            psycopg.ClientCursor(db).execute(statement)
        db.execute("SELECT set_config('app.user', %s, true)", [row.sender])
        db.execute("SET LOCAL ROLE pg_database_owner")  # which cannot claim rows

    tables.add("a1 b1 a2 c1")
    tables.start_worker(handle, attempts_max=1)
    tables.wait_finished()
    assert (seen, tables.errors()) == ([("",), ("",), ("kept",), ("kept",)], {})


@pytest.mark.long("constraints")
@pytest.mark.parametrize(
    "statement",
    [
        "CREATE TEMP TABLE scratch () ON COMMIT DROP",
        "INSERT INTO once VALUES (1), (1); DELETE FROM once; SET CONSTRAINTS ALL IMMEDIATE",
    ],
    ids=["table", "constraints"],
)
def test_no_row_fails_over_what_another_has_left_until_the_commit(tables, statement):
    tables.db.execute("CREATE TABLE once (n int UNIQUE DEFERRABLE INITIALLY DEFERRED)")
    tables.add("a1 b1 a2")
    tables.start_worker(lambda db, row: (db.execute(statement), send(db, row.text, to="ada")), attempts_max=1)
    tables.wait_finished()
    assert (tables.sent(), tables.errors()) == ("a1 b1 a2", {})


def test_a_deferred_trigger_sees_the_settings_of_its_own_row(tables):
    tables.db.execute("""
        CREATE TABLE notes ();
        CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql
        AS $$ BEGIN PERFORM roamcast.send('office', current_setting('app.user')); RETURN NULL; END $$;
        CREATE CONSTRAINT TRIGGER audit AFTER INSERT ON notes INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION audit()
    """)
    tables.add("a1 b1 c1")
    insert = "INSERT INTO notes SELECT FROM set_config('app.user', %s, true)"
    tables.start_worker(lambda db, row: db.execute(insert, [row.sender]))
    tables.wait_finished()
    assert tables.sent() == "a b c"


@pytest.mark.long
@pytest.mark.full("COMMIT-plain", "ROLLBACK-nested", "ROLLBACK-committing", "ROLLBACK-own cursor")
@pytest.mark.parametrize("way", ["plain", "nested", "committing", "own cursor"])
@pytest.mark.parametrize("ending", ["ROLLBACK", "COMMIT"])
def test_a_handler_that_has_ended_the_transaction_writes_nothing_more(tables, ending, way):
    def handle(db, row):
        cursor = psycopg.ClientCursor(db) if way == "own cursor" else db.cursor()
        with suppress(psycopg.Error):
            db.execute(ending)
        with db.transaction() if way == "nested" else nullcontext():
            cursor.execute("SELECT roamcast.send('ada', 'repeated')" + "; COMMIT" * (way == "committing"))

    tables.add("a1")
    tables.start_worker(handle, attempts_max=1)
    tables.wait_finished()
    assert (tables.sent(), list(tables.errors())) == ("", ["a1"])


def test_a_row_whose_sender_another_row_has_erased_is_not_handled(tables):
    tables.add("a1 b1 c1")
    tables.start_worker(lambda db, row: (db.execute("SELECT roamcast.erase('b')"), send(db, row.text, to="office")))
    tables.wait_finished()
    assert tables.sent() == "a1 c1"


class Echo(Worker):
    def __init__(self, url):
        super().__init__(url, self.handle)
        self._loop = "the application's event loop"

    def handle(self, db, row):
        send(db, row.text, to=row.sender)


def test_a_worker_can_be_subclassed_and_pickled_for_multiprocessing(tables):
    tables.add("a1")
    tables.run(pickle.loads(pickle.dumps(Echo(tables.url))))
    assert until(tables.sent, "the row is answered") == "a1"


def test_locks_foreign_keys_and_claims_that_sql_rolls_back_count_against_no_row(tables):
    tables.db.execute("CREATE TABLE notes (id bigint REFERENCES roamcast.inbox)")
    tables.add("a1 b1 a2 c1")
    tables.db.execute("INSERT INTO roamcast.suspects VALUES (1, 1); SELECT FROM roamcast.inbox FOR SHARE")
    for _ in range(3):  # these stay open, so that every version of a row has a multixact
        tables.connect().execute("INSERT INTO notes SELECT id FROM roamcast.inbox")
        with tables.db.transaction(force_rollback=True):
            tables.db.execute("SELECT roamcast.claim(3)")

    def handle(db, row):
        db.execute("INSERT INTO notes VALUES (%s)", [row.id])
        send(db, row.text, to="ada")

    tables.start_worker(handle, attempts_max=1)
    tables.wait_finished()
    assert (tables.sent(), tables.errors(), tables.all("TABLE roamcast.suspects")) == ("a1 b1 a2 c1", {}, [])


def test_a_crashed_row_that_waits_for_its_turn_does_not_stop_a_free_worker(tables):
    tables.add("a1 b1")
    tables.db.execute("INSERT INTO roamcast.suspects VALUES (1), (2)")
    running, answered = threading.Event(), threading.Event()

    def handle(db, row):
        running.set()
        if row.sender != "c":
            answered.wait(2 * TIMEOUT_S)
        send(db, row.text, to=row.sender)

    try:
        tables.start_worker(handle)
        assert running.wait(TIMEOUT_S)
        tables.start_worker(handle)
        until(lambda: tables.all("SELECT FROM pg_locks WHERE NOT granted"), "the second worker holds its row and waits")
        tables.add("c1")
        tables.start_worker(handle)
        assert until(tables.sent, "the third worker answers") == "c1"
    finally:
        answered.set()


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


def test_a_backlog_of_quick_rows_shares_no_transaction_whatever_the_batch(tables, caplog):
    caplog.set_level("INFO")
    tables.add(bodies := " ".join(f"{'aab'[number % 3]}{number}" for number in range(30)))
    tables.start_worker(lambda db, row: send(db, row.text, to="ada"), batch=100)
    tables.wait_finished()
    assert (tables.sent(), len(tables.all(TRANSACTIONS))) == (bodies, 30)
    assert "batch=100 has no effect" in caplog.text


def test_a_handler_can_erase_its_sender_or_discard_its_own_writes(tables):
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


def test_the_workers_of_one_process_try_one_crashed_row_at_a_time(tables):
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
