"""Correct histories that resemble violations, each beside a twin that is one."""

from __future__ import annotations

from roamcast.analytics.checks.report import Report
from roamcast.analytics.model.days import span
from roamcast.analytics.model.evidence import Segment
from roamcast.analytics.model.verdict import CLEAN
from roamcast.analytics.nightly.carried import Carried
from roamcast.middleware.model.delivery_log import EXPIRED
from roamcast.middleware.model.host_frames import JOINED_AT
from roamcast.middleware.model.rows import Kind
from tests.unit.analytics import audit_events
from tests.unit.analytics.audit_world import INCARNATION, STEP, A, B, C, of_severity, story
from tests.unit.analytics.auditing import audit, run_night
from tests.unit.analytics.topic_world import OTHER, TOPIC, begun


def violations(report: Report) -> set[object]:
    return {row["kind"] for row in of_severity(report, "violation")}


def audit_end_of_second_sub(topic: int) -> Report:
    """Ann's second SUB, on `topic`, ends while a message under her first SUB is unacknowledged. She never gets it."""
    world = begun()
    world.say(A, Kind.SUB)
    world.everybody()
    message = world.say(B, Kind.TOPIC)
    world.spread()
    second = world.say(A, Kind.SUB, topic)
    world.ended(A, second, world.e[A], world.acked[A], len(world.order[1]), topic)
    world.everybody()
    world.journal[A] = [row for row in world.journal[A] if row[1] != "given" or tuple(row[2][2:4]) != message]
    return audit(world.segments(journals=(A,)))


def test_the_end_of_a_repeated_sub_also_ends_the_first_one() -> None:
    assert audit_end_of_second_sub(TOPIC).verdict == CLEAN
    assert violations(audit_end_of_second_sub(OTHER)) == {"claim_not_given"}


def logs_with_a_third_station(*, joins_late: bool) -> list[Segment]:
    """Return logs in which station 3 orders bob's last broadcast, but not ann's 1:5, which precedes it.

    If the station joins late, its log begins with the backlog of its snapshot, which has only 1:4 left. Otherwise it
    has every entry before 1:5.
    """
    world = story()
    last = world.send(B)
    world.spread()
    for host in (A, B, C):
        world.ack(host)
    order = world.order[1]
    first = [(1, 4)] if joins_late else order[: order.index((1, 5))]
    rows = [(world.now, "order", (order.index(entry) + 1, *world.rows[entry][:-1], [])) for entry in first]
    position = order.index(last) if joins_late else len(first)
    rows.append((world.now + STEP, "order", (position + 1, *world.rows[last][:-1], [])))
    return [*world.segments(size=1000), *audit_events.segments(rows, 1000, slot=3, id="station3")]


def test_a_late_station_need_not_order_what_its_snapshot_lacks() -> None:
    assert audit(logs_with_a_third_station(joins_late=True)).verdict == CLEAN
    assert "causal" in violations(audit(logs_with_a_third_station(joins_late=False)))


def test_a_late_station_does_not_keep_a_night_from_settling() -> None:
    day = "2027-01-15"
    logs = logs_with_a_third_station(joins_late=True)
    for segment in logs:
        segment.closed = span(day)[1]
    floor = run_night(logs, day, Carried()).state.floor
    assert (floor[1], floor[2]) == (6, 6)


def audit_gap_after_a_join(*, join_arrives_first: bool) -> Report:
    """Cid joins again at station 2, and station 1 expires its former incarnation. Cid's next session has a gap."""
    world = story()
    former, new = INCARNATION[C], INCARNATION[C] + 1
    world.log(2, "host", C, "cid")
    world.log(2, "session", C, new, 1, JOINED_AT, 0, 0, True, list(world.vector[2]), [])
    world.log(2, "ack", C, new, 1, JOINED_AT)
    world._make(2, Kind.JOIN, C, new, 1, (1, JOINED_AT), 0)
    if join_arrives_first:
        world.spread()
    world.log(1, "member", C, former, EXPIRED, list(world.vector[1]))
    world.spread()
    world.log(2, "session", C, new, 2, -1, 1, JOINED_AT, True, list(world.vector[2]), [])
    world.log(2, "ack", C, new, 2, -1)
    return audit(world.segments())


def test_an_expiry_that_races_with_a_join_explains_a_gap_of_the_new_incarnation() -> None:
    assert audit_gap_after_a_join(join_arrives_first=False).verdict == CLEAN
    assert violations(audit_gap_after_a_join(join_arrives_first=True)) == {"gap_unexplained"}
