"""The audit benchmark measures the real command and applies its limits."""

import json

import pytest

from benchmarks.audit import run as audit
from benchmarks.audit import tables as audit_tables
from benchmarks.rig.child import ChildFailed
from tests.support import spark_event_log, synthetic_logs

pytestmark = pytest.mark.long


def test_a_run_is_measured_and_must_be_clean(tmp_path):
    logs = tmp_path / "logs"
    synthetic_logs.write(synthetic_logs.Shape(300, stations=3, hosts=10, direct=1.0), logs, 200)
    cost = audit.audit(logs, audit.LOCAL)
    assert cost["deliveries"] == 300
    assert cost["cpu_s"] >= cost["driver_cpu_s"] > 0 < cost["driver_mib"]
    assert cost["jvm_mib"] == 0

    next(logs.rglob("00000001.rclog")).unlink()
    with pytest.raises(ChildFailed, match="exited with 4"):
        audit.audit(logs, audit.LOCAL)


def test_nights_with_a_sleeper_are_clean_without_their_settled_segments(tmp_path):
    logs = tmp_path / "logs"
    shape = synthetic_logs.Shape(300, stations=2, hosts=10, moves=1, direct=0.8, topical=0.1, days=2, sleepers=1)
    days = enumerate(audit.uploads(shape, logs))
    first, second = (audit.audit(logs, audit.LOCAL, day=day, rows=bool(number)) for number, day in days)
    assert (first["delivery_rows"], second["delivery_rows"]) == (0, second["deliveries"])
    assert 0 < first["pending"] < second["pending"]
    assert sum(not path.stat().st_size for path in logs.rglob("*.rclog")) == 2 * 23


def results_within_limits():
    cost = {
        "deliveries": 1,
        "delivery_rows": 1,
        "wall_s": 1,
        "cpu_s": 10,
        "driver_cpu_s": 1,
        "driver_mib": 1,
        "worker_mib": 1,
        "jvm_mib": 1,
    }
    names = [*audit.shapes(1_000_000), audit.WITH_ROWS, audit.SMALL_NIGHT, *audit.NIGHTS.values()]
    cases = {name: {"order_events": 1_000_000, audit.SPARK: cost, audit.LOCAL: cost} for name in names}
    return {"audit": cases, "bare_job": cost}


def test_an_exceeded_limit_fails_the_run_and_is_marked():
    results = results_within_limits()
    cases, cost = results["audit"], results["bare_job"]
    cases[audit.SMALL_NIGHT][audit.SPARK] = cost | {"cpu_s": 17}
    assert not audit_tables.judge(results).passed
    [marked] = [line for line in audit_tables.report(results).splitlines() if "EXCEEDED" in line]
    assert f"{audit.SMALL_NIGHT}: CPU against the bare job" in marked
    cases[audit.SMALL_NIGHT][audit.SPARK] = cost | {"cpu_s": 16}
    assert audit_tables.judge(results).passed


def test_the_time_is_divided_by_the_number_of_running_tasks(tmp_path):
    with (tmp_path / "log").open("w") as log:
        for begin, end in ((1_000, 4_000), (2_000, 3_000), (2_500, 3_000), (6_000, 7_000)):
            event = {"Event": "SparkListenerTaskEnd", "Task Info": {"Launch Time": begin, "Finish Time": end}}
            print(json.dumps(event, separators=(",", ":")), file=log)
    assert spark_event_log.task_shares(tmp_path, 10) == [0.6, 0.3, 0.1]
