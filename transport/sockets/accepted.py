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
from functools import cache
from typing import Final, NamedTuple

from roamcast.transport.descriptors import borrowed_socket, identity_of, tcp_counts

UNAUTHENTICATED_SENT_MAX: Final = 270
"""A CURVE server sends 234 bytes before it knows the client's key. A refusal adds 12, and READY more than 50."""
CURVE_MESSAGE_BYTES: Final = 33
TRIAL_TIMEOUT_S: Final = 2.0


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


def _counters(connection: socket.socket) -> SocketCounters | None:
    """Return what the system reports in the places where Linux has the counts, or None if it refuses."""
    try:
        sent, received = tcp_counts(connection)
        waiting, unsent = _queued(connection, termios.FIONREAD), _queued(connection, termios.TIOCOUTQ)
    except OSError, AttributeError:
        return None
    return SocketCounters(received - waiting, waiting, sent, unsent)


def _queued(connection: socket.socket, request: int) -> int:
    return int.from_bytes(fcntl.ioctl(connection.fileno(), request, bytes(4)), sys.byteorder)


@cache
def can_measure_connections() -> bool:
    """Return whether the system counts a connection's bytes as Linux does. The first call tries it on loopback.

    gVisor calls itself Linux, but reports zeros. By those, no connection would ever finish its handshake.
    """
    try:
        return _counts_known_traffic()
    except OSError:  # a loopback interface that is down or filtered must not turn the limits off
        with socket.socket() as unconnected:
            return _counters(unconnected) is not None


def _counts_known_traffic() -> bool:
    expected = SocketCounters(taken=20, waiting=30, sent=100, unsent=0)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(TRIAL_TIMEOUT_S)
        with socket.socket() as client:
            client.settimeout(TRIAL_TIMEOUT_S)
            client.connect(listener.getsockname())
            with listener.accept()[0] as server:
                server.settimeout(TRIAL_TIMEOUT_S)
                server.sendall(bytes(expected.sent))
                client.recv(expected.sent)
                client.sendall(bytes(expected.taken + expected.waiting))  # which also acknowledges the server's bytes
                server.recv(expected.taken)
                found = _counters(server)
    # A kernel may count the SYN as a byte.
    return found is not None and all(0 <= got - due <= 1 for got, due in zip(found, expected, strict=True))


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
        """Return the kernel's counts, or None if the connection has ended or the system cannot measure it."""
        if can_measure_connections():
            with suppress(OSError), borrowed_socket(self.descriptor) as connection:
                counters = _counters(connection)
                if self.is_open:
                    return counters
        return None

    def shut_down(self, *, discard_output: bool = False) -> None:
        """End the connection. libzmq then discards its unfinished message, and closes the descriptor."""
        with suppress(OSError), borrowed_socket(self.descriptor) as connection:
            if self.is_open:
                if discard_output:  # the kernel would keep it for minutes, for a client that does not read
                    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                connection.shutdown(socket.SHUT_RDWR)
