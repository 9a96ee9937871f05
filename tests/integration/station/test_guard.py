"""A station ends the connections that would fill its memory or whose key is gone, says why, and serves the others."""

from __future__ import annotations

import logging
import select
import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace

import pytest

from roamcast.middleware.model.host_frames import Data, NoSession, Ping, Refused
from roamcast.middleware.model.settings import MS
from roamcast.mss_station import Admin
from roamcast.mss_station.net import guard
from roamcast.mss_station.net.hosts import BAD_FRAMES_MAX
from roamcast.mss_station.runtime.engine import Engine
from roamcast.mss_station.system.files import read_station
from roamcast.transport.identity.curve import generate
from roamcast.transport.sockets.monitor import CLOSED, UP
from roamcast.transport.sockets.station import WRONG_KEY
from tests.integration.station.conftest import PATIENCE_S, Group, RawHost, until
from tests.integration.station.raw_connections import GREETING, PART, assert_served, closed, dial
from tests.support.kernels import needs_byte_counts

pytestmark = pytest.mark.usefixtures("short_timers")


@pytest.fixture
def group(make_group: Callable[[int], Group], caplog: pytest.LogCaptureFixture) -> Group:
    caplog.set_level(logging.INFO, "roamcast")
    return make_group(1)


def wait_closed(host: RawHost) -> None:
    until(lambda: CLOSED in host.monitor.changes())


@contextmanager
def truncating(endpoint: str, limit: int) -> Iterator[str]:
    """Yield the endpoint of a proxy for one connection, which discards what the client sends after `limit` bytes."""
    done = threading.Event()

    def forward() -> None:
        left = limit
        with suppress(OSError), server.accept()[0] as client, dial(endpoint) as station:
            while not done.is_set():
                for source in select.select([client, station], [], [], 0.1)[0]:
                    if not (data := source.recv(1 << 16)):
                        return
                    if source is station:
                        client.sendall(data)
                    else:
                        station.sendall(data[:left])
                        left = max(0, left - len(data))

    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(PATIENCE_S)
        thread = threading.Thread(target=forward)
        thread.start()
        try:
            yield f"tcp://127.0.0.1:{server.getsockname()[1]}"
        finally:
            done.set()
            thread.join()


@needs_byte_counts
@pytest.mark.parametrize(
    ("attaches", "sent", "client"),
    [(True, 21 << 20, "host 'eve'"), (False, 2 << 20, "an unidentified client")],
    ids=["attached", "first-frame"],
)
def test_an_unfinished_message_ends_its_connection(
    group: Group, caplog: pytest.LogCaptureFixture, attaches: bool, sent: int, client: str
) -> None:
    credential, ann = group.enrol("eve"), group.enrol("ann")
    station, info = group.start("s1"), read_station(group.path("s1")).info
    other = group.host(ann, 1)
    other.attach()
    with truncating(info.hosts, sent) as endpoint:
        eve = group.host(credential, 1, replace(info, hosts=endpoint))
        if attaches:
            eve.attach()
        eve.send_parts([PART] * 100)
        wait_closed(eve)
    assert closed(station) == {"unfinished": 1}
    assert f"{client} at 127.0.0.1, on the port for hosts: it sent too much without finishing" in caplog.text
    assert_served(other)


@needs_byte_counts
@pytest.mark.parametrize("port", ["hosts", "stations"])
def test_a_large_handshake_ends_its_connection(group: Group, caplog: pytest.LogCaptureFixture, port: str) -> None:
    station = group.start("s1")
    with dial(getattr(read_station(group.path("s1")).info, port)) as raw:
        raw.sendall(GREETING + b"\x06" + len(PART).to_bytes(8) + bytes(2 * guard.HANDSHAKE_BYTES_MAX))
        until(lambda: closed(station) == {"handshake": 1})
        with suppress(ConnectionResetError):
            while raw.recv(1_024):
                pass
    assert f"on the port for {port}: it sent more than 8 KiB before it was authenticated" in caplog.text


@needs_byte_counts
def test_a_long_queue_of_the_largest_frames_is_no_fault(group: Group) -> None:
    """The station is held up, and is measured before it reads on. Frames that it has read count no longer."""
    credential = group.enrol("ann")
    station = group.start("s1")
    ann = group.host(credential, 1)
    ann.attach()

    def stall(engine: Engine) -> None:
        port = engine.hosts._guard
        (connection,) = port._open.values()
        for number in range(100):
            ann.send(Data(1, number + 1, ann.at, "nobody", PART))
        until(lambda: connection.tcp.intake().taken - connection.read >= 100 * len(PART) > guard.UNREAD_BYTES_MAX)
        port.measure()

    def unread(engine: Engine) -> int:
        (connection,) = engine.hosts._guard._open.values()
        return connection.tcp.intake().taken - connection.read

    assert_served(ann)  # the ACK that confirms the session must not count as a part of the handshake
    handshake = station.call(unread)
    station.call(stall)
    assert_served(ann)
    assert station.call(unread) == handshake < 1_024
    assert closed(station) == {}


@pytest.mark.long
@pytest.mark.full("revoke-Refused")
@pytest.mark.parametrize(("change", "farewell"), [("revoke", Refused), ("rekey", NoSession)])
def test_the_end_of_a_key_closes_its_connections(
    group: Group, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch, change: str, farewell: type
) -> None:
    monkeypatch.setattr(guard, "CLOSE_GRACE", 1_000 * MS)
    credential, ann = group.enrol("eve"), group.enrol("ann")
    station = group.start("s1")
    eve, late, other = group.host(credential, 1), group.host(credential, 1), group.host(ann, 1)
    eve.attach()
    other.attach()
    until(lambda: UP in late.monitor.changes())
    options = {"out": credential.with_name("new.toml")} if change == "rekey" else {}
    getattr(Admin(group.path("s1")).hosts, change)("eve", **options)
    eve.receive(farewell)
    wait_closed(eve)
    late.hello(2)
    wait_closed(late)
    assert closed(station) == {"key": 2}
    assert "host 'eve' at 127.0.0.1, on the port for hosts: its key was revoked or replaced" in caplog.text
    assert_served(other)


def test_a_key_keeps_its_newest_connections(group: Group) -> None:
    credential = group.enrol("ann")
    station = group.start("s1")
    hosts = [group.host(credential, 1) for _ in range(guard.CONNECTIONS_PER_KEY_MAX + 1)]
    for host in hosts:
        host.send(Ping(1, 0))
        host.receive(NoSession)
    wait_closed(hosts[0])
    hosts[-1].attach()
    assert closed(station) == {"surplus": 1}


def test_a_connection_without_a_frame_is_closed(group: Group, monkeypatch: pytest.MonkeyPatch) -> None:
    credential = group.enrol("ann")
    station = group.start("s1")
    ann, silent = group.host(credential, 1), group.host(credential, 1)
    ann.attach()
    until(lambda: UP in silent.monitor.changes())
    monkeypatch.setattr(guard, "FIRST_FRAME_WAIT", 0)
    wait_closed(silent)
    assert closed(station) == {"silent": 1}
    assert_served(ann)


def test_a_banned_host_loses_its_connection(group: Group, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(guard, "CLOSE_GRACE", 0)
    credential = group.enrol("eve")
    station = group.start("s1")
    eve = group.host(credential, 1)
    for _ in range(BAD_FRAMES_MAX):
        eve.send_bytes(b"\xff")
    wait_closed(eve)
    assert closed(station) == {"banned": 1}


def test_a_closed_connection_ends_its_session(group: Group) -> None:
    """The host sends no DETACH, like a killed app, and the station has nothing to send to it."""
    credential, other = group.enrol("ann"), group.enrol("bob")
    station = group.start("s1")
    ann, bob = group.host(credential, 1), group.host(other, 1)
    for host in (ann, bob):
        host.attach()
        assert_served(host)
    assert len(station.status()["attached"]) == 2
    ann.close()
    until(lambda: len(station.status()["attached"]) == 1)
    assert_served(bob)


@needs_byte_counts
def test_a_late_frame_does_not_make_a_handshake_look_like_another_protocol(
    group: Group, caplog: pytest.LogCaptureFixture
) -> None:
    """A busy station reads a HELLO after its host has given up, and a new connection has taken over the descriptor."""
    station = group.start("s1")

    class LateFrame(bytes):
        descriptor = 0
        more = False

        def get(self, name: int | str) -> int | str:
            return self.descriptor if name == guard.SRCFD else "host:ann/key"

    def read_late_frame(engine: Engine) -> None:
        port = engine.hosts._guard
        (LateFrame.descriptor,) = port._open
        port.received(b"gone", LateFrame(b"hello"))
        port.report_other_protocols()

    with dial(read_station(group.path("s1")).info.hosts) as shaking_hands:
        shaking_hands.sendall(GREETING)
        until(lambda: station.call(lambda engine: len(engine.hosts._guard)))
        station.call(read_late_frame)
    assert "other_protocol" not in caplog.text


def test_other_protocols_are_logged_and_handshakes_are_not(group: Group, caplog: pytest.LogCaptureFixture) -> None:
    credential = group.enrol("ann")
    station, info = group.start("s1"), read_station(group.path("s1")).info
    group.host(credential, 1).attach()
    dial(info.hosts).close()
    until(lambda: station.status()["connections_ended"]["hosts"] == 1)
    station.call(lambda engine: engine.hosts._guard.report_other_protocols())
    assert "other_protocol" not in caplog.text
    openings = (b"PROXY TCP4 127.0.0.1 127.0.0.1 1 2\r\n", b"GET / HTTP/1.1\r\n\r\n", b"\x16\x03\x01" + bytes(200))
    for opening in openings:
        with dial(info.hosts) as raw, suppress(ConnectionResetError):
            raw.sendall(opening)
            while raw.recv(1_024):
                pass
    until(lambda: station.status()["counters"].get("connections_of_other_protocols") == len(openings))
    assert "to the port for hosts began with another protocol" in caplog.text
    group.host(credential, 1, replace(info, key=generate().public))
    until(lambda: station.status()["handshakes_failed"]["hosts"][WRONG_KEY] == len(openings) + 1)
