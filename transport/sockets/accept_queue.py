"""Keep the wait in the kernel's queue of unaccepted connections short. This needs the counts of a Linux kernel.

A client's handshake times out while it waits there, and the queue is served oldest first. With a long queue, a slow
station would compute only handshakes that are about to be abandoned. A client that finds the queue full repeats its
SYN, which costs the station nothing.
"""

from __future__ import annotations

import socket
import struct
from contextlib import suppress
from typing import Final

from roamcast.transport.descriptors import borrowed_socket, identity_of
from roamcast.transport.sockets.accepted import can_measure_connections

BACKLOG_MIN: Final = 16
TCP_QUEUED: Final = struct.Struct("=24xI")
"""`tcpi_unacked` in Linux's `struct tcp_info`, which for a listening socket is the length of its queue."""


class AcceptQueue:
    """The queues of the addresses of one socket. libzmq owns their descriptors; see `accepted`."""

    def __init__(self, backlog_max: int) -> None:
        self.accepted = 0
        """The connections accepted since the last `adjust`. The owner counts them."""
        self._backlog = self._backlog_max = backlog_max
        self._queued = 0
        self._identities: dict[int, object] = {}

    def add(self, descriptor: int) -> None:
        """Include a descriptor that has begun to listen."""
        with suppress(OSError), borrowed_socket(descriptor) as listener:
            if can_measure_connections() and listener.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
                self._identities[descriptor] = identity_of(descriptor)

    def adjust(self, *, is_overloaded: bool) -> None:
        """Adapt the length of the queue to the rate at which the station accepts connections.

        If a connection has been waiting ever since the last call, the limit falls to the number accepted meanwhile.
        Otherwise it doubles. If the station `is_overloaded` with the connections that it has, the queue holds only one.
        """
        wanted = self.accepted if self.accepted < self._queued else 2 * self._backlog
        before = self._backlog
        self._backlog = 0 if is_overloaded else min(max(wanted, BACKLOG_MIN), self._backlog_max)
        self.accepted = self._queued = 0
        for descriptor, identity in self._identities.items():
            with suppress(OSError, struct.error), borrowed_socket(descriptor) as listener:
                if identity_of(descriptor) == identity:
                    if self._backlog != before:
                        listener.listen(self._backlog)
                    info = listener.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, TCP_QUEUED.size)
                    self._queued += TCP_QUEUED.unpack(info)[0]
