"""`mss-station relay` with clients that misbehave, in front of a station that the test plays itself."""

from __future__ import annotations

import configparser
import os
import re
import resource
import shlex
import signal
import socket
import ssl
import sys
from collections.abc import Iterator
from contextlib import ExitStack, closing, suppress
from pathlib import Path

import pytest
from websockets.exceptions import ConnectionClosed, InvalidStatus
from websockets.sync.client import ClientConnection, connect

from examples.support.ports import free_port
from roamcast.mss_station.cli.commands import parser
from roamcast.mss_station.relay import client, forwarding, server
from roamcast.mss_station.relay.exporter import REASONS
from roamcast.transport import web_link
from roamcast.transport.sockets.file_limit import raise_file_limit
from roamcast.transport.web_link import Close
from tests.support.certificates import write_certificates
from tests.support.fetching import fetch
from tests.support.forking import run_forked
from tests.support.relays import RelayProcess
from tests.support.tools import run_tool
from tests.support.waiting import TIMEOUT_S, until
from tests.tiers import sample_size

ROOT = Path(__file__).resolve().parents[3]
UNIT = ROOT / "examples/deploy/roamcast-relay@.service"
OPENING = web_link.GREETING + b"\x04\xc8\x05HELLO\x01\0" + bytes(192)
ANSWER = web_link.GREETING + b"\x04\xa8\x07WELCOME" + bytes(160)
INITIATE = b"\x06" + (300).to_bytes(8) + b"\x08INITIATE".ljust(300, b"\0")
READY = b"\x04\x1e\x05READY" + bytes(24)


class Rig:
    """A relay that knows the station `up`, whose port the test holds, and `down`, where nothing listens."""

    def __init__(self, stack: ExitStack, home: Path, *arguments: object, **options) -> None:
        self.stack = stack
        self.station = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        self.station.settimeout(TIMEOUT_S)
        stations = (
            f"--station=up=127.0.0.1:{self.station.getsockname()[1]}",
            f"--station=down=127.0.0.1:{free_port()}",
        )
        self.relay = stack.enter_context(closing(RelayProcess(home, *stations, *arguments, **options)))

    def dial(self, station: str = "up", opening: bytes = OPENING, **options) -> ClientConnection:
        url = web_link.dial_url(self.relay.url, station, opening)
        options = {"subprotocols": [web_link.SUBPROTOCOL], "proxy": None, "open_timeout": TIMEOUT_S, **options}
        return self.stack.enter_context(connect(url, close_timeout=0, ping_interval=None, **options))

    def accept(self) -> socket.socket:
        station = self.stack.enter_context(self.station.accept()[0])
        station.settimeout(TIMEOUT_S)
        assert read(station, len(OPENING)) == OPENING
        return station

    def welcomed(self, **options) -> tuple[ClientConnection, socket.socket]:
        web, station = self.dial(**options), self.accept()
        station.sendall(ANSWER)
        assert web.recv(TIMEOUT_S) == ANSWER
        return web, station

    def ready(self, **options) -> tuple[ClientConnection, socket.socket]:
        web, station = self.welcomed(**options)
        web.send(INITIATE)
        assert read(station, len(INITIATE)) == INITIATE
        station.sendall(READY)
        assert web.recv(TIMEOUT_S) == READY
        return web, station

    def raw(self) -> socket.socket:
        return self.stack.enter_context(socket.create_connection(("127.0.0.1", self.relay.port), TIMEOUT_S))

    def counted(self, reason: str, count: int = 1) -> None:
        until(lambda: self.relay.metrics()[reason] == count, f"{count} of {reason}")


@pytest.fixture
def make_rig(tmp_path: Path) -> Iterator:
    with ExitStack() as stack:
        rigs = []
        yield lambda *arguments, **options: rigs.append(Rig(stack, tmp_path, *arguments, **options)) or rigs[-1]
        assert not [rig.relay.output() for rig in rigs if "Traceback" in rig.relay.output()]


def read(source: socket.socket, size: int) -> bytes:
    data = b""
    while len(data) < size and (more := source.recv(size - len(data))):
        data += more
    return data


def close_code(web: ClientConnection) -> int | None:
    with pytest.raises(ConnectionClosed) as closed:
        web.recv(TIMEOUT_S)
    return closed.value.rcvd and closed.value.rcvd.code


def assert_closed(connection: socket.socket) -> None:
    with suppress(ConnectionError):
        while connection.recv(65_536):
            pass


def test_each_fault_has_its_close_code_and_its_count(make_rig):
    rig = make_rig()
    for opening in (b"", OPENING[:-1], OPENING + b"!", b"GET / HTTP/1.1\r\n".ljust(len(OPENING))):
        assert close_code(rig.dial(opening=opening)) == Close.BAD_OPENING
    for name in ("other", f"127.0.0.1:{rig.station.getsockname()[1]}"):
        assert close_code(rig.dial(name)) == Close.UNKNOWN_STATION
    assert close_code(rig.dial("down")) == close_code(rig.dial("down")) == Close.UNREACHABLE
    assert rig.relay.output().count("station_unreachable") == 1

    web = rig.dial()
    with rig.accept() as station:
        station.sendall(web_link.GREETING)
    assert close_code(web) == Close.WRONG_KEY
    for reach, message, code in (
        (rig.welcomed, INITIATE + b"more", Close.BAD_OPENING),
        (rig.welcomed, "text", Close.TEXT),
        (rig.ready, "text", Close.TEXT),
        (rig.ready, bytes(web_link.UP_BYTES_MAX + 1), Close.TOO_LARGE),
    ):
        web, station = reach()
        web.send(message)
        assert close_code(web) == code and station.recv(1) == b""

    counts = {"bad_opening": 5, "unknown_station": 2, "unreachable": 2, "wrong_key": 1, "text": 2, "too_large": 1}
    for reason, count in (counts | {"connections": 0, "stations": 2}).items():
        rig.counted(reason, count)


def test_early_messages_wait_for_ready_and_last_bytes_arrive(make_rig):
    rig = make_rig()
    web, station = rig.welcomed()
    web.send(INITIATE)
    web.send(b"early")
    assert web.ping().wait(TIMEOUT_S), "the relay has read both"
    assert station.recv(4_096) == INITIATE
    station.sendall(READY + (data := os.urandom(50_000)))
    assert read(station, 5) == b"early"
    station.close()
    messages = list(web)
    assert b"".join(messages) == READY + data and max(map(len, messages)) == web_link.DOWN_BYTES_MAX

    web, station = rig.ready()
    web.send(b"goodbye")
    web.close()
    assert read(station, 100) == b"goodbye"
    for name, count in {"up": 12, "down": 50_000, "ended": 2}.items():
        rig.counted(name, count)


def test_a_refused_client_forwards_nothing(make_rig):
    web, station = make_rig().welcomed()
    web.send(INITIATE)
    web.send(b"uninvited")
    station.sendall(error := b"\x04\x0a\x05ERROR\x03400")
    assert list(web) == [error] and read(station, 4_096) == INITIATE


def be_impatient() -> None:
    server.REQUEST_S = 0.2


def test_a_client_without_a_request_is_closed(make_rig):
    rig = make_rig(prepare=be_impatient)
    assert_closed(rig.raw())
    rig.counted("bad_request")


def wait_briefly_for_initiate() -> None:
    forwarding.INITIATE_S = 0.2


def test_a_client_without_initiate_is_closed(make_rig):
    web, station = make_rig(prepare=wait_briefly_for_initiate).welcomed()
    assert close_code(web) == Close.TOO_SLOW and station.recv(1) == b""


def wait_briefly_for_readers() -> None:
    client.STALL_S = 0.5


def test_a_client_that_reads_nothing_holds_back_its_station_and_is_closed(make_rig):
    rig = make_rig(prepare=wait_briefly_for_readers)
    _, station = rig.ready(max_queue=1)
    with pytest.raises(ConnectionError):
        for _ in range(1_000):
            station.sendall(bytes(1 << 20))
    rig.counted("too_slow")
    assert rig.relay.metrics()["down"] < 16 << 20, "the client's own socket buffer takes most of this"


@pytest.mark.parametrize("frame", [b"\x00\x80mask", b"\x89\xfdmask" + bytes(125)], ids=["empty fragments", "pings"])
def test_a_flood_that_would_grow_the_relay_is_closed(make_rig, frame):
    rig = make_rig()
    raw = rig.raw()
    path = web_link.dial_url("", "up", OPENING)
    raw.sendall(
        f"GET {path} HTTP/1.1\r\nHost: relay\r\nUpgrade: websocket\r\nConnection: upgrade\r\n"
        f"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: {'A' * 22}==\r\n"
        f"Sec-WebSocket-Protocol: {web_link.SUBPROTOCOL}\r\n\r\n".encode()
    )
    station = rig.accept()
    station.sendall(ANSWER)
    with pytest.raises(ConnectionError):
        raw.sendall(b"\x02\x80mask")
        for _ in range(10_000):
            raw.sendall(frame * 1_000)
    rig.counted("flood")


def test_junk_and_endless_requests_are_closed(make_rig):
    rig = make_rig()
    endless = b"GET / HTTP/1.1\r\n" + (b"A: " + b"a" * 1_000 + b"\r\n") * 50
    for junk in (b"\x16\x03\x01\r\n", b"GET / HTTP/1.1\r\n\r\n", endless):
        raw = rig.raw()
        with suppress(ConnectionError):
            raw.sendall(junk)
        assert_closed(raw)
        raw.close()
    rig.counted("bad_request", 3)
    rig.ready()


def have_few_files() -> None:
    resource.setrlimit(resource.RLIMIT_NOFILE, (384, 384))


def test_silent_clients_cannot_use_up_the_files(make_rig):
    rig = make_rig(prepare=have_few_files)
    assert "enough for 16 connections" in rig.relay.output()
    web, station = rig.ready()
    silent = [rig.raw() for _ in range(400)]
    assert_closed(silent[0])
    rig.ready()
    web.send(b"still here")
    assert read(station, 10) == b"still here" and rig.relay.metrics()["displaced"]


def test_unfinished_tls_handshakes_cannot_use_up_the_files(make_rig, tmp_path):
    write_certificates(tmp_path)
    rig = make_rig("--certificate", tmp_path / "broker.crt", "--key", tmp_path / "broker.key", prepare=have_few_files)
    rig.relay.url = rig.relay.url.replace("ws:", "wss:")
    trust = ssl.create_default_context(cafile=tmp_path / "broker.crt")
    # This client reads and writes in two threads, which is unsafe while the session tickets of TLS 1.3 arrive.
    trust.maximum_version = ssl.TLSVersion.TLSv1_2
    web, station = rig.ready(ssl=trust)
    silent = [rig.raw() for _ in range(400)]
    assert_closed(silent[0])
    rig.ready(ssl=trust)
    web.send(b"still here")
    assert read(station, 10) == b"still here" and rig.relay.metrics()["displaced"]
    assert "Traceback" not in rig.relay.output()


def test_a_browser_with_many_cookies_is_forwarded(make_rig):
    web, station = make_rig().ready(additional_headers={"Cookie": "a=" + "b" * 30_000})
    web.send(b"hello")
    assert read(station, 5) == b"hello"


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux reports resident memory")
@pytest.mark.long
@pytest.mark.full("tls")
@pytest.mark.parametrize("tls", [False, True], ids=["plain", "tls"])
def test_the_default_limits_fit_the_memory_of_the_manifests(make_rig, tmp_path, tls):
    """With `-s`, this prints the figures of docs/performance.md."""
    raise_file_limit()
    write_certificates(tmp_path)
    rig = make_rig(*("--certificate", tmp_path / "broker.crt", "--key", tmp_path / "broker.key") * tls)
    trust, count, data = None, sample_size(full=150, long=1_000), os.urandom(web_link.UP_BYTES_MAX)
    if tls:
        rig.relay.url = rig.relay.url.replace("ws:", "wss:")
        trust = ssl.create_default_context(cafile=tmp_path / "broker.crt")
        trust.maximum_version = ssl.TLSVersion.TLSv1_2

    def exchange(web: ClientConnection, station: socket.socket) -> None:
        for _ in range(4):
            web.send(data)
        station.sendall(read(station, 4 * len(data)))
        received = b""
        while len(received) < 4 * len(data):
            received += web.recv(TIMEOUT_S)
        assert received == 4 * data

    exchange(*rig.ready(ssl=trust))
    empty = rig.relay.resident_kib()
    pairs = [rig.ready(ssl=trust) for _ in range(count)]
    idle = (rig.relay.resident_kib() - empty) / count
    for pair in pairs:
        exchange(*pair)
    used = (rig.relay.resident_kib() - empty) / count
    for _ in range(count):
        rig.raw().sendall(b"\x16\x03\x01")
    rig.ready(ssl=trust)
    waiting = (rig.relay.resident_kib() - empty) / count - used
    print(f"KiB: {empty=:.0f}; per connection: {idle=:.0f}, {used=:.0f}, {waiting=:.0f}")
    assert "MemoryMax=1280M" in UNIT.read_text()
    limit = 1280 << 10 if tls else 1 << 20  # the containers have 1 GiB, and no certificate
    assert empty + rig.relay.metrics()["connections_max"] * used + server.WAITING_MAX * waiting < 0.85 * limit


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux reports resident memory")
def test_tiny_messages_for_a_busy_station_wait_in_the_kernel(make_rig):
    rig = make_rig()
    clients = [(rig.dial(), rig.accept())[0] for _ in range(20)]
    before = rig.relay.resident_kib()
    for web in clients:
        web.socket.sendall(b"\x82\x81mask!" * 8_000)
    rig.ready()
    assert (rig.relay.resident_kib() - before) / len(clients) < 256


def test_a_full_relay_says_so_and_recovers(make_rig):
    rig = make_rig("--connections-max", 1)
    assert fetch(rig.relay.port, "/healthz")[:2] == (200, "ok\n")
    web, _ = rig.ready()
    assert close_code(rig.dial()) == Close.FULL
    assert fetch(rig.relay.port, "/healthz").status == fetch(rig.relay.http, "/healthz").status == 503
    assert "roamcast" not in fetch(rig.relay.port, "/metrics").text
    web.close()
    rig.counted("connections", 0)
    rig.ready()


def test_origins_restrict_pages_but_not_programs(make_rig):
    rig = make_rig("--origin", "https://Example.org/")
    rig.ready()
    rig.ready(origin="https://example.org")
    rig.ready(origin=f"http://127.0.0.1:{rig.relay.port}")  # as React Native sends it
    with pytest.raises(InvalidStatus, match="403"):
        rig.dial(origin="https://example.org.invalid")
    rig.counted("bad_origin")


def test_the_relay_notifies_systemd_survives_sighup_and_stops_politely(make_rig):
    address = f"roamcast-test-relay-{os.getpid()}"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind("\0" + address)
        manager.settimeout(TIMEOUT_S)
        rig = make_rig(env={**os.environ, "NOTIFY_SOCKET": "@" + address})
        assert manager.recv(4_096) == b"READY=1\nWATCHDOG=1\nSTATUS=ok"
    rig.relay.process.send_signal(signal.SIGHUP)
    web, _ = rig.ready()
    rig.raw()
    rig.dial()
    assert rig.relay.stop() == 0 and close_code(web) == Close.STOPPING


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        ([], "pass DIR, or --station"),
        (["."], "not a station directory"),
        (["--station", "north"], "such as north="),
        (["--station", "north=*:7001"], "not a wildcard"),
        (["--station", "a=127.0.0.1:1", "--connections-max", "0"], "at least 1"),
        (["--station", "a=127.0.0.1:1", "--origin", "example.org"], "such as https://"),
        (["--station", "a=127.0.0.1:1", "--key", "k"], "needs --certificate"),
        (["--station", "a=127.0.0.1:1", "--certificate", __file__], "in PEM format"),
    ],
)
def test_usage_errors_name_the_remedy(arguments, text):
    done = run_forked("mss-station", "relay", "--listen", free_port(), *arguments)
    assert done.returncode == 2 and text in done.stderr, done.stderr


def test_a_taken_port_is_named():
    with socket.create_server(("127.0.0.1", 0)) as taken:
        done = run_forked("mss-station", "relay", "--station=a=127.0.0.1:1", "--listen", taken.getsockname()[1])
    assert done.returncode == 3 and "another address with --listen" in done.stderr


def test_the_manual_lists_every_metric_and_reason(make_rig):
    exported = set(re.findall(r"(?m)^roamcast_\w+", fetch(make_rig().relay.http, "/metrics").text))
    assert exported == set(re.findall(r"roamcast_relay_\w+", (ROOT / "docs/reference/metrics.md").read_text()))
    listed = re.findall(r"(?m)^\| (\d*) ?\| `(\w+)` \|", (ROOT / "docs/internals/web-link.md").read_text())
    assert tuple(reason for _, reason in listed) == REASONS
    assert all(Close[reason.upper()] == int(code) for code, reason in listed if code)


def test_systemd_accepts_the_unit(tmp_path):
    unit = configparser.ConfigParser(interpolation=None, strict=False)
    unit.read(UNIT)
    program, *arguments = shlex.split(unit["Service"]["ExecStart"])
    assert parser().parse_args(arguments).connections_max == server.CONNECTIONS_MAX
    executable, units = tmp_path / program.lstrip("/"), tmp_path / "etc/systemd/system"
    for folder in (executable.parent, units):
        folder.mkdir(parents=True)
    executable.touch(0o755)
    (units / UNIT.name).write_text(UNIT.read_text())
    options = (f"--root={tmp_path}", "--man=no", "--generators=no", "--recursive-errors=no")
    code, output = run_tool("systemd-analyze", "verify", *options, "roamcast-relay@north.service")
    assert code == 0 and "roamcast-relay@" not in output, output
