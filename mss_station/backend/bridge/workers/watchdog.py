"""End the connection to a server that hangs. Its kernel still acknowledges, so TCP's timers never do.

`bridge/deadline.py` does this for the connections that `Database` opens. This needs neither a driver nor a password.
"""

from __future__ import annotations

import os
import socket
import struct
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final

PROBE_S: Final = 5.0
SSL_REQUEST: Final = struct.pack("!II", 8, 80877103)
"""A server answers this with one byte, before any login."""


class Watchdog:
    """A thread that shuts a socket down, which wakes any driver that waits on it.

    The worker's own statements have a deadline. A handler may take any time, while the server answers new connections.
    """

    def __init__(self) -> None:
        self.verdict: str | None = None
        """Why the connection was ended."""
        self._phase = (time.monotonic(), True)
        """The time of the last progress, and whether the deadline applies."""
        self._closed = threading.Event()

    def start(self, fileno: int, timeout_s: float) -> None:
        """Watch a socket through a descriptor of its own, whose number the driver's `close` cannot free for reuse."""
        arguments = socket.socket(fileno=os.dup(fileno)), timeout_s
        threading.Thread(target=self._watch, args=arguments, name="roamcast worker watchdog", daemon=True).start()

    @contextmanager
    def without_deadline(self) -> Iterator[None]:
        """Lift the deadline during the block, and start it anew afterwards."""
        self._phase = (time.monotonic(), False)
        try:
            yield
        finally:
            self._phase = (time.monotonic(), True)

    def close(self) -> None:
        """Stop watching."""
        self._closed.set()

    def _watch(self, connection: socket.socket, timeout_s: float) -> None:
        probe_s, next_probe = min(PROBE_S, timeout_s), 0.0
        while self.verdict is None and not self._closed.wait(probe_s / 5):
            since, has_deadline = phase = self._phase
            now = time.monotonic()
            if has_deadline and now - since > timeout_s:
                self.verdict = f"the server has not answered for {timeout_s:g} s"
            elif now > max(since + probe_s, next_probe):
                if _is_silent(connection, probe_s) and self._phase is phase:
                    self.verdict = f"the server has not answered a new connection for {probe_s:g} s"
                next_probe = time.monotonic() + probe_s
        with connection, suppress(OSError):
            if self.verdict is not None:
                connection.shutdown(socket.SHUT_RDWR)


def _is_silent(connection: socket.socket, probe_s: float) -> bool:
    try:
        with socket.socket(connection.family) as probe:
            probe.settimeout(probe_s)
            probe.connect(connection.getpeername())
            probe.sendall(SSL_REQUEST)
            probe.recv(1)
    except OSError as error:
        return isinstance(error, TimeoutError)  # a proxy that drains its clients refuses only new ones
    return False
