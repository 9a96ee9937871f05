"""The HTTP port over real sockets: its resources, and its bounds for slow and malformed clients."""

from __future__ import annotations

import json
import socket
import threading
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from dataclasses import dataclass, replace

import pytest

from examples.support.ports import free_port
from roamcast.mss_station.monitoring import exporter, server
from roamcast.mss_station.monitoring.health import STUCK_AFTER
from roamcast.mss_station.monitoring.routes import Site, serving
from roamcast.mss_station.monitoring.snapshot import Intake
from roamcast.mss_station.system.files import http_endpoint
from roamcast.transport.errors import CannotBind
from tests.support.fetching import fetch
from tests.support.waiting import until
from tests.unit.mss_station.monitoring.snapshots import READY, SOUTH, SOUTH_DOWN, snapshot


@dataclass
class Served:
    port: int
    site: Site | None = None
    now: int = 0

    def probes(self) -> tuple[int, int]:
        return fetch(self.port, "/healthz").status, fetch(self.port, "/readyz").status

    def connect(self) -> socket.socket:
        return socket.create_connection(("127.0.0.1", self.port), timeout=60)


@pytest.fixture
def served(monkeypatch: pytest.MonkeyPatch) -> Iterator[Served]:
    monkeypatch.setattr(server, "TIMEOUT_S", 600)
    served = Served(free_port())
    with serving(f"tcp://127.0.0.1:{served.port}", lambda: served.now) as served.site:
        yield served


def http_threads() -> int:
    return sum(thread.name == "roamcast-http" for thread in threading.enumerate())


def is_closed(connection: socket.socket) -> bool:
    """Wait for the server's answer, and return whether it is to close the connection."""
    with suppress(ConnectionError):
        return connection.recv(1) == b""
    return True


def test_the_probes_follow_the_life_of_a_station(served: Served) -> None:
    assert served.probes() == (200, 503)
    assert json.loads(fetch(served.port, "/page.json").text)["health"]["reason"] == "starting"
    served.site.publish(snapshot(intake=Intake(awaits_peer=True)))
    assert served.probes() == (200, 503)
    assert fetch(served.port, "/readyz?verbose").text.startswith("not ready (awaiting_peer): no peer station")
    served.site.publish(snapshot())
    assert served.probes() == (200, 200)
    assert "\nroamcast_ready 1.0\n" in fetch(served.port, "/metrics").text
    served.now = STUCK_AFTER
    assert served.probes() == (503, 503)
    assert "\nroamcast_ready 0.0\n" in fetch(served.port, "/metrics").text


def test_the_page_tells_a_linked_peer_with_a_closed_store_from_one_that_is_down(served: Served) -> None:
    locked = replace(SOUTH, is_up=False, report=replace(READY, reason="store_failed", text="the store is locked"))
    for peer, is_linked in ((SOUTH, True), (locked, True), (replace(locked, report=None), False), (SOUTH_DOWN, False)):
        served.site.publish(snapshot(peers=(peer,)))
        assert json.loads(fetch(served.port, "/page.json").text)["snapshot"]["peers"][0]["is_linked"] == is_linked


@pytest.mark.parametrize(
    ("host", "status"),
    [
        *((name, 200) for name in ("localhost:9464", "LOCALHOST.", "s1.localhost", "127.0.0.1", "[::1]:1", "[::1]")),
        *((name, 421) for name in ("example.org:9464", "localhost.example.org", "127.0.0.1.example.org")),
    ],
)
def test_a_loopback_port_answers_only_local_names(served: Served, host: str, status: int) -> None:
    with served.connect() as connection, connection.makefile("rb") as answer:
        connection.sendall(f"GET /healthz HTTP/1.1\r\nHost: {host}\r\n\r\n".encode())
        assert int(answer.readline().split()[1]) == status


def test_metrics_are_rendered_once_per_snapshot(served: Served, monkeypatch: pytest.MonkeyPatch) -> None:
    calls = []
    render = exporter.exposition
    monkeypatch.setattr(exporter, "exposition", lambda *arguments: calls.append(1) or render(*arguments))
    for _ in range(2):
        served.site.publish(snapshot())
        assert len({fetch(served.port, "/metrics").text for _ in range(3)}) == 1
    assert len(calls) == 2


def test_the_port_is_read_only_and_serves_no_files(served: Served) -> None:
    assert [fetch(served.port, "/", method).status for method in ("POST", "PUT", "DELETE")] == [405] * 3
    assert [fetch(served.port, path).status for path in ("/routes.py", "/../station.toml", "/<b>")] == [404] * 3
    page, head = fetch(served.port, "/"), fetch(served.port, "/", "HEAD")
    assert head.text == "" and int(head.headers["Content-Length"]) == len(page.text.encode())
    assert page.headers["Content-Security-Policy"].startswith("default-src 'none'; script-src 'self';")


@pytest.mark.parametrize("request_", [b"\x16\x03\x01\xff\n\n", b"GET / HTTP/9.9\r\n\r\n", b"\r\n\r\n", b"GET /\n\n"])
def test_a_malformed_request_is_harmless(served: Served, request_: bytes, caplog: pytest.LogCaptureFixture) -> None:
    with served.connect() as client, client.makefile("rb") as answer:
        client.sendall(request_)
        answer.read()
    assert fetch(served.port, "/healthz").status == 200
    assert "http_failed" not in caplog.text


def test_an_endless_request_is_cut_off(served: Served) -> None:
    with served.connect() as client:
        client.sendall(b"GET /" + b"x" * server.REQUEST_BYTES_MAX)
        assert is_closed(client)


def test_stalled_clients_are_bounded_and_cannot_lock_out_a_probe(served: Served) -> None:
    with ExitStack() as stack:
        stalled = [stack.enter_context(served.connect()) for _ in range(server.CONNECTIONS_MAX + 4)]
        assert fetch(served.port, "/healthz").status == 200
        assert all(map(is_closed, stalled[:5]))
        until(lambda: http_threads() == server.CONNECTIONS_MAX, "the acceptor and the other stalled clients remain")


def test_a_client_that_trickles_has_one_deadline(served: Served, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "TIMEOUT_S", 0.3)

    def is_refused() -> bool:
        try:
            return not client.send(b"x")
        except ConnectionError:
            return True

    with served.connect() as client:
        until(is_refused, "the server closes the connection")


def test_closing_ends_the_connections_and_frees_the_port(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "TIMEOUT_S", 600)
    port = free_port()
    for _ in range(2):
        with socket.socket() as client:
            with serving(f"tcp://127.0.0.1:{port}", int):
                client.connect(("127.0.0.1", port))
                assert fetch(port, "/healthz").status == 200
            assert is_closed(client)
        until(lambda: not http_threads(), "the threads end")


def test_a_port_in_use_is_a_clear_error(served: Served) -> None:
    text = f"127.0.0.1:{served.port} for HTTP: Address already in use. Stop the program .* with --http or"
    with pytest.raises(CannotBind, match=text), serving(f"tcp://127.0.0.1:{served.port}", int):
        pass


def test_a_name_is_bound_in_both_families(ipv6: None, dns) -> None:
    dns.records["station.test"] = ["::1", "127.0.0.1"]
    port = free_port()
    with serving(f"tcp://station.test:{port}", int):
        assert [fetch(port, "/healthz", host=host).status for host in ("::1", "127.0.0.1")] == [200, 200]
    with serving(f"tcp://[::1]:{port}", int):
        assert fetch(port, "/healthz", host="::1").status == 200
    with pytest.raises(CannotBind, match="Name or service not known"), serving(f"tcp://other.test:{port}", int):
        pass


@pytest.mark.parametrize(
    ("typed", "endpoint"),
    [
        ("127.0.0.1:9464", "tcp://127.0.0.1:9464"),
        (" HTTP://localhost:9464/ ", "tcp://localhost:9464"),
        ("9464", "tcp://127.0.0.1:9464"),
        ("[::]:9464", "tcp://[::]:9464"),
        *(
            (typed, None)
            for typed in ("", ":9464", "::1:9464", "localhost", "0", "70000", "https://a:1", "a:1/metrics")
        ),
    ],
)
def test_addresses_as_they_are_typed(typed: str, endpoint: str | None) -> None:
    assert http_endpoint(typed) == endpoint
