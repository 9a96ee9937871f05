"""Many accounts flood a station whose process has a memory limit, and many agents send their whole outbox at once."""

from __future__ import annotations

import re
import resource
import socket
import threading
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack, closing, suppress
from pathlib import Path

import pytest

from roamcast.mh_agent import AgentSettings
from roamcast.middleware.model.host_frames import Data, Ping
from roamcast.middleware.model.settings import MIB
from roamcast.mss_station.testing import LocalGroup
from roamcast.mss_station.testing.local_station import LocalStation
from roamcast.transport.wire.host import encode_up
from tests.integration.station.conftest import RawHost
from tests.integration.station.raw_connections import assert_served
from tests.support.kernels import needs_byte_counts
from tests.support.waiting import TIMEOUT_S
from tests.support.wire_hosts import MORE, WireHost

pytestmark = [pytest.mark.long, needs_byte_counts]

ACCOUNTS = 40
PING = encode_up(Ping(1, 0))
FLOODS = {
    "unfinished": (bytes(250_000), 76, MORE),
    "unfinished small parts": (b"x", 50_000, MORE),  # below the limit of one message, so that only the sum counts
    "small frames": (PING, 150_000, 0),
    "large frames": (encode_up(Data(1, 1, 0, None, bytes(250_000))), 76, 0),
}
"""The arguments of `WireHost.seal` for one connection."""


def peak_bytes(station: LocalStation) -> int:
    return int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{station.process.pid}/status").read_text())[1]) << 10


def closed_for_memory(station: LocalStation) -> set[str]:
    return set(
        re.findall(r"connection_closed: host '(\w+)'.*(?:connection-memory-max|finishing a message)", station.output())
    )


@pytest.mark.parametrize(
    ("kind", "budget_mib", "hangs_up"),
    [("unfinished", 512, False), *((kind, 128, False) for kind in FLOODS), ("small frames", 128, True)],
)
def test_forty_accounts_flood_a_station_with_four_times_the_budget_as_its_limit(kind, budget_mib, hangs_up):
    names, together = [f"eve{index}" for index in range(ACCOUNTS)], threading.Barrier(ACCOUNTS)

    def flood(name: str) -> None:
        """Flood on two connections in turn. The frames are sealed beforehand, so that all accounts send at once."""
        with ExitStack() as stack:
            for _ in range(2):
                host = None
                with suppress(ConnectionError):
                    opened = stack.enter_context(closing(WireHost(group.credential(name))))
                    opened.send(PING)
                    host, frames = opened, opened.seal(*FLOODS[kind])
                together.wait(5 * TIMEOUT_S)
                if host is not None:
                    with suppress(OSError):
                        host.tcp.sendall(frames)
                        if hangs_up:
                            host.tcp.shutdown(socket.SHUT_WR)
            together.wait(5 * TIMEOUT_S)

    settings = {"connection-memory-max": budget_mib * MIB, "sender-byte-rate": 0 if budget_mib == 512 else "64KiB"}
    settings |= {"quota-exempt": "nobody", "sender-rate": 0, "sender-backlog-max": 0}
    with (
        LocalGroup(1, hosts=[*names, "bystander"], settings=settings, proxies=False) as group,
        ThreadPoolExecutor(ACCOUNTS) as pool,
    ):
        (station,), ann = group.stations, group.agent("ann")
        resource.prlimit(station.process.pid, resource.RLIMIT_DATA, (4 * budget_mib * MIB,) * 2)
        bystander = RawHost(group.credential("bystander"), 1)
        with closing(bystander):
            bystander.attach()
            floods = [pool.submit(flood, name) for name in names]
            while wait(floods, 0.1).not_done:
                assert ann.send("ann", "served").wait(TIMEOUT_S) == "stored", station.output()
                ann.receive(TIMEOUT_S).ack()
            assert_served(bystander)
        for each in floods:
            each.result()
        print(f"peak {peak_bytes(station) // MIB} MiB, {len(closed_for_memory(station))} accounts closed")
        assert closed_for_memory(station) <= set(names)
        assert closed_for_memory(station) or kind == "large frames", "a station may read only those as they come"


@pytest.mark.parametrize(("agents", "budget_mib"), [(1, 512), (30, 512), (30, 32)])
def test_agents_send_their_whole_outboxes_at_once(agents, budget_mib):
    bodies = [bytes([number]) * 250_000 for number in range(32)]
    with LocalGroup(1, settings={"connection-memory-max": budget_mib * MIB}, proxies=False) as group:
        senders = {name: group.agent(name) for name in (f"ann{index}" for index in range(agents))}
        for name, agent in senders.items():
            agent.suspend()
            for body in bodies:
                agent.send(name, body)
        for agent in senders.values():
            agent.resume()
        for agent in senders.values():
            for body in bodies:
                message = agent.receive(3 * TIMEOUT_S)
                assert message.body == body
                message.ack()
        (station,) = group.stations
        print(f"peak {peak_bytes(station) // MIB} MiB, {len(closed_for_memory(station))} agents closed")
        assert budget_mib < 512 or not closed_for_memory(station)


@pytest.mark.parametrize("settings", [{}, {"sender-byte-rate": "64KiB", "quota-exempt": "backend"}])
def test_a_backend_sends_an_outbox_of_200_mb_on_one_connection(settings):
    with LocalGroup(1, hosts=["ann"], settings=settings, proxies=False) as group:
        backend = group.agent("backend", settings=AgentSettings(outbox_bytes=300 * MIB))
        backend.suspend()
        receipts = [backend.send("ann", bytes(250_000)) for _ in range(800)]
        backend.resume()
        assert receipts[-1].wait(3 * TIMEOUT_S) == "stored" and not closed_for_memory(group.stations[0])
