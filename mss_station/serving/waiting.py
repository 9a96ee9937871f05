"""Bound the number and the memory of connections that have yet to finish TLS or their request."""

from __future__ import annotations

import socket
from collections import Counter
from contextlib import suppress
from typing import Any, Final, Protocol

WAITING_MAX: Final = 1_024
"""Connections that are not being served: they have yet to finish TLS or their request, or are being refused."""


class Waiting(Protocol):
    """A connection that a newer one may displace."""

    def drop(self, outcome: str) -> None:
        """End the connection, and remove it from `Clients.waiting`."""


class Clients:
    """The connections of one server that are not being served, and its counts of ended connections by reason."""

    def __init__(self, waiting_max: int = WAITING_MAX) -> None:
        self.waiting: dict[Waiting, None] = {}
        """Oldest first. A new one replaces the oldest, so that silent clients cannot lock others out."""
        self.waiting_max = waiting_max
        self.ended: Counter[str] = Counter()
        self._handshakes: dict[int, Handshake] = {}

    def enter(self, connection: Waiting, descriptor: int) -> None:
        """Add a waiting connection. It replaces the TLS handshake that had its descriptor, finished or failed."""
        if (earlier := self._handshakes.pop(descriptor, None)) is not None:
            self.waiting.pop(earlier, None)
        if len(self.waiting) >= self.waiting_max:
            next(iter(self.waiting)).drop("displaced")
        self.waiting[connection] = None
        if isinstance(connection, Handshake):
            self._handshakes[descriptor] = connection


class Handshake:
    """A connection before the end of its TLS handshake, of which asyncio tells nothing."""

    def __init__(self, clients: Clients, accepted: socket.socket) -> None:
        self._clients = clients
        self._socket = accepted

    def drop(self, outcome: str) -> None:
        """Make the handshake fail, unless it has."""
        del self._clients.waiting[self]
        with suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)
            self._clients.ended[outcome] += 1


class TlsListener(socket.socket):
    """Takes over a listening socket, and counts each connection as waiting from the moment it is accepted."""

    def __init__(self, clients: Clients, listener: socket.socket) -> None:
        super().__init__(fileno=listener.detach())
        self._clients = clients

    def accept(self) -> tuple[socket.socket, Any]:
        """Accept a connection, which may displace the oldest waiting one."""
        accepted, address = super().accept()
        self._clients.enter(Handshake(self._clients, accepted), accepted.fileno())
        return accepted, address

    def close(self) -> None:
        """Stop listening, and end the unfinished handshakes, for which a server that stops would wait."""
        super().close()
        for connection in list(self._clients.waiting):
            if isinstance(connection, Handshake):
                connection.drop("displaced")
