"""`mss-station relay` as a process, and an HTTP proxy for its clients. Both listen on loopback."""

from __future__ import annotations

import base64
import re
import select
import socket
import socketserver
import ssl
import threading
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from prometheus_client.parser import text_string_to_metric_families

from examples.support.ports import free_port
from tests.support.fetching import fetch
from tests.support.logged_commands import Command


class RelayProcess(Command):
    """The command with these arguments, on free ports. Further options are those of `ForkedProcess`."""

    def __init__(self, home: Path, *arguments: object, **options) -> None:
        self.port, self.http = free_port(), free_port()
        self.url = f"ws://127.0.0.1:{self.port}"
        ports = ("--listen", self.port, "--http", self.http)
        super().__init__(home / f"relay-{self.port}.log", "relay", *arguments, *ports, **options)
        self.wait_for("started")
        assert self.process.poll() is None, self.output()

    def metrics(self) -> dict[str, float]:
        """Return the relay's own samples, by their label's value or else their name without the prefix."""
        families = text_string_to_metric_families(fetch(self.http, "/metrics").text)
        samples = [each for family in families for each in family.samples if each.name.startswith("roamcast_")]
        return {next(iter(s.labels.values()), s.name.removeprefix("roamcast_relay_")): s.value for s in samples}

    def resident_kib(self) -> float:
        return float(re.search(r"(?m)^process_resident_memory_bytes (.*)", fetch(self.http, "/metrics").text)[1]) / 1024


class ConnectProxy(socketserver.ThreadingTCPServer):
    """An HTTP proxy that connects every CONNECT request to `target`. `login` is the USER:PASSWORD that it demands."""

    daemon_threads = True

    def __init__(self, target: str, login: str = "", tls: ssl.SSLContext | None = None) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        if tls is not None:
            self.socket = tls.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        self.address = f"127.0.0.1:{self.server_address[1]}"
        self.seen = bytearray()
        self.damage: dict[str, Callable[[bytes], bytes]] = {}
        """A change to make once, to the next bytes that go "up" or "down"."""
        self._target = ("127.0.0.1", int(target.rpartition(":")[2]))
        self._login = base64.b64encode(login.encode())
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def finish_request(self, client: socket.socket, _: object) -> None:
        request = b""
        with suppress(OSError):
            while not request.endswith(b"\r\n\r\n") and (more := client.recv(1)):
                request += more
            self.seen += request
            if self._login not in request:
                client.sendall(b"HTTP/1.1 407 Proxy Authentication Required\r\nContent-Length: 0\r\n\r\n")
                return
            with socket.create_connection(self._target) as server:
                client.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
                self._forward(client, server)

    def _forward(self, client: socket.socket, server: socket.socket) -> None:
        while True:
            for source in select.select([client, server], [], [])[0]:
                if not (data := source.recv(65_536)):
                    return
                self.seen += data
                change = self.damage.pop("up" if source is client else "down", bytes)
                (server if source is client else client).sendall(change(data))

    def close(self) -> None:
        self.shutdown()
        self.server_close()
