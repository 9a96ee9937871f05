"""A station starts while an administrative command holds the lock on its directory."""

from __future__ import annotations

import os
import signal
from collections.abc import Callable

from roamcast.mss_station.system.datadir import DirectoryLock
from tests.support.forking import run_forked
from tests.support.harness import Bench
from tests.support.waiting import until


def spawn_and_see_it_wait(station) -> None:
    """The station logs that line once it has waited for longer than it would for another station."""
    line = f"awaiting_command: the station starts once process {os.getpid()} releases"
    station.spawn()
    until(lambda: line in station.output() or not station.running, "the station waits")
    assert station.running, station.output()


def test_a_station_waits_for_a_command_but_not_for_another_station(make_bench: Callable[..., Bench]) -> None:
    station = make_bench(stations=1).station("s1")
    with DirectoryLock(station.directory):
        spawn_and_see_it_wait(station)
    station.wait_ready()
    again = run_forked("mss-station", "run", station.directory)
    assert again.returncode == 3 and "is in use by process" in again.stderr
    assert station.running


def test_a_station_that_waits_for_a_command_stops_cleanly(make_bench: Callable[..., Bench]) -> None:
    station = make_bench(stations=1).station("s1")
    with DirectoryLock(station.directory):
        spawn_and_see_it_wait(station)
        station.signal(signal.SIGTERM)
        assert station.wait_end() == 0
