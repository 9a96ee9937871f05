"""The cost to a station of hosts that are not attached: memory, and CPU time at its start. Linux only.

One station takes a fleet through all cases, and its directory is copied after each. Every round then starts
`mss-station run` on each copy, in a new interpreter.
"""

from __future__ import annotations

import random
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from pathlib import Path
from statistics import median
from typing import Final

from benchmarks.rig.child import ChildFailed, Json
from benchmarks.rig.fleet import Fleet
from benchmarks.rig.tables import table
from roamcast.mss_station.admin.client import batches, session
from roamcast.mss_station.system.control import ControlError, ask
from roamcast.mss_station.system.files import read_station
from roamcast.mss_station.testing import LocalGroup, LocalStation, wait_for
from roamcast.transport.identity.curve import CurveKeys, generate
from tests.support.cpu import process_cpu_s, resident_kib

HOSTS: Final = 20_000
QUICK_HOSTS: Final = 2_000
ROUNDS: Final = 5
QUICK_ROUNDS: Final = 1
CASES: Final = ("empty", "enrolled", "attached once", "revoked", "erased")
ATTACHED_AT_ONCE: Final = 256
WAIT_S: Final = 120.0
SETTLE_S: Final = 2.0
"""The time from a station's first answer to the reading of its memory."""

RUN_UNTIL_STDIN_ENDS: Final = """
import os, signal, sys, threading
from roamcast.mss_station.cli import main
threading.Thread(target=lambda: (os.read(0, 1), os.kill(os.getpid(), signal.SIGTERM)), daemon=True).start()
sys.exit(main(["run", sys.argv[1]]))
"""
"""The station's program. The meters of `rig.station` would add their imports to the empty start."""


def _enrol(station: LocalStation, keys: Mapping[str, CurveKeys]) -> None:
    """Send the requests of `hosts enrol-many`, without writing credentials."""
    hosts = [{"name": name, "key": pair.public, "groups": ["phones"]} for name, pair in keys.items()]
    with session(station.directory, "the benchmark cannot continue") as admin:
        for batch in batches(hosts):
            admin.request({"command": "hosts enrol-many", "hosts": batch})


def _attach_once(station: LocalStation, keys: Mapping[str, CurveKeys]) -> None:
    info = read_station(station.directory).info
    rng = random.Random(0)
    common = {"endpoint": info.hosts, "key": info.key, "slot": info.slot, "label": info.id}
    host_specs = [
        {**common, "name": name, "public": pair.public, "secret": pair.secret, "incarnation": rng.getrandbits(64)}
        for name, pair in keys.items()
    ]
    for start in range(0, len(host_specs), ATTACHED_AT_ONCE):
        with closing(Fleet("station", host_specs[start : start + ATTACHED_AT_ONCE])) as fleet:
            fleet.attach()
            fleet.idle(0.05)  # closing discards the confirmations that have not left yet


def _totals(directory: Path) -> Json:
    totals: Json = ask(directory, {"command": "status", "summary": True})["status"]
    return totals


def prepare(workdir: Path, station: LocalStation, hosts: int) -> None:
    """Leave a station directory for each case in `workdir`, named after the case."""
    keys = {f"phone-{number:06d}": generate() for number in range(hosts)}
    steps: Sequence[Callable[[], object]] = (
        lambda: None,
        lambda: _enrol(station, keys),
        lambda: _attach_once(station, keys),
        lambda: station.admin.hosts.revoke(keys),
        lambda: station.admin.hosts.erase(keys),
    )
    for case, step in zip(CASES, steps, strict=True):
        station.start()
        step()
        station.restart()  # this ends all sessions
        wait_for(lambda: not _totals(station.directory)["rows"], "the log to be collected", WAIT_S)
        station.stop()
        shutil.copytree(station.directory, workdir / case)


@contextmanager
def _running(directory: Path) -> Iterator[int]:
    """Run a station. Yield its process id once it has committed its first tick."""
    command = [sys.executable, "-c", RUN_UNTIL_STDIN_ENDS, str(directory)]
    log = directory.with_suffix(".log")
    with log.open("ab") as output, subprocess.Popen(command, stdin=subprocess.PIPE, stderr=output) as process:

        def answers() -> bool:
            if process.poll() is not None:
                raise ChildFailed(f"the station has exited:\n{log.read_text()[-3_000:]}")
            try:
                return bool(ask(directory, {"command": "config confirmed"})["ok"])  # the answer follows a commit
            except ControlError:
                return False

        wait_for(answers, "the station to start", WAIT_S)
        yield process.pid


def start(directory: Path, settle_s: float) -> Json:
    """Start a station once. Return the CPU seconds of the start, its memory, and its configuration entries."""
    with _running(directory) as pid:
        cpu_s = process_cpu_s(pid)
        time.sleep(settle_s)
        return {"cpu_s": cpu_s, "kib": resident_kib(pid), "entries": _totals(directory)["configuration"]["entries"]}


def summarise(rounds: Sequence[Mapping[str, Json]], hosts: int) -> Json:
    """Compare each case with the empty station of the same round, and take the medians."""
    cases = {
        case: {
            "entries": rounds[0][case]["entries"],
            "resident_mib": median(one[case]["kib"] for one in rounds) / 1_024,
            "kib_per_host": median(one[case]["kib"] - one["empty"]["kib"] for one in rounds) / hosts,
            "start_cpu_s": median(one[case]["cpu_s"] for one in rounds),
            "start_ratio": median(one[case]["cpu_s"] / one["empty"]["cpu_s"] for one in rounds),
        }
        for case in CASES
    }
    return {"hosts": hosts, "sleeping": cases}


def measure(workdir: Path, hosts: int, rounds: int, settle_s: float = SETTLE_S) -> Json:
    """Measure all cases with a fleet of `hosts` in one host group."""
    with closing(LocalGroup(1, directory=workdir / "group", proxies=False)) as group:  # it reserves the copies' ports
        prepare(workdir, group.stations[0], hosts)
        return summarise([{case: start(workdir / case, settle_s) for case in CASES} for _ in range(rounds)], hosts)


def report(results: Json) -> str:
    """Format the results."""
    cells = ("{entries:,}", "{resident_mib:.0f}", "{kib_per_host:.2f}", "{start_cpu_s:.2f}", "{start_ratio:.1f}")
    return table(
        f"A station with {results['hosts']:,} hosts that are not attached",
        ["case", "entries", "MiB", "KiB per host", "CPU s of a start", "times the empty start"],
        [[case, *(cell.format_map(row) for cell in cells)] for case, row in results["sleeping"].items()],
    )
