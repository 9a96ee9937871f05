"""Which report, receipt or timer decides a row's outcome, how long the row is kept, and how much work that takes."""

from __future__ import annotations

import time
from datetime import UTC, datetime
from pathlib import Path

import psycopg
import pytest

from roamcast.mh_agent import Discontinuity, Message, StateLost
from roamcast.middleware.model.reports import REPORTER
from roamcast.mss_station.backend.bridge import outcomes, pruning
from roamcast.mss_station.backend.bridge.database import Database
from roamcast.mss_station.backend.bridge.progress import Options, Progress
from tests.integration.bridge.reporting import Reporting, report
from tests.support.waiting import until

READ = """
SELECT sum(seq_tup_read + idx_tup_fetch) FROM pg_stat_xact_user_tables WHERE relname IN ('outbox', 'outcomes')
"""


@pytest.fixture
def reporting(tables, monkeypatch):
    monkeypatch.setattr(outcomes, "SETTLE_S", 0)
    return Reporting(tables)


def prune(tables, keep_s=0, bookmark=None, **limits):
    options = Options(Path(), None, Database(tables.url), (), keep_s, False, False, **limits)
    pruning.prune("outbox", options, Progress(), bookmark)
    return [id for (id,) in tables.all("SELECT id FROM roamcast.outbox ORDER BY id")]


def test_the_first_report_counts(tables, reporting):
    reporting.send(3)
    assert reporting.work(report([1, 99]), report([1, 2], "gone")) == ["delivered", "gone", None]
    assert reporting.work(report([1, 2], time=1_800_000_000.0)) == ["delivered", "gone", None]
    times = tables.all("SELECT delivered_at FROM roamcast.outbox ORDER BY id")
    assert times == [(datetime.fromtimestamp(1_700_000_000, UTC),), (None,), (None,)]
    assert reporting.counts == {"delivered": 1, "gone": 1}


def test_a_late_failure_decides_only_an_open_row(tables, reporting):
    reporting.deliver(1)
    reporting.send(2)
    tables.db.execute("UPDATE roamcast.outbox SET state = 'lost' WHERE id < 3")
    reporting.outcomes.note_failed([1, 2, 3])
    assert reporting.work(report([2])) == ["delivered", "lost", None]


def test_a_report_may_precede_the_receipt(tables, reporting):
    reporting.send(1)
    tables.db.execute("UPDATE roamcast.outbox SET state = 'pending', done_at = NULL")
    assert reporting.work(report([1])) == ["delivered"]
    assert tables.all("SELECT state, done_at FROM roamcast.outbox") == [("pending", None)]


def test_the_report_for_a_locked_row_outlives_the_bridge(tables, reporting):
    reporting.send(3)
    (holder := tables.connect()).execute("SELECT FROM roamcast.outbox WHERE id = 1 FOR UPDATE")
    tables.db.execute("DELETE FROM roamcast.outbox WHERE id = 2")
    assert reporting.work(report([1, 2, 3])) == [None, "delivered"]
    reporting.restart()
    holder.rollback()
    assert reporting.work(report([1], "gone")) == ["delivered", "delivered"]


def test_an_unreadable_report_stops_nothing(reporting, caplog):
    reporting.send(1)
    assert reporting.work(Message(sender=REPORTER, body=b'["new",7,[1]]'), report([1], "gone")) == ["gone"]
    assert "report_unreadable" in caplog.text


def test_a_report_for_an_earlier_incarnation_marks_no_row(reporting):
    reporting.send(1)
    reporting.incarnation, reporting.highest = 8, 0
    reporting.send(1)
    assert reporting.work(report([1], incarnation=7), StateLost()) == ["unknown", None]
    assert reporting.work(report([1], incarnation=8)) == ["unknown", "delivered"]


def test_a_report_marks_no_row_that_has_reused_an_id(tables, reporting):
    reporting.send(3)
    tables.db.execute("TRUNCATE roamcast.outbox RESTART IDENTITY")
    reporting.send(1)
    tables.db.execute("SELECT roamcast.send('bob', confirm => true)")
    tables.db.execute("INSERT INTO roamcast.outbox (recipient, state) VALUES ('bob', 'stored')")
    assert reporting.work(report([1, 2, 3])) == [None, None, None]
    assert reporting.work(report([4])) == ["delivered", None, None]


def test_a_discontinuity_spares_later_rows_and_those_that_the_backlog_decides(reporting):
    reporting.send(2)
    reporting.is_drained = False
    assert reporting.work(Discontinuity()) == [None, None]
    reporting.restart()
    reporting.send(1)
    assert reporting.work(report([2])) == [None, "delivered", None]
    reporting.is_drained = True
    assert reporting.work() == ["unknown", "delivered", None]


def test_a_row_expires_only_behind_a_backlog_that_was_read_after_its_time(tables, reporting):
    reporting.send(2, ttl=-outcomes.GRACE_S)
    reporting.send(1, ttl=0)
    reporting.send(1)
    reporting.is_drained = False
    assert reporting.work() == [None] * 4
    tables.db.execute("UPDATE roamcast.outcomes SET due_at = now() WHERE id = 3")
    reporting.is_drained = True
    assert reporting.work(report([1])) == ["delivered", "expired", None, None]
    assert reporting.work() == ["delivered", "expired", "expired", None]


def test_a_new_session_sweeps_nothing(reporting, monkeypatch):
    monkeypatch.setattr(outcomes, "SETTLE_S", 3_600)
    reporting.send(1, ttl=-outcomes.GRACE_S)
    assert reporting.work() == [None]


def test_a_row_is_kept_while_it_is_open_or_its_outcome_is_not_claimed(tables, reporting):
    reporting.deliver(3)
    reporting.send(2)
    tables.db.execute("INSERT INTO roamcast.outbox (state, done_at) VALUES ('stored', now())")
    tables.db.execute("DELETE FROM roamcast.outbox WHERE id = 5")
    tables.db.execute("SELECT roamcast.fail_outcome(id, 'no', 1) FROM roamcast.claim_outcomes(2) WHERE id = 2")
    assert prune(tables, 3_600) == [1, 2, 3, 4, 6]
    assert prune(tables, 3_600, finished_bytes_max=1) == [2, 3, 4]
    assert prune(tables) == [2, 3, 4]
    assert prune(tables, keep_unclaimed_s=0) == [2, 4]
    assert tables.all("SELECT id, state FROM roamcast.outcomes ORDER BY id") == [(2, "failed"), (4, "open")]


def test_the_time_of_keeping_begins_with_the_outcome(tables, reporting):
    reporting.send(1)
    tables.db.execute("UPDATE roamcast.outbox SET done_at = now() - interval '2 days'")
    reporting.work(report([1]))
    assert prune(tables, 3_600, keep_unclaimed_s=0) == [1]


def test_an_iteration_leaves_further_reports_to_the_next(reporting):
    assert reporting.outcomes.observe([report(range(1_000))] * 100) == outcomes.REPORTED_MAX // 1_000


@pytest.mark.parametrize("analysed", ["never", "while small", "while large"])
def test_the_work_on_one_outcome_does_not_grow_with_the_tables(tables, reporting, analysed):
    for table in ("outbox", "outcomes"):
        tables.db.execute(f"ALTER TABLE roamcast.{table} SET (autovacuum_enabled = false)")
    reporting.deliver(1)
    if analysed == "while small":
        tables.db.execute("VACUUM ANALYZE")
    for _ in range(8):  # until the plans are cached
        reporting.deliver(1)
        tables.db.execute("SELECT roamcast.claim_outcomes(1)")
    reporting.deliver(1_000)
    numbers = reporting.send(2_000, ttl=3_600)
    if analysed == "while large":
        tables.db.execute("VACUUM ANALYZE")
    [(before,)] = reporting.session.run(READ)
    reporting.outcomes.observe([report([numbers[1_000]])])
    reporting.outcomes.note_failed([numbers[5]])
    reporting.outcomes.review()
    reporting.outcomes.work(True, lambda: None)
    [(after,)] = reporting.session.run(READ)
    assert reporting.counts["delivered"] == 1_010 and after - before < 20
    with tables.db.transaction():
        [(before,)] = tables.all(READ)
        tables.db.execute("SELECT roamcast.fail_outcome(id, 'no') FROM roamcast.claim_outcomes(1)")
        assert 0 < tables.all(READ)[0][0] - before < 20


def keep_unclaimed(tables, count):
    """Add rows whose outcomes have waited for two days."""
    tables.db.execute(
        "INSERT INTO roamcast.outbox (confirm, state, outcome, done_at) "
        "SELECT true, 'stored', 'delivered', now() - interval '2 days' FROM generate_series(1, %s)",
        [count],
    )
    tables.db.execute("INSERT INTO roamcast.outcomes SELECT id, 'waiting', done_at FROM roamcast.outbox")


def lookups_of_outcomes(tables):
    """Return the rows of `outcomes` that were read, once the other sessions have ended and so reported theirs."""
    pruners = "SELECT FROM pg_stat_activity WHERE datname = current_database() AND application_name LIKE '%pruning'"
    until(lambda: not tables.all(pruners), "the pruning's session has ended")
    return tables.all("SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_user_tables WHERE relname = 'outcomes'")[0][0]


def test_a_pass_reads_the_unclaimed_rows_once_however_many_batches_follow_them(tables):
    keep_unclaimed(tables, 500)
    added = """
    INSERT INTO roamcast.outbox (state, done_at)
    SELECT 'stored', now() - interval '1 day' + n * interval '1 ms' FROM generate_series(1, %s) AS n
    """
    tables.db.execute(added, [8 * pruning.ROWS])
    tables.db.execute("ANALYZE")
    before = lookups_of_outcomes(tables)
    assert len(prune(tables, 3_600)) == 500
    assert lookups_of_outcomes(tables) - before < 5 * 500


def test_only_a_full_pass_reads_the_unclaimed_rows(tables, monkeypatch):
    monkeypatch.setattr(pruning, "PAUSE_S_PER_OUTCOME", 60)
    keep_unclaimed(tables, 500)
    bookmark = pruning.Bookmark()
    assert len(prune(tables, bookmark=bookmark)) == 500
    tables.db.execute("INSERT INTO roamcast.outbox (state, done_at) VALUES ('stored', now())")
    before = lookups_of_outcomes(tables)
    assert len(prune(tables, bookmark=bookmark, finished_bytes_max=1 << 20, keep_unclaimed_s=0)) == 500
    assert lookups_of_outcomes(tables) == before
    bookmark.full_pass_at = 0
    assert prune(tables, bookmark=bookmark, keep_unclaimed_s=0) == []
    assert bookmark.full_pass_at <= time.monotonic()


def test_a_report_about_another_message_with_the_same_number_marks_nothing(tables, reporting):
    reporting.send(2)
    assert reporting.work(report([1], request="before a restore"), report([1, 2])) == ["unknown", "delivered"]
    assert tables.all("SELECT delivered_at IS NULL FROM roamcast.outbox ORDER BY id") == [(True,), (False,)]


@pytest.mark.parametrize("column", ["outcome", "delivered_at"])
def test_the_copy_of_a_row_cannot_bring_its_mark_along(tables, reporting, column):
    reporting.deliver(1)
    columns = f"recipient, confirm, {column}"
    with pytest.raises(psycopg.errors.CheckViolation, match="to_the_bridge"):
        tables.db.execute(f"INSERT INTO roamcast.outbox ({columns}) SELECT {columns} FROM roamcast.outbox")
