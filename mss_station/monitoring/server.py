"""A read-only HTTP server whose clients can take only a bounded share of the process's threads, memory and time.

Each connection has a thread, carries one request and ends within two timeouts. A connection beyond the limit replaces
the oldest one, so stalled clients cannot lock out a health probe. The threads share Python's interpreter lock with the
station's loop, which is why the size of requests and the rate of connections are limited too.
"""

from __future__ import annotations

import io
import ipaddress
import logging
import re
import selectors
import socket
import socketserver
import threading
import time
from collections.abc import Callable
from contextlib import closing, suppress
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from typing import Any, Final, NamedTuple

from roamcast.mss_station.serving.listeners import listen
from roamcast.mss_station.system.loop import Wakeup
from roamcast.transport.identity.endpoints import host_of

CONNECTIONS_MAX: Final = 16
TIMEOUT_S: Final = 5.0
"""The time that a client has for sending its whole request, and again for receiving the whole response."""
REQUEST_BYTES_MAX: Final = 16 << 10
ACCEPT_PAUSE_S: Final = 0.01
"""The minimum time between two new connections."""

STATION_OPTION: Final = "--http or the key http in station.toml"

HEADERS: Final = {
    "Cache-Control": "no-store",
    "Content-Security-Policy": (
        "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; "
        "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'"
    ),
    "Referrer-Policy": "no-referrer",
    "X-Content-Type-Options": "nosniff",
    "Allow": "GET, HEAD",
}

_log = logging.getLogger("roamcast.station")


class Response(NamedTuple):
    """The answer to a request."""

    status: HTTPStatus
    content_type: str
    body: bytes


def text_response(status: HTTPStatus, line: str) -> Response:
    """Return a response of one line of text."""
    return Response(status, "text/plain; charset=utf-8", f"{line}\n".encode())


class HttpServer(socketserver.BaseServer):
    """A server that runs from its construction until `close`.

    Args:
        endpoint: The address to listen on, as `tcp://HOST:PORT`.
        get: Returns the resource at a path. It is called from several threads.
        option: How the operator chooses the address, for the error message.

    Raises:
        CannotBind: The address cannot be bound.
    """

    def __init__(self, endpoint: str, get: Callable[[str], Response], option: str = STATION_OPTION) -> None:
        super().__init__(endpoint, _Handler)
        self.get = get
        self._listeners = listen(endpoint, option)
        self._is_loopback = all(ipaddress.ip_address(each.getsockname()[0]).is_loopback for each in self._listeners)
        self._own_names = {"localhost", host_of(endpoint).lower().rstrip("."), socket.gethostname().lower()}
        self._wakeup = Wakeup()
        self._closing = threading.Event()
        self._lock = threading.Lock()
        self._connections: dict[socket.socket, threading.Thread] = {}
        """The open connections, oldest first."""
        self._acceptor = threading.Thread(target=self._accept, name="roamcast-http", daemon=True)
        self._acceptor.start()

    def close(self) -> None:
        """End all connections and threads, and free the port."""
        self._closing.set()
        self._wakeup.set()
        self._acceptor.join()
        for listener in self._listeners:
            listener.close()
        self._wakeup.close()
        self._evict(keep=0)

    def serves(self, host_header: str) -> bool:
        """Return whether to answer a request with this `Host` header.

        A web page can point its own name at a loopback address (DNS rebinding), so only local names count there.
        """
        name = re.sub(r":\d*$", "", host_header.strip()).lower().rstrip(".")
        if not self._is_loopback or not name or name in self._own_names or name.endswith(".localhost"):
            return True
        try:
            ipaddress.ip_address(name.strip("[]"))
        except ValueError:
            return False
        return True

    def _accept(self) -> None:
        with selectors.PollSelector() as selector:  # it needs no descriptor of its own
            selector.register(self._wakeup.descriptor, selectors.EVENT_READ)
            for listener in self._listeners:
                selector.register(listener, selectors.EVENT_READ)
            while not self._closing.wait(ACCEPT_PAUSE_S):
                for key, _ in selector.select():
                    if isinstance(key.fileobj, socket.socket):
                        with suppress(OSError):  # the client is gone, or no descriptor is free
                            self._start(*key.fileobj.accept())

    def _start(self, connection: socket.socket, address: Any) -> None:
        self._evict(keep=CONNECTIONS_MAX - 1)
        thread = threading.Thread(target=self._serve, args=(connection, address), name="roamcast-http", daemon=True)
        with self._lock:
            try:
                thread.start()
            except RuntimeError:  # the process may not start more threads
                connection.close()
            else:
                self._connections[connection] = thread

    def _evict(self, keep: int) -> None:
        """End the oldest connections until `keep` are left, and wait for their threads."""
        with self._lock:
            oldest = list(self._connections.items())[: max(0, len(self._connections) - keep)]
            for connection, _ in oldest:
                with suppress(OSError):
                    connection.shutdown(socket.SHUT_RDWR)
        for _, thread in oldest:
            thread.join()

    def _serve(self, connection: socket.socket, address: Any) -> None:
        try:
            _Handler(connection, address, self)
        except OSError:  # the client is too slow, has gone or was evicted
            pass
        except Exception:
            _log.exception("http_failed: a request ended in an internal error")
        finally:
            with self._lock:
                del self._connections[connection]
                connection.close()


class _Handler(BaseHTTPRequestHandler):
    """One request. With the default protocol version, HTTP/1.0, the connection ends after it."""

    server: HttpServer
    disable_nagle_algorithm = True

    def handle(self) -> None:
        with closing(self.rfile):
            head = self._receive_head()
        self.rfile = io.BytesIO(head)
        self.connection.settimeout(TIMEOUT_S)
        self.handle_one_request()

    def _receive_head(self) -> bytes:
        """Return the request up to its empty line, or nothing if it is incomplete or too long."""
        deadline = time.monotonic() + TIMEOUT_S
        head = b""
        while b"\r\n\r\n" not in head and b"\n\n" not in head:
            if len(head) >= REQUEST_BYTES_MAX or (left := deadline - time.monotonic()) <= 0:
                return b""
            self.connection.settimeout(left)
            if not (data := self.connection.recv(REQUEST_BYTES_MAX - len(head))):
                return b""
            head += data
        return head

    def do_GET(self) -> None:
        if self.server.serves(self.headers.get("Host", "")):
            self._respond(self.server.get(self.path.partition("?")[0]))
        else:
            text = "this port listens on a loopback address; ask for localhost or for the IP address"
            self._respond(text_response(HTTPStatus.MISDIRECTED_REQUEST, text))

    do_HEAD = do_GET

    def send_error(self, code: int, message: str | None = None, explain: str | None = None) -> None:
        """Answer a request that cannot be served, without quoting it."""
        if code == HTTPStatus.NOT_IMPLEMENTED:
            self._respond(text_response(HTTPStatus.METHOD_NOT_ALLOWED, "this port is read-only"))
        else:
            self._respond(text_response(HTTPStatus(code), HTTPStatus(code).phrase))

    def _respond(self, response: Response) -> None:
        self.send_response_only(response.status)
        for name, value in {"Content-Type": response.content_type, **HEADERS}.items():
            self.send_header(name, value)
        self.send_header("Content-Length", str(len(response.body)))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(response.body)

    def log_message(self, format: str, *args: Any) -> None:
        """Log no requests."""
