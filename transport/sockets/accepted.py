"""Measure and end the TCP connections that libzmq has accepted, for which it offers no interface.

libzmq owns the descriptors, and may close one at any time, after which its number can mean another file. Every use
therefore checks its identity first. A descriptor is never duplicated: closing the duplicate of a reused number could
release the process's locks on the store.
"""

from __future__ import annotations

import fcntl
import socket
import struct
import sys
import termios
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, NamedTuple

from roamcast.transport.descriptors import borrowed_socket, identity_of

TCP_COUNTS: Final = struct.Struct("=120xQQ")
"""`tcpi_bytes_acked` and `tcpi_bytes_received` in Linux's `struct tcp_info`."""
UNAUTHENTICATED_SENT_MAX: Final = 270
"""A CURVE server sends 234 bytes before it knows the client's key. A refusal adds 12, and READY more than 50."""
CURVE_MESSAGE_BYTES: Final = 33


def wire_bytes(size: int) -> int:
    """Return the bytes that a message part of `size` bytes takes on a connection with CURVE."""
    size += CURVE_MESSAGE_BYTES
    return size + (2 if size < 256 else 9)


class SocketCounters(NamedTuple):
    """The kernel's view of a connection."""

    taken: int
    """The bytes that libzmq has read from it, including the handshake."""
    waiting: int
    """The bytes that the kernel holds for libzmq to read."""
    sent: int
    """The bytes that the client's machine has acknowledged."""
    unsent: int
    """The bytes that the kernel holds for the client."""

    @property
    def is_authenticated(self) -> bool:
        """Whether the handshake has succeeded."""
        return self.sent > UNAUTHENTICATED_SENT_MAX


@dataclass(frozen=True, slots=True)
class Accepted:
    """One accepted connection. `address` is the client's."""

    descriptor: int
    identity: object
    address: str

    @classmethod
    def find(cls, descriptor: int, port: int) -> Accepted | None:
        """Return the connection to the local `port` that has this descriptor, or None if it has ended."""
        with suppress(OSError), borrowed_socket(descriptor) as connection:
            identity, local = identity_of(descriptor), connection.getsockname()
            if isinstance(local, tuple) and local[1] == port:
                return cls(descriptor, identity, connection.getpeername()[0].removeprefix("::ffff:"))
        return None

    @property
    def is_open(self) -> bool:
        """Whether the descriptor still belongs to this connection."""
        try:
            return identity_of(self.descriptor) == self.identity
        except OSError:
            return False

    def intake(self) -> SocketCounters | None:
        """Return the kernel's counts, or None if the connection has ended or the system is not Linux."""
        if sys.platform == "linux":
            with suppress(OSError, struct.error), borrowed_socket(self.descriptor) as connection:
                info = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, TCP_COUNTS.size)
                sent, received = TCP_COUNTS.unpack(info)
                waiting, unsent = self._queued(termios.FIONREAD), self._queued(termios.TIOCOUTQ)
                if self.is_open:
                    return SocketCounters(received - waiting, waiting, sent, unsent)
        return None

    def _queued(self, request: int) -> int:
        return int.from_bytes(fcntl.ioctl(self.descriptor, request, bytes(4)), sys.byteorder)

    def shut_down(self, *, discard_output: bool = False) -> None:
        """End the connection. libzmq then discards its unfinished message, and closes the descriptor."""
        with suppress(OSError), borrowed_socket(self.descriptor) as connection:
            if self.is_open:
                if discard_output:  # the kernel would keep it for minutes, for a client that does not read
                    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                connection.shutdown(socket.SHUT_RDWR)
