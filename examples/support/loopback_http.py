"""A small HTTP server for the examples' pages, which only local browsers reach, and only under its own address."""

from __future__ import annotations

import http.server
import json
import threading
from http import HTTPStatus
from typing import Any, Final

CLIENTS_MAX: Final = 24
REQUEST_S_MAX: Final = 5.0
"""The timeout of each read and write, including the request head."""
BODY_BYTES_MAX: Final = 256


class LoopbackServer(http.server.ThreadingHTTPServer):
    """A server on `port` of 127.0.0.1, or on a free one for 0. It listens once constructed, or raises OSError."""

    daemon_threads = True
    block_on_close = False
    allow_reuse_address = True
    request_queue_size = 16

    def __init__(self, port: int, handler: type[LoopbackHandler]) -> None:
        self._clients = threading.BoundedSemaphore(CLIENTS_MAX)
        super().__init__(("127.0.0.1", port), handler)
        self.address = f"127.0.0.1:{self.server_address[1]}"
        self.names = (self.address, f"localhost:{self.server_address[1]}")

    def run(self) -> None:
        """Serve until `shutdown`."""
        self.serve_forever(poll_interval=0.1)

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


class LoopbackHandler(http.server.BaseHTTPRequestHandler):
    """The handler of one request. Each method of a subclass starts with `_is_ours`, which stops DNS rebinding."""

    server: LoopbackServer
    timeout = REQUEST_S_MAX
    sys_version = ""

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

    def _fields(self) -> dict[str, Any]:
        """Return the JSON object in the request's body, or an empty one if the body is invalid or too large."""
        length = self.headers.get("Content-Length", "")
        if not (length.isascii() and length.isdigit() and len(length) < 6 and int(length) <= BODY_BYTES_MAX):
            return {}
        try:
            fields = json.loads(self.rfile.read(int(length)))
        except ValueError, RecursionError:
            return {}
        return fields if isinstance(fields, dict) else {}

    def _answer(
        self,
        code: HTTPStatus,
        text: str | bytes,
        kind: str = "text/plain; charset=utf-8",
        more: dict[str, str] | None = None,
    ) -> None:
        data = text.encode() if isinstance(text, str) else text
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
