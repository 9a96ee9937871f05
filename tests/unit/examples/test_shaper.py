"""The timing model of a shaped link, without a clock."""

from __future__ import annotations

import pytest

from examples.support.link_profiles import LinkProfile
from examples.support.shaper import PACKET_BYTES, Shaper


def test_delay_is_added_once_and_does_not_limit_throughput() -> None:
    shaper = Shaper(LinkProfile(round_trip_s=3), 8_000, 0, "")
    times = [shaper.schedule(100, 0) for _ in range(1_000)]
    assert times[-1] == pytest.approx((100, 101.5))


def test_an_idle_line_saves_no_credit() -> None:
    assert Shaper(LinkProfile(), 8_000, 0, "").schedule(1_000, 50) == (51, 51)


@pytest.mark.parametrize(
    ("ready", "size", "departure"), [(0, 9_000, 9), (9, 2_000, 14), (11, 1_000, 14), (11, 0, 13), (0, 25_000, 31)]
)
def test_transmission_pauses_during_stalls(ready: float, size: int, departure: float) -> None:
    shaper = Shaper(LinkProfile(stall_every_s=10, stall_s=3), 8_000, 100, "")
    assert shaper.schedule(size, 100 + ready)[0] == 100 + departure


def test_jitter_follows_the_seed() -> None:
    def arrivals(seed: str) -> list[float]:
        shaper = Shaper(LinkProfile(jitter_s=0.1), 0, 0, seed)
        return [shaper.schedule(1, 0)[1] for _ in range(50)]

    assert arrivals("a") == arrivals("a") != arrivals("b")
    assert all(0 <= arrival <= 0.1 for arrival in arrivals("a"))


def test_a_slow_line_sends_single_packets() -> None:
    assert Shaper(LinkProfile(), 10_000, 0, "").piece_bytes(65_536) == PACKET_BYTES


@pytest.mark.parametrize("values", [{"round_trip_s": -1}, {"stall_s": 2}])
def test_invalid_profiles_are_rejected(values: dict[str, float]) -> None:
    with pytest.raises(ValueError, match=next(iter(values))):
        LinkProfile(**values)
