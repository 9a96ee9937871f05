"""A name with a silent address, as on a network with broken IPv6.

The adapter runs in a mount namespace with its own /etc/hosts, so it uses its platform's real resolver.
"""

from __future__ import annotations

import re
import shutil
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from examples.support.ports import free_port
from roamcast.mss_station.testing import LocalGroup
from roamcast.mss_station.testing.fault_proxy import FaultInjector
from tests.conformance.agents import ADAPTERS
from tests.conformance.host import Host, Launcher
from tests.conformance.processes import Command, PythonAdapter
from tests.conformance.scene import PUSH_S, Scene, expect_problem, new_group, send_all
from tests.support.bundles import node_command
from tests.support.certificates import write_certificates
from tests.support.relays import RelayProcess
from tests.support.tools import MOUNT_NAMESPACE, lacking
from tests.support.waiting import until
from tests.typescript import built

NAME = "two-addresses.test"
WORKING = "127.0.0.3"
"""The resolver would sort 127.0.0.1 before the silent address."""
SYN_SENT = "02"


@pytest.fixture(scope="module")
def shared() -> Iterator[LocalGroup]:
    with new_group(1) as group:
        yield group


def resolving(launcher: Launcher, addresses: list[str], directory: Path) -> Command:
    """Return the launcher of an adapter for which `NAME` has these addresses."""
    if not isinstance(launcher, Command):
        pytest.skip("a browser chooses the addresses itself")
    hosts = directory / "hosts"
    hosts.write_text("127.0.0.1 localhost\n" + "".join(f"{address} {NAME}\n" for address in addresses))
    script = 'mount --bind "$0" /etc/hosts && exec "$@"'
    enter = ["unshare", "--user", "--map-root-user", "--mount", "sh", "-c", script, str(hosts)]
    if not shutil.which("unshare") or subprocess.run([*enter, "true"], capture_output=True).returncode:
        lacking(*MOUNT_NAMESPACE)
    words = [sys.executable] * isinstance(launcher, PythonAdapter) + launcher._words
    # Unlike Android, a JVM puts IPv4 first unless it is told to keep the resolver's order.
    return Command(*enter, "env", "JAVA_TOOL_OPTIONS=-Djava.net.preferIPv6Addresses=system", *words)


@contextmanager
def silence(address: str, port: int) -> Iterator[None]:
    """Have the kernel drop connection requests, because the listener's queue is full."""
    try:
        listener = socket.create_server(
            (address, port), family=socket.AF_INET6 if ":" in address else socket.AF_INET, backlog=0
        )
    except OSError as error:
        pytest.skip(f"nothing can listen on {address}: {error}")
    with listener, socket.create_connection((address, port)):
        yield


def requests_to(port: int) -> dict[str, str]:
    """Return the remote address of each socket that waits for this port to answer, by the socket's inode."""
    rows = [line.split() for table in Path("/proc/net").glob("tcp*") for line in table.read_text().splitlines()]
    return {row[9]: row[2] for row in rows if row[2].endswith(f":{port:04X}") and row[3] == SYN_SENT}


def first_hop(host: Host) -> re.Pattern[str]:
    """Return the pattern of the address in a credential that the agent dials: the relay's or the station's."""
    return re.compile(r'(?<="ws://)127[\d.:]+' if "relay" in host.features else r'(?<=" = "tcp://)127[\d.:]+')


@pytest.mark.needs("drain")
@pytest.mark.in_ci("node", "kotlin-relay")
@pytest.mark.parametrize("silent", [pytest.param("::1", marks=pytest.mark.long), "127.0.0.2"])
def test_a_cold_start_gets_its_message_within_the_time_of_a_push(
    launcher: Launcher, group: LocalGroup, tmp_path: Path, silent: str
) -> None:
    with Scene(group, resolving(launcher, [silent, WORKING], tmp_path), tmp_path) as scene:
        host = scene.enrolled()
        [target] = first_hop(host).findall(host.credential)
        proxy = scene.enter_context(FaultInjector()).proxy(f"tcp://{target}", WORKING)
        port = int(proxy.endpoint.rpartition(":")[2])
        scene.enter_context(silence(silent, port))
        send_all(scene.peer("s1"), host, ["order"])

        host.call("open", credential=first_hop(host).sub(f"{NAME}:{port}", host.credential), acknowledge="auto")
        assert host.call("catch_up", timeout=PUSH_S)["complete"]
        assert host.bodies_through("order") == ["order"]
        until(lambda: not requests_to(port), "the end of the request to the silent address", PUSH_S)


@pytest.mark.needs("suspend")
@pytest.mark.in_ci("node")
def test_a_slow_address_stays_in_the_race_when_a_silent_one_follows(
    launcher: Launcher, group: LocalGroup, tmp_path: Path
) -> None:
    """On a slow link, the working address answers only after its head start. Here neither ever answers."""
    addresses, port = [WORKING, "127.0.0.2"], free_port()
    with Scene(group, resolving(launcher, addresses, tmp_path), tmp_path) as scene:
        for address in addresses:
            scene.enter_context(silence(address, port))
        host = scene.enrolled()
        host.ask("open", credential=first_hop(host).sub(f"{NAME}:{port}", host.credential), acknowledge="auto")
        first = until(lambda: requests_to(port), "a connection request").keys()

        def are_both_dialled() -> bool:
            requests = requests_to(port)
            return first <= requests.keys() and len(set(requests.values())) == len(addresses)

        until(are_both_dialled, "a request to the second address beside the first request", PUSH_S)
        host.call("suspend")
        until(lambda: not requests_to(port), "the end of all requests", PUSH_S)


def test_node_checks_the_certificate_of_the_winner(group: LocalGroup, tmp_path: Path) -> None:
    """The agent itself layers TLS over the socket that has won the race."""
    write_certificates(tmp_path)  # both are for 127.0.0.1, and only "broker" becomes trusted
    trust = f"NODE_EXTRA_CA_CERTS={tmp_path / 'broker.crt'}"
    node = Command("env", trust, node_command()[-1], ADAPTERS / "typescript_node.mjs", built() / "dist/node.js")

    def relay_port(name: str) -> int:
        stations = [f"--station={each.id}={each.hosts}" for each in group.stations]
        files = ("--certificate", tmp_path / f"{name}.crt", "--key", tmp_path / f"{name}.key")
        return scene.enter_context(closing(RelayProcess(tmp_path, *stations, *files))).port

    def through(address: str) -> str:
        return re.sub(r"ws://[^\"]*", f"wss://{address}", host.credential)

    with Scene(group, node, tmp_path) as scene:
        host, trusted, untrusted = scene.enrolled(), relay_port("broker"), relay_port("client")
        expect_problem(host, through(f"127.0.0.1:{untrusted}"), "self-signed certificate")
        expect_problem(host, through(f"localhost:{trusted}"), "does not match certificate")
        host.call("open", credential=through(f"127.0.0.1:{trusted}"), acknowledge="auto")
        host.send(host, "hello")
        assert host.bodies_through("hello") == ["hello"]
