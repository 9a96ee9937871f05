"""The round trips until a waking agent has its first message, and until its drain has ended.

The agents run behind their adapters for the conformance suite. They wake in two ways: a new process opens the agent and
drains, and a suspended agent drains.
"""

from __future__ import annotations

import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import NamedTuple

from benchmarks.rig.child import ChildFailed
from benchmarks.rig.commands import tls_relay
from benchmarks.wake_up.flights import FlightCounter
from roamcast.mss_station.admin.credentials import relays_text, with_routes
from roamcast.mss_station.testing import LocalGroup
from tests.conformance.agents import ADAPTERS, in_jvm
from tests.conformance.host import Host
from tests.conformance.processes import Command
from tests.support import jvm
from tests.support.bundles import bundle
from tests.support.certificates import write_certificates
from tests.support.tools import find_tool
from tests.support.waiting import TIMEOUT_S
from tests.typescript import built

MESSAGES = 3
ATTEMPTS = 10
"""A busy machine can only raise a count, so one above its target is taken again."""
JAVA_GROUPS = "x25519,secp384r1,secp256r1"
"""Java then offers keys for the first two. Where OpenSSL's configuration prefers P-384, the relay would otherwise ask
for that key, which takes a round trip of TLS."""


class Count(NamedTuple):
    """The round trips of a wake-up, including TCP's handshake and the closing of a WebSocket."""

    first_message: int
    drain: int

    def is_within(self, target: Count) -> bool:
        """Return whether neither figure exceeds that of `target`."""
        return self.first_message <= target.first_message and self.drain <= target.drain


class Case(NamedTuple):
    """An agent and its route."""

    agent: str
    is_relayed: bool

    def __str__(self) -> str:
        return f"{self.agent}, {'relay with TLS' if self.is_relayed else 'direct'}"


TARGETS = {
    Case("Python", is_relayed=False): Count(4, 5),
    Case("Python", is_relayed=True): Count(5, 7),
    Case("TypeScript", is_relayed=True): Count(4, 6),
    Case("Kotlin", is_relayed=False): Count(4, 5),
    Case("Kotlin", is_relayed=True): Count(4, 6),
}


def count(workdir: Path, case: Case) -> dict[str, Count]:
    """Return the round trips of each way to wake."""
    folder = Path(tempfile.mkdtemp(dir=workdir))
    write_certificates(folder)
    launcher, counts = _launcher(case, folder), dict[str, list[Count]]()
    with LocalGroup(directory=folder, proxies=False) as group, _route(group, case) as (counter, credential):
        backend = group.agent("backend")

        def wake(way: str, host: Host) -> None:
            earlier = len(host.events("message"))
            bodies = [f"{way}, {number}" for number in range(MESSAGES)]
            backend.send_many("phone", bodies)[-1].wait(TIMEOUT_S)
            before = counter.round_trips
            if way == "new process":
                host.call("open", credential=credential, acknowledge="drain")
            drain = host.ask("drain", timeout=TIMEOUT_S)
            host.wait(lambda: len(host.events("message")) > earlier, "the first message")
            first = counter.round_trips - before
            is_complete = host.answer(drain)["complete"]
            counts.setdefault(way, []).append(Count(first, counter.round_trips - before))
            if not is_complete or [event["body"] for event in host.events("message")[earlier:]] != bodies:
                raise ChildFailed(f"{case}: the drain has not delivered its messages once and in order")
            host.call("suspend")

        for attempt in range(ATTEMPTS + 1):
            host = Host(launcher, folder / "state")
            counter.pids = [host.pid, *(station.process.pid for station in group.stations if station.process)]
            try:
                if not attempt:  # the first session of a host is not a wake-up
                    host.call("open", credential=credential, acknowledge="drain")
                    host.call("drain", timeout=TIMEOUT_S)
                else:
                    wake("new process", host)
                    counter.wait_idle()
                    wake("suspended", host)
                host.call("close")
            finally:
                host.kill()
            counter.wait_idle()
            if attempt and all(_lowest(each).is_within(TARGETS[case]) for each in counts.values()):
                break
    return {way: _lowest(each) for way, each in counts.items()}


def _lowest(counts: list[Count]) -> Count:
    return Count(*map(min, zip(*counts, strict=True)))


@contextmanager
def _route(group: LocalGroup, case: Case) -> Iterator[tuple[FlightCounter, str]]:
    """Yield a counter in front of the station or its relay, and a credential that leads through it."""
    station, credential = group.stations[0], group.credential("phone").read_text()
    with ExitStack() as stack:
        target = (
            stack.enter_context(tls_relay(group.directory, station.directory)) if case.is_relayed else station.hosts
        )
        counter = stack.enter_context(closing(FlightCounter(int(target.rpartition(":")[2]))))
        if case.is_relayed:
            yield counter, relays_text([f"wss://{counter.address}"]) + credential
        else:
            yield counter, with_routes(credential, {station.hosts: f"tcp://{counter.address}"})


def _launcher(case: Case, folder: Path) -> Command:
    """Return the command of an adapter that trusts the relay's certificate."""
    certificate, route = folder / "broker.crt", "relay" if case.is_relayed else "direct"
    if case.agent == "Python":
        return Command("env", f"SSL_CERT_FILE={certificate}", sys.executable, ADAPTERS / "python_agent.py", route)
    if case.agent == "TypeScript":
        node = ("env", f"NODE_EXTRA_CA_CERTS={certificate}", find_tool("node"))
        return Command(*node, ADAPTERS / "typescript_node.mjs", bundle(built() / "dist/node.js", folder / "agent.mjs"))
    store, password = folder / "trusted.p12", "public"
    trust = f"-Djavax.net.ssl.trustStore={store}", f"-Djavax.net.ssl.trustStorePassword={password}"
    launcher = in_jvm(route, *trust, f"-Djdk.tls.namedGroups={JAVA_GROUPS}")
    jvm.run(["keytool", "-importcert", "-noprompt", "-file", certificate, "-keystore", store, "-storepass", password])
    return launcher
