"""`claim`, `fail` and the worker loop, on rows that the bridge's own statement has inserted."""

from __future__ import annotations

import random
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import psycopg
import pytest

from roamcast.mss_station.backend.bridge import Worker, send
from roamcast.mss_station.backend.bridge.session import SessionOver
from tests.integration.bridge.tables import Tables, claim, fail
from tests.support import bridge_rows
from tests.support.waiting import TIMEOUT_S, until
from tests.tiers import sample_size

both_claims = pytest.mark.parametrize("function", ["claim", "claim_fair"])


def test_one_worker_sees_the_order_of_arrival(tables, seed):
    rng = random.Random(seed)
    bodies = [f"{rng.choice('aaabcdef')}{number}" for number in range(300)]
    claimed = []
    for start in range(0, 300, 20):
        tables.add(" ".join(bodies[start : start + 20]))
        claimed += claim(tables.db, rng.randint(1, 25)).split()
    claimed += claim(tables.db, 300).split()
    assert claimed == bodies
    assert tables.all("SELECT * FROM roamcast.heads") == []


def test_a_held_sender_is_passed_over_and_blocks_neither_others_nor_the_bridge(tables):
    tables.add("a1 b1 a2")
    one = tables.connect()
    assert claim(one, 1) == "a1"
    tables.add("a3 b2")
    tables.add("a1", key=("a", 1, 0))
    assert claim(tables.db) == "b1 b2"
    one.rollback()
    assert claim(one) == "a1 a2 a3"
    for number in range(4, 9):
        tables.add(f"a{number}")
    assert claim(tables.db) == ""
    assert len(tables.all("SELECT * FROM roamcast.heads")) <= 3
    one.commit()
    assert claim(tables.db) == "a4 a5 a6 a7 a8"


@both_claims
def test_a_row_that_arrives_while_its_predecessor_is_being_claimed_is_not_forgotten(tables, function):
    tables.add("a1")
    tables.add("a2", commit=False)
    worker = tables.connect(autocommit=True)
    with ThreadPoolExecutor() as pool:
        first = pool.submit(claim, worker, 100, function)
        until(lambda: tables.all("SELECT 1 FROM pg_locks WHERE NOT granted"), "the worker waits for the bridge")
        tables.session.sync()
        assert first.result(TIMEOUT_S) == "a1"
    assert claim(worker, 100, function) == "a2"


def test_a_failed_row_delays_its_sender_until_it_is_set_aside(tables):
    tables.add("a1 a2 b1 a3")
    db = tables.connect()
    assert claim(db) == "a1 a2 b1 a3"
    assert fail(db, "a2", "2, '1 hour'") == "waiting"
    with pytest.raises(psycopg.Error, match="does not hold that row"), db.transaction():
        fail(db, "a3", "2")
    db.commit()
    tables.add("a4 b2")
    assert claim(tables.db) == "b2"
    tables.db.execute("UPDATE roamcast.heads SET retry_at = now()")
    assert claim(db) == "a2 a3 a4"
    assert fail(db, "a2", "2") == "failed"
    db.commit()
    assert claim(tables.db) == "a3 a4"
    retry = "SELECT roamcast.retry(id) FROM roamcast.inbox WHERE body IN ('a1', 'a2') ORDER BY id"
    assert tables.all(retry) == [(False,), (True,)]
    assert claim(tables.db) == "a2"


@both_claims
def test_expired_rows_are_skipped_and_rows_that_were_deleted_by_hand_block_nothing(tables, function):
    tables.add("a1 a2 b1 c1", expires_at=time.time() - 1)
    tables.add("d1 a3 d2")
    tables.db.execute("DELETE FROM roamcast.inbox WHERE body = 'd1'")
    assert [claim(tables.db, 1, function) for _ in range(3)] == ["a3", "d2", ""]
    assert tables.all("SELECT count(*) FROM roamcast.inbox WHERE state = 'expired'") == [(4,)]


@both_claims
def test_claim_explains_a_wrong_call(tables, function):
    with pytest.raises(psycopg.Error, match="from 1 to 10000"):
        claim(tables.db, 0, function)
    tables.db.execute("SET default_transaction_isolation = 'repeatable read'")
    with pytest.raises(psycopg.Error, match="READ COMMITTED"):
        claim(tables.db, 1, function)


def test_a_former_owner_commits_nothing_even_without_the_lock(tables):
    successor = tables.new_session()
    successor.load()
    successor.replace(b"new")
    tables.add("a1", commit=False)
    tables.session.append(b"old")
    for write in (tables.session.sync, lambda: tables.session.replace(b"old")):
        with pytest.raises(SessionOver, match="another bridge"):
            write()
    assert (successor.load(), claim(tables.db)) == (b"new", "")


@pytest.mark.long("default", "fair")
@pytest.mark.parametrize("fair_workers", [0, 2, 4], ids=["default", "mixed", "fair"])
def test_concurrent_workers_keep_each_senders_order_through_failures(tables, seed, fair_workers):
    rng = random.Random(seed)
    tables.db.execute("CREATE TABLE ledger (id serial, body text)")
    bodies = [f"{rng.choice('aaaabcdefgh')}{number}" for number in range(sample_size(full=400, long=1200))]
    flaky = set(rng.sample(bodies, len(bodies) // 200))

    def handle(db, row):
        db.execute("INSERT INTO ledger (body) VALUES (%s)", [row.text])
        if row.text in flaky and not row.attempts:
            raise ValueError("once")

    for number, batch in enumerate((1, 3, 10, 30)):
        tables.start_worker(handle, batch=batch, fair=number < fair_workers)
    for start in range(0, len(bodies), 4):
        tables.add(" ".join(bodies[start : start + 4]))
    until(lambda: not tables.all("SELECT 1 FROM roamcast.inbox WHERE state <> 'done'"), "all rows are done", 180)
    ledger = [body for (body,) in tables.all("SELECT body FROM ledger ORDER BY id")]
    assert sorted(ledger, key=lambda body: body[0]) == sorted(bodies, key=lambda body: body[0])


def test_no_handler_stops_a_worker(tables):
    tables.db.execute("CREATE TABLE once (n int UNIQUE DEFERRABLE INITIALLY DEFERRED)")

    def handle(db, row):
        send(db, row.text, to="ada")
        if row.text == "a-raises":
            raise ValueError("NUL \0 and \udcff")
        if row.text == "a-commits":
            db.commit()
        if row.text == "a-defers":
            db.execute("INSERT INTO once VALUES (1), (1)")
        if row.text == "a-swallows":
            with pytest.raises(psycopg.Error):
                db.execute("SELECT 1 / 0")

    tables.add("a1 a-raises a-commits a2 a-defers a-swallows a3")
    tables.start_worker(handle, attempts_max=1)
    until(lambda: not tables.all("SELECT 1 FROM roamcast.inbox WHERE state = 'waiting'"), "no row waits")
    assert tables.all("SELECT body FROM roamcast.outbox ORDER BY id") == [(b"a1",), (b"a2",), (b"a3",)]
    errors = tables.all("SELECT split_part(error, ':', 1) FROM roamcast.inbox WHERE state = 'failed' ORDER BY id")
    assert errors == [("ValueError",), ("ProgrammingError",), ("UniqueViolation",), ("RuntimeError",)]


@pytest.mark.long("commit", "rollback")
@pytest.mark.parametrize(
    "statement",
    ["BEGIN; SELECT 1; COMMIT", "ROLLBACK", "SELECT pg_terminate_backend(pg_backend_pid())"],
    ids=["commit", "rollback", "disconnect"],
)
def test_a_handler_that_ends_the_transaction_neither_loses_nor_blocks_other_rows(tables, statement):
    def handle(db, row):
        send(db, row.text, to="ada")
        if row.text.endswith("-ends"):
            db.execute(statement)

    tables.add("a1 a-ends b-ends b1 a2")
    tables.start_worker(handle, attempts_max=1)
    until(lambda: not tables.all("SELECT 1 FROM roamcast.inbox WHERE state = 'waiting'"), "no row waits")
    assert tables.all("SELECT body FROM roamcast.outbox ORDER BY id") == [(b"a1",), (b"b1",), (b"a2",)]
    failed = "SELECT body FROM roamcast.inbox WHERE state = 'failed' AND error LIKE '%ended inside%' ORDER BY id"
    assert tables.all(failed) == [(b"a-ends",), (b"b-ends",)]


def test_one_lost_connection_counts_no_attempt(tables):
    statements = iter(["SELECT pg_terminate_backend(pg_backend_pid())", "SELECT 1"])
    tables.add("a1")
    tables.start_worker(lambda db, row: db.execute(next(statements)), attempts_max=1)
    finished = "SELECT state, attempts FROM roamcast.inbox WHERE state <> 'waiting'"
    assert until(lambda: tables.all(finished), "the row is finished") == [("done", 0)]


def test_a_handler_that_has_not_run_finishes_no_row(tables):
    async def later(db, row):
        pass

    def lazily(db, row):
        yield

    with pytest.raises(TypeError, match="async"):
        Worker(tables.url, later)
    tables.add("a1 b1")
    tables.start_worker(lambda db, row: (later if row.sender == "a" else lazily)(db, row), attempts_max=1)
    until(lambda: not tables.all("SELECT 1 FROM roamcast.inbox WHERE state = 'waiting'"), "no row waits")
    assert tables.all("SELECT state FROM roamcast.inbox") == [("failed",)] * 2


@pytest.mark.long("each from another sender")
@pytest.mark.parametrize("mix", bridge_rows.SENDERS)
def test_claim_reads_as_many_pages_of_a_long_inbox_as_of_a_short_one(postgres, mix):
    """`dev.py bench --bridge` measures the time, with a million rows."""

    def pages(db):
        return [pages_of(db, function) for function in ("claim", "claim_fair")]

    def pages_of(db, function):
        with db.transaction(force_rollback=True):
            claim(db, 10, function)  # plans the statements
        with db.transaction(force_rollback=True):
            [([plan],)] = db.execute(f"EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) SELECT * FROM roamcast.{function}(10)")
        assert plan["Plan"]["Actual Rows"] == 10
        return plan["Plan"]["Shared Hit Blocks"] + plan["Plan"]["Shared Read Blocks"]

    def costs(rows):
        with ExitStack() as cleanup:
            tables = Tables(postgres.create_database(), cleanup)
            tables.db.execute("ANALYZE roamcast.inbox, roamcast.heads")
            bridge_rows.fill(tables.db, rows, bridge_rows.SENDERS[mix])
            found = pages(tables.db)
            tables.db.execute("ANALYZE roamcast.inbox, roamcast.heads")
            found += pages(tables.db)
            holder = tables.connect()
            assert claim(holder, 1) == "body"
            found += pages(tables.db)
            holder.execute("SELECT roamcast.fail(1, 'no', 8, '1 hour')")
            holder.commit()
            found += pages(tables.db)
            # This is the state after every sender has had a turn.
            tables.db.execute("UPDATE roamcast.heads SET retry_at = clock_timestamp()")
            tables.db.execute("VACUUM roamcast.heads")
            return [*found, pages_of(tables.db, "claim_fair")]

    short, long = costs(1_000), costs(100_000)
    assert all(many <= 2 * few for few, many in zip(short, long, strict=True)), (short, long)
