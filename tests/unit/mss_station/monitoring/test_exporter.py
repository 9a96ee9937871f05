"""The metrics, their table in the manual, and the alert rules that use them."""

from __future__ import annotations

import re
from pathlib import Path

from prometheus_client.parser import text_string_to_metric_families

from roamcast.mss_station.monitoring.exporter import exposition
from roamcast.mss_station.monitoring.health import assess
from roamcast.mss_station.monitoring.snapshot import Delivery, Intake, Snapshot
from roamcast.mss_station.system.histogram import Histogram
from roamcast.mss_station.system.metrics import Metrics
from tests.support.tools import run_tool
from tests.unit.mss_station.monitoring.snapshots import NO_SAMPLES, SOUTH_DOWN, snapshot

ROOT = Path(__file__).resolve().parents[4]
RULES = ROOT / "examples" / "deploy" / "alerts.yml"
RULE_TESTS = Path(__file__).with_name("alerts_test.yml")
COUNTERS = (("deliveries", 7), ("notice.x-y", 2), ("reject.peer.z", 3), ("live_given", 4), ('a "new"\n_ms', 5))


def text_of(taken: Snapshot | None) -> str:
    return exposition(taken, assess(taken, 0)).decode()


def samples(taken: Snapshot | None) -> dict[tuple[str, ...], float]:
    """Return the values by name and label values."""
    families = text_string_to_metric_families(text_of(taken))
    return {(each.name, *each.labels.values()): each.value for family in families for each in family.samples}


def test_every_counter_is_exported_without_being_listed() -> None:
    found = samples(snapshot(counters=COUNTERS))
    assert found["roamcast_deliveries_total",] == 7
    assert found["roamcast_events_total", "x-y"] == 2
    assert found["roamcast_frames_rejected_total", "peer.z"] == 3
    assert found["roamcast_live_messages_total", "given"] == 4
    assert {key[1]: found[key] for key in found if key[0] == "roamcast_operations_total"} == {'a "new"\n_ms': 5}


def test_the_waiting_times_are_exported_and_an_unknown_age_is_not_zero() -> None:
    fresh = Histogram((1, 0, 0, 2, *NO_SAMPLES.counts[4:-1], 1), 4_000.0)
    found = samples(snapshot(delivery=Delivery(90.5, 12.0, fresh, NO_SAMPLES)))
    assert (found["roamcast_oldest_waiting_seconds",], found["roamcast_oldest_unacknowledged_seconds",]) == (90.5, 12)
    buckets = {key[1:]: count for key, count in found.items() if key[0] == "roamcast_delivery_latency_seconds_bucket"}
    assert [buckets[bound, "fresh"] for bound in ("0.5", "1.0", "5.0", "+Inf")] == [1, 3, 3, 4]
    assert buckets["+Inf", "backlog"] == 0
    assert ("roamcast_oldest_waiting_seconds",) not in samples(snapshot(delivery=Delivery(None, None, fresh, fresh)))


def test_the_histogram_is_cumulative_with_inclusive_bounds() -> None:
    metrics = Metrics()
    for seconds in (0.001, 0.002, 60):
        metrics.committed(seconds)
    found = samples(snapshot(commits=metrics.commit_histogram()))
    name = "roamcast_commit_duration_seconds"
    assert [found[f"{name}_bucket", bound] for bound in ("0.0005", "0.001", "5.0", "+Inf")] == [0, 1, 2, 3]
    assert (found[f"{name}_count",], round(found[f"{name}_sum",], 3)) == (3, 60.003)


def test_readiness_has_one_reason_and_unknown_values_have_no_sample() -> None:
    found = samples(snapshot(intake=Intake(awaits_peer=True), peers=(SOUTH_DOWN,)))
    assert found["roamcast_ready",] == found["roamcast_peer_up", "south"] == 0
    assert [key[1] for key in found if key[0] == "roamcast_not_ready" and found[key]] == ["awaiting_peer"]
    assert found["roamcast_problems", "peer_down"] == 1
    assert ("roamcast_peer_round_trip_seconds", "south") not in found
    assert samples(None)["roamcast_not_ready", "starting"] == 1


def test_promtool_accepts_the_metrics() -> None:
    for taken in (None, snapshot(counters=COUNTERS)):
        assert run_tool("promtool", "check", "metrics", input=text_of(taken)) == (0, "")


def test_the_manual_lists_exactly_the_metrics() -> None:
    page = (ROOT / "docs" / "reference" / "metrics.md").read_text().partition("## Metrics")[2].partition("\n## ")[0]
    cells = re.findall(r"^\| (`.*?`) \|", page, re.MULTILINE)
    listed = {name for cell in cells for name in re.findall(r"`(\w+)", cell)}
    assert listed == set(re.findall(r"# TYPE roamcast_(\w+)", text_of(snapshot()))), "run `python3 dev.py docs`"


def test_the_rules_name_only_metrics_and_label_values_that_exist() -> None:
    found = samples(snapshot())
    expressions = re.findall(r"expr: (.*(?:\n {10}.*)*)", RULES.read_text())
    used = [each for line in expressions for each in re.findall(r"\b((?:roamcast|process)_\w+)(\{.*?\})?", line)]
    assert len(used) >= len(expressions) > 10
    for name, selector in used:
        assert name in {key[0] for key in found}
        for values in re.findall(r'\b(?!job)\w+[=!~]+"(.*?)"', selector):
            assert all(any(key[0] == name and value in key for key in found) for value in values.split("|")), selector


def test_promtool_accepts_the_rules_and_each_fires_in_its_test() -> None:
    for arguments in (("check", "rules", RULES), ("check", "config", RULES.with_name("prometheus.yml"))):
        code, output = run_tool("promtool", *arguments)
        assert code == 0, output
    code, output = run_tool("promtool", "test", "rules", RULE_TESTS)
    assert code == 0, output
    fired = re.findall(r'ALERTS\{alertname="(\w+)"', RULE_TESTS.read_text())
    assert set(fired) == set(re.findall(r"alert: (\w+)", RULES.read_text()))
