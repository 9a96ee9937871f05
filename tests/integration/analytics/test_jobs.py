"""Spark's jobs run at once, have their step's name, and end when one of them fails."""

from __future__ import annotations

import threading
from functools import partial

import pytest

from roamcast.analytics.engines.interface import EngineError
from roamcast.analytics.engines.spark.engine import SparkEngine
from roamcast.analytics.engines.spark.jobs import DESCRIPTION
from roamcast.analytics.engines.workspace import Workspace
from tests.support.waiting import until

WAIT_S = 120


def test_jobs_of_all_threads_have_their_steps_name_and_the_callers_group(spark: SparkEngine) -> None:
    context, both = spark.session.sparkContext, threading.Barrier(2)
    context.setJobGroup("cell", "the caller's text")

    def query(title: str) -> int:
        both.wait(WAIT_S)
        return len(Workspace(engine).rows("SELECT * FROM range(3)", title))

    try:
        with SparkEngine(spark.session) as engine:
            assert engine.together([partial(query, "check one"), partial(query, "check two")]) == [3, 3]
        assert context.getLocalProperty(DESCRIPTION) == "the caller's text"
    finally:
        context._jsc.clearJobGroup()
    context._jsc.sc().listenerBus().waitUntilEmpty(1_000 * WAIT_S)
    jobs = map(context._jsc.sc().statusStore().job, context.statusTracker().getJobIdsForGroup("cell"))
    assert {job.description().get() for job in jobs} == {"roamcast-audit: check one", "roamcast-audit: check two"}


def test_an_interrupted_step_cancels_its_job(spark: SparkEngine) -> None:
    active = spark.session.sparkContext.statusTracker().getActiveJobsIds
    # A task of `range` does not notice its cancellation while it emits rows.
    endless = spark.session.range(1 << 50).where("xxhash64(id) = 0")
    with pytest.raises(SystemExit), spark.labelled("endless"):
        endless._jdf.queryExecution().toRdd().toJavaRDD().countAsync()
        until(active, "the job runs", WAIT_S)
        raise SystemExit
    until(lambda: not active(), "the job has ended", WAIT_S)
    assert spark.session.range(3).count() == 3, "its tasks have freed their slots"


def test_nested_calls_outnumber_the_threads(spark: SparkEngine) -> None:
    def leaves(path: str) -> list[str]:
        if len(path) == 3:
            return [path]
        return [leaf for each in spark.together([partial(leaves, f"{path}{n}") for n in range(10)]) for leaf in each]

    assert leaves("") == [f"{n:03}" for n in range(1_000)]


@pytest.mark.parametrize("error", [EngineError("the cause"), KeyboardInterrupt("the cause")])
def test_a_failure_cancels_the_other_jobs_and_is_the_one_reported(spark: SparkEngine, error: BaseException) -> None:
    active = spark.session.sparkContext.statusTracker().getActiveJobsIds

    def fail() -> None:
        until(active, "the other job runs", WAIT_S)
        raise error

    with pytest.raises(type(error), match="the cause"):
        spark.together([fail, partial(spark.rows, f"SELECT max(hash(id)) FROM range({1 << 50})")])
    until(lambda: not active(), "the other job has ended", WAIT_S)
    assert Workspace(spark).rows("SELECT 1 AS one") == [{"one": 1}]
