"""The verdict on the system clock, and the time that a station uses."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.clock_state import TRUSTED, ClockState
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.peer_link.clocks import INTERVAL, PeerClocks
from roamcast.middleware.peer_link.core import SKEW_MAX
from roamcast.middleware.peer_link.group_clock import LINK_TIMEOUT, MEASUREMENT_TIMEOUT, SAMPLE_LIFETIME, GroupClock

MINUTE = 60 * SECOND
HOUR = 60 * MINUTE
EPOCH = 1_800_000_000 * SECOND
both_ways = pytest.mark.parametrize("lead", [HOUR, -HOUR])


class Stations:
    """Stations that exchange real clock frames. `leads` are the errors of their system clocks."""

    def __init__(self, *leads: int) -> None:
        self.now = SECOND
        self.leads = list(leads)
        self.slept = [0] * len(leads)
        self.up = list(range(len(leads)))
        self.clocks = [GroupClock() for _ in leads]
        self._measures = [PeerClocks() for _ in leads]
        for slot, clock in enumerate(self.clocks):
            clock.set_peers([peer for peer in self.up if peer != slot])
            clock.read(*self.both(slot))

    def both(self, slot: int) -> tuple[int, int]:
        return self.now - self.slept[slot], EPOCH + self.now + self.leads[slot]

    def error(self, slot: int) -> int:
        return self.clocks[slot].read(*self.both(slot)) - EPOCH - self.now

    def wrong(self) -> list[int]:
        return [slot for slot in self.up if self.clocks[slot].state.is_wrong]

    def exchange(self, rounds: int = 3, delay: int = 0) -> Stations:
        for _ in range(rounds):
            self.wait(INTERVAL)
            sent = [(a, b, self._measures[a].sample(b, *self.both(a))) for a in self.up for b in self.up if a != b]
            self.now += delay
            for source, target, frame in sent:
                now, wall = self.both(target)
                ahead = self._measures[target].receive(source, frame, now, wall)
                lead = frame.wall - wall if ahead is None else ahead
                self.clocks[target].observe(source, lead, now, wall, is_measured=ahead is not None)
        return self

    def wait(self, duration: int) -> None:
        self.now += duration
        for slot in self.up:
            self.clocks[slot].run_timers(*self.both(slot))


@pytest.mark.parametrize(
    ("minutes", "wrong"),
    [
        ((60,), []),
        ((60, 0), []),
        ((60, 0, 0), [0]),
        ((-60, 0, 4), [0]),
        ((5, 0, 0), []),
        ((8, 4, 0), []),
        ((60, 0, -60), []),
        ((60, 60, 0, 0), []),
        ((60, -60, 0, 0), [0, 1]),
        ((60, 60, 0, 0, 0), [0, 1]),
    ],
)
def test_only_an_outnumbered_clock_is_wrong(minutes, wrong):
    group = Stations(*(each * MINUTE for each in minutes)).exchange()
    assert group.wrong() == wrong
    assert [slot for slot in group.up if group.clocks[slot].state != TRUSTED] == wrong


@both_ways
def test_a_step_never_reaches_the_time_in_use_and_its_correction_ends_the_verdict(lead):
    group = Stations(0, 0, 0).exchange()
    group.leads[0] = lead
    assert group.error(0) == 0
    assert group.clocks[0].state == ClockState(is_in_doubt=True, lead=lead)
    assert group.exchange().wrong() == [0]
    assert group.error(0) == 0
    group.leads[0] = 0
    assert group.error(0) == 0
    assert group.exchange(1).clocks[0].state == TRUSTED


@both_ways
def test_a_start_is_in_doubt_until_a_reading_agrees_or_the_peers_are_measured(lead):
    group = Stations(lead, 0, 0)
    assert group.clocks[1].state.is_in_doubt
    assert [clock.is_disputed for clock in group.exchange(1).clocks] == [True, False, False]
    assert group.exchange(1).error(0) == 0


def test_a_start_does_not_wait_for_dead_peers():
    group = Stations(0, 0, 0)
    group.clocks[0].peer_lost(1, *group.both(0))
    assert group.clocks[0].state == TRUSTED
    group.wait(LINK_TIMEOUT)
    assert group.clocks[2].state == TRUSTED


@both_ways
@pytest.mark.parametrize("count", [1, 2])
def test_a_lone_station_and_a_pair_follow_a_step_at_once(count, lead):
    group = Stations(*[0] * count).exchange()
    group.leads[0] = lead
    assert group.error(0) == lead
    assert group.clocks[0].state == TRUSTED


@both_ways
def test_a_step_of_all_clocks_is_followed_after_one_reading(lead):
    group = Stations(0, 0, 0).exchange()
    group.leads = [lead] * 3
    assert [clock.state for clock in group.exchange(1).clocks] == [TRUSTED] * 3


def test_a_step_that_no_peer_judges_is_followed():
    group = Stations(0, 0, 0).exchange()
    group.leads[0] = HOUR
    group.wait(0)
    group.wait(MEASUREMENT_TIMEOUT)
    assert group.clocks[0].state == TRUSTED


def test_frames_that_are_read_an_hour_late_make_no_clock_wrong():
    group = Stations(0, 0, 0)
    for _ in range(8):
        assert group.exchange(1, delay=HOUR).wrong() == []


def test_a_machine_that_has_slept_is_not_wrong():
    group = Stations(0, 0, 0).exchange()
    group.slept[0] = HOUR
    group.wait(HOUR)
    assert group.wrong() == []
    for _ in range(6):
        assert [clock.state for clock in group.exchange(1).clocks] == [TRUSTED] * 3


@pytest.mark.parametrize("end", ["closed", "silent", "removed"])
def test_a_dead_peer_is_no_witness(end):
    group = Stations(HOUR, 0, 0).exchange()
    group.up.remove(2)
    if end == "closed":
        group.clocks[0].peer_lost(2, *group.both(0))
    elif end == "removed":
        group.clocks[0].set_peers([1])
    group.exchange(SAMPLE_LIFETIME // INTERVAL + 1 if end == "silent" else 1)
    assert group.clocks[0].state == ClockState(lead=0 if end == "removed" else HOUR)


def test_silence_does_not_bring_a_wrong_time_back():
    group = Stations(HOUR, 0, 0).exchange()
    group.wait(HOUR)
    assert group.wrong() == []
    assert group.error(0) == 0


def test_a_clock_at_the_limit_does_not_alternate():
    group = Stations(SKEW_MAX + SECOND, 0, 0).exchange()
    group.leads[0] = SKEW_MAX - SECOND
    assert group.exchange().wrong() == [0]
    group.leads[0] = SKEW_MAX - MINUTE
    assert group.exchange().wrong() == []
