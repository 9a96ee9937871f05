"""Stations of the importable version of Roamcast: `python -m benchmarks.releases.group DIR STATIONS HOST...`.

Several stations have failover on. This module uses only what every release from 0.2.0 on has.
"""

from __future__ import annotations

import json
import subprocess
import sys
import time
import tomllib
from collections.abc import Mapping, Sequence
from contextlib import closing
from pathlib import Path
from typing import IO

import roamcast.mss_station
from benchmarks.peers.load import TOPIC
from benchmarks.rig.child import Json, serve
from roamcast.mss_station.testing import LocalGroup, LocalStation
from tests.support.cpu import process_cpu_s, resident_kib


def _launch(arguments: Sequence[str], output: IO[bytes], environment: Mapping[str, str]) -> subprocess.Popen[bytes]:
    """Start a new interpreter, so that a start includes the imports."""
    command = [sys.executable, "-c", "from roamcast.mss_station.cli import main; raise SystemExit(main())", *arguments]
    return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, env=environment)


def _pid(station: LocalStation) -> int:
    assert station.process is not None
    return station.process.pid


def _host_spec(credential: Path, station: LocalStation) -> Json:
    """Return a host of an `AgentFleet`, which attaches at `station`."""
    host = tomllib.loads(credential.read_text())
    (address,) = (each for each in host["stations"] if each["id"] == station.id)
    return {**address, **{field: host[field] for field in ("name", "public", "secret")}}


def main(directory: str, stations: str, *hosts: str) -> None:
    """Serve until stdin ends."""
    settings = {"failover": "on"} if int(stations) > 1 else {}
    group = LocalGroup(
        int(stations), hosts=hosts, topics=[TOPIC], settings=settings, directory=directory, proxies=False
    )
    first = group.stations[0]
    for station in group.stations:
        station.launch = _launch

    def hello() -> Json:
        ids, pids = [station.id for station in group.stations], list(map(_pid, group.stations))
        return {"ids": ids, "pids": pids, "source": roamcast.mss_station.__file__}

    def enrol_fleet(count: int) -> Json:
        """Enrol hosts at the stations in turn, and write them to a file for `peers.roamcast_fleet`."""
        names, folder = [f"f{number}" for number in range(count)], group.directory / "fleet"
        host_specs: dict[str, Json] = {}
        for index, station in enumerate(group.stations):
            own = names[index :: len(group.stations)]
            station.admin.hosts.enrol_many(own, folder)
            group.sync()
            host_specs |= {name: _host_spec(folder / f"{name}.toml", station) for name in own}
        file = group.directory / "fleet.json"
        file.write_text(json.dumps({"hosts": [host_specs[name] for name in names]}))
        return {"file": str(file)}

    def enrol(count: int) -> Json:
        group.admin.hosts.enrol_many([f"h{number}" for number in range(count)], group.directory / "sleepers")
        return {}

    def restart() -> Json:
        first.stop()
        began = time.monotonic()
        first.start()
        start_s, pid = time.monotonic() - began, _pid(first)
        return {"start_s": start_s, "cpu_s": process_cpu_s(pid), "mib": resident_kib(pid) / 1024}

    with closing(group):
        group.start()
        serve({"hello": hello, "enrol": enrol, "enrol_fleet": enrol_fleet, "restart": restart})


if __name__ == "__main__":
    main(*sys.argv[1:])
