"""The audit in a session that refuses settings and hides its JVM, as hosted platforms do. The refusals are mocks."""

from __future__ import annotations

import json
from pathlib import Path
from typing import NoReturn

import pytest
from pyspark.sql import SparkSession

from roamcast.analytics import spark as api
from roamcast.analytics.engines.spark import tuning
from roamcast.analytics.engines.spark.engine import SparkEngine
from roamcast.analytics.model.days import DAY
from roamcast.analytics.nightly.carried import CarriedState
from roamcast.analytics.report.summary import summary
from tests.integration.analytics.histories import DAYS, eventful
from tests.unit.analytics.auditing import engine, run_night
from tests.unit.analytics.reports import about
from tests.unit.analytics.signed_logs import upload


@pytest.fixture
def hosted(spark: SparkEngine, monkeypatch: pytest.MonkeyPatch) -> SparkSession:
    def refuse(*_: object) -> NoReturn:
        raise RuntimeError("not available on this platform")

    session = spark.session.newSession()
    for name, value in tuning.for_size(0, 1).items():
        session.conf.set(name, value)
    assert session.conf.get(tuning.CONSTRAINTS) == "true"
    monkeypatch.setattr(type(session.conf), "set", refuse)
    monkeypatch.setattr(type(session.conf), "unset", refuse)
    monkeypatch.setattr(session._jsparkSession, "cloneSession", refuse)
    return session


def test_events_are_read(hosted: SparkSession, tmp_path: Path) -> None:
    assert api.read_events(hosted, upload(tmp_path))["order"].count() == 18


def test_a_union_reads_a_stored_table_although_spark_propagates_constraints(hosted: SparkSession) -> None:
    """This is the shape of `sender_links` and `links`."""
    causes = "SELECT id, min(id % 7) AS cause FROM range(9) GROUP BY id"
    links = "SELECT id, id + 1 AS cause FROM range(3) UNION ALL SELECT id, cause FROM stored"
    with SparkEngine(hosted) as refused:
        refused.keep(
            "stored", f"SELECT * FROM ({causes}) WHERE cause > id OR shiftright(cause, 1) <> shiftright(id, 1)"
        )
        joins = "JOIN range(9) x ON x.id = l.id JOIN range(9) y ON y.id = l.cause"
        assert refused.rows(f"SELECT count(*) AS count FROM ({links}) l {joins}") == [{"count": 5}]


@pytest.mark.long
def test_an_eventful_night_has_the_same_report(hosted: SparkSession) -> None:
    segments = eventful()
    state = run_night(segments, DAYS[0], CarriedState()).state
    with SparkEngine(hosted) as refused:
        one, other = (run_night(segments, DAYS[1], state, margin=DAY // 2, engine=each) for each in (refused, engine()))
        assert one.state.text() == other.state.text()
        assert json.dumps(summary(one, about())) == json.dumps(summary(other, about()))
