"""Give one station's process a slow or failing disk, a wrong clock or narrow links. The machine itself stays as it is.

    with Cluster(home, 3, launch=machine_faults.launch) as group:
        s3 = group.station("s3")
        slow_disk(s3, 2.5)
        shift_clock(s3, 3600)
        narrow_links(group, s3, round_trip_s=0.3, bits_per_s=32_000)

A fault takes effect at once, and lasts across restarts until it is set to 0.
"""

from __future__ import annotations

import errno
import mmap
import os
import time
from collections.abc import Mapping, Sequence
from ctypes import Structure, c_double, c_int64, sizeof
from pathlib import Path
from typing import IO

from examples.support.link_profiles import LinkProfile
from roamcast.mss_station.cli import main
from roamcast.mss_station.testing import LocalGroup, LocalStation
from roamcast.mss_station.testing.fork_server import Forked
from roamcast.mss_station.testing.local_station import fork_command
from tests.support import slow_syncs

STEP_S = 0.02


class Faults(Structure):
    """The memory that a test shares with a station's process."""

    _fields_ = (("sync_s", c_double), ("lead_s", c_double), ("slow_syncs", c_int64), ("syncs_fail", c_int64))


def slow_disk(station: LocalStation, seconds: float) -> None:
    """Add this time to every sync, including one in progress. With `math.inf`, syncs wait for the next call."""
    if seconds and not slow_syncs.IS_SUPPORTED:
        from tests.support.tools import lacking  # it imports pytest, which a station need not load

        lacking("a Python that links SQLite dynamically", "use your distribution's Python")
    _faults_of(station).sync_s = seconds


def fail_syncs(station: LocalStation, fail: bool) -> None:
    """Let every sync end with an I/O error."""
    _faults_of(station).syncs_fail = fail


def count_slow_syncs(station: LocalStation) -> int:
    """Return the number of delayed syncs that have begun."""
    return _faults_of(station).slow_syncs


def shift_clock(station: LocalStation, seconds: float) -> None:
    """Make the wall clock lead by this time, or lag if it is negative. The monotonic clock stays."""
    _faults_of(station).lead_s = seconds


def narrow_links(group: LocalGroup, station: LocalStation, round_trip_s: float = 0.0, bits_per_s: int = 0) -> None:
    """Set the round trip to each peer, and the rate in each direction. `incoming_links` limits only one direction."""
    for proxy in group.links.select(station.id, None):
        proxy.shape(LinkProfile(round_trip_s=round_trip_s, up_bits_per_s=bits_per_s, down_bits_per_s=bits_per_s))


def launch(arguments: Sequence[str], output: IO[bytes], environment: Mapping[str, str]) -> Forked:
    """Start `mss-station`, as `LocalStation.launch` does, in a process that obeys this module."""
    return fork_command(arguments, output, environment, run_with_faults)


def run_with_faults(arguments: list[str]) -> int:
    """Run `mss-station` in this process. Only the command `run` has faults."""
    if arguments[0] == "run":
        _obey(_shared(Path(arguments[1])))
    return main(arguments)


def _obey(faults: Faults) -> None:
    def wait() -> None:
        began = time.monotonic()
        faults.slow_syncs += faults.sync_s > 0
        while (left_s := began + faults.sync_s - time.monotonic()) > 0:
            time.sleep(min(left_s, STEP_S))
        if faults.syncs_fail:
            raise OSError(errno.EIO, os.strerror(errno.EIO))

    true_ns = time.time_ns
    time.time_ns = lambda: true_ns() + round(faults.lead_s * 1e9)
    time.time = lambda: time.time_ns() / 1e9
    if slow_syncs.IS_SUPPORTED:
        slow_syncs.before_each_sync(wait)


def _faults_of(station: LocalStation) -> Faults:
    assert station.launch is not fork_command, f"{station.id} would ignore the fault; pass launch=machine_faults.launch"
    return _shared(station.directory)


def _shared(directory: Path) -> Faults:
    with directory.with_name(f"{directory.name}.faults").open("a+b") as file:
        file.truncate(sizeof(Faults))
        return Faults.from_buffer(mmap.mmap(file.fileno(), 0))
