"""Logins that expire: the pass in HELLO and PING, the refusal `lapsed`, and the schedule of renewals."""

from __future__ import annotations

import random
from itertools import pairwise

import pytest

from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.liveness import NEVER
from roamcast.middleware.mobile_host.renewal import PAUSE_FIRST, PAUSE_MAX, PAUSE_SIGNED_OUT, RenewalSchedule
from roamcast.middleware.model.host_frames import Data, Hello, NoSession, Ping, Refused
from roamcast.middleware.model.settings import SECOND

LAPSED = Refused("lapsed", "the pass has expired")
ISSUED = 1_800_000_000
HOUR = 3_600
NOW = 1_000 * SECOND


def renew(rig, login):
    return rig.tick(lambda core: core.renew(login))


def lapse(rig):
    """Let all three stations refuse the host."""
    for _ in range(3):
        rig.receive(LAPSED)
    assert (rig.core.status()["state"], rig.core.status()["lapsed"]) == ("paused", True)


def test_a_new_pass_goes_once_into_a_ping_and_into_every_later_hello(rig):
    rig.attach()
    renew(rig, b"new")
    assert [ping.login for ping in rig.sent(Ping)] == [b"new"] and not rig.sent(Hello)
    rig.tick(lambda core: core.session.ping())
    assert [ping.login for ping in rig.sent(Ping)] == [b""]
    rig.receive(NoSession(), after=rig.settings.settled)
    assert rig.hello.login == b"new"


def test_a_lapsed_host_tries_the_next_station_and_is_lapsed_until_a_session(rig):
    rig.tick(AgentCore.start)
    rig.receive(LAPSED)
    assert rig.core.status()["lapsed"] and rig.connects in ([2], [3])
    rig.attach()
    assert not rig.core.status()["lapsed"]


def test_a_lapsed_host_keeps_its_outbox_and_attaches_as_soon_as_it_has_a_new_pass(rig):
    rig.attach()
    incarnation = rig.disk.incarnation
    rig.submit(b"before")
    rig.receive(NoSession(), after=rig.settings.settled)
    lapse(rig)
    rig.submit(b"meanwhile")
    renew(rig, b"new")
    assert (rig.hello.login, rig.hello.incarnation, rig.core.status()["lapsed"]) == (b"new", incarnation, False)
    rig.attach()
    assert [data.body for data in rig.sent(Data)] == [b"before", b"meanwhile"]


def test_a_new_pass_does_not_resume_a_suspended_host(rig):
    rig.tick(AgentCore.suspend)
    renew(rig, b"new")
    assert not rig.sent() and not rig.connects
    rig.tick(AgentCore.resume)
    assert rig.hello.login == b"new"


@pytest.fixture
def schedule():
    return RenewalSchedule(random.Random(1))


def call(schedule, now, is_lapsed, terms=None, needs_sign_in=False):
    """Make the next call, which returns a pass with `terms` or fails. Return its time."""
    now = max(now, schedule.next_call(is_lapsed))
    schedule.call_started(is_lapsed)
    schedule.call_ended(now, needs_sign_in)
    if terms is not None:
        schedule.new_pass(*terms(ISSUED + (now - NOW) // SECOND), now)
    return now


def pauses(schedule, count, is_lapsed, terms=None):
    times = [NOW]
    for _ in range(count + 1):
        times.append(call(schedule, times[-1], is_lapsed, terms))
    return [later - earlier for earlier, later in pairwise(times[1:])]


def test_without_a_pass_only_a_refusal_causes_a_call(schedule):
    assert schedule.next_call(is_lapsed=False) == NEVER
    assert schedule.next_call(is_lapsed=True) <= NOW


@pytest.mark.parametrize(
    ("clock", "wait"), [(0, 1_800), (600, 1_200), (1_800, 0), (168 * HOUR, 0), (-168 * HOUR, 1_800)]
)
def test_a_saved_pass_waits_for_its_middle_and_at_most_half_its_lifetime(schedule, clock, wait):
    schedule.saved_pass(ISSUED, ISSUED + HOUR, NOW, (ISSUED + clock) * SECOND)
    assert schedule.next_call(is_lapsed=False) == NOW + wait * SECOND


@pytest.mark.parametrize("lifetime", [2, HOUR, 8_000 * 365 * 24 * HOUR])
def test_good_passes_are_renewed_at_half_their_lifetime_for_ever(schedule, lifetime):
    schedule.new_pass(ISSUED - 1, ISSUED - 1 + lifetime, NOW)
    assert pauses(schedule, 20, False, lambda now: (now, now + lifetime)) == [lifetime * SECOND // 2] * 20


def test_the_longest_lifetime_needs_no_call(schedule):
    schedule.new_pass(0, (1 << 64) - 1, NOW)
    assert schedule.next_call(is_lapsed=False) == NEVER


@pytest.mark.parametrize(
    ("is_lapsed", "terms"),
    [
        pytest.param(True, None, id="failures"),
        pytest.param(True, lambda now: (now, now + HOUR), id="refused-passes"),
        pytest.param(False, lambda now: (now, ISSUED + 1), id="the-same-end"),
        pytest.param(False, lambda now: (now, now), id="no-lifetime"),
    ],
)
def test_useless_calls_back_off_up_to_a_limit(schedule, is_lapsed, terms):
    schedule.saved_pass(ISSUED, ISSUED + 1, NOW, ISSUED * SECOND)
    waited = pauses(schedule, 30, is_lapsed, terms)
    assert all(pause >= min(PAUSE_FIRST << n, PAUSE_MAX) // 2 for n, pause in enumerate(waited))
    assert max(waited) <= PAUSE_MAX and len(set(waited[10:])) > 10


def test_a_lapse_ends_the_pause_once_after_each_session(schedule):
    schedule.observe(is_open=True, is_lapsed=False)
    call(schedule, NOW, True)
    schedule.observe(is_open=False, is_lapsed=True)
    assert call(schedule, NOW, True) == NOW
    schedule.observe(is_open=False, is_lapsed=True)
    assert schedule.next_call(is_lapsed=True) > NOW


def test_a_required_sign_in_makes_calls_rare_and_lasts_until_a_new_pass(schedule):
    schedule.observe(is_open=True, is_lapsed=False)
    call(schedule, NOW, True, needs_sign_in=True)
    schedule.observe(is_open=False, is_lapsed=True)
    assert NOW + PAUSE_SIGNED_OUT // 2 <= schedule.next_call(is_lapsed=True) <= NOW + PAUSE_SIGNED_OUT
    schedule.end_pause()
    assert call(schedule, NOW, True) == NOW and schedule.is_sign_in_required
    schedule.new_pass(ISSUED, ISSUED + 2, NOW)
    assert not schedule.is_sign_in_required


def test_a_sign_in_ends_the_long_pause(schedule):
    call(schedule, NOW, True, needs_sign_in=True)
    schedule.new_pass(ISSUED, ISSUED + 2, NOW)
    assert schedule.next_call(is_lapsed=False) == NOW + SECOND
