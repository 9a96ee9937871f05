"""Correct histories that resemble violations, each beside a twin that is one."""

from __future__ import annotations

import pytest

from roamcast.analytics.checks.report import Report
from roamcast.analytics.model.days import HOUR, span
from roamcast.analytics.model.evidence import Segment
from roamcast.analytics.model.options import GRACE, LogContext, Options
from roamcast.analytics.model.verdict import CLEAN, UNDECIDED
from roamcast.analytics.nightly.carried import CarriedState
from roamcast.analytics.report.summary import describe_evidence
from roamcast.middleware.model.delivery_log import ORDER
from roamcast.middleware.model.host_frames import JOINED_AT
from roamcast.middleware.model.rows import Kind
from tests.unit.analytics import audit_events, simulated
from tests.unit.analytics.audit_world import INCARNATION, STEP, A, B, C, of_severity, resume, story
from tests.unit.analytics.auditing import audit, run_night
from tests.unit.analytics.restating_world import RestatingWorld
from tests.unit.analytics.topic_world import OTHER, TOPIC, attached_world


def violations(report: Report) -> set[object]:
    return {row["kind"] for row in of_severity(report, "violation")}


def audit_end_of_second_sub(topic: int) -> Report:
    """Ann's second SUB, on `topic`, ends while a message under her first SUB is unacknowledged. She never gets it."""
    world = attached_world()
    world.send_on(A, Kind.SUB)
    world.deliver_all()
    message = world.send_on(B, Kind.TOPIC)
    world.replicate()
    second = world.send_on(A, Kind.SUB, topic)
    world.ended(A, second, world.e[A], world.acked[A], len(world.order[1]), topic)
    world.deliver_all()
    world.journal[A] = [row for row in world.journal[A] if row[1] != "given" or tuple(row[2][2:4]) != message]
    return audit(world.segments(journals=(A,)))


def test_the_end_of_a_repeated_sub_also_ends_the_first_one() -> None:
    assert audit_end_of_second_sub(TOPIC).verdict == CLEAN
    assert violations(audit_end_of_second_sub(OTHER)) == {"claim_not_given"}


def logs_with_a_third_station(*, joins_late: bool, step: int = STEP) -> list[Segment]:
    """Return logs in which station 3 orders bob's last broadcast, but not ann's 1:5, which precedes it.

    If the station joins late, its log begins with the backlog of its snapshot, which has only 1:4 left. Otherwise it
    has every entry before 1:5. Its clock advances by `step` before the broadcast.
    """
    world = story()
    last = world.send(B)
    world.replicate()
    for host in (A, B, C):
        world.ack(host)
    order = world.order[1]
    first = [(1, 4)] if joins_late else order[: order.index((1, 5))]
    rows = [(world.now, "order", (order.index(entry) + 1, *world.rows[entry][:-1], [])) for entry in first]
    position = order.index(last) if joins_late else len(first)
    rows.append((world.now + step, "order", (position + 1, *world.rows[last][:-1], [])))
    return [*world.segments(size=1000), *audit_events.segments(rows, 1000, slot=3, id="station3")]


def test_a_late_station_need_not_order_what_its_snapshot_lacks() -> None:
    assert audit(logs_with_a_third_station(joins_late=True)).verdict == CLEAN
    assert "causal" in violations(audit(logs_with_a_third_station(joins_late=False)))


def test_the_log_of_a_late_station_begins_with_its_backlog_although_its_clock_steps_back() -> None:
    assert audit(logs_with_a_third_station(joins_late=True, step=-90 * STEP)).verdict == CLEAN


def test_a_late_station_does_not_keep_a_night_from_settling() -> None:
    day = "2027-01-15"
    logs = logs_with_a_third_station(joins_late=True)
    for segment in logs:
        segment.closed = span(day)[1]
    floor = run_night(logs, day, CarriedState()).state.floor
    assert (floor[1], floor[2]) == (6, 6)


def audit_gap_after_a_join(*, join_arrives_first: bool, former: int = INCARNATION[C]) -> Report:
    """Cid joins again at station 2, and station 1 expires its former incarnation. Cid's next session has a gap."""
    world = story()
    new = INCARNATION[C] + 1
    world.log_host(C, station=2, name="cid")
    world.log_session(C, station=2, incarnation=new, epoch=1, at=JOINED_AT, gap=True)
    world.log_ack(C, station=2, incarnation=new, epoch=1, cursor=JOINED_AT)
    world._make(2, Kind.JOIN, C, new, 1, (1, JOINED_AT), 0)
    if join_arrives_first:
        world.replicate()
    world.log_expired(C, station=1, incarnation=former)
    world.replicate()
    world.log_session(C, station=2, incarnation=new, epoch=2, last_epoch=1, cursor=JOINED_AT, gap=True)
    world.log_ack(C, station=2, incarnation=new, epoch=2, cursor=-1)
    return audit(world.segments())


@pytest.mark.parametrize("former", [INCARNATION[C], 0], ids=["bound", "binding unknown"])
def test_an_expiry_that_races_with_a_join_explains_a_gap_of_the_new_incarnation(former: int) -> None:
    assert audit_gap_after_a_join(join_arrives_first=False, former=former).verdict == CLEAN
    assert violations(audit_gap_after_a_join(join_arrives_first=True, former=former)) == {"gap_unexplained"}


def test_a_first_session_may_begin_after_a_part_of_what_another_station_has_expired() -> None:
    world = RestatingWorld((A, B))
    world.enrol(C)
    world.replicate()
    world.send(B, to=C)
    world.replicate()
    world.base[C] = list(world.vector[1])
    world.send(B, to=A)
    world.log_expired(C, station=world.at[B], incarnation=0)
    world.log_session(C, station=1, epoch=1, at=JOINED_AT, base=world.base[C])
    world.replicate()
    world.log_session(C, station=1, epoch=2, last_epoch=1, cursor=JOINED_AT, gap=True)
    world.log_ack(C, station=1, epoch=2, cursor=-1)
    assert not violations(audit(world.segments()))


@pytest.mark.parametrize(("pause", "kind"), [(STEP, "discontinuity"), (2 * GRACE, "gap_unexplained")])
def test_a_loss_does_not_explain_gaps_for_ever(pause: int, kind: str) -> None:
    world = story()
    world.log_closed(3, station=1, cut=0)
    world.now += pause
    world.attach(C, 1)
    world.attach(C, 1, gap=True)
    report = audit(world.segments(), Options(before=LogContext(ended=frozenset({3}))))
    assert report.findings.column("kind").to_pylist() == [kind]
    evidence = describe_evidence(report)
    assert (evidence["stations_lost"], evidence["gaps_after_loss"]) == ([3], int(kind == "discontinuity"))
    assert "1 station was lost; no log shows whether" in evidence["sentence"]


@pytest.mark.parametrize(
    ("is_logged", "without", "expected"),
    [
        (True, [], ("discontinuity", "info")),
        (False, [(2, 1)], ("gap_unexplained", "undecided")),
        (False, [], ("gap_unexplained", "violation")),
    ],
)
def test_a_loss_explains_a_gap_before_its_removal_is_final(is_logged: bool, without: list, expected: tuple) -> None:
    world = RestatingWorld((A, B))
    world.next_day()
    if is_logged:
        world.log_lossy(2, station=1)
    world.attach(A, 1, gap=True)
    rows = world.nights(without=without)[1].report.findings.to_pylist()
    assert [(row["kind"], row["severity"]) for row in rows if row["host"] == "ann"] == [expected]


def test_a_loss_that_is_not_final_explains_no_earlier_gap() -> None:
    world = RestatingWorld((A, B))
    world.attach(A, 1, gap=True)
    world.now += HOUR
    world.log_lossy(2, station=1)
    assert violations(world.nights()[0].report) == {"gap_unexplained"}


def test_the_missing_end_of_a_log_may_have_the_expiry_that_explains_a_gap() -> None:
    world = RestatingWorld((A, B))
    world.log_handoff(A, station=1, epoch=2, to=2)  # an attempt that ann abandons
    world.now += HOUR
    uploaded = len(world.logs[1])
    world.log_expired(A, station=1)
    world._make(1, Kind.PROGRESS, 0, 0, 0, (0, 0), 0)
    world.replicate()
    world.attach(A, 2, gap=True)
    assert audit(world.days(1)).verdict == CLEAN
    del world.logs[1][uploaded:]
    assert audit(world.days(1)).verdict == UNDECIDED


def test_the_verdict_says_that_it_cannot_check_a_lost_state() -> None:
    evidence = describe_evidence(audit_gap_after_a_join(join_arrives_first=False))
    assert evidence["state_lost"] == ["cid"] and "began anew with StateLost (cid)" in evidence["sentence"]
    assert describe_evidence(audit(story().segments()))["state_lost"] == []


def test_a_new_device_may_inherit_acknowledgements_from_a_missing_log() -> None:
    world = story()
    world.send(B)
    world.replicate()
    world.ack(A)  # at station 2
    new = INCARNATION[A] - 1
    world.log_session(A, station=1, incarnation=new, epoch=1, at=JOINED_AT)
    world.log_ack(A, station=1, incarnation=new, epoch=1, cursor=JOINED_AT)
    world._make(1, Kind.JOIN, A, new, 1, (1, JOINED_AT), 0)
    world.replicate()
    assert audit(world.segments()).verdict == CLEAN
    assert audit([segment for segment in world.segments() if segment.station == 1]).verdict == UNDECIDED


def audit_a_dropped_resend(*, is_lost: bool) -> Report:
    """Cid receives ann's broadcast at station 1, which alone has it. Ann resends it, and cid's agent drops that."""
    world = story()
    world.attach(A, 1)
    _, n = world.send(A)
    world.ack(C)
    if is_lost:
        world.log_closed(1, station=2, cut=n - 1)
    else:
        world.replicate()
    for host in (A, C):
        resume(world, host, 2, world.vector[2], world.vector[2], alone=True)
    world.number[A] -= is_lost
    world.send(A)
    world.ack(C)
    world.journal[C].pop()
    world.send(B)
    world.ack(C)
    return audit(world.segments(journals=(C,)))


def test_an_agent_may_drop_the_resend_of_a_message_that_a_lost_station_took_along() -> None:
    assert not violations(audit_a_dropped_resend(is_lost=True))
    assert "claim_not_given" in violations(audit_a_dropped_resend(is_lost=False))


@pytest.mark.parametrize("is_lost", [False, True])
def test_a_journal_may_have_a_message_that_only_a_lost_station_had(is_lost: bool) -> None:
    world = story()
    world.journal[C].append([world.now, "given", [world.e[C], world.acked[C], 2, 5, 77, 3]])
    if is_lost:
        world.log_closed(2, station=1, cut=4)
    assert violations(audit(world.segments(journals=(C,)))) == (set() if is_lost else {"invented"})


@pytest.mark.parametrize("is_lost", [False, True])
@pytest.mark.parametrize("to", [0, A])
def test_a_lost_station_may_have_assigned_an_id_again_after_a_rollback(to: int, is_lost: bool) -> None:
    world = story()
    slot, n = world.send(B, to=to)
    world.replicate()
    world.journal[C].append([world.now, "given", [world.e[C], world.acked[C], slot, n, 77, 99]])
    given = list(world.journal[C])
    world.ack(C)
    world.journal[C] = given
    if is_lost:
        world.log_closed(slot, station=1, cut=n)
    report = audit(world.segments(journals=(C,)))
    if is_lost:
        assert [row["kind"] for row in of_severity(report, "violation", "undecided")] == ["invented"]
        assert report.verdict == UNDECIDED
    else:
        assert "journal_facts_differ" in violations(report)


@pytest.mark.parametrize("loss_is_earlier", [False, True])
def test_a_loss_does_not_explain_a_send_that_disappears_later(loss_is_earlier: bool) -> None:
    world = story()
    if loss_is_earlier:
        world.log_closed(3, station=1, cut=0)
    world.send(C)
    if not loss_is_earlier:
        world.log_closed(3, station=1, cut=0)
    world.number[C] += 1
    world.send(C)
    world.replicate()
    report = audit(world.segments(), Options(before=LogContext(ended=frozenset({3}))))
    found = [(row["kind"], row["severity"]) for row in report.findings.to_pylist()]
    assert found == [("send_lost", "violation" if loss_is_earlier else "info")]


def test_a_first_device_that_joins_during_an_outage_has_lost_no_state():
    scenario, _ = simulated.run("failover", 2, hosts=3, stations=3, wipes_count=0, packs=0.0)
    result = audit(simulated.logs(scenario))
    kinds = {
        logged.values[3] for station in scenario.stations.values() for _, logged in station.log if logged.event == ORDER
    }
    assert Kind.JOIN in kinds
    assert describe_evidence(result)["state_lost"] == []
