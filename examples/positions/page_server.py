"""A small HTTP server for local browsers: GET for the page and its event stream, and POST for its buttons.

Another site that is open in the same browser must not be able to kill stations. A POST needs a token that is embedded
in the page, which other origins cannot read. The check of the Host header prevents DNS rebinding.
"""

from __future__ import annotations

import http.server
import json
import secrets
import socket
import threading
from collections.abc import Callable
from http import HTTPStatus
from pathlib import Path
from typing import Any, Final

PAGE: Final = Path(__file__).with_name("page.html")
FRAME_S: Final = 0.08
CLIENTS_MAX: Final = 24
WATCHERS_MAX: Final = 8
REQUEST_S_MAX: Final = 5.0
"""The timeout of each read and write, including the request head."""
BODY_BYTES_MAX: Final = 256

Act = Callable[[str, int], str]
"""A function that performs an action at a mast, and returns the reason for a failure, or ""."""


class PageServer(http.server.ThreadingHTTPServer):
    """The server. It listens once constructed, or raises OSError; call `run` in a separate thread.

    Args:
        port: the port on 127.0.0.1, or 0 for a free one.
        first: the content of the first event of every stream.
        frame: returns the content of each later event; see `Board.frame`.
        act: performs the actions.
    """

    daemon_threads = True
    block_on_close = False
    allow_reuse_address = True
    request_queue_size = 16

    def __init__(self, port: int, first: dict[str, Any], frame: Callable[[int, int], dict[str, Any]], act: Act) -> None:
        self.first = first
        self.frame = frame
        self.act = act
        self.token = secrets.token_urlsafe(24)
        self.over = threading.Event()
        self.watchers = threading.BoundedSemaphore(WATCHERS_MAX)
        self._clients = threading.BoundedSemaphore(CLIENTS_MAX)
        super().__init__(("127.0.0.1", port), _Handler)
        self.address = f"127.0.0.1:{self.server_address[1]}"
        self.names = (self.address, f"localhost:{self.server_address[1]}")

    def run(self) -> None:
        """Serve until `end`."""
        self.serve_forever(poll_interval=0.1)

    def end(self) -> None:
        """End the event streams and close the port. This is safe even if `run` was never called."""
        self.over.set()
        self.server_close()

    def process_request(self, request: Any, client_address: Any) -> None:
        """Serve the connection in a new thread, or close it if there are too many."""
        if not self._clients.acquire(blocking=False):
            self.shutdown_request(request)
            return
        try:
            super().process_request(request, client_address)
        except BaseException:
            self._clients.release()
            raise

    def process_request_thread(self, request: Any, client_address: Any) -> None:
        """Serve one connection."""
        try:
            super().process_request_thread(request, client_address)
        finally:
            self._clients.release()

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Ignore errors, which come from clients that disconnect or time out."""


class _Handler(http.server.BaseHTTPRequestHandler):
    server: PageServer
    timeout = REQUEST_S_MAX
    server_version = "roamcast-positions"
    sys_version = ""

    def do_GET(self) -> None:
        if not self._is_ours():
            return
        if self.path == "/":
            self._page()
        elif self.path == "/events":
            self._events()
        else:
            self._answer(HTTPStatus.NOT_FOUND, "there is no such page\n")

    def do_POST(self) -> None:
        if not self._is_ours():
            return
        token = self.headers.get("X-Token", "")
        if not secrets.compare_digest(token.encode(), self.server.token.encode()):
            self._answer(HTTPStatus.FORBIDDEN, "invalid token; reload the page\n")
            return
        length = self.headers.get("Content-Length", "")
        if not (length.isascii() and length.isdigit() and len(length) < 6 and int(length) <= BODY_BYTES_MAX):
            self._answer(HTTPStatus.BAD_REQUEST, "missing or invalid Content-Length\n")
            return
        try:
            fields = json.loads(self.rfile.read(int(length)))
            number = fields["mast"]
        except (ValueError, KeyError, TypeError, RecursionError):
            number = None
        if type(number) is not int or self.path not in ("/kill", "/start", "/declare-lost"):
            self._answer(HTTPStatus.BAD_REQUEST, "unknown action or invalid body\n")
            return
        refused = self.server.act(self.path[1:], number)
        self._answer(HTTPStatus.CONFLICT if refused else HTTPStatus.OK, (refused or "done") + "\n")

    def log_message(self, format: str, *args: Any) -> None:
        """Log nothing."""

    def _is_ours(self) -> bool:
        """Return whether Host and Origin name this server. Otherwise answer with 403."""
        origin = self.headers.get("Origin")
        if self.headers.get_all("Host") in [[name] for name in self.server.names] and (
            origin is None or origin in [f"http://{name}" for name in self.server.names]
        ):
            return True
        self._answer(HTTPStatus.FORBIDDEN, "unexpected Host or Origin; use the address that the example printed\n")
        return False

    def _page(self) -> None:
        nonce = secrets.token_urlsafe(16)
        text = PAGE.read_text("utf-8").replace("%NONCE%", nonce).replace("%TOKEN%", self.server.token)
        policy = (
            f"default-src 'none'; script-src 'nonce-{nonce}'; style-src 'nonce-{nonce}'; connect-src 'self'; "
            "img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
        )
        self._answer(HTTPStatus.OK, text, "text/html; charset=utf-8", {"Content-Security-Policy": policy})

    def _events(self) -> None:
        """Stream frames until the client disconnects. A slow client receives fewer frames."""
        if not self.server.watchers.acquire(blocking=False):
            self._answer(HTTPStatus.SERVICE_UNAVAILABLE, "too many event streams\n")
            return
        try:
            self.close_connection = True
            self.connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._head(HTTPStatus.OK, "text/event-stream", {})
            self._event("town", self.server.first)
            taped = fed = 0
            while not self.server.over.wait(FRAME_S):
                frame = self.server.frame(taped, fed)
                taped, fed = frame["taped"], frame["fed"]
                self._event("frame", frame)
        except OSError:
            pass
        finally:
            self.server.watchers.release()

    def _event(self, kind: str, fields: dict[str, Any]) -> None:
        self.wfile.write(f"event: {kind}\ndata: {json.dumps(fields, separators=(',', ':'))}\n\n".encode())

    def _answer(
        self, code: HTTPStatus, text: str, kind: str = "text/plain; charset=utf-8", more: dict[str, str] | None = None
    ) -> None:
        data = text.encode()
        self.close_connection = True
        self._head(code, kind, {**(more or {}), "Content-Length": str(len(data))})
        self.wfile.write(data)

    def _head(self, code: HTTPStatus, kind: str, more: dict[str, str]) -> None:
        self.send_response(code)
        fixed = {
            "Content-Type": kind,
            "Cache-Control": "no-store",
            "X-Content-Type-Options": "nosniff",
            "Referrer-Policy": "no-referrer",
            "Cross-Origin-Resource-Policy": "same-origin",
            "Connection": "close",
        }
        for name, value in {**fixed, **more}.items():
            self.send_header(name, value)
        self.end_headers()
