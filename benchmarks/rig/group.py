"""Groups of station or relay processes with many enrolled hosts, and their load generators."""

from __future__ import annotations

import json
import random
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from benchmarks.rig.child import Child, Json
from benchmarks.rig.subscribed import subscribe
from roamcast.middleware.lan_update.effects import LanPersist
from roamcast.middleware.lan_update.node import LanNode
from roamcast.middleware.model.effects import Persist
from roamcast.middleware.model.rows import HostId
from roamcast.mss_station.admin.credentials import Issued
from roamcast.mss_station.config.profiles import TRUSTED
from roamcast.mss_station.config.replicator import make_node
from roamcast.mss_station.config.schema import HostRecord, host_key, host_value
from roamcast.mss_station.config.settings import Plain
from roamcast.mss_station.config.signing import Signer
from roamcast.mss_station.config.stored import read_configuration
from roamcast.mss_station.config.topic_schema import TopicRecord, member_key, member_value, topic_key, topic_value
from roamcast.mss_station.runtime.bootstrap import make_core, open_store
from roamcast.mss_station.system.clock import Clock
from roamcast.mss_station.system.control import ask
from roamcast.mss_station.system.datadir import DirectoryLock
from roamcast.mss_station.system.files import read_signing_key, read_station
from roamcast.mss_station.testing import LocalGroup, LocalStation, wait_for
from roamcast.transport.identity.credential import StationAddress
from roamcast.transport.identity.curve import CurveKeys, generate
from roamcast.transport.limits import UINT32_MAX


@dataclass(frozen=True, slots=True)
class Placement:
    """A host's name and the index (from 0) of the station at which it attaches."""

    name: str
    station: int


def place_hosts(hosts: int, stations: int, prefix: str = "h") -> list[Placement]:
    """Assign `hosts` hosts to the stations round-robin."""
    return [Placement(f"{prefix}{i:04d}", i % stations) for i in range(hosts)]


def place_in_processes(hosts: int, per_process: int) -> tuple[list[Placement], list[str]]:
    """Assign `hosts` hosts to the first station. Also return the name prefixes that divide them among processes."""
    placements = [Placement(f"p{i // per_process:02d}-{i}", 0) for i in range(hosts)]
    return placements, sorted({placement.name[:3] for placement in placements})


def attach(stack: ExitStack, fleet: Child) -> Child:
    """Attach the hosts of a load generator, and return it. `stack` stops it."""
    stack.callback(fleet.close)
    fleet.ask("attach")
    return fleet


class StationGroup:
    """Instrumented station processes. Hosts and topics are set up at the first station before the group starts."""

    def __init__(
        self,
        workdir: Path,
        stations: int,
        light: Sequence[Placement],
        agents: Sequence[str] = (),
        *,
        durability: str = "power",
        subscribed: Mapping[str, Sequence[str]] | None = None,
    ) -> None:
        """Create the station directories and start the stations. `subscribed` maps each topic to its subscribers."""
        workdir.mkdir()
        self.workdir = workdir
        self._group = LocalGroup(stations, directory=workdir, proxies=False)
        self._light = light
        self._keys = {name: generate() for name in [*(placement.name for placement in light), *agents]}
        for station in self._group.stations:
            with (station.directory / "station.toml").open("a") as file:
                file.write(f'durability = "{durability}"\n')
        self._enrol(subscribed or {})
        self.credentials = [self._write_credential(name) for name in agents]
        alone = ["--alone"] if stations == 1 else []
        self.stations = [
            Child(station.id, workdir, "rig.station", station.directory, *alone) for station in self._group.stations
        ]

    def _enrol(self, subscribed: Mapping[str, Sequence[str]]) -> None:
        """Enrol all hosts in one commit, like `hosts enrol` at a stopped station, and copy the result to the others."""
        first, *others = self._group.stations
        records = [
            HostRecord(name, first.slot << 32 | i, keys.public, first.slot)
            for i, (name, keys) in enumerate(self._keys.items(), 1)
        ]
        config = read_station(first.directory)
        clock = Clock()
        signer = Signer(read_signing_key(first.directory), config.info.group)
        with DirectoryLock(first.directory), open_store(first.directory, config) as opened:
            core = make_core(opened.registry, first.slot, opened.image)
            node = make_node(config.info, opened.image.lan, signer)
            for each in (core, node):
                each.begin(clock.now(), clock.wall())
            core.set_linked()
            for record in records:
                node.put(host_key(record.name), host_value(record))
                node.put(member_key(TRUSTED, record.name), member_value())
                core.enrol(record.number, record.name)
            topics = self._add_topics(node, subscribed)
            states = [
                write
                for record in records
                if record.name in topics
                for write in subscribe(core, HostId(record.number, self._incarnation(record.name)), topics[record.name])
            ]
            result = [write for effect in node.flush() if isinstance(effect, LanPersist) for write in effect.writes]
            rows = [write for effect in core.flush() if isinstance(effect, Persist) for write in effect.writes]
            opened.store.commit([*rows, *states, *result])
        for station in others:
            config = read_station(station.directory)
            with DirectoryLock(station.directory), open_store(station.directory, config) as opened:
                opened.store.commit([*states, *result])

    @staticmethod
    def _add_topics(node: LanNode, subscribed: Mapping[str, Sequence[str]]) -> dict[str, list[int]]:
        """Add the topics to the configuration, and return the topic numbers of each subscriber."""
        drawn = random.Random("topics").sample(range(1, UINT32_MAX), len(subscribed))
        subs: dict[str, list[int]] = {}
        for number, (topic, hosts) in zip(drawn, subscribed.items(), strict=True):
            node.put(topic_key(topic), topic_value(TopicRecord(topic, number)))
            for host in hosts:
                subs.setdefault(host, []).append(number)
        return subs

    def _incarnation(self, name: str) -> int:
        return random.Random(f"{self.workdir.name} {name}").getrandbits(64) | 1 << 63

    def _write_credential(self, name: str) -> str:
        addresses = tuple(
            StationAddress(station.id, station.slot, station.hosts, read_station(station.directory).keys.public)
            for station in self._group.stations
        )
        path = self.workdir / f"{name}.toml"
        keys = self._keys[name]
        Issued(LocalGroup.name, name, keys.public, keys.secret, self._group.stations[0].slot, addresses).write(path)
        return str(path)

    @property
    def station_ids(self) -> list[str]:
        """The ids of the stations."""
        return [station.id for station in self._group.stations]

    @property
    def directory(self) -> Path:
        """The directory of the first station."""
        return self._group.stations[0].directory

    def fleet(self, module: str = "rig.fleet", only: str = "") -> Child:
        """Start the load generator `module` with the hosts whose names start with `only`. They are not attached yet."""
        infos = [read_station(station.directory).info for station in self._group.stations]
        host_specs = [
            {
                **_host_spec(
                    placement, infos[placement.station].hosts, infos[placement.station].key, self._keys[placement.name]
                ),
                "slot": infos[0].slot,
                "incarnation": self._incarnation(placement.name),
            }
            for placement in self._light
            if placement.name.startswith(only)
        ]
        return _fleet(self.workdir, "station", host_specs, module, only)

    def wait_linked(self) -> None:
        """Wait until all stations are linked to each other. Raise GroupError on timeout."""
        self._wait_all(_is_linked)

    def config_set(self, key: str, text: str) -> None:
        """Run `config set` through the first station's control socket, which replies once the change is durable."""
        ask(self._group.stations[0].directory, {"command": "config set", "key": key, "text": text})

    def configure(self, name: str, value: Plain) -> None:
        """Change a setting, and wait until every station has the new value. Raise GroupError on timeout."""
        self.wait_linked()
        self.config_set(f"settings/{name}", str(value))
        self._wait_all(lambda station: read_configuration(station.directory)[2].value(name) == value)

    def _wait_all(self, is_done: Callable[[LocalStation], bool]) -> None:
        wait_for(lambda: all(map(is_done, self._group.stations)), "the stations to synchronise")

    def restart(self, index: int) -> float:
        """Stop and start a station that has peers. Return the seconds from the start to the end of its first tick."""
        station = self._group.stations[index]
        self.stations[index].close()
        began = time.monotonic()
        child = self.stations[index] = Child(station.id, self.workdir, "rig.station", station.directory)
        wait_for(lambda: child.ask("log"), f"{station.id} to restart")
        return time.monotonic() - began

    def usage(self) -> list[Json]:
        """Return each station's resource usage so far."""
        return [station.ask("usage") for station in self.stations]

    def close(self) -> None:
        """Stop the stations."""
        for station in self.stations:
            station.close()
        self._group.close()


class RelayGroup:
    """Fully connected bare relays, with the same interface as `StationGroup`."""

    def __init__(
        self, workdir: Path, relays: int, light: Sequence[Placement], *, plain: bool = False, module: str = "rig.bare"
    ) -> None:
        """Start `relays` processes of `module`. `plain` turns CURVE off."""
        workdir.mkdir()
        self.workdir = workdir
        self._light = light
        options = ["--plain"] if plain else []
        self.stations = [Child(f"relay{i}", workdir, module, *options) for i in range(1, relays + 1)]
        for relay in self.stations:
            for peer in self.stations:
                if peer is not relay:
                    relay.ask("connect", endpoint=peer.hello["stations"], key=peer.hello["key"])

    def fleet(self, module: str = "rig.fleet") -> Child:
        """Start the load generator `module`. Its hosts are not attached yet."""
        hellos = [relay.hello for relay in self.stations]
        host_specs = [
            _host_spec(placement, hellos[placement.station]["hosts"], hellos[placement.station]["key"], generate())
            for placement in self._light
        ]
        return _fleet(self.workdir, "bare", host_specs, module)

    def usage(self) -> list[Json]:
        """Return each relay's resource usage so far."""
        return [relay.ask("usage") for relay in self.stations]

    def close(self) -> None:
        """Stop the relays."""
        for relay in self.stations:
            relay.close()


def _is_linked(station: LocalStation) -> bool:
    status = station.status()
    return status is not None and all(link["linked"] for link in status["links"])


def _host_spec(placement: Placement, endpoint: str, key: str | None, keys: CurveKeys) -> dict[str, Any]:
    pair = {"public": keys.public, "secret": keys.secret}
    return {"name": placement.name, "endpoint": endpoint, "key": key, "label": str(placement.station + 1), **pair}


def _fleet(workdir: Path, kind: str, host_specs: list[dict[str, Any]], module: str, only: str = "") -> Child:
    file = workdir / f"fleet{only}.json"
    file.write_text(json.dumps({"kind": kind, "hosts": host_specs}))
    return Child(file.stem, workdir, module, file)
