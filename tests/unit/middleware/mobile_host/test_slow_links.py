"""Racing handshakes, measured timeouts, the idle ping behind a NAT, and the status of a stalled session."""

import pytest

from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.effects import Connect, ConnectionEvent, Disconnect
from roamcast.middleware.model.fragments import Fragment
from roamcast.middleware.model.host_frames import (
    Ack,
    LiveFlow,
    LiveMsg,
    Msg,
    Ping,
    Pong,
    Progress,
    Rejected,
    Uack,
    Wait,
)
from roamcast.middleware.model.rows import Item, Kind
from roamcast.middleware.model.settings import MS, SECOND
from tests.unit.middleware.mobile_host.connection_steps import dial, report, status
from tests.unit.middleware.mobile_host.rig import without_token


def next_timer(rig):
    rig.tick(after=rig.core.next_deadline() - rig.now)


def attach_after_pause(rig, **fields):
    while status(rig, "state") == "paused":
        next_timer(rig)
    if rig.connects:
        report(rig, rig.of(Connect)[-1], "established")
    rig.attach(**fields)


# ---- handshakes ----


def test_a_slow_handshake_continues_while_the_next_station_is_tried(rig):
    first = dial(rig, AgentCore.start)
    second = dial(rig, after=2 * SECOND)
    assert second.slot != first.slot and first.connection in second.keep
    report(rig, first, "established", after=SECOND)
    assert rig.of(Connect)[-1].connection == first.connection and rig.hello.epoch == 3
    rig.attach()
    assert status(rig, "station") == "s1" and status(rig, "round_trip") == 0.6
    assert rig.of(Connect)[-1].keep == ()


@pytest.mark.parametrize(("is_accepted", "reused_s"), [(False, 5), (True, 20)])
def test_a_station_that_has_accepted_the_connection_is_redialled_later(rig, is_accepted, reused_s):
    first = dial(rig, AgentCore.start)
    began = rig.now
    rig.tick(lambda core: core.connection_changed(ConnectionEvent(first.connection, "pending", "", is_accepted)))
    while rig.now < began + 35 * SECOND:
        next_timer(rig)
        if (connect := rig.of(Connect)[-1:]) and connect[0].slot == first.slot:
            assert (connect[0].connection == first.connection) == (rig.now < began + reused_s * SECOND)


def test_the_runner_up_is_used_when_the_winner_does_not_answer(rig):
    first = dial(rig, AgentCore.start)
    second = dial(rig, after=2 * SECOND)
    report(rig, second, "established")
    report(rig, first, "established")
    assert not rig.connects
    assert dial(rig, after=2 * SECOND).connection == first.connection


@pytest.mark.parametrize("withdrawn", [False, True])
def test_a_move_to_a_distant_station_completes_after_a_fallback(rig, withdrawn):
    rig.attach()
    far = dial(rig, lambda core: core.move("s2"))
    report(rig, dial(rig, after=2 * SECOND), "established")
    rig.attach()
    assert status(rig, "station") == "s1"
    if withdrawn:
        rig.tick(lambda core: core.move("s1"))
    report(rig, far, "established", after=2 * SECOND)
    assert status(rig, "station") == ("s1" if withdrawn else "s2")
    assert rig.of(Connect)[-1].keep == ()


def test_handshakes_with_silent_stations_stay_bounded_and_are_renewed(rig):
    rig.tick(AgentCore.start)
    for _ in range(300):
        next_timer(rig)
        (effect,) = rig.of(Connect) + rig.of(Disconnect)
        assert len(effect.keep) <= 21
    assert min(effect.keep) > 100


@pytest.mark.parametrize("call", [AgentCore.suspend, AgentCore.network_changed])
def test_handshakes_end_with_their_network(rig, call):
    first = dial(rig, AgentCore.start)
    rig.tick(call)
    (effect,) = rig.of(Connect) + rig.of(Disconnect)
    assert first.connection not in effect.keep
    report(rig, first, "established")
    assert not rig.effects


def test_a_refusal_that_arrives_late_stays_the_reported_problem(rig, make_station):
    rig.credential = (make_station(1),)
    rig.crash()
    (first,) = rig.of(Connect)
    next_timer(rig)
    assert rig.core.connecting
    report(rig, first, "failed", "unknown key")
    assert not rig.core.connecting
    for _ in range(4):
        next_timer(rig)
        assert status(rig, "problem") == "unknown key"


# ---- timeouts ----


@pytest.mark.parametrize(
    ("grants", "round_trip", "timeout"),
    [(True, 0, 3 * SECOND), (True, 3 * SECOND, 19 * SECOND), (False, 0, 10 * SECOND), (False, 3 * SECOND, 19 * SECOND)],
)
def test_the_timeout_follows_the_measured_round_trip(make_rig, grants, round_trip, timeout):
    rig = make_rig(grants=grants, freeze=60 * SECOND)  # the handshake passes in one step
    report(rig, dial(rig, AgentCore.start), "established", after=5 * round_trip)
    rig.attach()
    rig.submit()
    sent_at = rig.now
    while status(rig, "state") == "open":
        next_timer(rig)
    assert rig.now - sent_at == timeout


@pytest.mark.parametrize("frame_of_progress", [Progress(), Fragment(0, 200_000, bytes(4_096))], ids=["up", "down"])
def test_a_long_transfer_keeps_the_session_alive_at_both_ends(rig, frame_of_progress):
    rig.attach()
    rig.submit()
    rig.receive(frame_of_progress, after=6 * SECOND)
    assert rig.sent(Ping)
    for _ in range(50):
        rig.receive(frame_of_progress, after=6 * SECOND)
        assert rig.sent() == ([Ack(1, 0, (0,))] if isinstance(frame_of_progress, Fragment) else []), (
            "an upload already shows that the host is alive"
        )
    assert rig.epoch == 1


@pytest.mark.parametrize(
    ("grants", "timeouts"), [(True, (3, 3, 33, 63, 123, 123)), (False, (10, 40, 70, 130, 130))], ids=["token", "none"]
)
def test_timeouts_back_off_until_an_interrupted_transfer_completes(make_rig, grants, timeouts):
    rig = make_rig(grants=grants)

    def seconds_until_the_session_ends():
        since = rig.now
        while status(rig, "state") == "open":
            next_timer(rig)
        return (rig.now - since) // SECOND

    rig.submit(bytes(100_000))
    for expected in timeouts:
        attach_after_pause(rig)
        assert seconds_until_the_session_ends() == expected
    attach_after_pause(rig, last_number=1)
    next_timer(rig)
    rig.receive(Pong(0))
    rig.submit()
    assert seconds_until_the_session_ends() == timeouts[0]


def test_occasional_messages_do_not_hide_a_dead_uplink(rig, make_item):
    rig.attach()
    rig.submit()
    for n in range(1, 16):
        rig.receive(Msg(n - 1, n, ((n, make_item(2, n)),)), after=SECOND)
    assert status(rig, "state") == "attaching"


@without_token
def test_the_status_reports_a_stall_and_its_end(rig):
    rig.attach()
    rig.submit()
    assert status(rig, "problem") is None and rig.core.next_wakeup() == rig.now + 3 * SECOND
    rig.tick(after=3 * SECOND)
    assert status(rig, "state") == "open" and "stalled" in status(rig, "problem")
    assert rig.core.send_live(b"x", SECOND).reason == "congested"
    rig.receive(Wait("the disk is full", 1, 0))
    assert "the disk is full" in status(rig, "problem")
    rig.receive(Uack(rig.epoch, 1, 1, 1))
    assert status(rig, "problem") is None


# ---- NAT ----


def idle_behind_nat(rig, nat_timeout, duration):
    """Answer pings unless the connection was idle for too long. Return how many connections were dropped."""
    end, last_traffic, drops = rig.now + duration, rig.now, 0
    while rig.now < end:
        next_timer(rig)
        if rig.connects:
            drops += 1
            rig.attach()
            last_traffic = rig.now
        elif rig.sent(Ping) and rig.now - last_traffic < nat_timeout:
            rig.receive(Pong(0))
            last_traffic = rig.now
    return drops


def test_the_idle_ping_adapts_to_a_nat_and_recovers(rig):
    rig.attach()
    assert idle_behind_nat(rig, 45 * SECOND, 3_000 * SECOND) == 2
    assert status(rig, "ping_idle") == pytest.approx(240 / 9)
    assert idle_behind_nat(rig, 1_000 * SECOND, 5 * 3_600 * SECOND) == 0
    assert status(rig, "ping_idle") == 240


def test_the_idle_ping_has_a_floor_and_is_reset_on_another_network(rig):
    rig.attach()
    idle_behind_nat(rig, 10 * SECOND, 1_000 * SECOND)
    assert status(rig, "ping_idle") == 15
    rig.tick(AgentCore.network_changed)
    assert status(rig, "ping_idle") == 240


def test_an_outage_does_not_shorten_the_idle_ping(rig):
    rig.attach()
    next_timer(rig)
    rig.receive(Pong(0))
    while rig.epoch < 3 or rig.connects != [1]:
        next_timer(rig)
    rig.attach()
    assert status(rig, "ping_idle") == 240


# ---- flow control and receipts ----


def live(n, at, body=b"x"):
    return LiveMsg(0, (n, 1), "other", 7, Kind.BROADCAST, "", 500 * MS, at, body)


def test_live_delivery_pauses_until_the_queue_on_the_link_is_empty(rig):
    rig.attach(reading=SECOND)
    rig.receive(live(1, SECOND), after=3 * SECOND)
    assert rig.sent() == [LiveFlow(paused=True), Ping(1, 0, (0,))]
    for n in range(2, 60):
        rig.receive(live(n, SECOND, bytes(1_000)), after=SECOND)
        assert not rig.sent(LiveFlow)
    rig.receive(Pong(0))
    assert rig.sent(LiveFlow) == [LiveFlow(paused=False)] and rig.epoch == 1


@pytest.mark.parametrize(("size", "delay_max_s", "sent_min"), [(150, 0.2, 1_200), (300, 3, 700), (1_000, 8, 250)])
@without_token
def test_live_messages_build_no_growing_queue_on_the_uplink(rig, size, delay_max_s, sent_min):
    """Ten a second for two minutes, on a line of 20 kbit/s. The queue holds about 2 s of the excess."""
    report(rig, dial(rig, AgentCore.start), "established")
    rig.attach()
    free_at, pong_at = rig.now, None
    for _ in range(1_200):
        if pong_at is not None and rig.now >= pong_at:
            pong_at = None
            rig.core.receive(Pong(0))
        rig.tick(lambda core: core.send_live(bytes(size), SECOND), after=100 * MS)
        for frame in rig.sent():
            free_at = max(free_at, rig.now) + (50 + len(getattr(frame, "body", b""))) * SECOND // 2_500
            pong_at = free_at if isinstance(frame, Ping) else pong_at
        assert free_at - rig.now <= delay_max_s * SECOND
    assert status(rig, "live")["sent"] >= sent_min and rig.epoch == 1


def test_a_host_with_a_token_settles_on_an_uplink_that_live_messages_overload(rig):
    """The queue delays a PONG beyond the short timeout, which backs off after a few sessions."""
    report(rig, dial(rig, AgentCore.start), "established")
    rig.attach()
    free_at, pong_at, epochs = rig.now, None, []
    for _ in range(3_000):
        if status(rig, "state") != "open":
            attach_after_pause(rig)
            free_at, pong_at = rig.now, None
        if pong_at is not None and rig.now >= pong_at:
            pong_at = None
            rig.core.receive(Pong(0))
        rig.tick(lambda core: core.send_live(bytes(1_000), SECOND), after=100 * MS)
        for frame in rig.sent():
            free_at = max(free_at, rig.now) + (50 + len(getattr(frame, "body", b""))) * SECOND // 2_500
            pong_at = free_at if isinstance(frame, Ping) else pong_at
        assert free_at - rig.now <= 9 * SECOND  # the messages of 2 s take 8.4 s
        epochs.append(rig.epoch)
    assert epochs[300] == epochs[-1] <= 4 and status(rig, "live")["sent"] >= 600


def test_a_waiting_attempt_does_not_show_the_failure_of_an_earlier_one(rig):
    rig.tick(AgentCore.start)
    next_timer(rig)
    rig.receive(Wait("the former station is down", 1, 0))
    assert status(rig, "problem") is None and status(rig, "waiting")["station"] == "s1"


def test_unread_live_messages_are_bounded_in_bytes(rig):
    rig.attach(reading=SECOND)
    rig.receive(*[live(n, SECOND, bytes(64 << 10)) for n in range(100)])
    assert [one.id[0] for one in rig.take_all()] == list(range(68, 100))


def test_a_small_window_is_acknowledged_without_delay(rig):
    rig.attach(window_bytes=4_000)
    rig.msg(0, 1, (1, Item(2, 1, "other", 7, 1, Kind.MAIL, bytes(1_000))))
    rig.ack(rig.take())
    assert rig.sent() == [Ack(1, 1, (0, 0, 1))]


def test_a_refused_message_is_never_reported_as_stored(rig):
    rig.attach()
    rig.submit(to="nobody")
    rig.submit()
    rig.receive(Rejected(rig.epoch, 1, 1, 1, "no member host"))
    assert rig.receipts == []
    rig.receive(Uack(rig.epoch, 2, 1, 2))
    assert rig.receipts == [(1, "refused"), (2, "stored")]
