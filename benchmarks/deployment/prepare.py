"""The directories of three stations with a large fleet: `python -m benchmarks.deployment.prepare DIR HOSTS AWAKE`.

The stations' cores run in this process, on their real stores. They enrol the hosts in turn, and each sleeping host has
one session. That leaves the state of a fleet that has signed up, without a handshake and a sync for each host.
"""

from __future__ import annotations

import gc
import json
import shutil
import subprocess
import sys
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from benchmarks.rig.child import REPOSITORY, ChildFailed, Json
from benchmarks.rig.core_world import CoreHost, CoreWorld
from roamcast.middleware.model.config_records import Entry, PutAlive, Version
from roamcast.middleware.model.settings import DAY
from roamcast.mss_station.config.profiles import OPEN_SIGNUP
from roamcast.mss_station.config.schema import HostRecord, host_key, host_value
from roamcast.mss_station.config.signing import Signer
from roamcast.mss_station.config.topic_schema import group_key, member_key, member_value, names_value
from roamcast.mss_station.setup.init import create_first_store, entry_writes, own_entry, signed_entry
from roamcast.mss_station.store import StationIdentity, Store, read_lan
from roamcast.mss_station.system.clock import Clock
from roamcast.mss_station.system.files import STATION_FILE, create_station, read_signing_key, read_station
from roamcast.mss_station.system.ports import loopback_endpoint
from roamcast.mss_station.testing import LocalStation
from roamcast.mss_station.testing.group import COFOUNDER
from roamcast.transport.identity.curve import generate

STATIONS = 3
GROUP = "bench"
HOST_GROUP = "users"
FLEET_FILE = "fleet.json"
"""The number of hosts, and the names and keys of those that are awake. It is written last."""
BATCH_MAX = 350
"""A station admits this many hosts within the ticks of one `CoreWorld.settle`."""


def _open(directory: Path) -> Store:
    info = read_station(directory).info
    return Store.open(directory, StationIdentity(info.id, info.slot, info.generation))


class _Group(CoreWorld):
    """Station cores on the stores of complete station directories."""

    def __init__(self, directory: Path) -> None:
        self.wall = Clock().wall() - DAY  # the cores' clock runs fast, and must not pass the real one
        super().__init__(directory, STATIONS)
        first = directory / "s1"
        users = signed_entry(first, read_station(first).info, group_key(HOST_GROUP), names_value([]), self.wall)
        founding = [entry for slot in self.slots for entry in read_lan(directory / f"s{slot}").entries.values()]
        self._configure([*founding, users])

    def open_store(self, slot: int) -> Store:
        directory = self.workdir / f"s{slot}"
        hosts, stations = loopback_endpoint(2 * slot), loopback_endpoint(2 * slot + 1)  # `install` replaces them
        create_station(directory, id=directory.name, slot=slot, group=GROUP, hosts=hosts, stations=stations)
        create_first_store(directory, self.wall, profile=OPEN_SIGNUP if slot == 1 else COFOUNDER)
        return _open(directory)

    def _configure(self, entries: Sequence[Entry]) -> None:
        writes = entry_writes(tuple(entries), self.wall)
        for station in self.stations.values():
            station.store.commit(writes)

    def sign_up(self, count: int, slot: int) -> tuple[list[CoreHost], list[Json]]:
        """Enrol hosts into the host group at one station. Return them, and their names and keys."""
        hosts = self.enrol([f"user-{len(self.hosts) + index:06d}" for index in range(count)], slot)
        signer = Signer(read_signing_key(self.workdir / f"s{slot}"), GROUP)
        entries, host_specs = [], []
        for host in hosts:
            keys = generate()
            version = Version(self.wall + (host.number & 0xFFFFFFFF), 0, f"s{slot}", 1 << 63)
            record = HostRecord(host.name, host.number, keys.public, slot)
            entries.append(Entry(host_key(host.name), version, host_value(record)))
            entries.append(Entry(member_key(HOST_GROUP, host.name), version, member_value()))
            host_specs.append({"name": host.name, "slot": slot, "public": keys.public, "secret": keys.secret})
        self._configure([replace(entry, signature=signer.sign(entry)) for entry in entries])
        self.settle()
        return hosts, host_specs

    def visit(self, hosts: Sequence[CoreHost]) -> None:
        """Give each host one session at its station."""
        self.attach(hosts, lambda index: hosts[index].slot)
        self.cut(hosts)
        self.collect()

    def empty_logs(self) -> None:
        """Run garbage collections until no station has a log entry left."""
        states = [station.core.station for station in self.stations.values()]
        while any(state.table.rows_total or state.touched for state in states):
            self.collect()


def _batches(hosts: int) -> list[tuple[int, int]]:
    """Divide `hosts` evenly among the stations, as (count, slot)."""
    batches = STATIONS * -(-hosts // (STATIONS * BATCH_MAX))
    return [(len(range(index, hosts, batches)), index % STATIONS + 1) for index in range(batches)]


def prepare(directory: Path, hosts: int, awake: int) -> None:
    """Create `directory` with `hosts` enrolled hosts, of which `awake` are left for the load generator."""
    with _Group(directory) as group:
        for count, slot in _batches(hosts - awake):
            group.visit(group.sign_up(count, slot)[0])
        host_specs = [host_spec for count, slot in _batches(awake) for host_spec in group.sign_up(count, slot)[1]]
        group.empty_logs()
    (directory / FLEET_FILE).write_text(json.dumps({"enrolled": hosts, "awake": host_specs}))


def provide(directory: Path, hosts: int, awake: int) -> None:
    """Prepare `directory` in a process of its own, unless it exists. Raises ChildFailed if it holds anything else."""
    if not directory.exists():
        directory.parent.mkdir(parents=True, exist_ok=True)
        arguments = map(str, (directory.absolute(), hosts, awake))
        subprocess.run([sys.executable, "-m", "benchmarks.deployment.prepare", *arguments], cwd=REPOSITORY, check=False)
    file = directory / FLEET_FILE
    fleet = json.loads(file.read_text()) if file.is_file() else None
    if fleet is None or (fleet["enrolled"], len(fleet["awake"])) != (hosts, awake):
        raise ChildFailed(f"{directory} is not a complete preparation of {hosts:,} hosts; name a new directory")


def addressed(host_specs: Sequence[Json], stations: Sequence[LocalStation]) -> list[Json]:
    """Give each of the hosts in `FLEET_FILE` the address and key of the station that has enrolled it."""
    infos = [read_station(station.directory).info for station in stations]
    addresses = {info.slot: {"endpoint": info.hosts, "key": info.key} for info in infos}
    return [host_spec | addresses[host_spec["slot"]] for host_spec in host_specs]


def install(prepared: Path, stations: Sequence[LocalStation]) -> None:
    """Copy the prepared directories to those of `stations`, and give them these stations' addresses."""
    for station in stations:
        shutil.copytree(prepared / station.id, station.directory)
        old, file = read_station(station.directory).info, station.directory / STATION_FILE
        text = file.read_text().replace(f'"{old.hosts}"', f'"{station.hosts}"')
        file.write_text(text.replace(f'"{old.stations}"', f'"{station.stations}"'))
    wall = Clock().wall()
    records = entry_writes(tuple(own_entry(station.directory, wall) for station in stations), wall)
    for station in stations:
        with _open(station.directory) as store:
            store.commit([*records, PutAlive(wall)])


if __name__ == "__main__":
    gc.disable()  # nearly every object lives until the end
    prepare(Path(sys.argv[1]), int(sys.argv[2]), int(sys.argv[3]))
