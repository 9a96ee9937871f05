"""The measurement of clock skew under network delay, clock steps and pauses."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.model.station_frames import LiveClock
from roamcast.middleware.peer_link.clocks import PeerClocks

UTC = 1_800_000_000 * SECOND
MONOTONIC_LEAD = 777_777 * SECOND
"""The lead of station 2's monotonic clock over that of station 1."""


class Pair:
    """Stations 1 and 2. The UTC clock of 2 is `off` ahead, and its monotonic clock is `apart` ahead."""

    def __init__(self, off: int = 0) -> None:
        self.one, self.two = PeerClocks(), PeerClocks()
        self.now, self.off = 5_000 * SECOND, off
        self.apart = MONOTONIC_LEAD

    def exchange(self, there: int = 0, back: int = 0) -> tuple[int | None, int | None]:
        """Send a sample each way with the given delays. Return the lead of the other's clock as 1 and 2 measure it."""
        now, off, apart = self.now, self.off, self.apart
        to_two, to_one = self.one.sample(2, now, UTC + now), self.two.sample(1, now + apart, UTC + now + off)
        at_two = self.two.receive(1, to_two, now + there + apart, UTC + now + there + off)
        at_one = self.one.receive(2, to_one, now + back, UTC + now + back)
        self.now += 2 * SECOND
        return at_one, at_two


@pytest.mark.parametrize("off", [0, 400 * MS, -3_600 * SECOND])
@pytest.mark.parametrize("delay", [0, 30 * MS])
def test_skew_is_measured_to_within_the_network_delay(off: int, delay: int) -> None:
    two = Pair(off)
    assert two.exchange(delay, delay) == (None, None), "neither has reported a measurement yet"
    least = max(0, abs(off) - delay) * (1 if off > 0 else -1)
    assert two.exchange(delay, delay) == (least, -least)


@pytest.mark.parametrize(("there", "back"), [(130 * MS, 0), (0, 2 * SECOND), (400 * MS, 400 * MS)])
def test_a_slow_link_is_not_taken_for_skew(there: int, back: int) -> None:
    two = Pair()
    assert [two.exchange(there, back) for _ in range(6)][1:] == [(0, 0)] * 5


@pytest.mark.parametrize("step", [80 * MS, -80 * MS, 3_600 * SECOND])
def test_a_step_is_measured_in_full_from_the_first_sample(step: int) -> None:
    two = Pair()
    for _ in range(3):
        two.exchange(MS, MS)
    two.off = step
    sign = 1 if step > 0 else -1
    found = [two.exchange(MS, MS) for _ in range(6)]
    assert [one for one, _ in found] == [step - sign * MS] * 6
    assert [other for _, other in found][1:] == [sign * MS - step] * 5
    assert found[0][1] == (None if step > 0 else sign * MS - step), "a forward step looks like a pause at first"
    two.off = 0
    assert two.exchange(MS, MS)[0] == 0 and two.exchange(MS, MS) == (0, 0)


@pytest.mark.parametrize("slept", [100 * MS, 140 * MS, 3 * SECOND, 3_600 * SECOND])
@pytest.mark.parametrize(("there", "back"), [(MS, MS), (75 * MS, 75 * MS), (400 * MS, MS), (MS, 400 * MS)])
def test_a_paused_monotonic_clock_is_not_taken_for_skew(slept: int, there: int, back: int) -> None:
    """Machine 2 has slept, or its VM was paused: UTC is right, and its monotonic clock is behind."""
    two = Pair()
    for _ in range(6):
        two.exchange(there, back)
    two.apart -= slept
    found = [two.exchange(there, back) for _ in range(6)]
    assert {one for pair in found for one in pair} <= {None, 0}
    assert found[2:] == [(0, 0)] * 4, "the measurement resumes"


def test_samples_from_before_a_pause_are_ignored() -> None:
    two = Pair()
    for _ in range(3):
        two.exchange(MS, MS)
    waited = [two.one.sample(2, two.now + i * SECOND, UTC + two.now + i * SECOND) for i in (0, 2)]
    now = two.now + 3 * SECOND
    assert {two.two.receive(1, frame, now - 3 * SECOND + MONOTONIC_LEAD, UTC + now) for frame in waited} == {None}


def test_a_pause_of_both_clocks_is_measured_as_skew() -> None:
    two = Pair()
    for _ in range(4):
        two.exchange(MS, MS)
    two.off, two.apart = -3 * SECOND, MONOTONIC_LEAD - 3 * SECOND
    found = [two.exchange(MS, MS) for _ in range(3)]
    assert found[2] == (MS - 3 * SECOND, 3 * SECOND - MS), "the earlier samples are discarded by then"


def test_samples_delayed_by_a_sleep_are_not_taken_for_skew() -> None:
    two = Pair()
    for _ in range(3):
        two.exchange(MS, MS)
    slept = [two.one.sample(2, two.now + i * SECOND, UTC + two.now + i * SECOND) for i in (0, 2, 4, 6, 8)]
    now = two.now + 10 * SECOND
    assert {two.two.receive(1, frame, now + MONOTONIC_LEAD, UTC + now) for frame in slept} == {0}


def test_samples_of_unlinked_peers_are_discarded() -> None:
    clocks = PeerClocks()
    clocks.receive(2, LiveClock(9, 1_000, None, 0), 0, 0)
    assert clocks.sample(2, 5, 7) == LiveClock(7, 5, 1_000, 1_000)
    clocks.follow(frozenset({3}))
    assert clocks.sample(2, 5, 7) == LiveClock(7, 5, None, 0)
