"""Input that reaches the weak spots of libzmq ends no station, and leaves no connection behind."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import ExitStack, closing, suppress

import pytest

from roamcast.mh_agent.network.relay_tunnel import RelayTunnel
from roamcast.mh_agent.network.route_options import RouteOptions
from roamcast.middleware.model.host_frames import Ping
from roamcast.mss_station.system.files import read_station
from roamcast.mss_station.testing import LocalGroup
from roamcast.transport.wire.host import encode_up
from tests.integration.station.raw_connections import GREETING, dial
from tests.support.kernels import needs_byte_counts
from tests.support.waiting import until
from tests.support.wire_hosts import COMMAND, HEARTBEAT, MORE, WireHost

PING = encode_up(Ping(1, 0))


@pytest.fixture(scope="module")
def shared_group() -> Iterator[LocalGroup]:
    with LocalGroup(1, hosts=["ann"], proxies=False, relay=True) as group:
        yield group


@pytest.fixture
def group(shared_group: LocalGroup) -> Iterator[LocalGroup]:
    """A group whose station must outlive the test, and serve an agent afterwards."""
    shared_group.start()
    with shared_group.agent("ann") as ann:
        yield shared_group
        (station,) = shared_group.stations
        receipt = ann.send("ann", "served")
        until(lambda: not station.running or receipt.wait(0.1) == "stored", "the agent is served")
        assert station.running, station.output()


@pytest.mark.parametrize("via", ["direct", "relay"])
def test_heartbeats_in_a_flood_that_is_cut_off(group: LocalGroup, via: str) -> None:
    """With a full receive queue, libzmq would answer a heartbeat after it has seen the reset, and abort."""
    group.enrol(names := [f"{via}-{index}" for index in range(3)])
    for name in names:
        with ExitStack() as stack:
            endpoint = ""
            if via == "relay":
                tunnel = RelayTunnel(group.relay.url, "s1", RouteOptions(), lambda: None)
                endpoint = stack.enter_context(closing(tunnel)).endpoint
            host = WireHost(group.credential(name), endpoint)
            stack.callback(host.reset)
            host.tcp.sendall(b"".join(host.seal(PING, 20) + host.seal(HEARTBEAT, flags=COMMAND) for _ in range(100)))
            assert host.tcp.recv(1)


@needs_byte_counts
def test_an_endless_message_through_a_relay_is_cut_off(group: LocalGroup) -> None:
    """libzmq would keep all parts in memory until the last one arrives."""
    group.enrol("endless")
    with ExitStack() as stack:
        tunnel = stack.enter_context(closing(RelayTunnel(group.relay.url, "s1", RouteOptions(), lambda: None)))
        host = stack.enter_context(closing(WireHost(group.credential("endless"), tunnel.endpoint)))
        with suppress(ConnectionError):
            host.send(PING)  # which tells the station its name
            assert host.tcp.recv(1)
            host.send(bytes(250_000), 200, MORE)
        host.wait_closed()
    closed = re.compile(r"connection_closed: host 'endless'.*(connection-memory-max|finishing a message)")
    until(lambda: closed.search(group.stations[0].output()), "the station has closed the connection")


@pytest.mark.long
@pytest.mark.full("ciphertext")
@pytest.mark.parametrize("offset", [3, 17, -1], ids=["name", "nonce", "ciphertext"])
def test_a_damaged_frame_ends_its_connection(group: LocalGroup, offset: int) -> None:
    """If libzmq reported this to a monitor, it would keep the connection and its unfinished message for ever."""
    group.enrol(name := f"damaged{offset}")
    with closing(WireHost(group.credential(name))) as host:
        host.send(bytes(100_000), 5, MORE)
        frame = host.seal(PING)
        frame[offset] = 0 if frame[offset] else 1
        group.stations[0].status()  # the fault needs a millisecond since the monitor's last event
        host.tcp.sendall(frame)
        host.wait_closed()


@pytest.mark.long
@pytest.mark.parametrize("port", ["hosts", "stations"])
def test_faulty_handshakes(group: LocalGroup, port: str) -> None:
    hello = b"\x04\xc8\x05HELLO\x01" + bytes(193)  # with the all-zero key
    commands = (hello, b"\x04\0", b"\x04\x09\x08INITIATE", b"\x04\x07" + HEARTBEAT, b"\x06" + b"\xff" * 8)
    old = (b"\x01\0", *(GREETING[:10] + bytes((revision, 5, 0, 0)) for revision in (0, 1)))
    for opening in (*old, GREETING.replace(b"CURVE", b"NULL\0"), *(GREETING + each for each in commands)):
        with dial(getattr(read_station(group.stations[0].directory).info, port)) as raw, suppress(ConnectionError):
            raw.sendall(opening)
            while raw.recv(1_024):
                pass


def test_malformed_and_misplaced_commands(group: LocalGroup) -> None:
    group.enrol("commands")
    commands = (b"", b"\xff", b"\x04PING", HEARTBEAT + bytes(999), b"\x04PONG", b"\x09SUBSCRIBE", b"\x06CANCEL")
    with closing(WireHost(group.credential("commands"))) as host:
        for command in (*commands, b"\x05ERROR\xff", b"\x05READY"):
            for flags in (COMMAND, COMMAND | MORE):
                host.send(command, flags=flags)
        host.send(PING, flags=MORE)
        host.send(b"\x04PING\0\x01", flags=COMMAND)  # a time to live of 100 ms, which ends within the message
        host.wait_closed()
