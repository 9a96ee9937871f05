"""Test when a host with a resume token leaves a failed station, and which station it chooses."""

from dataclasses import replace

import pytest

from roamcast.middleware.mobile_host.effects import Connect, ConnectionEvent
from roamcast.middleware.model.fragments import Fragment
from roamcast.middleware.model.host_frames import Ack, LiveMsg, Move, Msg, Ping, Pong, Uack, Wait
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import MS, SECOND
from tests.unit.middleware.mobile_host.rig import Rig, item
from tests.unit.middleware.mobile_host.timer_steps import (
    GRANT,
    answer_ping,
    attach,
    next_timer,
    send_and_confirm,
    silence,
    state,
)


def station(rig):
    return rig.core.status()["station"]


def lose(rig, after=0):
    rig.tick(lambda core: core.link_lost("closed"), after=after)


def refuse(rig):
    event = ConnectionEvent(rig.of(Connect)[-1].connection, "failed", "refused")
    rig.tick(lambda core: core.connection_changed(event))


# ---- timeouts ----


@pytest.mark.parametrize(("token", "listener_s", "sender_s"), [(True, 6, 3), (False, 15, 10)])
def test_a_silent_station_is_left_sooner_with_a_token(make_rig, token, listener_s, sender_s):
    listener, sender = make_rig(), make_rig()
    attach(listener, token)
    attach(sender, token)
    sender.submit()
    assert (silence(listener), silence(sender)) == (listener_s * SECOND, sender_s * SECOND)


@pytest.mark.parametrize(
    ("timers", "seconds"),
    [({"answer_timeout": 10 * SECOND}, 13), ({"ping_active": 5 * SECOND}, 8), ({"answer_timeout": SECOND}, 4)],
)
def test_timers_that_the_application_has_set_apply_with_a_token(make_rig, timers, seconds):
    rig = make_rig(**timers)
    attach(rig)
    assert silence(rig) == seconds * SECOND


def test_a_copy_of_the_settings_keeps_the_defaults_for_failover(rig):
    rig.settings = replace(rig.settings, ping_idle=60 * SECOND)
    rig.crash()
    attach(rig)
    assert silence(rig) == 6 * SECOND


def test_the_timers_shorten_when_the_token_becomes_valid(rig, make_item):
    rig.attach(at=-2, grant=GRANT)
    rig.msg(-2, -1, (-1, make_item(1, 4)))
    assert rig.core.next_deadline() == rig.now + 5 * SECOND
    rig.ack(rig.take())
    assert silence(rig) == 6 * SECOND


@pytest.mark.parametrize(("round_trip", "timeout"), [(50 * MS, 3_800 * MS), (SECOND, 10 * SECOND)])
def test_the_timeout_grows_with_the_round_trip_up_to_that_without_a_token(rig, round_trip, timeout):
    attach(rig, handshake=0)
    rig.core.session.liveness.new_connection()
    next_timer(rig)
    rig.receive(Pong(-1), after=round_trip)
    rig.submit()
    assert silence(rig) == timeout + 3 * round_trip


def test_a_transfer_that_advances_is_not_interrupted(rig):
    attach(rig)
    for _ in range(20):
        rig.receive(Fragment(0, 9_000, b"x"), after=2 * SECOND)
    assert state(rig) == "open" and rig.epoch == 1


@pytest.mark.parametrize(("gap", "timeout"), [(10 * MS, 3_080 * MS), (2 * SECOND, 10 * SECOND)])
def test_a_slow_transfer_may_stall_for_longer_than_a_fast_one(rig, gap, timeout):
    attach(rig)
    next_timer(rig)
    rig.receive(Fragment(0, 9_000, b"x"), after=gap)
    assert silence(rig) == timeout + gap


def test_the_pace_of_a_download_counts_before_the_first_ping(rig):
    attach(rig)
    rig.receive(Fragment(0, 9_000, b"x"), after=SECOND)
    rig.receive(Fragment(1, 9_000, b"x"), after=500 * MS)
    next_timer(rig)
    assert rig.sent(Ping) and silence(rig) == 3 * SECOND + (8 + 1) * 500 * MS


def receive_small_frame(rig, number, after, size=1_500):
    message = replace(item(1, 4 + number, number=number), body=bytes(size))
    rig.receive(Msg(number - 2, number - 1, ((number - 1, message),)), after=after)


@pytest.mark.parametrize("frames", [1, 5, 15])
def test_a_slow_download_without_fragments_survives_a_stall(rig, frames):
    """At 20 kbit/s, each frame takes 0.6 s, and the answers to DATA and PING wait behind all of them."""
    attach(rig)
    rig.submit()
    for number in range(1, frames + 1):
        receive_small_frame(rig, number, after=600 * MS)
    assert silence(rig) == 3 * SECOND + 8 * 600 * MS


@pytest.mark.parametrize(("gap", "size"), [(200 * MS, 1_500), (900 * MS, 1)], ids=["quick", "tiny"])
def test_a_quick_or_tiny_frame_is_no_sign_of_a_slow_link(rig, gap, size):
    attach(rig)
    rig.submit()
    receive_small_frame(rig, 1, after=gap, size=size)
    assert silence(rig) <= 3 * SECOND


def test_frames_that_delay_no_answer_are_no_sign_of_a_slow_link(rig):
    attach(rig)
    receive_small_frame(rig, 1, after=SECOND)
    rig.submit()
    assert silence(rig) == 3 * SECOND


def test_each_pong_halves_the_gap_between_small_frames(rig):
    attach(rig)
    next_timer(rig)
    receive_small_frame(rig, 1, after=600 * MS)
    rig.receive(Pong(0))
    rig.submit()
    assert silence(rig) == 3 * SECOND + 8 * 300 * MS


def test_a_wait_suspends_the_shorter_timeout(rig):
    attach(rig)
    rig.submit()
    rig.receive(Wait("disk full", 1, 0))
    assert silence(rig) == rig.settings.wait_grace


def test_a_station_that_answers_pings_has_the_full_time_for_a_message_and_is_then_avoided(rig):
    attach(rig)
    rig.submit()
    start = rig.now
    assert [answer_ping(rig) for _ in range(3)] == [SECOND, 3 * SECOND, 3 * SECOND]
    silence(rig)
    assert rig.now - start == 10 * SECOND and station(rig) in ("s2", "s3")


def test_a_late_tick_still_gives_the_station_time_to_answer(rig):
    attach(rig)
    rig.submit()
    rig.tick(after=4 * SECOND)
    assert rig.sent(Ping) and silence(rig) == 1_500 * MS


# ---- pings ----


ACTIVE_PERIOD = [3] * 10 + [240]


def ping_intervals(rig, count=11):
    return [answer_ping(rig) // SECOND for _ in range(count)]


def test_pings_continue_for_the_active_period_after_attaching_and_after_a_live_message(rig):
    attach(rig)
    for _ in range(2):
        assert ping_intervals(rig) == ACTIVE_PERIOD
        rig.receive(LiveMsg(-1, (5, 2), "bob", 7, Kind.BROADCAST, "", SECOND, 1, b""))


@pytest.mark.parametrize("token", [True, False])
def test_a_lone_exchange_causes_no_ping(rig, token):
    attach(rig, token=token)
    assert ping_intervals(rig)[-1] == 240
    send_and_confirm(rig)
    rig.receive(Msg(-1, 1, ((1, item(1, 1)),)), after=2 * SECOND)
    rig.ack(rig.take(), after=4 * SECOND)
    rig.tick(after=SECOND)
    assert [type(frame) for frame in rig.sent()] == [Ack]
    send_and_confirm(rig, after=33 * SECOND)
    assert rig.core.next_deadline() - rig.now == 200 * SECOND


def test_a_second_message_within_the_active_period_starts_the_pings(rig):
    attach(rig)
    ping_intervals(rig)
    send_and_confirm(rig)
    send_and_confirm(rig, after=29 * SECOND)
    assert ping_intervals(rig) == ACTIVE_PERIOD


def test_an_explicit_active_period_follows_every_message():
    rig = Rig(active_period=30 * SECOND)
    attach(rig)
    ping_intervals(rig)
    send_and_confirm(rig)
    assert ping_intervals(rig) == ACTIVE_PERIOD


def test_a_quiet_host_can_ask_for_pings(rig):
    attach(rig)
    ping_intervals(rig)
    rig.tick(lambda core: core.expect_messages(12 * SECOND))
    assert ping_intervals(rig, 5) == [3, 3, 3, 3, 240]


def test_a_host_without_a_token_pings_once_after_traffic(rig):
    attach(rig, token=False)
    assert [answer_ping(rig) // SECOND for _ in range(2)] == [5, 240]


# ---- the back-off of timeouts ----


def test_timeouts_lengthen_only_after_two_new_sessions_have_failed(rig):
    lengths = []
    for _ in range(3):
        attach(rig)
        lengths.append(silence(rig) // SECOND)
    assert lengths == [6, 6, 36]


def test_a_prompt_answer_under_traffic_ends_the_back_off_of_an_interrupted_transfer(rig):
    attach(rig)
    rig.receive(Fragment(0, 9_000, b"x"))
    silence(rig)
    attach(rig)
    number = rig.submit()
    next_timer(rig)
    assert rig.core.next_deadline() > rig.now + 30 * SECOND
    rig.receive(Uack(rig.epoch, number, 1, 5), Pong(-1), after=10 * MS)
    assert silence(rig) < 6 * SECOND


# ---- the next station ----


@pytest.mark.parametrize(("token", "head_start"), [(True, 350 * MS), (False, 2 * SECOND)])
def test_a_silent_station_has_a_short_head_start_over_the_next(rig, token, head_start):
    attach(rig, token, handshake=50 * MS)
    silence(rig)
    (redial,) = rig.of(Connect)
    assert redial.slot == 1 and next_timer(rig) == head_start
    (other,) = rig.of(Connect)
    assert other.slot != 1 and redial.connection in other.keep


def test_the_host_stays_at_its_station_after_a_gap_in_coverage(rig):
    attach(rig)
    silence(rig)
    event = ConnectionEvent(rig.of(Connect)[0].connection, "established")
    next_timer(rig)
    rig.tick(lambda core: core.connection_changed(event), after=SECOND)
    assert station(rig) == "s1" and rig.core.next_deadline() >= rig.now + 2 * SECOND


def test_a_nat_that_drops_idle_connections_is_detected_with_a_token(rig):
    attach(rig)
    while rig.core.next_deadline() < rig.now + 60 * SECOND:
        answer_ping(rig)
    silence(rig)
    attach(rig)
    assert "idle-ping-shortened" in rig.reports


def test_stations_that_die_one_after_another_cause_no_pause(rig):
    attach(rig)
    for _ in range(8):
        dead = station(rig)
        lose(rig, after=SECOND)
        refuse(rig)
        assert state(rig) == "attaching" and station(rig) != dead
        attach(rig)


def test_a_station_that_keeps_ending_sessions_causes_a_pause(rig):
    attach(rig)
    lose(rig, after=SECOND)
    attach(rig)
    lose(rig, after=SECOND)
    assert state(rig) == "paused"


def test_repeated_rolling_restarts_cause_no_pause(rig):
    attach(rig)
    for _ in range(12):
        stopping = station(rig)
        rig.receive(Move(rig.credential), after=300 * MS)
        assert state(rig) == "attaching" and station(rig) != stopping
        attach(rig)


@pytest.mark.parametrize("welcomed", [False, True])
def test_a_redirect_loop_ends_in_a_pause(rig, welcomed):
    attach(rig)
    for _ in range(8):
        rig.receive(Move(rig.credential), after=10 * MS)
        if state(rig) == "paused":
            break
        if welcomed:
            attach(rig)
    assert state(rig) == "paused"
