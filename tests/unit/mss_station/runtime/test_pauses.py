"""The pauses after which a station begins a new run."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.settings import MS, SECOND
from roamcast.mss_station.runtime.pauses import PauseDetector


@pytest.mark.parametrize(
    ("elapsed", "step", "has_paused"),
    [(SECOND, 0, False), (SECOND, MS, False), (5 * SECOND, 0, True), (MS, 2 * SECOND, True), (MS, -2 * SECOND, True)],
    ids=["a second", "a slewed clock", "a freeze", "a step ahead", "a step back"],
)
def test_a_pause_is_remembered_until_a_run_begins(elapsed, step, has_paused):
    detector = PauseDetector(0, 1_000 * SECOND)
    wall = 1_000 * SECOND + elapsed + step
    assert detector.observe(elapsed, wall) == has_paused
    assert detector.observe(elapsed + MS, wall + MS) == has_paused
