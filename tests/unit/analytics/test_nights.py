"""Consecutive nights find what one run over all logs finds, also if they are repeated or logs arrive late."""

from __future__ import annotations

import random
from pathlib import Path

import pytest

from roamcast.analytics.checks import findings as listing
from roamcast.analytics.ingest.keys import Keys
from roamcast.analytics.model.days import span
from roamcast.analytics.model.evidence import Segment
from roamcast.analytics.model.options import Options
from roamcast.analytics.nightly.carried import CarriedState
from roamcast.analytics.nightly.nights import Night, key_of
from tests.tiers import sample_size
from tests.unit.analytics import audit_events, simulated
from tests.unit.analytics.audit_world import NOON, A, B, C, story
from tests.unit.analytics.auditing import audit, run_night
from tests.unit.analytics.night_series import nights_of_world
from tests.unit.analytics.simulated_nights import DAYS, GRACE, MARGIN, days, nights
from tests.unit.analytics.states import load_before, path_of, provisional_days, save


def findings(night: Night) -> set[str]:
    return {key_of(row) for row in night.report.findings.to_pylist()}


def broken(segments: list[Segment], rng: random.Random) -> str:
    """Change one thing: two neighbours of one station's order change places, a base is raised, a size is another."""
    what = rng.choice(("order", "base", "facts"))
    for segment in rng.sample(segments, len(segments)):
        orders, sessions = segment.events.get("order"), segment.events.get("session")
        if what == "order" and orders and len(orders["position"]) > 4:
            i = rng.randrange(len(orders["position"]) - 1)
            orders["position"][i : i + 2] = orders["position"][i : i + 2][::-1].copy()
            return what
        if what == "base" and sessions and len(sessions["base"]):
            sessions["base"][rng.randrange(1, len(sessions["base"]))] += 2
            return what
        if what == "facts" and orders and len(orders["size"]):
            orders["size"][rng.randrange(len(orders["size"]))] += 1
            return what
    return ""


def is_reported_as_settled(violation, separate):
    """Return whether the message was settled before the violation's day, and a night reports that case instead."""
    day = ((violation["wall"] or 0) - simulated.FIRST_DAY) // simulated.DAY
    if not violation["host"] or day < 1 or violation["n"] >= separate[day - 1].state.floor.get(violation["slot"], 0):
        return False
    as_missing = key_of(violation | {"kind": "missing"})
    if violation["kind"] == "base_unearned" and any(as_missing in findings(night) for night in separate[:day]):
        return True
    rows = separate[day].report.findings.to_pylist()
    return any((row["kind"], row["host"]) == ("below_window", violation["host"]) for row in rows)


@pytest.mark.long
def test_two_nights_are_one_run(tmp_path: Path, seed: int) -> None:
    """Whole runs of the simulator, stretched over days; every second one with one thing changed."""
    rng = random.Random(seed)
    moved = found = 0
    runs = sample_size(full=6, long=6, soak=30)
    for i in range(runs):
        chosen = rng.randrange(1_000_000)
        print(f"simulator seed {chosen}")
        simulation, _ = simulated.run("mixed", chosen, skew=0)
        segments = simulated.stretched(simulation, DAYS)
        what = broken(segments, rng) if i % 2 else ""
        print("changed:", what)
        whole = [
            row for row in audit(segments, Options(grace=GRACE)).findings.to_pylist() if row["severity"] == "violation"
        ]
        directory = tmp_path / str(i)
        separate = nights(segments, directory, DAYS)
        reported = [
            row for night in separate for row in night.report.findings.to_pylist() if row["severity"] == "violation"
        ]
        print(*(f"{row['kind']}: {row['witness']}" for row in whole), "--", sep="\n")
        print(*(f"{row['kind']}: {row['witness']}" for row in reported), sep="\n")
        more = {key_of(row): row["kind"] for row in reported if key_of(row) not in {key_of(row) for row in whole}}
        unreported = [row for row in whole if key_of(row) not in set(map(key_of, reported))]
        assert all(what == "base" and is_reported_as_settled(row, separate) for row in unreported), unreported
        # What a base claimed one night may come the next night after all, and so may what stands behind a later one.
        assert not more or what == "base" or (what == "order" and set(more.values()) == {"missing"})
        assert len({key_of(row) for row in reported}) == len(reported), "reported twice"
        moved += any(first > 1 for first in separate[-1].state.floor.values())
        found += bool(whole)
    print(f"the cutoff moved in {moved} of {runs} runs; {found} had findings")
    assert moved > runs / 3 and found > runs / 10


def story_with_a_base_too_high():
    """Bob's second session counts 1:6, which has not been sent yet, as delivered. His third is correct again."""
    world = story()
    world.attach(B, 2)
    world.attach(B, 2)
    world.change(2, "session", {"host": B, "e": 2}, base=[0, 6, 4])
    return world


def test_a_base_that_is_too_high_is_found_when_the_message_is_delivered_on_a_later_day():
    world = story_with_a_base_too_high()
    world.now = NOON + 2 * simulated.DAY
    assert world.send(C) == (1, 6)
    world.replicate()
    for host in (A, B, C):
        world.ack(host)
    kinds = [night.report.findings.column("kind").to_pylist() for night in nights_of_world(world, 4)]
    assert kinds == [["messages_unknown"], [], ["base_unearned"], []]


@pytest.mark.long
def test_a_base_that_is_too_high_is_carried_for_seven_days():
    def epochs_of_bob(night):
        return [values[2] for _, values in night.state.events[2]["session"] if values[0] == B]

    carried = [2 in epochs_of_bob(night) for night in nights_of_world(story_with_a_base_too_high(), 9)]
    assert carried == [True] * 7 + [False] * 2


@pytest.mark.long
def test_the_same_night_again_is_the_same(tmp_path: Path) -> None:
    simulation, _ = simulated.run("mixed", 7, skew=0)
    segments = simulated.stretched(simulation, 3)
    first = nights(segments, tmp_path, 3)
    texts = [path_of(tmp_path, day).read_text() for day in days(3)]
    second = nights(list(reversed(segments)), tmp_path, 3)
    assert [path_of(tmp_path, day).read_text() for day in days(3)] == texts
    for one, other in zip(first, second, strict=True):
        assert one.report.findings.equals(other.report.findings)
        assert one.report.hosts.equals(other.report.hosts)
        assert one.report.latencies.equals(other.report.latencies)


def test_later_days_do_not_change_a_night(tmp_path: Path) -> None:
    simulation, _ = simulated.run("mixed", 7, skew=0)
    segments = simulated.stretched(simulation, 3)
    until = span(days(1)[0])[1]
    early = [segment for segment in segments if int(segment.header["opened"]) < until]
    one, other = (run_night(line, days(1)[0], CarriedState(), margin=MARGIN, grace=GRACE) for line in (segments, early))
    assert one.state.text() == other.state.text()
    assert one.report.findings.equals(other.report.findings)


@pytest.mark.long
def test_deliveries_and_latencies_of_all_nights_add_up(tmp_path: Path) -> None:
    simulation, _ = simulated.run("mixed", 11, skew=0)
    segments = simulated.stretched(simulation, DAYS)
    whole = sum(audit(segments).latencies.column("count").to_pylist())
    assert whole > 0
    assert sum(sum(n.report.latencies.column("count").to_pylist()) for n in nights(segments, tmp_path, DAYS)) == whole


def test_a_late_segment_opens_its_day_again(tmp_path: Path) -> None:
    simulation, _ = simulated.run("mixed", 7, skew=0, wipes_count=0)
    segments = simulated.stretched(simulation, 3)
    late = next(s for s in segments if s.station == 1 and s.header["seq"] == 2)
    separate = nights([s for s in segments if s is not late], tmp_path, 3)
    assert [night.report.verdict for night in separate] == ["clean", "undecided", "undecided"]
    again = provisional_days(tmp_path, days(4)[-1])
    assert again == days(3)[1:]
    for day in again:
        night = run_night(segments, day, load_before(tmp_path, day), margin=MARGIN, grace=GRACE)
        save(tmp_path, night.state)
        assert night.report.verdict == "clean"
    assert provisional_days(tmp_path, days(4)[-1]) == []


def test_a_night_without_rows(tmp_path: Path) -> None:
    simulation, _ = simulated.run("mixed", 7, skew=0)
    segments = simulated.stretched(simulation, 1)
    last = {s.station: s for s in segments}
    begin, end = span(days(2)[1])
    for station, segment in last.items():
        header = {**segment.header, "seq": 2, "prev": segment.end, "opened": begin}
        segments.append(Segment(header, {}, "closed", "quiet", bytes([station]) * 32, end))
    quiet = nights(segments, tmp_path, 2)[1]
    assert quiet.report.verdict == "clean" and quiet.report.findings.num_rows == 0


def test_nothing_at_all() -> None:
    night = run_night([], days(1)[0], CarriedState())
    assert night.report.verdict == "undecided" and night.report.hosts.num_rows == 0
    assert [row["kind"] for row in night.report.findings.to_pylist()] == ["no_logs"]


@pytest.mark.long
def test_a_station_that_stops_uploading_is_missed(tmp_path: Path) -> None:
    simulation, _ = simulated.run("mixed", 3, skew=0)
    stretched = simulated.stretched(simulation, 3, evenly=True)  # so that station 2 has entries on the last day
    segments = [s for s in stretched if s.station != 2 or int(s.header["seq"]) < 3]
    last = nights(segments, tmp_path, 3)[-1]
    assert last.report.verdict == "undecided"
    kinds = {row["kind"] for row in last.report.findings.to_pylist() if row["station"] == 2}
    assert kinds == {"log_ends_early", "origin_log_missing"}  # its peers have logged its entries of that day


def test_a_log_that_ends_before_midnight_is_not_whole() -> None:
    night = run_night(story().segments(), "2027-01-15", CarriedState())
    assert {row["kind"] for row in night.report.findings.to_pylist()} == {"log_ends_early", "evidence"}
    assert night.state.provisional and night.report.verdict == "undecided"


def of_later_days(line: list[Segment], days_later: int = 1, status: str = "closed") -> list[Segment]:
    """For each log, a segment that begins so many days later and continues it, with an event of that day."""
    last = {segment.station: segment for segment in line}
    opened = span("2027-01-15")[1] + (days_later - 1) * simulated.DAY + 5
    made = []
    for slot, segment in last.items():
        header = {"slot": slot, "id": f"station{slot}", "seq": segment.header["seq"] + 1, "prev": segment.end}
        made.append(audit_events.segment([(opened + 9, "closed", (7, 0, 0))], {**header, "opened": opened}, status))
    return made


@pytest.mark.parametrize("status", ["closed", "open", "torn"])
def test_a_log_that_goes_on_on_a_later_day_reaches_midnight(status: str) -> None:
    """Also while that segment is written; its events do not count."""
    line = story().segments()
    whole = run_night([*line, *of_later_days(line, 1, status)], "2027-01-15", CarriedState())
    assert whole.report.verdict == "clean" and not whole.state.provisional
    assert whole.report.table("segments").num_rows == len(line) and whole.report.table("closed").num_rows == 0
    verified = run_night([*line, *of_later_days(line, 1, status)], "2027-01-15", CarriedState(), keys=Keys())
    assert (verified.report.verdict == "clean") == (status == "closed")


@pytest.mark.parametrize("what", ["gap", "other end", "damaged", "forged"])
def test_a_later_segment_that_does_not_continue_the_log_proves_nothing(what: str) -> None:
    line = story().segments()
    later = of_later_days(line, 1, what if what in ("damaged", "forged") else "closed")
    for segment in later:
        header = dict(segment.header)
        segment.header = header
        header["seq"] += what == "gap"
        header["prev"] = b"x" * 32 if what == "other end" else header["prev"]
    night = run_night([*line, *later], "2027-01-15", CarriedState())
    assert {row["kind"] for row in night.report.findings.to_pylist()} == {"log_ends_early", "evidence"}


@pytest.mark.full("False-1", "True-1000")
@pytest.mark.long
@pytest.mark.parametrize("gone", [1, 10, 1000])
@pytest.mark.parametrize("goes_on", [False, True])
def test_the_end_of_a_log_that_is_not_there_is_named(gone: int, goes_on: bool) -> None:
    """The last 1, 10, all segments (of one event each) of a station that was stopped, or went on next day."""
    line = story().segments(size=1)
    lost = [segment for segment in line if segment.station == 2][-gone:]
    later = of_later_days(line)
    kept = [segment for segment in line if not any(segment is each for each in lost)]
    night = run_night(
        [*kept, *(later if goes_on else [s for s in later if s.station == 1])], "2027-01-15", CarriedState()
    )
    named = {row["kind"] for row in night.report.findings.to_pylist() if row["station"] == 2}
    assert night.report.verdict != "clean" and night.state.provisional
    assert named >= ({"station_log_missing"} if gone == 1000 else {"log_ends_early", "head_missing"}), named
    if goes_on:  # on the next day the hole has a number
        both = [*kept, *later]
        for segment in later:
            segment.closed = span("2027-01-16")[1]
        whole = run_night(both, "2027-01-16", night.state)
        (row,) = [row for row in whole.report.findings.to_pylist() if row["kind"] == "segment_missing"]
        numbers = [segment.header["seq"] for segment in lost]
        assert (row["station"], row["place"], row["other_place"]) == (2, numbers[0], numbers[-1])


@pytest.mark.long
def test_stations_that_were_stopped_for_days(tmp_path: Path) -> None:
    """Back on the fourth day, they prove that nothing is missing in between; before that that is unknown."""
    line = story().segments()
    later = of_later_days(line, 4)
    four = ["2027-01-15", "2027-01-16", "2027-01-17", "2027-01-18"]
    for there, verdict in (([*line, *later], "clean"), (line, "undecided")):
        for day in four:
            night = run_night(there, day, load_before(tmp_path, day))
            save(tmp_path, night.state)
            assert night.report.verdict == verdict, (day, night.report.findings.to_pylist())


def test_each_event_is_in_one_day() -> None:
    """Acknowledged one microsecond before midnight, or at midnight."""
    for shift, counted in ((-1, 3), (0, 0)):
        world = story()
        world.now = NOON + simulated.DAY // 2 + shift - 1_000_000 - 2 * 1_000_000
        before = audit(world.segments()).latencies.num_rows
        assert before > 0
        world.send(C)
        world.place(2, (1, 6))
        world.now = NOON + simulated.DAY // 2 + shift - 1_000_000
        row = world.log_ack(B, station=2, incarnation=77, epoch=1, cursor=len(world.order[2]))
        assert row[0] == NOON + simulated.DAY // 2 + shift
        night = run_night(world.segments(size=1000), "2027-01-15", CarriedState())
        pending = {row["host"]: row["pending"] for row in night.report.hosts.to_pylist()}
        assert pending["bob"] == (0 if counted else 1)
        assert pending["ann"] == 1


def test_a_state_survives_its_file(tmp_path: Path) -> None:
    simulation, _ = simulated.run("mixed", 7, skew=0)
    night = run_night(simulated.stretched(simulation, 1), days(1)[0], CarriedState(), margin=MARGIN, grace=GRACE)
    assert night.state.events and night.state.floor and night.state.heads
    assert CarriedState.parsed(night.state.files().__getitem__) == night.state
    with pytest.raises(ValueError, match="unknown state format"):
        CarriedState.parsed(lambda name: b'{"schema": 99}')
    assert A


@pytest.mark.long
def test_logs_that_stay_missing_are_given_up(tmp_path: Path) -> None:
    """Without that, each night would read more than the night before."""
    count = 10
    simulation, _ = simulated.run("mixed", 7, skew=0)
    segments = simulated.stretched(simulation, count)
    lost = next(s for s in segments if s.station == 1 and s.header["seq"] == 2)
    separate = nights([s for s in segments if s is not lost], tmp_path, count)
    assert [night.state.provisional for night in separate] == [False, *[True] * 7, False, False]
    reported = [row["kind"] for row in separate[8].report.findings.to_pylist()]
    assert "logs_given_up" in reported and separate[8].report.verdict == "undecided"
    assert "segment_missing" not in [row["kind"] for row in separate[9].report.findings.to_pylist()]
    assert separate[9].state.floor != separate[0].state.floor
    assert not any(row["severity"] == "violation" for n in separate for row in n.report.findings.to_pylist())
    assert provisional_days(tmp_path, days(count)[-1]) == []


def test_a_folded_list_is_reported_again_only_when_it_changes(monkeypatch: pytest.MonkeyPatch) -> None:
    """Ann's sessions skip five messages on the first day, and one on the second. Nothing is settled."""
    monkeypatch.setattr(listing, "ROWS_MAX", 3)
    monkeypatch.setattr(listing, "PER_RECEIVER_MAX", 2)
    world = story()
    world.send(B)
    world.replicate()
    world.ack(A)
    for count in (5, 1):
        newest = [world.send(B, to=A) for _ in range(count)][-1]
        world.replicate()
        world.base[A] = list(world.vector[2])
        world.attach(A, 2)
        world.now += simulated.DAY
    audited = nights_of_world(world, 3, margin=3 * simulated.DAY)
    first, second, third = (night.report.findings.to_pylist() for night in audited)
    assert [(row["kind"], row["count"]) for row in first] == [("missing", 1), ("missing", 4)]
    assert sum(row["count"] for row in second) == 6 and newest in {(row["slot"], row["n"]) for row in second}
    assert third == []
