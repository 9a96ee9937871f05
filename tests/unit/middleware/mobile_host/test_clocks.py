"""Session timers: pings, progress, silence and frozen processes. test_failover.py has a token's shorter timers."""

from __future__ import annotations

from roamcast.middleware.mobile_host.backlog import BacklogMark
from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.model.host_frames import Leave, Ping, Pong, Uack, Wait
from roamcast.middleware.model.settings import SECOND
from tests.unit.middleware.mobile_host.rig import without_token


def run(rig, until: int) -> list:
    """Run the timers for some microseconds, answering each PING. Return (seconds elapsed, frame) of all sent."""
    start, sent = rig.now, []
    while (deadline := rig.core.next_deadline()) is not None and deadline <= start + until:
        rig.tick(after=max(deadline - rig.now, 0))
        for frame in rig.sent():
            sent.append(((rig.now - start) // SECOND, frame))
            if isinstance(frame, Ping):
                rig.receive(Pong(rig.core._session.inbox.position))
    rig.now = start + until
    return sent


@without_token
def test_idle_agent_pings_every_240_seconds_after_a_first_one(rig):
    rig.attach()
    assert [time for time, _ in run(rig, 600 * SECOND)] == [5, 245, 485]


@without_token
def test_unacknowledged_message_keeps_it_pinging_every_5_seconds(rig, make_item):
    rig.attach()
    rig.msg(0, 1, (1, make_item(2, 1)))
    rig.take()
    assert [time for time, _ in run(rig, 20 * SECOND)] == [5, 10, 15, 20]


@without_token
def test_no_second_ping_before_the_answer_and_the_end_after_10_seconds(rig):
    rig.attach()
    rig.tick(after=5 * SECOND)
    assert rig.sent(Ping)
    assert rig.core.next_deadline() == rig.now + 10 * SECOND
    rig.tick(after=9 * SECOND)
    assert rig.effects == []
    rig.tick(after=SECOND)
    assert rig.connects == [1]
    assert "session-ended" in rig.reports


def test_data_without_progress_ends_the_session(rig):
    rig.attach()
    rig.submit()
    rig.tick(after=5 * SECOND)
    rig.receive(Pong(0))
    rig.tick(after=5 * SECOND)
    assert rig.connects in ([2], [3])


def test_progress_extends_the_timeout(rig):
    rig.attach()
    rig.submit()
    rig.submit()
    rig.receive(Uack(1, 1, 1, 1), after=9 * SECOND)
    rig.receive(Pong(0), after=2 * SECOND)
    assert rig.connects == []
    rig.receive(Uack(1, 2, 1, 2))
    run(rig, 60 * SECOND)
    assert rig.core.status()["state"] == "open"


def test_repeated_uack_is_no_progress(rig):
    rig.attach()
    rig.submit()
    rig.receive(Uack(1, 0, 0, 0), Pong(0), after=9 * SECOND)
    rig.tick(after=SECOND)
    assert rig.connects in ([2], [3])


def test_wait_holds_every_timeout_back(rig):
    rig.attach()
    rig.submit()
    rig.tick(after=5 * SECOND)
    for _ in range(10):
        rig.receive(Wait("the disk is full", 0, 0), after=5 * SECOND)
        assert rig.connects == []
    assert rig.core.status()["waiting"]["reason"] == "the disk is full"
    rig.tick(after=15 * SECOND)
    assert rig.connects == [1]


def test_progress_ends_the_waiting(rig):
    rig.attach()
    rig.submit()
    rig.receive(Wait("the disk is full", 0, 0))
    rig.receive(Uack(1, 1, 1, 1))
    assert rig.core.status()["waiting"] is None


def test_leave_without_an_answer_ends_the_session(rig):
    rig.attach()
    rig.tick(AgentCore.leave)
    assert rig.sent(Leave)
    rig.tick(after=5 * SECOND)
    rig.receive(Pong(0))
    rig.tick(after=5 * SECOND)
    assert rig.connects == [1]


def test_thawed_agent_pings_and_waits_2_seconds_for_the_answer(rig):
    rig.attach()
    rig.submit()
    rig.tick(after=3600 * SECOND)
    assert rig.connects == []
    assert rig.sent(Ping)
    assert rig.core.next_deadline() == rig.now + 2 * SECOND
    rig.tick(after=2 * SECOND)
    assert rig.connects == [1]


def test_thawed_agent_on_a_living_link_goes_on(rig):
    rig.attach()
    rig.tick(after=3600 * SECOND)
    rig.receive(Pong(0))
    assert [time for time, _ in run(rig, 600 * SECOND)] == [240, 480]


def test_thawed_agent_waiting_for_an_answer_to_hello_tries_the_next_station(rig):
    rig.tick(AgentCore.start)
    rig.tick(after=600 * SECOND)
    assert rig.connects != []


def test_thawed_agent_in_back_off_tries_at_once(rig):
    rig.tick(AgentCore.start)
    rig.tick(*[lambda core: core.link_lost("unreachable")])
    rig.tick(*[lambda core: core.link_lost("unreachable")])
    rig.tick(*[lambda core: core.link_lost("unreachable")])
    assert rig.connects == []
    rig.tick(after=600 * SECOND)
    assert rig.connects == [1]


@without_token
def test_short_delay_is_no_freeze(rig):
    rig.attach()
    rig.tick(after=12 * SECOND)
    assert rig.core.next_deadline() == rig.now + 10 * SECOND


def test_the_backlog_ends_at_the_position_that_a_pong_names_however_quiet_the_station_is(rig, make_item):
    rig.attach()
    mark = BacklogMark(rig.core.session)
    for _ in range(3):
        rig.tick(AgentCore.probe)
        rig.receive(Pong(0, end=1))
        assert mark.update() and not mark.is_received
    rig.msg(0, 1, (1, make_item(2, 1)))
    assert mark.is_received and not mark.is_acknowledged
    rig.ack(rig.take())
    assert mark.is_acknowledged
