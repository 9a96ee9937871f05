"""One station of the importable version of Roamcast: `python -m benchmarks.releases.group DIR HOST...`.

This module uses only what every release from 0.2.0 on has.
"""

from __future__ import annotations

import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from contextlib import closing
from typing import IO

import roamcast.mss_station
from benchmarks.peers.load import TOPIC
from benchmarks.rig.child import Json, serve
from benchmarks.rig.cpu import process_cpu_s, resident_kib
from roamcast.mss_station.testing import LocalGroup


def _launch(arguments: Sequence[str], output: IO[bytes], environment: Mapping[str, str]) -> subprocess.Popen[bytes]:
    """Start a new interpreter, so that a start includes the imports."""
    command = [sys.executable, "-c", "from roamcast.mss_station.cli import main; raise SystemExit(main())", *arguments]
    return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, env=environment)


def main(directory: str, *hosts: str) -> None:
    """Serve until stdin ends."""
    group = LocalGroup(hosts=hosts, topics=[TOPIC], directory=directory, proxies=False)
    (station,) = group.stations
    station.launch = _launch

    def pid() -> int:
        assert station.process is not None
        return station.process.pid

    def hello() -> Json:
        return {"id": station.id, "pid": pid(), "source": roamcast.mss_station.__file__}

    def enrol(count: int) -> Json:
        group.admin.hosts.enrol_many([f"h{number}" for number in range(count)], group.directory / "sleepers")
        return {}

    def restart() -> Json:
        station.stop()
        began = time.monotonic()
        station.start()
        return {"start_s": time.monotonic() - began, "cpu_s": process_cpu_s(pid()), "mib": resident_kib(pid()) / 1024}

    with closing(group):
        group.start()
        serve({"hello": hello, "enrol": enrol, "restart": restart})


if __name__ == "__main__":
    main(*sys.argv[1:])
