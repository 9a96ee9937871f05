"""A station starts while an administrative command holds the lock on its directory."""

from __future__ import annotations

import time
from collections.abc import Callable
from functools import partial

from examples.support.cluster import Station
from roamcast.mss_station.system.datadir import DirectoryLock
from tests.support.forking import ForkedProcess, wait_for_directory_indefinitely
from tests.support.harness import Bench


def test_a_station_waits_for_a_command_but_not_for_another_station(make_bench: Callable[..., Bench]) -> None:
    bench = make_bench(stations=1)
    station = bench.station("s1")
    station.launch = partial(ForkedProcess, prepare=wait_for_directory_indefinitely)
    with DirectoryLock(station.directory):
        station.start()
        time.sleep(1.0)
        assert station.running
    station.wait_ready()
    again = Station(bench.home, 1, ForkedProcess)  # another process on the same directory
    again.start()
    assert again.wait_end() == 3 and "is in use by process" in again.output()
    assert station.running
