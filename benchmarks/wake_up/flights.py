"""A TCP proxy that counts round trips without measuring them."""

from __future__ import annotations

import select
import socket
import socketserver
import threading
from contextlib import suppress

from tests.support.loopback import HOST
from tests.support.waiting import until

QUIET_S = 0.1
REPLACING_S = 1.0
"""The same for the first flight of a direct Python agent. It closes the connection that its tunnel replaces only after
it has imported asyncio. An answer on that connection would be counted, although nothing waits for it."""


class FlightCounter(socketserver.ThreadingTCPServer):
    """Makes client and server take turns. A *flight* is all that one side sends until it has been quiet for a moment.

    TCP's handshake and each flight of the server count as one round trip. A side that stalls can split a flight, but
    nothing joins two that depend on each other. The count is therefore never too low.
    """

    daemon_threads = True

    def __init__(self, target_port: int, opening_quiet_s: float) -> None:
        super().__init__((HOST, 0), socketserver.BaseRequestHandler)
        self.address = f"{HOST}:{self.server_address[1]}"
        self.round_trips = 0
        """The sum of all connections. One that ends within its first flight has had no answer, and does not count."""
        self._open: set[socket.socket] = set()
        self._target, self._opening_quiet_s = (HOST, target_port), opening_quiet_s
        threading.Thread(target=self.serve_forever, args=(QUIET_S,), daemon=True).start()

    def finish_request(self, client: socket.socket | tuple[bytes, socket.socket], _: object) -> None:
        assert isinstance(client, socket.socket)
        self._open.add(client)
        with suppress(OSError):
            select.select([client], [], [])
            up, is_open = _flight(client, self._opening_quiet_s)
            if is_open:
                self.round_trips += 1
                with socket.create_connection(self._target) as server:
                    self._take_turns(client, server, up)
        self._open.remove(client)

    def wait_idle(self) -> None:
        """Wait until all connections have ended."""
        until(lambda: not self._open, "the end of the proxy's connections")

    def _take_turns(self, client: socket.socket, server: socket.socket, up: bytes) -> None:
        for end in (client, server):
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        is_open = True
        while is_open:
            server.sendall(up)
            down, is_open = _flight(server)
            self.round_trips += bool(down)
            client.sendall(down)
            if is_open:
                select.select([client, server], [], [])
                up, is_open = _flight(client)
                if not is_open:
                    server.sendall(up)

    def close(self) -> None:
        """Stop listening."""
        self.shutdown()
        self.server_close()


def _flight(source: socket.socket, quiet_s: float = QUIET_S) -> tuple[bytes, bool]:
    """Return what `source` sends until it is quiet, and whether it is still open."""
    data = b""
    while select.select([source], [], [], quiet_s)[0]:
        if not (more := source.recv(65_536)):
            return data, False
        data += more
    return data, True
