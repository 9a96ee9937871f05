"""Workers take each outcome exactly once, from a queue that the inbox's workers never touch."""

from __future__ import annotations

from collections import Counter

import psycopg
import pytest
from psycopg import errors

from roamcast.mss_station.backend.bridge import Worker, send
from tests.integration.bridge.reporting import Reporting
from tests.integration.bridge.tables import claim
from tests.support.waiting import until

QUEUE = "SELECT id, state, attempts FROM roamcast.outcomes ORDER BY id"


@pytest.fixture
def reporting(tables):
    return Reporting(tables)


def claimed(db, n=100):
    return [id for (id,) in db.execute("SELECT id FROM roamcast.claim_outcomes(%s)", [n])]


def test_each_outcome_goes_to_one_transaction_that_commits(tables, reporting):
    reporting.deliver(4)
    reporting.send(1)
    first, second = tables.connect(), tables.connect()
    assert (claimed(first, 2), claimed(second, 1)) == ([1, 2], [3])
    first.rollback()
    second.commit()
    assert claimed(tables.db) == [1, 2, 4]
    assert claimed(tables.db) == []


def test_the_inboxs_claims_neither_see_nor_take_outcomes(tables, reporting):
    reporting.deliver(2)
    assert claim(tables.db) == claim(tables.db, function="claim_fair") == ""
    tables.start_worker(lambda db, row: None)
    tables.add("a1")
    tables.wait_finished()
    assert tables.all("SELECT count(*) FROM roamcast.inbox") == [(1,)]
    assert claimed(tables.db) == [1, 2]


def test_a_failed_outcome_delays_no_other_and_is_set_aside(tables, reporting):
    reporting.deliver(2)
    db = tables.connect()
    with pytest.raises(errors.InvalidParameterValue, match="does not hold that outcome"):
        tables.db.execute("SELECT roamcast.fail_outcome(1, 'no')")
    for arguments, state in (("2, '0'", "waiting"), ("2", "failed")):
        with db.transaction():
            assert 1 in claimed(db, 2)
            assert db.execute(f"SELECT roamcast.fail_outcome(1, 'no', {arguments})").fetchone() == (state,)
    assert tables.all(QUEUE) == [(1, "failed", 2), (2, "done", 0)]
    assert claimed(tables.db) == []
    assert tables.all("SELECT roamcast.retry_outcome(1), roamcast.retry_outcome(2)") == [(True, False)]
    with db.transaction():
        assert claimed(db) == [1]
        db.execute("SELECT roamcast.fail_outcome(1, 'no', delay => '1 hour')")
    assert claimed(tables.db) == []


def test_a_claim_needs_read_committed_and_a_valid_count(tables):
    with pytest.raises(errors.InvalidParameterValue, match="from 1 to 10000"):
        claimed(tables.db, 0)
    db = tables.connect()
    db.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
    with pytest.raises(errors.FeatureNotSupported, match="READ COMMITTED"):
        claimed(db)


def test_a_worker_undoes_a_failed_handler_and_takes_both_queues_in_turn(tables, reporting):
    reporting.deliver(3)
    tables.add("a1 a2")
    calls = []

    def on_outcome(db, row):
        calls.append(row.id)
        send(db, f"{row.recipient}:{row.outcome}:{row.id}:{row.attempts}", to="log")
        if row.id == 2 and not row.attempts:
            raise ValueError("once")

    tables.start_worker(lambda db, row: calls.append(row.text), on_outcome=on_outcome)
    until(lambda: {state for _, state, _ in tables.all(QUEUE)} == {"done"}, "all outcomes are handled")
    assert calls == ["a1", 1, "a2", 2, 3, 2]
    assert tables.sent().split() == ["ada:delivered:1:0", "ada:delivered:3:0", "ada:delivered:2:1"]


def test_an_outcome_that_ends_its_workers_connection_is_set_aside(tables, reporting):
    reporting.deliver(2)
    calls = Counter()

    def on_outcome(db, row):
        calls[row.id] += 1
        if row.id == 1:
            db.execute("SELECT pg_terminate_backend(pg_backend_pid())")

    def is_set_aside():
        tables.db.execute("UPDATE roamcast.outcomes SET due_at = now() WHERE state = 'waiting' AND due_at > now()")
        return tables.all(QUEUE) == [(1, "failed", 3), (2, "done", 0)]

    tables.start_worker(None, on_outcome=on_outcome, attempts_max=1)
    until(is_set_aside, "the outcome is set aside")
    assert calls == {1: 3, 2: 1}
    assert "the worker died" in tables.all("SELECT error FROM roamcast.outcomes WHERE id = 1")[0][0]


def test_a_refused_row_with_any_content_reaches_the_handler(tables, reporting):
    tables.db.execute(
        "INSERT INTO roamcast.outbox (topic, headers, confirm, state, reason) "
        "VALUES ('t', '[1]', true, 'refused', 'no')"
    )
    reporting.outcomes.note_failed([1])
    reporting.work()
    rows = []
    tables.start_worker(None, on_outcome=lambda db, row: rows.append(row))
    [row] = until(lambda: rows, "the outcome is handled")
    assert (row.recipient, row.key, row.outcome, row.reason, row.headers) == ("", None, "refused", "no", {})


def test_a_worker_needs_a_plain_function_for_one_of_its_queues(tables):
    async def on_outcome(db, row):
        pass

    with pytest.raises(TypeError, match="handler must be a function"):
        Worker(tables.url, None)
    with pytest.raises(TypeError, match="on_outcome handler cannot be async"):
        Worker(tables.url, None, on_outcome=on_outcome)
