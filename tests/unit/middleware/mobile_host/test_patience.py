"""If no station is quick, a host waits longer. It leaves a single failed station as quickly as ever."""

import pytest

from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.effects import Connect
from roamcast.middleware.model.host_frames import Pong, Uack, Wait
from roamcast.middleware.model.settings import SECOND
from tests.unit.middleware.mobile_host.connection_steps import report
from tests.unit.middleware.mobile_host.timer_steps import GRANT, answer_ping, attach, next_timer, silence, state

WAIT = Wait("former station", 1, 0, remaining=SECOND)


def connect(rig, after=0):
    """Complete the next attempt's handshake."""
    if state(rig) == "off":
        rig.tick(AgentCore.start)
    if state(rig) == "paused":
        next_timer(rig)
    report(rig, rig.of(Connect)[-1], "established", after=after)


def unanswered(rig, attempts):
    """Return the seconds for which the agent awaits the answer to each of the next HELLOs."""
    return [connect(rig) or next_timer(rig) // SECOND for _ in range(attempts)]


def attach_slowly(rig):
    """Open a session in a slow period, and let a PONG end the rules for new sessions."""
    unanswered(rig, 3)
    connect(rig)
    rig.receive(rig.welcome(), after=20 * SECOND)
    answer_ping(rig)


def confirm_for(rig, seconds, delay):
    """Send a message every 10 s, which is confirmed `delay` seconds later. Pings are answered at once."""
    for _ in range(seconds // 10):
        number = rig.submit()
        rig.receive(Pong(-1), Uack(rig.epoch, number, 1, number), after=delay * SECOND)
        rig.tick(after=(10 - delay) * SECOND)
        rig.receive(Pong(-1))


def seconds_to_leave(rig):
    rig.submit()
    return silence(rig) // SECOND


@pytest.mark.parametrize(
    ("stations", "seconds"), [(3, [2, 2, 2, 62, 122, 122]), (2, [2, 2, 62, 122]), (1, [2, 62, 122])]
)
def test_hello_gets_more_time_once_no_station_has_answered(rig, stations, seconds):
    rig.credential = rig.credential[:stations]
    rig.core = rig.start_core()
    assert unanswered(rig, len(seconds)) == seconds


def test_one_slow_station_is_left_at_the_usual_times(rig):
    attach(rig)
    assert seconds_to_leave(rig) == 3
    assert unanswered(rig, 1) == [2] and rig.core.status()["station"] != "s1"
    assert unanswered(rig, 2) == [2, 62]


def test_a_handshake_neither_counts_nor_gets_more_time(rig):
    rig.tick(AgentCore.start)
    assert [next_timer(rig) for _ in range(3)] == [2 * SECOND] * 3
    rig.tick(AgentCore.suspend, AgentCore.resume)
    assert unanswered(rig, 4) == [2, 2, 2, 62]
    assert state(rig) == "attaching" and next_timer(rig) == 2 * SECOND


@pytest.mark.parametrize(("handshake", "seconds"), [(0, 32), (2_500_000, 123)])
def test_the_time_does_not_double_after_a_wait_from_a_quick_station(rig, handshake, seconds):
    unanswered(rig, 3)
    connect(rig, after=handshake)
    rig.receive(WAIT)
    next_timer(rig)
    connect(rig, after=handshake)
    assert next_timer(rig) // SECOND == seconds


def test_a_session_stays_patient_while_answers_are_late(rig):
    attach_slowly(rig)
    epoch = rig.epoch
    confirm_for(rig, 300, delay=8)
    assert rig.epoch == epoch and seconds_to_leave(rig) >= 63


@pytest.mark.parametrize(("timeouts", "is_patient"), [(1, False), (2, True)])
def test_a_late_welcome_counts_as_a_timeout(rig, timeouts, is_patient):
    unanswered(rig, timeouts)
    connect(rig, after=1_500_000)
    rig.receive(rig.welcome(), after=2 * SECOND)
    assert (seconds_to_leave(rig) > 60) == is_patient


def test_late_pongs_keep_a_listener_patient(rig):
    attach_slowly(rig)
    rig.tick(lambda core: core.expect_messages(600 * SECOND))
    for _ in range(20):
        if not rig.core.session.liveness.awaits_pong:
            next_timer(rig)
        rig.receive(Pong(-1), after=4 * SECOND)
    assert silence(rig) >= 63 * SECOND


def test_patience_ends_when_answers_have_been_prompt_for_30_seconds(rig):
    attach_slowly(rig)
    confirm_for(rig, 30, delay=0)
    assert seconds_to_leave(rig) == 3
    assert unanswered(rig, 3) == [2, 2, 62]


def test_a_prompt_welcome_ends_patience_at_once(rig):
    unanswered(rig, 3)
    connect(rig)
    rig.receive(rig.welcome())
    assert seconds_to_leave(rig) == 3


def test_a_new_network_ends_patience(rig):
    unanswered(rig, 3)
    rig.tick(AgentCore.network_changed)
    assert unanswered(rig, 1) == [2]


def test_stations_that_freeze_one_after_another_are_all_left_quickly(rig):
    for _ in range(6):
        attach(rig)
        answer_ping(rig)
        assert silence(rig) == 6 * SECOND


def test_drains_in_a_loop_let_a_slow_admission_finish(rig):
    """Each spare completes its handshake at once, and the WAIT keeps the attempt from timing out by itself."""
    connect(rig)
    waited = 0
    for _ in range(120):
        if not waited:
            rig.receive(Wait("former station", 1, 0))
        rig.tick(AgentCore.reconnect_if_dead, after=SECOND)
        waited += 1
        for spare in [effect for effect in rig.of(Connect) if effect.is_spare]:
            report(rig, spare, "established")
            waited = 0
        if waited == 20:
            break
    assert (waited, rig.epoch) == (20, 4)


def test_one_failover_in_a_pair_does_not_delay_the_next(rig):
    rig.credential = rig.credential[:2]
    rig.core = rig.start_core()
    attach(rig)
    answer_ping(rig)
    first = seconds_to_leave(rig)
    next_timer(rig)
    connect(rig)
    rig.receive(Wait("former station", 1, 0))
    rig.receive(rig.welcome(at=-1, grant=GRANT), after=2_500_000)
    confirm_for(rig, 20, 0)
    assert seconds_to_leave(rig) <= first + 1
