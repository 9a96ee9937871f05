"""A TCP proxy that counts round trips without measuring them."""

from __future__ import annotations

import select
import socket
import socketserver
import threading
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from tests.support.loopback import HOST
from tests.support.waiting import until

QUIET_S = 0.1
COMPILERS = ("C1 Compiler", "C2 Compiler")
"""The threads in which a JVM optimises code. They are busy for many seconds, and no flight waits for them."""


class FlightCounter(socketserver.ThreadingTCPServer):
    """Makes client and server take turns. A *flight* is all that one side sends until it has nothing left to do.

    TCP's handshake and each flight of the server count as one round trip. A connection continues the count that was
    reached when it was dialled, so those that race each other do not add up.
    """

    daemon_threads = True

    def __init__(self, target_port: int) -> None:
        super().__init__((HOST, 0), socketserver.BaseRequestHandler)
        self.address = f"{HOST}:{self.server_address[1]}"
        self.pids: Sequence[int] = ()
        """The processes of client and server. A flight continues while one of them works or waits for a core."""
        self._answered: dict[socket.socket, int] = {}
        """For each connection, the count at its latest answer."""
        self.connections: set[socket.socket] = set()
        self._target = (HOST, target_port)
        threading.Thread(target=self.serve_forever, args=(QUIET_S,), daemon=True).start()

    @property
    def round_trips(self) -> int:
        """The longest chain of round trips so far."""
        return max(self._answered.copy().values(), default=0)

    def finish_request(self, client: socket.socket | tuple[bytes, socket.socket], _: object) -> None:
        assert isinstance(client, socket.socket)
        count = self.round_trips + 1
        self.connections.add(client)
        with suppress(OSError), socket.create_connection(self._target) as server:
            self._take_turns(client, server, count)
        self.connections.remove(client)

    def wait_idle(self) -> None:
        """Wait until all connections have ended."""
        until(lambda: not self.connections, "the end of the proxy's connections")

    def _take_turns(self, client: socket.socket, server: socket.socket, count: int) -> None:
        for end in (client, server):
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        select.select([client], [], [])
        while True:
            up, is_open = self._flight(client)
            server.sendall(up)
            if not is_open:
                return
            down, is_open = self._flight(server)
            if down:
                self._answered[client] = count = count + 1
                client.sendall(down)
            if not is_open:
                return
            select.select([client, server], [], [])

    def _flight(self, source: socket.socket) -> tuple[bytes, bool]:
        """Return what `source` sends until the processes have been idle for a moment, and whether it is still open."""
        data = b""
        while True:
            was_working = any(map(_is_working, self.pids))
            if select.select([source], [], [], QUIET_S)[0]:
                if not (more := source.recv(65_536)):
                    return data, False
                data += more
            elif not was_working and not any(map(_is_working, self.pids)):
                return data, True

    def close(self) -> None:
        """Stop listening."""
        self.shutdown()
        self.server_close()


def _is_working(pid: int) -> bool:
    """Return whether a thread of the process runs, waits for a core or waits for the disk. Only Linux tells."""
    for thread in Path(f"/proc/{pid}/task").glob("*/stat"):
        with suppress(OSError):  # the thread has ended
            name, _, fields = thread.read_text().partition("(")[2].rpartition(") ")
            if fields.startswith(("R", "D")) and not name.startswith(COMPILERS):
                return True
    return False
