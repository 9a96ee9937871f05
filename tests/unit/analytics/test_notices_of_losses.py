"""The gap notices and omissions that the loss of a station explains, and those that it does not."""

from __future__ import annotations

from collections.abc import Sequence

import pytest

from roamcast.analytics.model.days import DAY, HOUR
from roamcast.analytics.nightly.nights import Night
from roamcast.analytics.report import plain
from roamcast.analytics.report.page import page
from roamcast.analytics.report.summary import summary
from roamcast.middleware.model.settings import SECOND
from tests.unit.analytics.audit_world import A, B, C, of_severity
from tests.unit.analytics.auditing import audit
from tests.unit.analytics.counting_world import CountingWorld, three_messages
from tests.unit.analytics.logged_group import LoggedGroup, daily_segments
from tests.unit.analytics.night_series import nights, without
from tests.unit.analytics.reports import about
from tests.unit.analytics.topic_world import attached_world, reinstall
from tests.unit.middleware.failover.operations import lose

HEIR, LOST = 1, 0


def skip_with_notice(world: CountingWorld) -> None:
    """Station 1 skips a message for ann, and notifies her of a gap."""
    world.send(B, to=A)
    world.replicate()
    world.base[A] = list(world.vector[1])
    world.attach(A, 1, gap=True)


def unexplained(world: CountingWorld, missing: Sequence[tuple[int, int]] = ()) -> list[list[str]]:
    """Return the severities of each night's unexplained notices."""
    findings = (night.report.findings.to_pylist() for night in world.nights(without=missing))
    return [[row["severity"] for row in rows if row["kind"] == "gap_unexplained"] for rows in findings]


def violations(night: Night) -> list[object]:
    return [row["kind"] for row in of_severity(night.report, "violation")]


@pytest.mark.long
def test_a_notice_stays_explained_while_the_removal_waits_for_days() -> None:
    net = LoggedGroup(1, 2, 3, copies=1)
    (a,) = net.attach(a=2)
    net.run(20 * SECOND)
    net.crash(1)
    net.crash(3)
    net.tick(2, lambda core: core.close_station(1, LOST))
    net.run(20 * SECOND)
    for _ in range(3):
        net.next_day()
    assert a.got == ["Discontinuity"]
    assert net.verdicts() == ["clean"] * 5


@pytest.mark.long
def test_a_removal_that_waits_does_not_explain_every_later_notice() -> None:
    world = CountingWorld()
    world.log_lossy(3, station=1)
    for has_gap in (True, False):
        world.attach(A, 1, gap=has_gap)
        world.traffic(A, B, C)
        world.next_day()
        world.next_day()
    skip_with_notice(world)
    world.traffic(A, B, C)
    assert unexplained(world) == [[], [], [], [], ["undecided"]]


@pytest.mark.long
def test_a_store_in_doubt_explains_a_notice_on_a_later_day() -> None:
    net = LoggedGroup(1)
    a, w = net.attach(a=1, w=1)
    a.suspend()
    net.tick(1, lambda core: core.doubt_store(), lambda core: core.set_linked())
    net.run(20 * SECOND)
    net.next_day()
    net.next_day()
    a.move(1)
    w.send("direct", "a")
    assert (a.got, w.got) == (["Discontinuity", "direct"], ["Discontinuity"])
    assert set(net.verdicts()) == {"clean"}


@pytest.mark.long
def test_a_loss_that_races_a_retirement_explains_a_notice_on_a_later_day() -> None:
    net = LoggedGroup(1, 2, 3, copies=1)
    a, w = net.attach(a=2, w=3)
    a.suspend()
    net.crash(1)
    net.tick(2, lambda core: core.close_station(1, LOST))
    net.tick(3, lambda core: core.close_station(1, 3))
    net.run(20 * SECOND)
    net.next_day()
    net.next_day()
    a.move(2)
    w.send("direct", "a")
    assert a.got == ["Discontinuity", "direct"]
    assert net.verdicts() == ["clean"] * 4


def test_a_loss_that_races_a_retirement_explains_only_the_first_notice() -> None:
    world = CountingWorld((A, C))
    world.log_lossy(2, station=1)
    world.log_closed(2, station=1, heir=HEIR)
    for has_gap in (True, False):
        world.attach(A, 1, gap=has_gap)
        world.ack(A)
        world.now += DAY
    world.send(C)
    world.ack(C)
    world.base[A] = list(world.vector[1])
    world.attach(A, 1, gap=True)
    world.ack(A)
    assert [row["kind"] for row in of_severity(audit(world.days(3)), "violation")] == ["gap_unexplained"]


@pytest.mark.parametrize(
    ("heir", "index", "is_notified", "verdict"),
    [(HEIR, 2, False, "violated"), (LOST, 2, False, "undecided"), (LOST, 0, True, "violated")],
    ids=["no station was lost", "the host is not notified", "the message is a broadcast"],
)
def test_a_lost_body_alone_does_not_excuse_an_omission(heir, index, is_notified, verdict) -> None:
    world = CountingWorld()
    messages = three_messages(world)
    world.log_closed(2, station=1, heir=heir)
    world.log_body_lost(messages[index], station=1)
    if is_notified:
        world.attach(A, 1, gap=True)
    world.ack(A, lambda entries: entries[:index] + entries[index + 1 :])
    assert world.nights()[-1].report.verdict == verdict
    assert audit(world.days(1)).verdict == verdict


def test_a_notice_after_a_loss_calls_no_message_discarded_that_the_lost_station_may_have_delivered() -> None:
    net = LoggedGroup(1, 2, 3, copies=1, tokenless="a w")
    a, w = net.attach(a=1, w=2)
    uploaded = len(net.logs[1])
    for body in ("m1", "m2", "m3"):
        w.send(body, "a")
    a.suspend()
    lose(net, 1)
    del net.logs[1][uploaded:]
    a.move(2)
    net.run(20 * SECOND)
    assert a.got[:4] == ["m1", "m2", "m3", "Discontinuity"]
    (night,) = nights(daily_segments(net.logs, []), [0])
    result = summary(night, about())
    output = plain.text(result)
    assert "a station was lost; 3 messages without a logged delivery" in output
    assert "Notified of a gap (discontinuity, 2)" in output
    assert ">2 at 2 hosts · <code>discontinuity</code>" in page(result)


@pytest.mark.long("by an acknowledgement")
@pytest.mark.parametrize("is_acknowledged", [True, False], ids=["by an acknowledgement", "by the next session"])
def test_a_notice_without_a_cause_is_reported_by_the_night_that_confirms_it(is_acknowledged) -> None:
    world = CountingWorld()
    skip_with_notice(world)
    opening = world.logs[1].pop()
    world.next_day()
    if is_acknowledged:
        world.log_copy(opening, station=1)
    else:
        world.attach(A, 1)
    world.traffic(A, B, C)
    world.next_day()
    found = [[row["kind"] for row in of_severity(night.report, "violation")] for night in world.nights()]
    assert found == [[], ["gap_unexplained"], []]


@pytest.mark.long("3")
@pytest.mark.parametrize("days", [1, 3])
def test_a_second_notice_without_a_cause_is_reported_if_it_comes_just_before_midnight(days) -> None:
    world = CountingWorld()
    skip_with_notice(world)
    for _ in range(days - 1):
        world.traffic(A, B, C)
        world.next_day()
    world.now += DAY - world.now % DAY - 300 * SECOND
    skip_with_notice(world)
    for _ in range(2):
        world.next_day()
        world.traffic(A, B, C)
    assert unexplained(world) == [["violation"], *[[]] * (days - 1), ["violation"], []]


@pytest.mark.long
def test_a_notice_before_midnight_is_reported_once_late_logs_have_arrived() -> None:
    world = CountingWorld()
    world.now += DAY - world.now % DAY - 300 * SECOND
    skip_with_notice(world)
    for _ in range(3):
        world.next_day()
        world.traffic(A, B, C)
    segments = world.days(4)
    waiting = nights(without(segments, (1, 2), (1, 3), (1, 4)), range(2))[-1]
    complete, following = nights(segments, [2, 3], waiting.state)
    assert [night.report.verdict for night in (waiting, complete, following)] == ["undecided", "violated", "clean"]
    assert violations(complete) == ["gap_unexplained"]


def test_a_new_devices_notice_is_reported_although_the_old_one_had_one_in_the_same_session(monkeypatch) -> None:
    world = attached_world()

    def skip() -> None:
        world.send(C, to=B)
        world.replicate()
        world.base[B] = list(world.vector[2])
        world.attach(B, 2, gap=True)
        world.ack(B)

    skip()
    world.now += DAY
    reinstall(world, monkeypatch, list(world.vector[2]))
    world.ack(B)
    skip()
    world.send(C)
    world.deliver_all()
    found = [violations(night) for night in nights(world.days(3), range(3))]
    assert found == [["gap_unexplained"], ["gap_unexplained"], []]


@pytest.mark.long("3")
@pytest.mark.parametrize("days", [0, 3])
def test_an_expiry_explains_one_notice_if_the_host_returns_elsewhere_at_once(days) -> None:
    world = attached_world()
    world.send(C, to=A)
    world.replicate()
    world.log_expired(A, station=1)
    world.send(C, to=B)
    for pause in (120 * SECOND, HOUR + days * DAY):
        world.now += pause
        world.send(C, to=A)
        world.replicate()
        world.base[A] = list(world.vector[2])
        world.attach(A, 2, gap=True)
        world.send(C)
        world.deliver_all()
    found = [violations(night) for night in nights(world.days(days + 1), range(days + 1))]
    assert found == [*[[]] * days, ["gap_unexplained"]]


def test_an_unconfirmed_notice_excuses_no_later_message_that_the_journal_lacks() -> None:
    world = attached_world()
    world.send(C)
    world.deliver_all()
    world.attach(A, 1, gap=True)
    world.logs[1].pop()
    world.attach(B, 1)
    world.send(C, to=A)
    world.send(B, to=A)
    world.replicate()
    world.ack(A)
    world.logs[1].pop()
    del world.journal[A][-2]
    assert violations(nights(world.days(2, (A,)), [0])[0]) == ["missing"]


def return_unconfirmed_after_expiry(world) -> None:
    world.now += HOUR
    world.log_expired(A, station=1)
    world.send(C, to=B)
    world.replicate()
    world.now += HOUR
    world.base[A] = list(world.vector[1])
    world.attach(A, 1, gap=True)
    world.logs[1].pop()


def test_an_unconfirmed_notice_excuses_nothing_that_the_journal_had_passed_before() -> None:
    world = attached_world()
    world.send(C)
    world.deliver_all()
    acked = world.acked[A]
    world.send(C, to=A)
    world.send(C, to=A)
    world.replicate()
    world.ack(A)
    world.logs[1].pop()
    del world.journal[A][-2]
    world.acked[A] = acked
    return_unconfirmed_after_expiry(world)
    assert violations(nights(world.days(2, (A,)), [0])[0]) == ["missing"]


def test_a_message_after_an_unconfirmed_notice_does_not_overtake_a_discarded_one() -> None:
    world = attached_world()
    world.send(C)
    world.deliver_all()
    world.send(C, to=A)
    world.replicate()
    return_unconfirmed_after_expiry(world)
    world.send(C, to=A)
    world.replicate()
    world.ack(A)
    world.logs[1].pop()
    assert [violations(night) for night in nights(world.days(2, (A,)), range(2))] == [[], []]


@pytest.mark.long
def test_a_notice_that_is_confirmed_after_a_missing_segment_is_undecided() -> None:
    world = CountingWorld()
    skip_with_notice(world)
    opening = world.logs[1].pop()
    for _ in range(3):
        world.next_day()
    world.log_copy(opening, station=1)
    world.traffic(A, B, C)
    world.next_day()
    assert unexplained(world, missing=[(2, 1)]) == [[], [], [], ["undecided"], []]


@pytest.mark.long
def test_a_notice_is_not_judged_again_when_the_audit_gives_up_a_missing_segment() -> None:
    world = CountingWorld()
    world.next_day()
    world.log_expired(A, station=2)
    skip_with_notice(world)
    for _ in range(10):
        world.traffic(A, B, C)
        world.next_day()
    assert unexplained(world, missing=[(2, 1)]) == [[], ["undecided"], *[[]] * 10]


@pytest.mark.long("missing0-undecided")
@pytest.mark.parametrize(("missing", "severity"), [([(1, 2)], "undecided"), ([], "violation")])
def test_a_missing_segment_may_hide_that_a_body_was_lost(missing, severity) -> None:
    world = CountingWorld()
    *_, direct = three_messages(world)
    world.log_closed(2, station=1, heir=LOST)
    for _ in range(3):
        world.next_day(stations=(1,))
        world.logs[1][-1][2][2] = [2, LOST, world.vector[1][2]]
    world.attach(A, 1, gap=True)
    world.ack(A, lambda entries: entries[:2])
    world.journal[A] = [row for row in world.journal[A] if tuple(row[2][2:4]) != direct]
    world.send(C)
    world.ack(A)
    night = nights(without(world.days(4, journals=(A,)), *missing), range(4))[-1]
    found = {(row["kind"], row["severity"]) for row in of_severity(night.report, "violation", "undecided")}
    of_gap = {("evidence", "undecided")} if missing else set()
    assert found == {("not_sent", severity), ("claim_not_given", severity)} | of_gap


def test_a_restarted_agent_may_receive_again_what_it_had_not_acknowledged_at_the_notice() -> None:
    net = LoggedGroup(1, 2, 3, copies=1)
    a, w = net.attach(a=2, w=3)
    a.acknowledges = False
    w.send("m", "a")
    net.run(SECOND)
    lose(net, 1)
    a.boot(2)
    net.run(5 * SECOND)
    a.acknowledge()
    net.run(20 * SECOND)
    assert a.got.count("m") == 2
    assert set(net.verdicts()) == {"clean"}


@pytest.mark.long
def test_a_journal_may_lack_a_body_that_was_lost_on_an_earlier_day() -> None:
    world = CountingWorld()
    message = world.send(B, to=A)
    world.replicate()
    world.log_closed(2, station=1, heir=LOST)
    world.log_body_lost(message, station=1)
    world.attach(A, 1, gap=True)
    for _ in range(2):
        world.next_day(stations=(1,))
    world.send(C)
    world.ack(A, lambda entries: entries[1:])
    world.journal[A] = [row for row in world.journal[A] if tuple(row[2][2:4]) != message]
    assert [night.report.verdict for night in nights(world.days(3, journals=(A,)), range(3))] == ["clean"] * 3
