"""Which series of syncs show a slow disk."""

from __future__ import annotations

import pytest

from roamcast.mss_station.store.sync_times import FORGET_AFTER_S, SyncTimes

FAST = 0.002


def verdict(durations, cpu_s=0.001, pause_s=0.0, later_s=0.0):
    times, now = SyncTimes(), 0.0
    for duration_s in durations:
        now += pause_s + duration_s
        times.add(duration_s, cpu_s, now)
    return times.slow_s(now + later_s)


@pytest.mark.parametrize(
    ("durations", "slow_s"),
    [
        ([], None),
        ([0.2] * 20, None),
        ([30], None),
        ([FAST, FAST, 0.5] * 20, None),
        ([0.3] * 4, 0.3),
        ([FAST, 0.3] * 4, 0.3),
        ([FAST] * 20 + [10, 10], 10),
        ([10] * 20 + [FAST] * 7, None),
    ],
)
def test_only_repeated_slow_syncs_count(durations, slow_s):
    assert verdict(durations) == slow_s


@pytest.mark.parametrize("cpu_s", [3, 0.3], ids=["computing", "a tenth of a processor"])
def test_commits_that_compute_do_not_count(cpu_s):
    assert verdict([3] * 20, cpu_s) is None


def test_an_idle_station_forgets_slow_syncs():
    assert verdict([1] * 8, pause_s=FORGET_AFTER_S / 2) == 1
    assert verdict([1] * 8, pause_s=FORGET_AFTER_S) is None
    assert verdict([1] * 8, later_s=FORGET_AFTER_S) is None
