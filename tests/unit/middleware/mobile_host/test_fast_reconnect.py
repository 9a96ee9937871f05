"""A drain dials a spare connection beside a silent one, and keeps the silent one until the spare wins.

A valid token ends a silent session on a fast link before a spare is due, so most of these hosts have none.
"""

import pytest

from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.effects import Connect, ConnectionEvent
from roamcast.middleware.model.fragments import Fragment
from roamcast.middleware.model.host_frames import Ping, Pong, Replaced, Uack, Wait
from roamcast.middleware.model.settings import MS, SECOND
from tests.unit.middleware.mobile_host.connection_steps import dial, report, status
from tests.unit.middleware.mobile_host.rig import without_token


def attach(rig, handshake=10 * MS):
    report(rig, first := dial(rig, AgentCore.start), "established", after=handshake)
    rig.attach()
    rig.tick(AgentCore.probe, after=5 * SECOND)
    rig.receive(Pong(0), after=handshake)
    rig.tick(after=40 * SECOND)
    return first


def push(rig):
    rig.tick(AgentCore.reconnect_if_dead, AgentCore.probe)


def spares(rig, seconds):
    """Run the timers for this long, and return the spares with the seconds after which they were dialled."""
    start, found = rig.now, []
    end = start + round(seconds * SECOND)
    while rig.now < end:
        rig.tick(after=max(0, min(rig.core.next_deadline() or end, end) - rig.now))
        found += [((rig.now - start) / SECOND, effect) for effect in rig.of(Connect) if effect.is_spare]
    return found


@without_token
def test_a_spare_replaces_a_session_that_stays_silent(rig):
    first = attach(rig)
    push(rig)
    ((after, spare),) = spares(rig, 4.1)
    assert (after, spare.slot, status(rig, "state")) == (4, 1, "open") and first.connection in spare.keep
    report(rig, spare, "established")
    (selected,) = rig.of(Connect)
    assert (selected.connection, selected.is_spare, selected.keep) == (spare.connection, False, ())
    rig.attach()
    assert status(rig, "state") == "open" and status(rig, "ping_idle") < 240


@pytest.mark.parametrize("is_answered", [False, True])
@without_token
def test_the_session_of_a_spare_is_replaced_quickly_only_after_a_pong(rig, is_answered):
    attach(rig)
    push(rig)
    report(rig, spares(rig, 4.1)[0][1], "established")
    rig.attach()
    if is_answered:
        push(rig)
        rig.receive(Pong(0))
    push(rig)
    assert bool(spares(rig, 8)) == is_answered


@without_token
def test_an_answer_closes_the_spare(rig):
    first = attach(rig)
    push(rig)
    ((_, spare),) = spares(rig, 4.1)
    rig.receive(Pong(0))
    assert [(effect.connection, effect.keep) for effect in rig.of(Connect)] == [(first.connection, ())]
    report(rig, spare, "established")
    assert (status(rig, "state"), rig.epoch) == ("open", 1) and not spares(rig, 10)


@without_token
def test_the_next_spare_goes_to_another_station_and_the_period_ends(rig):
    attach(rig, handshake=1_900 * MS)
    push(rig)
    assert [(after, spare.slot) for after, spare in spares(rig, 30)] == [(4, 1), (7, 2)]


@without_token
def test_a_drain_that_only_waits_for_its_messages_tests_the_link_too(rig):
    attach(rig)
    rig.submit()
    rig.tick(AgentCore.reconnect_if_dead)
    rig.tick(after=250 * MS)
    assert rig.sent(Ping) and [after for after, _ in spares(rig, 5)] == [4]


def test_an_answered_drain_causes_no_further_ping(rig):
    attach(rig)
    push(rig)
    rig.receive(Pong(0), after=MS)
    rig.tick(after=SECOND)
    assert not rig.sent() and not spares(rig, 10)


@pytest.mark.parametrize(("frame", "seconds"), [(Fragment(0, 1 << 20, b"x"), 3.9), (Wait("busy", 0, 0), 5.5)])
@without_token
def test_a_station_that_is_heard_gets_no_spare(rig, frame, seconds):
    attach(rig)
    for _ in range(5):
        push(rig)
        rig.receive(frame)
        assert not spares(rig, seconds)
    assert (status(rig, "state"), rig.epoch) == ("open", 1)


@pytest.mark.parametrize(("gap", "expected"), [(MS, 4.004), (SECOND, 8)])
@without_token
def test_a_transfer_may_stall_for_four_more_gaps(rig, gap, expected):
    attach(rig)
    push(rig)
    rig.receive(Fragment(0, 1 << 20, b"x"))
    rig.receive(Fragment(1, 1 << 20, b"x"), after=gap)
    start, found = rig.now, []
    while not found:
        push(rig)
        found = spares(rig, 1)
    assert (rig.now - start) / SECOND - 1 + found[0][0] == pytest.approx(expected)


@without_token
def test_a_ping_that_is_queued_behind_other_frames_gets_more_time(rig):
    attach(rig)
    rig.submit()
    push(rig)
    rig.receive(Uack(rig.epoch, 1, 1, 1), after=2 * SECOND)
    assert [after for after, _ in spares(rig, 8)] == [6]


def test_a_wait_delays_the_spare_by_at_most_two_seconds(rig):
    attach(rig)
    rig.receive(Wait("busy", 0, 0))
    push(rig)
    assert [after for after, _ in spares(rig, 8)] == [6]


def test_calls_in_a_loop_dial_every_three_seconds_and_keep_the_first_handshake(rig):
    rig.credential = rig.credential[:1]
    rig.crash()
    (first,) = rig.of(Connect)
    rig.tick(lambda core: core.connection_changed(ConnectionEvent(first.connection, "pending", is_accepted=True)))
    found = []
    for _ in range(150):
        push(rig)
        found += spares(rig, 0.1)
    assert len(found) == 5 and all(first.connection in spare.keep for _, spare in found)
    report(rig, first, "established")
    assert rig.of(Connect)[-1].connection == first.connection


def test_a_drain_ends_a_pause_but_not_again_at_once(rig):
    def refuse_round():
        while status(rig, "state") == "attaching":
            report(rig, rig.of(Connect)[-1], "failed", "refused")

    rig.tick(AgentCore.start)
    refuse_round()
    push(rig)
    assert rig.connects == [1]
    refuse_round()
    push(rig)
    assert not rig.connects


def test_a_drain_respects_the_pause_after_a_replacement(rig):
    attach(rig)
    rig.receive(Replaced(rig.epoch))
    push(rig)
    assert not spares(rig, 10) and status(rig, "state") == "paused"


def test_suspending_ends_the_period(rig):
    attach(rig)
    push(rig)
    rig.tick(AgentCore.suspend)
    assert not spares(rig, 1) and status(rig, "state") == "off"
    report(rig, dial(rig, AgentCore.resume), "established")
    rig.receive(Wait("busy", 0, 0))
    assert not spares(rig, 10)


def test_a_freeze_does_not_count_as_time_behind_other_frames(rig):
    attach(rig, handshake=250 * MS)
    rig.tick(AgentCore.probe)
    rig.receive(Pong(0), after=5 * SECOND)  # the allowance grows, so that no timeout ends the session first
    rig.tick(AgentCore.probe)
    rig.tick(AgentCore.reconnect_if_dead, AgentCore.probe, after=600 * SECOND)
    assert [after for after, _ in spares(rig, 5)] == [4]


@without_token
def test_a_drain_tests_a_link_that_has_confirmed_only_some_of_its_messages(rig):
    attach(rig)
    rig.submit()
    rig.submit()
    rig.tick(AgentCore.reconnect_if_dead)
    rig.receive(Uack(rig.epoch, 1, 1, 1), after=50 * MS)
    assert [after for after, _ in spares(rig, 5)] == [4.2]


def test_a_host_with_a_token_redials_before_a_spare_is_due(rig):
    attach(rig)
    push(rig)
    assert not spares(rig, 3.1) and status(rig, "state") == "attaching"
