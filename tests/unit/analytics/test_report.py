"""The summary of a night: verdict, sentence, counts, numbers by hour, station and host."""

from __future__ import annotations

import json
import re
import time
from pathlib import Path

import numpy as np
import pytest

from roamcast.analytics.checks import findings
from roamcast.analytics.checks.report import Report
from roamcast.analytics.engines.steps import all_steps
from roamcast.analytics.model.days import HOUR, WHOLE
from roamcast.analytics.model.options import Sizes
from roamcast.analytics.nightly.carried import CarriedState
from roamcast.analytics.nightly.nights import Night
from roamcast.analytics.report import figures, kinds, percentiles
from roamcast.analytics.report.formatting import duration, shown
from roamcast.analytics.report.plain import text
from roamcast.analytics.report.summary import EXAMPLES, summary
from roamcast.middleware.model.packs import ID_STEP
from tests.unit.analytics import simulated
from tests.unit.analytics.anomalies import CASES, EVIDENCE
from tests.unit.analytics.audit_world import A, B, C, story
from tests.unit.analytics.auditing import audit, run_night, run_whole
from tests.unit.analytics.reports import DAY, about, night, skipped, summary_of
from tests.unit.analytics.states import load_before, save

KEYS = {
    "schema", "day", "verdict", "sentence", "provisional", "published", "counts", "missing", "findings", "stations",
    "hosts", "latency", "gaps", "hours", "run", "live", "evidence", "day_verdict", "reopened", "settled", "coverage",
    "discards",
}  # fmt: skip


def test_a_clean_night() -> None:
    made = summary_of()
    assert set(made) == KEYS and made["schema"] == 1
    assert made["verdict"] == "clean" and not made["provisional"]
    assert made["sentence"] == (
        "On 2027-01-15 no violation was found, but all deliveries are unchecked. The logs show 16 deliveries to "
        "3 hosts at 2 stations; 6 new messages."
    )
    counts = made["counts"]
    others = dict.fromkeys(("refused", "topic", "subscription", "presence", "report"), 0)
    assert counts["messages"] == {"broadcast": 5, "mail": 1, **others}
    assert (counts["deliveries"], counts["hosts"], counts["hosts_active"], counts["stations"]) == (16, 3, 3, 2)
    assert counts["findings"] == {"violation": {}, "undecided": {}, "info": {}}
    assert (counts["handoffs"], counts["reconnections"]) == (1, 0)
    one, two = made["stations"]
    assert (one["handoffs_in"], one["handoffs_out"], two["handoffs_in"], two["handoffs_out"]) == (0, 1, 1, 0)
    assert one["deliveries"] + two["deliveries"] == 16 and two["gap_max_us"] == made["gaps"]["max_us"] > 0
    assert one["segments_closed"] + two["segments_closed"] == counts["segments"]
    assert made["hosts"]["clean"] == 3 and [row["host"] for row in made["hosts"]["worst"]]
    assert "CLEAN: On" in text(made) and "1 station1" in text(made)
    assert "What the logs cannot show: The verdict rests on the stations' logs. 0 of 3 hosts have a" in text(made)
    assert "journal, in which the agent records what its application received. Only a journal shows" in text(made)
    assert "No log shows whether a station recorded a sender's ttl correctly." in text(made)


def test_the_keys_are_those_of_the_page_that_explains_them(pytestconfig: pytest.Config) -> None:
    page = (pytestconfig.rootpath / "docs/reference/audit.md").read_text()
    assert set(re.findall(r"`(\w+)`", "".join(re.findall(r"(?m)^\| (`[^|]*) \|", page)))) >= KEYS
    assert all(f"`{key}`" in page for key in summary_of()["counts"])


def test_a_violated_night_names_what_was_lost() -> None:
    made = summary_of(skipped(story()))
    assert made["verdict"] == "violated"
    assert "2 violations, at station station2 and at host ann: lost (2)" in made["sentence"]
    (group,) = made["findings"]
    assert (group["kind"], group["severity"], group["count"], group["hosts"]) == ("missing", "violation", 2, 1)
    first = group["examples"][0]
    assert (first["host"], first["message"], first["station"], first["place"]) == ("ann", "1:5", 2, {"session": 2})
    assert first["sender"] == "ann" and "station station2" in first["witness"]
    assert {spot["station"] for spot in first["log"]} == {1, 2}
    assert made["hosts"]["worst"][0]["host"] == "ann" and made["hosts"]["violated"] == 1
    assert "Lost (missing, 2):" in text(made)


def test_one_violation_is_the_sentence() -> None:
    world = story()
    world.change(2, "order", {"slot": 1, "n": 5}, size=41)
    made = summary_of(world)
    assert made["sentence"] == (
        "On 2027-01-15 there was 1 violation: "
        "stations station2 and station1 disagree about message 1:5: size 41 and 40."
    )


def test_an_undecided_night_names_the_station() -> None:
    made = summary_of(whole=False)
    assert made["verdict"] == "undecided" and made["provisional"]
    assert made["missing"]["stations"] == [1, 2] and made["missing"]["count"] == 2
    assert "station station1 ends before the end of the day, and 1 more like it" in made["sentence"]
    assert "mss-station logs upload" in made["missing"]["remedy"]
    lines = "".join(f"  the log of station station{i} ends before the end of the day\n" for i in (1, 2))
    assert f"\nmissing:\n{lines}\n" in text(made)
    assert "missing:\n  the log of station station1" in text(made)


def test_a_violation_counts_though_evidence_is_missing() -> None:
    world = story()
    world.change(2, "order", {"slot": 1, "n": 5}, size=41)
    made = summary_of(world, whole=False)
    assert made["verdict"] == "violated"
    assert "size 41 and 40" in made["sentence"] and "so there may be more" in made["sentence"]
    assert {group["severity"] for group in made["findings"]} == {"violation", "undecided"}


@pytest.mark.full("causal", "journal lacks", "damaged")
@pytest.mark.long
@pytest.mark.parametrize("name", [*CASES, *EVIDENCE])
def test_every_kind_has_a_title_and_a_remedy(name: str) -> None:
    if name in CASES:
        world = story({2: CASES[name].left_out})
        CASES[name].change(world)
        segments = world.segments(journals=CASES[name].journals)
    else:
        segments = EVIDENCE[name][0](story().segments())
    made = summary(run_whole(segments), about(WHOLE))
    json.dumps(made, allow_nan=False)
    assert {group["kind"] for group in made["findings"]} <= set(kinds.KINDS)
    for group in made["findings"]:
        assert group["count"] >= group["rows"] == len(group["examples"]) > 0
    assert made["verdict"] != "undecided" or made["missing"]["count"] or made["counts"]["findings"]["undecided"]
    for group in made["findings"]:
        assert not any(re.search(r"at \d{10}", each["witness"]) for each in group["examples"])


def test_every_kind_in_the_sources_has_a_title_and_a_remedy() -> None:
    source = "".join(path.read_text() for path in Path(figures.__file__).parents[1].rglob("*.py"))
    found = set(re.findall(r'"kind": "(\w+)"', source)) | set(re.findall(r'_finding\(\s*"(\w+)"', source))
    found |= {step.name for step in all_steps() if step.kind == "check"}
    assert len(found) > 60
    assert found <= set(kinds.KINDS) and set(kinds.KINDS) >= set(kinds.EVIDENCE)


def test_examples_are_capped_and_all_are_counted() -> None:
    world = story()
    for _ in range(EXAMPLES + 30):
        world.change(2, "order", {"slot": 2, "n": 4}, size=40)
        slot, n = world.send(B)
        world.replicate()
        world.change(1, "order", {"slot": slot, "n": n}, size=41)
    for host in (A, B, C):
        world.ack(host)
    made = summary_of(world)
    (group,) = made["findings"]
    assert (group["count"], group["rows"], len(group["examples"])) == (EXAMPLES + 30, EXAMPLES + 30, EXAMPLES)
    assert made["counts"]["findings"]["violation"] == {"facts_differ": EXAMPLES + 30}
    assert "and 127 more" in text(made)


def test_findings_beyond_the_limit_are_folded_and_all_are_counted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(findings, "ROWS_MAX", 4)
    monkeypatch.setattr(findings, "PER_RECEIVER_MAX", 2)
    world = story()
    for _ in range(5):
        world.send(B)
    world.replicate()
    for host in (A, C):
        world.attach(host, 2)
        world.change(2, "session", {"host": host, "e": world.e[host]}, base=world.vector[2])
    rows = audit(world.segments()).findings.to_pylist()
    assert [(row["kind"], row["host"], row["n"], row["count"]) for row in rows] == [
        ("missing", host, n, count) for host in ("ann", "cid") for n, count in ((5, 1), (6, 4))
    ]


@pytest.mark.parametrize(("listed_max", "counts"), [(8, [1, 2, 1, 2]), (4, [3, 3]), (3, [6])])
def test_the_receivers_share_a_limit(listed_max: int, counts: list[int], monkeypatch: pytest.MonkeyPatch) -> None:
    """Two hosts each skip three messages at either station."""
    monkeypatch.setattr(findings, "ROWS_MAX", 4)
    monkeypatch.setattr(findings, "LISTED_MAX", listed_max)
    world = story()
    for station in (1, 2):
        for _ in range(3):
            world.send(B)
        world.replicate()
        for host in (A, C):
            world.base[host] = list(world.vector[station])
            world.attach(host, station)
    rows = audit(world.segments(size=1000)).findings.to_pylist()
    assert [(row["host"], row["count"]) for row in rows] == [(host, n) for host in ("ann", "cid") for n in counts]


def test_an_empty_night() -> None:
    made = summary(run_night([], DAY, CarriedState()), about())
    assert made["verdict"] == "undecided" and "there is no log of any station" in made["sentence"]
    assert made["latency"]["p50_us"] is None and len(made["hours"]) == 24
    assert text(made).startswith("UNDECIDED: ")


def test_a_password_in_the_url_of_the_logs_is_not_reported() -> None:
    made = summary(night(story()), about(logs="s3a://user:Xyzzy/Plugh@bucket/logs"))
    assert made["run"]["logs"] == "s3a://bucket/logs"
    assert "Xyzzy" not in json.dumps(made)


def test_a_quiet_night() -> None:
    world = story()
    made = summary(night(world), about())
    later = run_night(world.segments(size=1000), "2027-01-20", night(world, size=1000).state)
    quiet = summary(later, about("2027-01-20"))
    assert made["counts"]["deliveries"] == 16
    assert quiet["counts"]["deliveries"] == 0 and sum(quiet["counts"]["messages"].values()) == 0
    assert quiet["counts"]["handoffs"] == 0 and quiet["gaps"]["count"] == 0


# ---- numbers ----


def by_hand(report: Report) -> tuple[np.ndarray, dict[int, int]]:
    table = report.table("deliveries")
    found = {name: table.column(name).to_numpy() for name in ("acked", "wall", "station", "slot", "n")}
    known = {(row["slot"], row["n"]) for row in report.table("messages").to_pylist()}  # unsettled, or in a backlog
    is_known = np.array([message in known for message in zip(found["slot"], found["n"] % ID_STEP, strict=True)], bool)
    real = found["acked"] & (found["wall"] > 0) & is_known
    stations, counts = np.unique(found["station"][real], return_counts=True)
    hours = np.bincount(found["wall"][real] // HOUR % 24, minlength=24)
    return hours, dict(zip(stations.tolist(), counts.tolist(), strict=True))


def test_hours_stations_and_hosts_add_up() -> None:
    simulation, _ = simulated.run("mixed", 11, skew=0)
    segments = simulated.stretched(simulation, 2)
    run = audit(segments)
    made = summary(Night(run, CarriedState(WHOLE)), about(WHOLE))
    hours, stations = by_hand(run)
    assert [hour["deliveries"] for hour in made["hours"]] == hours.tolist()
    assert {row["station"]: row["deliveries"] for row in made["stations"] if row["deliveries"]} == stations
    assert sum(hours.tolist()) == made["counts"]["deliveries"] > 0
    assert sum(row["deliveries"] for row in made["hosts"]["worst"]) == made["counts"]["deliveries"]
    timed = made["latency"]["deliveries"] - made["latency"]["negative"]
    assert sum(count for _, _, count in made["latency"]["histogram"]) == timed
    assert run.latencies.equals(audit(segments, sizes=Sizes()).latencies)
    assert sum(row["handoffs_in"] for row in made["stations"]) == made["counts"]["handoffs"]


@pytest.mark.long
def test_only_what_belongs_to_the_day_counts(tmp_path: Path) -> None:
    simulation, _ = simulated.run("mixed", 11, skew=0)
    segments = simulated.stretched(simulation, 3)
    whole = summary(Night(audit(segments), CarriedState(WHOLE)), about(WHOLE))
    total, sent, handoffs = 0, 0, 0
    for day in ("2027-01-16", "2027-01-17", "2027-01-18"):
        run = run_night(segments, day, load_before(tmp_path, day), margin=4 * HOUR, grace=100 * simulated.DAY)
        save(tmp_path, run.state)
        made = summary(run, about(day))
        hours, stations = by_hand(run.report)
        assert [hour["deliveries"] for hour in made["hours"]] == hours.tolist()
        assert {row["station"]: row["deliveries"] for row in made["stations"] if row["deliveries"]} == stations
        assert made["counts"]["segments"] == 4
        total += made["counts"]["deliveries"]
        sent += sum(made["counts"]["messages"].values())
        handoffs += made["counts"]["handoffs"]
    assert total == whole["counts"]["deliveries"]
    assert sent == sum(whole["counts"]["messages"].values())
    assert handoffs == whole["counts"]["handoffs"]


def test_percentiles_are_those_of_the_deliveries(seed: int) -> None:
    rng = np.random.default_rng(seed)
    group = rng.integers(0, 5, 4_000)
    values = np.exp(rng.normal(8, 2, 4_000)).astype(np.int64)
    bucket = (np.log10(np.maximum(values, 1)) * 64).astype(np.int64)
    found = percentiles.percentiles_of(group, bucket, np.ones(4_000, np.int64), 6)
    for i in range(5):
        for share, told_of in ((0.5, found.p50), (0.99, found.p99)):
            right = np.quantile(values[group == i], share, method="inverted_cdf")
            assert right * 0.96 <= told_of[i] <= right * 1.04
    assert found.count[5] == 0 and np.isnan(found.p50[5])


# ---- what must not matter ----


def test_two_runs_differ_in_run_alone() -> None:
    world = skipped(story())
    one, two = (summary(night(world), about(run=run, engine=run)) for run in ("r1", "r2"))
    assert one.pop("run") != two.pop("run")
    assert json.dumps(one) == json.dumps(two)


@pytest.mark.full("Asia/Kolkata")
@pytest.mark.long
@pytest.mark.parametrize("zone", ["America/New_York", "Asia/Kolkata"])
def test_the_time_zone_of_the_machine_does_not_matter(zone: str, monkeypatch: pytest.MonkeyPatch) -> None:
    here = json.dumps(summary_of(skipped(story()))), text(summary_of(whole=False))
    monkeypatch.setenv("TZ", zone)
    time.tzset()
    try:
        assert (json.dumps(summary_of(skipped(story()))), text(summary_of(whole=False))) == here
    finally:
        monkeypatch.undo()
        time.tzset()


def test_days_that_were_opened_again_are_reported() -> None:
    assert summary(night(story()), about(reopened=("2027-01-14",)))["run"]["reopened"] == ["2027-01-14"]


def test_untrusted_text_has_no_control_characters() -> None:
    assert shown("a\x1b[31m\u202eb\n") == r"a\x1b[31m\u202eb\n"
    assert shown("x" * 700, 10) == "x" * 9 + "…"
    assert shown("שלום") == "שלום"


def test_durations_in_words() -> None:
    values = {
        0: "0.00 s", 999: "999 \u03bcs", 1_000: "1.00 ms", 12_345: "12.3 ms", 123_456: "123 ms",
        999_700: "1.00 s", 59_990_000: "60.0 s", 61_000_000: "1.02 minutes", 3_720_000_000: "1.03 hours",
        90_000_000_000: "1.04 days", 400 * 86_400_000_000: "400 days",
    }  # fmt: skip
    assert {us: duration(us) for us in values} == values
    assert duration(None) == "–"
