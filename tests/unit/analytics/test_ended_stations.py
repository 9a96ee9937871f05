"""The logs that the audit expects of retired and lost stations, and the order of incarnations."""

from __future__ import annotations

import pytest

from roamcast.analytics.model.evidence import Segment
from roamcast.analytics.nightly.carried import CarriedState
from roamcast.analytics.nightly.nights import Night
from roamcast.analytics.report.summary import summary
from roamcast.middleware.model.rows import Kind
from tests.unit.analytics import audit_events, simulated
from tests.unit.analytics.audit_world import NOON, A, B, C, World, of_severity, story
from tests.unit.analytics.auditing import audit, run_night, run_whole
from tests.unit.analytics.night_series import found
from tests.unit.analytics.reports import about
from tests.unit.analytics.restating_world import RestatingWorld

HEIR, LOST = 1, 0


def two_nights(heir: int, outlasts: int = 0) -> list[Night]:
    """Station 2 ends at noon, and station 1 goes on; then a day on which nothing happens."""
    world = story()
    world.log_closed(2, station=1, heir=heir, cut=len([n for slot, n in world.rows if slot == 2]))
    line = world.segments(size=1000)
    one, other = line
    other.closed += outlasts
    one.closed = NOON + simulated.DAY
    one.header["peers"] = {2: (1, other.end)}  # type: ignore[index]
    header = {"slot": 1, "id": "station1", "seq": 2, "prev": one.end, "opened": NOON + simulated.DAY // 2}
    later = audit_events.segment([], {**header, "peers": {2: (2, b"never uploaded" * 2)} if heir == LOST else {}})
    later.closed = NOON + 2 * simulated.DAY
    first = run_night(line, "2027-01-15", CarriedState())
    return [first, run_night([*line, later], "2027-01-16", first.state)]


def test_the_log_of_a_station_that_was_retired_ends_with_it() -> None:
    assert [night.report.verdict for night in two_nights(HEIR)] == ["clean", "clean"]


def test_a_log_that_was_closed_after_the_loss_of_its_station_is_complete() -> None:
    assert [night.report.verdict for night in two_nights(LOST, outlasts=1)] == ["clean", "clean"]


def test_the_log_of_a_lost_station_is_missed_in_its_night_only() -> None:
    first, second = two_nights(LOST)
    assert "log_ends_early" in [row["kind"] for row in first.report.findings.to_pylist()]
    assert (first.report.verdict, second.report.verdict) == ("undecided", "clean")
    assert second.report.findings.num_rows == 0 or {row["severity"] for row in second.report.findings.to_pylist()} == {
        "info"
    }


@pytest.mark.parametrize(
    ("vanished", "verdict", "kinds"), [(0, "undecided", {"log_lost"}), (1, "violated", {"log_lost", "send_lost"})]
)
def test_one_run_misses_the_end_of_a_lost_log_which_excuses_no_later_loss(
    vanished: int, verdict: str, kinds: set[str]
) -> None:
    """No log shows a host at station 2, or that it has begun another segment."""
    world = World()
    for host in (A, C):
        world.enrol(host)
        world.attach(host, 1)
    world.send(A, to=C)
    world.replicate()
    world.log_closed(2, station=1, heir=LOST, cut=0)
    world.now += simulated.DAY
    world.send(A, to=C)
    world.number[A] += vanished
    world.send(A, to=C)
    world.ack(C)
    segments = world.segments()
    segments[-1].closed = world.logs[2][-1][0]
    night = run_whole(segments)
    report = night.report
    assert report.verdict == verdict
    assert set(report.findings.column("kind").to_pylist()) == kinds
    assert [gap["affects_day"] for gap in summary(night, about("all"))["coverage"]["doubts"]] == [True]


def test_one_run_does_not_call_a_restatement_false_that_the_end_of_a_lost_log_explains() -> None:
    world = RestatingWorld((A, B))
    world.traffic(A)
    uploaded = len(world.logs[2])
    world.ack(B)
    world.log_closed(2, station=1, heir=LOST)
    world.next_day(stations=(1,))
    del world.logs[2][uploaded:]
    segments = [each for each in world.days(2) if (each.station, each.header["seq"]) != (2, 2)]
    segments[-1].closed = world.logs[2][-1][0]
    night = run_whole(segments)
    assert found(night) == [("evidence", "bob", (0, 0)), ("log_lost", "", (0, 0))]
    coverage = summary(night, about("all"))["coverage"]
    assert all(each["affects_day"] for each in coverage["doubts"])
    assert "may have logged more after segment 1" in coverage["doubts"][0]["witness"]


@pytest.mark.parametrize(("skips", "expected"), [(True, ["missing"]), (False, [])])
def test_the_loss_of_a_station_does_not_excuse_what_it_had_skipped(skips: bool, expected: list[str]) -> None:
    world = RestatingWorld((A, B))
    cut = world.vector[2][2]
    world.send(B)  # which never reaches station 1
    if skips:
        world.skip(B, 2)
    world.log_closed(2, station=1, heir=LOST, cut=cut)
    assert [row["kind"] for row in of_severity(audit(world.days(1)), "violation")] == expected


@pytest.mark.parametrize("there", [True, False])
def test_the_log_of_a_station_that_was_retired_must_be_whole(there: bool) -> None:
    world = story()
    world.log_closed(2, station=1, heir=HEIR, cut=len([n for slot, n in world.rows if slot == 2]))
    line: list[Segment] = world.segments(size=8)
    last = max((s for s in line if s.station == 2), key=lambda s: int(s.header["seq"]))
    for segment in line:
        segment.closed = NOON + simulated.DAY
    night = run_night([s for s in line if there or s is not last], "2027-01-15", CarriedState())
    assert night.report.verdict == ("clean" if there else "undecided")


def test_the_missing_end_of_a_retired_station_is_a_gap_although_no_peer_has_seen_that_segment() -> None:
    world = RestatingWorld((A, B))
    uploaded = len(world.logs[2])
    world.log_expired(B, station=2)
    world._make(2, Kind.PROGRESS, 0, 0, 0, (0, 0), 0)
    world.replicate()
    world.log_closed(2, station=1, heir=HEIR)
    del world.logs[2][uploaded:]
    world.now += simulated.DAY
    world.attach(B, 1, gap=True)
    made = world.nights(without=[(2, 1)])
    assert [night.report.verdict for night in made] == ["undecided", "undecided"]
    assert "log_ends_early" in [kind for kind, _, _ in found(made[0])]


@pytest.mark.long("False")
@pytest.mark.parametrize("has_last_entry", [True, False])
def test_a_retired_station_needs_no_log_while_its_removal_waits(has_last_entry: bool) -> None:
    world = RestatingWorld((A, B))
    uploaded = len(world.logs[2])
    world._make(2, Kind.PROGRESS, 0, 0, 0, (0, 0), 0)
    world.replicate()
    if not has_last_entry:
        del world.logs[2][uploaded:]
    for _ in range(2):
        world.log_retired(2, station=1)
        world.next_day(stations=(1,))
    world.log_closed(2, station=1, heir=HEIR)
    world.next_day(stations=())
    made = world.nights(without=[(2, 1), (2, 2), (2, 3)])
    assert [night.report.verdict for night in made] == ["clean" if has_last_entry else "undecided"] * 4
    assert ("log_ends_early" in [kind for kind, _, _ in found(made[0])]) != has_last_entry


def test_an_incarnation_whose_join_is_ordered_tomorrow_comes_last() -> None:
    """Its session is of today: without a place among the joins it was taken for the first one."""
    simulation, _ = simulated.run("mixed", 548390, skew=0, packs=0.0)
    night = run_night(simulated.stretched(simulation, 4), "2027-01-16", CarriedState())
    assert not [row for row in night.report.findings.to_pylist() if row["severity"] == "violation"]


def test_the_clock_of_what_only_a_lost_station_had_is_known_to_nobody_else() -> None:
    simulation, rule = simulated.run("group", 7050, packs=0.0)
    assert not rule
    assert not [row for row in audit(simulated.logs(simulation)).findings.to_pylist() if row["severity"] != "info"]
