"""Follow a socket's connection events, and translate failures into reasons that an operator can act on."""

from __future__ import annotations

import errno
import itertools
import struct
from collections.abc import Iterator
from typing import Final

import zmq

from roamcast.transport.descriptors import borrowed_socket, tcp_counts
from roamcast.transport.forks import CloseOnFork
from roamcast.transport.sockets.context import has_input

UP: Final = "up"
UNREACHABLE: Final = "unreachable"
NO_HANDSHAKE: Final = "no handshake: the address accepts connections but does not answer"
HANDSHAKE_CLOSED: Final = "closed during the handshake"
WRONG_KEY: Final = (
    "authentication failed: wrong station key configured here, a proxy or load balancer that does not forward plain "
    "TCP to this one station, or the link broke during the handshake"
)
UNKNOWN_KEY: Final = "unknown key: this side's key was revoked, or the station does not know it yet"
NOT_NOW: Final = "not now: the station is out of file descriptors, or this key connected too often or sent bad frames"
CLOSED: Final = "connection lost"

_SERIAL: Final = itertools.count()
_EVENTS: Final = (
    zmq.EVENT_CONNECTED
    | zmq.EVENT_CLOSED
    | zmq.EVENT_DISCONNECTED
    | zmq.EVENT_HANDSHAKE_SUCCEEDED
    | zmq.EVENT_HANDSHAKE_FAILED_AUTH
    | zmq.EVENT_HANDSHAKE_FAILED_PROTOCOL
    | zmq.EVENT_HANDSHAKE_FAILED_NO_DETAIL
)


class Monitor:
    """The events of a socket. Poll `socket` and call `events`: libzmq's I/O thread blocks after 1,000 unread events."""

    def __init__(self, watched: zmq.Socket[bytes], events: int) -> None:
        self._watched = watched
        try:
            self.socket: zmq.Socket[bytes] = watched.get_monitor_socket(events, f"inproc://monitor-{next(_SERIAL)}")
        except zmq.ZMQError:
            watched.disable_monitor()  # its sending end may exist, and would wait for a reader
            raise

    def events(self) -> Iterator[tuple[int, int]]:
        """Yield (event, value) for each event since the last call."""
        while has_input(self.socket):
            head, _ = self.socket.recv(), self.socket.recv()  # the second part is the address
            yield struct.unpack("=HI", head)

    def close(self) -> None:
        """Stop monitoring. Call this before closing the watched socket, or libzmq's I/O thread can hang forever."""
        if not self.socket.closed:
            self._watched.disable_monitor()
            self.socket.close()


class LinkMonitor(Monitor):
    """The connection state of a connecting socket. Create it before calling `connect`."""

    def __init__(self, watched: zmq.Socket[bytes]) -> None:
        super().__init__(watched, _EVENTS)
        self._last = 0
        self._descriptor: int | None = None
        self._close_on_fork: CloseOnFork | None = None
        self.reason = UNREACHABLE
        """The reason to report if the caller stops waiting for the connection now."""

    @property
    def has_received(self) -> bool:
        """Whether the other end has sent anything, as of the last `changes`. It is False except on Linux."""
        if self._descriptor is None:
            return False
        try:
            with borrowed_socket(self._descriptor) as connection:
                return tcp_counts(connection)[1] > 0
        except OSError:
            return False

    def changes(self) -> list[str]:
        """Return the changes since the last call, in order. Each is `UP` or the reason why the connection ended."""
        changes: list[str] = []
        for event, value in self.events():
            if event == zmq.EVENT_HANDSHAKE_SUCCEEDED:
                self.reason = CLOSED
                changes.append(UP)
            elif event in (zmq.EVENT_DISCONNECTED, zmq.EVENT_CLOSED):
                changes.append(HANDSHAKE_CLOSED if self._last == zmq.EVENT_CONNECTED else self.reason)
                self.reason = UNREACHABLE
            else:
                self.reason = _failure_reason(event, value)
            if event in (zmq.EVENT_CONNECTED, zmq.EVENT_DISCONNECTED, zmq.EVENT_CLOSED):
                self._keep_from_children(value if event == zmq.EVENT_CONNECTED else None)
            self._last = event
        return changes

    def close(self) -> None:
        """Stop monitoring; see `Monitor.close`."""
        self._keep_from_children(None)
        super().close()

    def _keep_from_children(self, descriptor: int | None) -> None:
        """Keep this TCP connection from forked children, which would hold it open after this process has ended."""
        if self._close_on_fork is not None:
            self._close_on_fork.cancel()
        self._descriptor = descriptor
        self._close_on_fork = None if descriptor is None else CloseOnFork(descriptor)


def _failure_reason(event: int, value: int) -> str:
    if event == zmq.EVENT_CONNECTED:
        return NO_HANDSHAKE
    if event == zmq.EVENT_HANDSHAKE_FAILED_AUTH:
        return UNKNOWN_KEY if value == 400 else NOT_NOW
    if event == zmq.EVENT_HANDSHAKE_FAILED_NO_DETAIL and value in (errno.EAGAIN, errno.ETIMEDOUT):
        return NO_HANDSHAKE
    return WRONG_KEY
