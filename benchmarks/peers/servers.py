"""Start the servers and the client processes of one entrant in one case."""

from __future__ import annotations

import asyncio
import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from dataclasses import asdict, dataclass
from itertools import cycle
from pathlib import Path

from benchmarks.peers import streams
from benchmarks.peers.cases import NATS, ROAMCAST, Case, Entrant
from benchmarks.peers.fleet import HOSTS_PER_PROCESS
from benchmarks.peers.load import TOPIC, Setup
from benchmarks.rig.child import Child
from benchmarks.rig.group import Placement, StationGroup, attach, place_hosts
from benchmarks.servers import mosquitto
from benchmarks.servers.nats_server import Node, start_with_retries
from examples.support.commands import CommandFailed
from tests.support.certificates import write_certificates
from tests.support.cpu import process_cpu_s, resident_kib

STARTING_MAX = 4
"""Load processes that start at the same time."""


@dataclass(frozen=True, slots=True)
class Role:
    """A client process before its start."""

    name: str
    server: int = 0
    subscribes: bool = False


@dataclass(frozen=True, slots=True)
class Servers:
    """Running servers."""

    pids: list[int]
    addresses: list[str]
    """Values for `Setup.server`."""
    load_module: str
    group: StationGroup | None = None


@dataclass(frozen=True, slots=True)
class Deployment:
    """Running servers with their connected clients."""

    pids: list[int]
    senders: list[Child]
    receivers: list[Child]
    stations: list[Child]
    """The servers, if they are Roamcast's."""
    unattached_kib: int
    """The servers' resident memory before a fleet connected."""

    def cpu_s(self) -> dict[str, float]:
        """Return the CPU time so far of all processes in each role."""
        roles = {
            "server": self.pids,
            "sender": [child.pid for child in self.senders],
            "receiver": [child.pid for child in self.receivers],
        }
        try:
            return {role: sum(map(process_cpu_s, pids)) for role, pids in roles.items()}
        except OSError:
            raise CommandFailed("a process has exited, or this system is not Linux") from None


def deploy(stack: ExitStack, workdir: Path, case: Case, entrant: Entrant, nats_program: str | None) -> Deployment:
    """Start everything in the new directory `workdir`. `stack` stops it."""
    senders, receivers = roles_of(case)
    roles = senders + receivers
    if entrant.system in ROAMCAST:
        servers = _start_stations(stack, workdir, case, entrant, roles)
    elif entrant.system in NATS:
        servers = start_with_retries(
            stack, workdir, lambda attempt: _start_nats(attempt, workdir, case, entrant, roles, nats_program)
        )
    else:
        workdir.mkdir()
        broker = stack.enter_context(mosquitto.running(workdir))
        servers = Servers([broker.pid], [str(broker.port)], "mqtt_load")

    def start(role: Role) -> Child:
        address = servers.addresses[role.server]
        setup = Setup(
            entrant.system,
            str(workdir),
            address,
            role.name,
            role.subscribes,
            case.kind == "live",
            case.batch,
            case.window,
        )
        child = Child(role.name, workdir, f"peers.{servers.load_module}", json.dumps(asdict(setup)))
        return stack.enter_context(closing(child))

    with ThreadPoolExecutor(STARTING_MAX) as pool:
        clients = list(pool.map(start, roles))
    unattached_kib = sum(map(resident_kib, servers.pids))
    fleets = [stack.enter_context(closing(_start_fleet(workdir, servers, part))) for part in _fleet_parts(case)]
    for fleet in fleets:
        fleet.ask("attach")
    stations = servers.group.stations if servers.group else []
    return Deployment(
        servers.pids, fleets or clients[: len(senders)], clients[len(senders) :], stations, unattached_kib
    )


def _fleet_parts(case: Case) -> list[list[Placement]]:
    """Return the hosts of each fleet process. The names of one process are equal up to the hyphen."""
    processes = -(-case.hosts // HOSTS_PER_PROCESS)
    return [place_hosts(case.hosts // processes, 1, f"p{process}-") for process in range(processes)]


def _start_fleet(workdir: Path, servers: Servers, hosts: list[Placement]) -> Child:
    prefix = hosts[0].name.partition("-")[0] + "-"
    if servers.group is not None:
        return servers.group.fleet("peers.roamcast_fleet", prefix)
    return Child(f"fleet{prefix}", workdir, "peers.nats_fleet", workdir, servers.addresses[0], len(hosts))


def roles_of(case: Case) -> tuple[list[Role], list[Role]]:
    """Return the senders and the receivers."""
    senders = [Role(f"sender{pair}") for pair in range(0 if case.hosts else case.pairs)]
    names = [f"receiver{index}" for index in range(case.subscribers or case.pairs)]
    servers = cycle((1, 2, 0) if case.replicated else (0,))
    return senders, [Role(name, next(servers), case.subscribers > 0) for name in names]


def _start_stations(stack: ExitStack, workdir: Path, case: Case, entrant: Entrant, roles: list[Role]) -> Servers:
    names = [role.name for role in roles]
    idle = place_hosts(entrant.idle_hosts, entrant.servers, "idle")
    light = [*idle, *(host for part in _fleet_parts(case) for host in part)]
    group = stack.enter_context(closing(StationGroup(workdir, entrant.servers, light, names, subscribed={TOPIC: []})))
    group.wait_linked()
    if idle:
        attach(stack, group.fleet())
    return Servers([station.pid for station in group.stations], group.station_ids, "roamcast_load", group)


def _start_nats(
    stack: ExitStack, workdir: Path, case: Case, entrant: Entrant, roles: list[Role], program: str | None
) -> Servers:
    write_certificates(workdir)
    synced = entrant.system == "jetstream"
    nodes = [Node(workdir, f"n{index}", program, tls=True, synced=synced) for index in range(entrant.servers)]
    pids = []
    for node in nodes:
        stack.callback(node.kill)
        node.start(nodes)
        pids.append(node.wait_ready())
    if entrant.system != "nats":
        subjects = {role.name: TOPIC if role.subscribes else role.name for role in roles}
        homes = {role.name: nodes[role.server].name for role in roles}
        if case.kind != "round trip":  # a consumer without messages would still cost the server time
            subjects = {name: subject for name, subject in subjects.items() if not name.startswith("sender")}
        layout = {name: {name: name} for name in subjects} if entrant.stream_per_pair else {"bench": subjects}
        asyncio.run(streams.create(workdir, nodes[0].port, layout, homes, nodes[0].name, len(nodes)))
    return Servers(pids, [str(node.port) for node in nodes], "nats_load")
