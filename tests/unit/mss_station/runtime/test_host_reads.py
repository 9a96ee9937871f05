"""A tick reads more from its hosts after a slow commit, so that a slow disk does not also limit the batch."""

from __future__ import annotations

from contextlib import ExitStack, closing
from unittest.mock import patch

import pytest

from roamcast.middleware.model.settings import MS, SECOND
from roamcast.mss_station.net.hosts import HostPort
from roamcast.mss_station.runtime.engine import STRETCH_MAX
from roamcast.mss_station.testing import LocalGroup
from tests.unit.costs.stepped import SteppedStation, VirtualClock

pytestmark = pytest.mark.full


@pytest.mark.parametrize("frame_us", [0, 40])
def test_the_frames_of_one_poll_follow_the_duration_of_the_last_commit(tmp_path, frame_us):
    """Cheap frames reach the limit on their number, and costly ones that on their time."""
    clock = VirtualClock()
    with closing(LocalGroup(directory=tmp_path, proxies=False)) as group, ExitStack() as stack:
        station = SteppedStation(stack, group.stations[0].directory, clock)
        engine = station.engine
        station.step()

        def frames_after_a_commit_of(duration):
            commit, counts = engine._commit, []

            def slow_commit(tick):
                clock.elapsed += duration
                return commit(tick)

            def read_from_a_busy_fleet(port, limit, now, feed):
                clock.elapsed += limit * frame_us
                counts.append(limit)
                return limit

            with patch.object(engine, "_commit", slow_commit):
                engine.open_tick()
                station.step()
            with patch.object(HostPort, "drain", read_from_a_busy_fleet):
                engine._read_hosts()
            return sum(counts)

        usual = frames_after_a_commit_of(MS)
        assert frames_after_a_commit_of(SECOND) == 10 * usual
        assert frames_after_a_commit_of(60 * SECOND) == STRETCH_MAX * usual
        assert frames_after_a_commit_of(MS) == usual
