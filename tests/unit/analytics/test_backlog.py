"""The cutoff advances while a host is away. What it awaits is carried, and is checked when it returns."""

from __future__ import annotations

from pathlib import Path

import pyarrow as pa
import pytest

from roamcast.analytics.ingest import folders
from roamcast.analytics.ingest.reading import decode
from roamcast.analytics.model import backlog
from roamcast.analytics.nightly.carried import BACKLOG_FILES, EVENTS_FILE, HOSTS_FILE, CarriedState
from roamcast.analytics.nightly.nights import Night
from roamcast.analytics.report.summary import summary
from roamcast.middleware.model.delivery_log import BEFORE
from roamcast.middleware.model.rows import Kind
from tests.unit.analytics import simulated
from tests.unit.analytics.audit_world import INCARNATION, A, B, C, resume, swap_positions
from tests.unit.analytics.auditing import run_night, run_whole
from tests.unit.analytics.backlog_world import AWAY, CAUSE, EFFECT, MAIL, ON_TOPIC, SUB, bob_sleeps, replay
from tests.unit.analytics.night_series import day, delivered, found, without
from tests.unit.analytics.reports import about
from tests.unit.analytics.segment_files import store
from tests.unit.analytics.states import as_of_0_3, load_before, save
from tests.unit.analytics.topic_world import DAY, TopicWorld, attached_world


def second_night(world: TopicWorld, first: Night, journals: tuple[int, ...] = ()) -> Night:
    journal = [segment for segment in world.segments(1000, journals) if not segment.is_station]
    return run_night(world.days(AWAY + 1) + journal, day(AWAY), first.state)


@pytest.fixture(scope="module")
def first() -> Night:
    return run_night(bob_sleeps().days(1), day(0), CarriedState())


def test_an_absent_host_does_not_hold_the_cutoff_back(first: Night, tmp_path: Path) -> None:
    assert first.state.floor == {1: 6, 2: 4}
    segments = bob_sleeps().days(3)
    save(tmp_path, run_night(segments, day(1), first.state).state)
    quiet = run_night(segments, day(2), load_before(tmp_path, day(2)))
    assert found(quiet) == [] and quiet.report.workspace.count("order_events") == 0
    pending = [(row["slot"], row["n"]) for row in quiet.report.table("pending").to_pylist()]
    assert pending == [MAIL, CAUSE, ON_TOPIC, EFFECT]
    assert quiet.state.backlog == first.state.backlog


@pytest.mark.parametrize("how", ["same session", "handoff", "token", "spool", "new incarnation"])
def test_a_host_that_returns_after_weeks_is_checked_and_clean(first: Night, how: str, monkeypatch) -> None:
    world = bob_sleeps()
    if how == "token":
        resume(world, B, 1, world.received_vector(B), world.received_vector(B))
    elif how == "spool":
        replay(world, MAIL, CAUSE, EFFECT, ON_TOPIC)
    elif how == "new incarnation":
        monkeypatch.setitem(INCARNATION, B, 78)
        world.base[B], world.e[B] = world.received_vector(B), 0
        world.attach(B, 1)
    elif how == "handoff":
        world.attach(B, 1)
    world.send(A)
    world.deliver_all()
    night = second_night(world, first, journals=(B,) if how == "handoff" else ())
    assert found(night) == [] and night.state.backlog is None
    assert delivered(night) == 3 + (3 if how == "new incarnation" else 4)


def test_a_token_may_report_the_backlog_as_received(first: Night) -> None:
    world = bob_sleeps()
    segments = world.days(AWAY)
    resume(world, B, 1, world.vector[2], world.vector[2])
    night = second_night(world, run_night(segments, day(1), first.state))
    assert (found(night), delivered(night), night.state.backlog) == ([], 4, None)


def test_a_spool_that_waits_overnight_stays_in_the_backlog(first: Night) -> None:
    world = bob_sleeps()
    replay(world, MAIL, CAUSE, EFFECT, ON_TOPIC)
    world.change(1, "ack", {"host": B}, c=-4)
    waiting = second_night(world, first)
    assert (found(waiting), delivered(waiting)) == ([], 1)
    world.now += DAY
    world.ack(B)
    last = run_night(world.days(AWAY + 2), day(AWAY + 1), waiting.state)
    assert (found(last), delivered(last), last.state.backlog) == ([], 3, None)


@pytest.mark.full("lost1")
@pytest.mark.long
@pytest.mark.parametrize("lost", [MAIL, CAUSE, ON_TOPIC])
def test_a_lost_message_of_the_backlog_is_found(first: Night, lost: tuple[int, int]) -> None:
    world = bob_sleeps()
    replay(world, *(message for message in (MAIL, CAUSE, EFFECT, ON_TOPIC) if message != lost))
    assert found(second_night(world, first)) == [("missing", "bob", lost)]


def test_a_doubled_message_of_the_backlog_is_found(first: Night) -> None:
    world = bob_sleeps()
    replay(world, MAIL, CAUSE, CAUSE, EFFECT, ON_TOPIC)
    assert found(second_night(world, first)) == [("duplicate", "bob", CAUSE)]


def test_a_settled_message_that_a_later_session_repeats_is_found(first: Night, tmp_path: Path) -> None:
    world = bob_sleeps()
    save(tmp_path, run_night(world.days(2), day(1), first.state).state)
    world.attach(A, 1)
    world.change(1, "session", {"host": A, "e": 3}, base=[0, CAUSE[1] - 1, EFFECT[1]])
    world.ack(A)
    night = run_night(world.days(AWAY + 1), day(AWAY), load_before(tmp_path, day(2)))
    assert found(night) == [("base_too_low", "ann", CAUSE)]
    assert "session 3 of host ann at station station1 begins before 1:4" in summary(night, about(day(AWAY)))["sentence"]


@pytest.mark.parametrize("heir", [1, 0], ids=["retired", "lost"])
@pytest.mark.parametrize("repeats", [False, True])
def test_a_repeat_is_found_after_the_origin_has_ended(first: Night, heir: int, repeats: bool) -> None:
    world = bob_sleeps()
    state = run_night(world.days(2), day(1), first.state).state
    world.attach(A, 1)
    world.log_closed(2, station=1, heir=heir, cut=EFFECT[1])
    world.attach(C, 1)
    if repeats:
        world.change(1, "session", {"host": C, "e": world.e[C]}, base=[0, ON_TOPIC[1], EFFECT[1] - 1])
    world.ack(C)
    night = run_night(world.days(AWAY + 1), day(AWAY), state)
    assert found(night) == [("base_too_low", "cid", EFFECT)] * repeats


def test_a_journal_shows_the_loss_of_the_first_message_of_a_day() -> None:
    world = attached_world()
    world.send(A)
    world.deliver_all()
    state = run_night(world.days(1), day(0), CarriedState()).state
    world.now += DAY
    lost = world.send(A)
    world.deliver_all()
    world.journal[C].pop()
    world.send(A)
    world.deliver_all()
    journal = [segment for segment in world.segments(1000, (C,)) if not segment.is_station]
    assert ("claim_not_given", "cid", lost) in found(run_night(world.days(2) + journal, day(1), state))


@pytest.mark.long
def test_a_backlog_out_of_causal_order_is_proved_from_the_settled_logs(first: Night) -> None:
    world = bob_sleeps()
    replay(world, MAIL, EFFECT, CAUSE, ON_TOPIC)
    assert found(second_night(world, first)) == [("causal", "bob", CAUSE)]

    recent = [segment for segment in world.days(AWAY + 1) if segment.header["seq"] > 1]
    night = run_night(recent, day(AWAY), run_night(world.days(2), day(1), first.state).state)
    assert (found(night), night.report.verdict) == ([("below_window", "bob", CAUSE)], "undecided")


def test_a_station_that_ordered_the_backlog_wrongly_is_found_again_at_the_host() -> None:
    world = bob_sleeps()
    swap_positions(world, 1, CAUSE, EFFECT)
    night = run_night(world.days(1), day(0), CarriedState())
    assert ("causal", "", CAUSE) in found(night)
    world.attach(B, 1)
    world.ack(B)
    assert ("causal", "bob", CAUSE) in found(second_night(world, night))


def test_a_subscription_that_ends_meanwhile_takes_its_messages_out_of_the_backlog(first: Night) -> None:
    world = bob_sleeps()
    world.attach(B, 1)
    world.ended(B, SUB, 2, BEFORE, BEFORE)
    world.deliver_all()
    night = second_night(world, first)
    assert (found(night), delivered(night), night.state.backlog) == ([], 3, None)


def test_an_unsubscription_in_the_backlog_keeps_its_place() -> None:
    world = attached_world()
    world.send_on(B, Kind.SUB)
    world.deliver_all()
    for host, kind in ((C, Kind.TOPIC), (B, Kind.UNSUB), (C, Kind.TOPIC), (B, Kind.SUB), (C, Kind.TOPIC)):
        world.send_on(host, kind)
        world.replicate()
    night = run_night(world.days(1), day(0), CarriedState())
    quiet = run_night(world.days(2), day(1), night.state)
    assert quiet.state.backlog == night.state.backlog
    world.now += AWAY * DAY
    world.attach(B, 1)
    world.deliver_all()
    night = second_night(world, quiet, journals=(B,))
    assert (found(night), delivered(night), night.state.backlog) == ([], 4, None)


@pytest.mark.long
@pytest.mark.parametrize(("scenario", "chosen", "days"), [("topics", 6, 3), ("failover", 10, 5)])
def test_nights_that_end_amid_traffic_count_every_delivery_once(scenario: str, chosen: int, days: int) -> None:
    simulation, _ = simulated.run(scenario, chosen, skew=0, outage_lead=0)
    segments = simulated.stretched(simulation, days, evenly=True)
    state, total, backlogs = CarriedState(), 0, []
    for number in range(1, days + 1):
        night = run_night(segments, day(number), state, margin=DAY // 6, grace=100 * DAY)
        assert night.report.verdict == "clean", found(night)
        state, total = night.state, total + delivered(night)
        backlogs.append(state.backlog)
    assert any(backlogs) and total == delivered(run_whole(segments))


@pytest.mark.full("skips-without the old logs")
@pytest.mark.long
@pytest.mark.parametrize("has_logs", [True, False], ids=["with the old logs", "without the old logs"])
@pytest.mark.parametrize("host", ["skips", "receives"])
def test_a_host_that_an_older_version_left_behind_is_checked_by_the_old_logs(first: Night, host, has_logs) -> None:
    world = bob_sleeps()
    if host == "skips":
        world.base[B] = list(world.vector[2])
        world.attach(B, 2)
    world.deliver_all()
    segments = world.days(AWAY + 2)
    state = as_of_0_3(first.state, backlog={}, left_behind=[(B, INCARNATION[B])])
    state = run_night(segments, day(1), state).state
    night = run_night(segments if has_logs else without(segments, (1, 1), (2, 1)), day(AWAY + 1), state)
    expected = {"below_window"} if not has_logs else {"missing"} if host == "skips" else set()
    assert {kind for kind, _, _ in found(night)} == expected


def bob_expires() -> TopicWorld:
    world = bob_sleeps()
    world.log_expired(B, station=2)
    world.now += DAY
    return world


@pytest.fixture(scope="module")
def expired(first: Night) -> CarriedState:
    return second_night(bob_expires(), first).state


@pytest.mark.full("skips", "is notified")
@pytest.mark.long
@pytest.mark.parametrize("host", ["skips", "receives", "is notified"])
def test_an_expired_host_is_checked_if_it_returns_without_a_notice(expired: CarriedState, host: str) -> None:
    world = bob_expires()
    if host != "receives":
        world.base[B] = list(world.vector[1])
    world.attach(B, 1, gap=host == "is notified")
    world.send(C)
    world.deliver_all()
    night = run_night(world.days(AWAY + 2), day(AWAY + 1), expired)
    kinds = {"skips": {"missing"}, "receives": set(), "is notified": {"discontinuity"}}[host]
    assert ({kind for kind, _, _ in found(night)}, night.state.doubts) == (kinds, ())
    if host != "is notified":
        without_old_logs = run_night(without(world.days(AWAY + 2), (1, 1), (2, 1)), day(AWAY + 1), expired)
        assert found(without_old_logs) == [("below_window", "bob", (0, 0))]


@pytest.mark.parametrize("name", [*BACKLOG_FILES, EVENTS_FILE, HOSTS_FILE])
def test_a_state_without_one_of_its_tables_is_refused(first: Night, tmp_path: Path, name: str) -> None:
    save(tmp_path, first.state)
    path = tmp_path / day(0) / name
    path.write_bytes(path.read_bytes()[1:])
    with pytest.raises(ValueError, match=f"{name} is damaged.*audit that day again"):
        load_before(tmp_path, day(1))
    path.unlink()
    with pytest.raises(ValueError, match=f"{name} is missing.*audit that day again"):
        load_before(tmp_path, day(1))


def test_the_packed_bytes_do_not_depend_on_the_batches(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(backlog, "ROW_GROUP", 4)
    table = pa.table([range(10)] * 3, schema=backlog.PENDING)
    [packed] = {backlog.PackedTable.of(table.to_batches(size), table.schema) for size in (1, 3, 10)}
    assert pa.Table.from_batches(batch for index in range(3) for batch in packed.row_group(index)) == table


def test_settled_segments_are_not_opened(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for path in store(bob_sleeps().days(3), tmp_path):
        header = decode(path.read_bytes(), "").header
        folder = tmp_path / f"{header['id']}-{header['generation']:016x}"
        folder.mkdir(exist_ok=True)
        path.rename(folder / f"{header['seq']:08}.rclog")
    state = run_night(tmp_path, day(1), CarriedState()).state
    assert state.settled_segments == {"station1-0000000000000001": 1, "station2-0000000000000001": 1}

    opened, really_open = [], folders._open
    monkeypatch.setattr(folders, "_open", lambda root, name: opened.append(Path(name).name) or really_open(root, name))
    assert run_night(tmp_path, day(2), state).report.verdict == "clean"
    assert opened == ["00000002.rclog", "00000003.rclog"] * 2
