"""A confirmed message stands in for an answered ping, and a dead link is noticed as early as with pings."""

import pytest

from roamcast.middleware.model.host_frames import LiveMsg, Msg, Ping, Pong, Progress, Uack
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import MS, SECOND
from tests.unit.middleware.mobile_host.rig import Rig, item
from tests.unit.middleware.mobile_host.timer_steps import answer_ping, attach, send_and_confirm, silence

TOKENS = pytest.mark.parametrize(("token", "interval"), [(False, 5 * SECOND), (True, 3 * SECOND)])


def settled(token, **settings):
    """Return a rig whose first PING has just been answered."""
    rig = Rig(**settings)
    attach(rig, token)
    answer_ping(rig)
    return rig


def count_pings(rig, every, ping_max=0, seconds=300):
    """Send at intervals of `every` seconds, with confirmations after 2 ms."""
    pings = 0

    def answer():
        nonlocal pings
        if rig.sent(Ping):
            pings += 1
            rig.receive(Pong(-1, ping_max=ping_max))

    def wait(duration):
        end = rig.now + duration
        while (deadline := rig.core.next_deadline()) <= end:
            rig.tick(after=deadline - rig.now)
            answer()
        rig.now = end

    for _ in range(seconds // every):
        number = rig.submit()
        answer()
        wait(2 * MS)
        rig.receive(Uack(rig.epoch, number, 1, number))
        answer()
        wait(every * SECOND - 2 * MS)
    return pings


@pytest.mark.parametrize(
    ("token", "every", "pings"),
    [(False, 1, 10), (False, 5, 10), (False, 10, 30), (True, 1, 10), (True, 5, 15), (True, 10, 20)],
)
def test_a_sender_pings_only_in_its_pauses_and_every_30_seconds(token, every, pings):
    assert count_pings(settled(token), every) == pings


def periodic_sender():
    """Return a rig that has sent every 10 s for five minutes, and whose last message has just been confirmed."""
    rig = settled(True)
    count_pings(rig, 10)
    rig.receive(Uack(rig.epoch, rig.submit(), 1, 1))
    return rig


def test_the_pings_return_when_a_periodic_message_is_overdue():
    rig = periodic_sender()
    assert 3 * SECOND < answer_ping(rig) <= 11_250 * MS
    assert answer_ping(rig) <= 3 * SECOND


@pytest.mark.parametrize("event", ["a question", "a message", "a live message", "an expectation"])
def test_a_periodic_sender_pings_as_any_other_after(event):
    rig = periodic_sender()
    rig.tick(after=SECOND)
    if event == "a question":
        rig.receive(Uack(rig.epoch, rig.submit(), 1, 1))
    elif event == "a message":
        rig.receive(Msg(-1, 1, ((1, item(1, 1)),)))
    elif event == "a live message":
        rig.receive(LiveMsg(-1, (5, 2), "bob", 7, Kind.BROADCAST, "", SECOND, 1, b""))
    else:
        rig.tick(lambda core: core.expect_messages(20 * SECOND))
    assert answer_ping(rig) <= 3 * SECOND
    assert [answer_ping(rig) for _ in range(5)] == [3 * SECOND] * 5


def test_periodic_messages_replace_no_pings_for_30_seconds_after_a_request():
    rig = periodic_sender()
    rig.tick(after=SECOND)
    rig.receive(Uack(rig.epoch, rig.submit(), 1, 1))
    assert count_pings(rig, 10, seconds=30) == 9


def test_an_unconfirmed_periodic_message_times_out_as_any_message():
    rig = settled(True)
    count_pings(rig, 10)
    rig.submit()
    assert 3 * SECOND <= silence(rig) < 3_100 * MS


@pytest.mark.parametrize("settings", [{"ping_active": 3 * SECOND}, {"active_period": 30 * SECOND}])
def test_explicit_timers_keep_their_pings_between_periodic_messages(settings):
    assert count_pings(settled(True, **settings), 10) == 100


@pytest.mark.parametrize(
    ("settings", "pings"),
    [({"ping_active": 3 * SECOND}, 100), ({"active_period": 30 * SECOND}, 100), ({"ping_idle": 10 * SECOND}, 30)],
)
def test_explicit_timers_keep_their_pings(settings, pings):
    assert count_pings(settled(True, **settings), 1) == pings


def test_the_limit_of_the_group_keeps_its_pings():
    rig = settled(True)
    rig.receive(Pong(-1, ping_max=10))
    assert count_pings(rig, 1, ping_max=10) == 30


@TOKENS
def test_a_host_that_expects_messages_keeps_its_pings(token, interval):
    rig = settled(token)
    rig.tick(lambda core: core.expect_messages(300 * SECOND))
    assert count_pings(rig, 1) == 300 * SECOND // interval


@TOKENS
def test_the_next_ping_follows_the_last_confirmation_by_one_interval(token, interval):
    rig = settled(token)
    for _ in range(4):
        send_and_confirm(rig, after=2 * SECOND)
    assert answer_ping(rig) == interval


@pytest.mark.parametrize(("token", "seconds"), [(False, 10), (True, 3)])
def test_an_unconfirmed_message_times_out_before_the_ping_that_it_replaced_would_have(token, seconds):
    rig = settled(token)
    send_and_confirm(rig)
    rig.now = rig.core.next_deadline() - 1
    rig.submit()
    assert silence(rig) == seconds * SECOND


@TOKENS
def test_a_repeated_confirmation_replaces_no_ping(token, interval):
    rig = settled(token)
    send_and_confirm(rig)
    rig.receive(Uack(rig.epoch, 1, 1, 1), after=SECOND)
    assert answer_ping(rig) == interval - SECOND


@TOKENS
@pytest.mark.parametrize("cause", ["new session", "transfer"])
def test_a_ping_stays_if_only_its_answer_prevents_longer_timeouts(token, interval, cause):
    rig = settled(token)
    if cause == "transfer":
        rig.receive(Progress())
    else:
        rig.tick(lambda core: core.network_changed())
        attach(rig, token)
    send_and_confirm(rig, after=SECOND)
    assert answer_ping(rig) == interval - SECOND
