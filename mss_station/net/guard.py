"""The bounds on what the clients of a listening socket can make libzmq hold.

libzmq keeps the parts of an unfinished multipart message without limit, and a handshake command up to the size of the
largest frame. The station sees neither. The guard therefore compares the bytes that libzmq has taken from a connection
with those of the frames that the station has read from it, and ends the connection if the difference is too large.

Times are monotonic microseconds.
"""

from __future__ import annotations

import itertools
import logging
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import Enum
from typing import Final

import zmq

from roamcast.middleware.model.settings import MS, SECOND
from roamcast.mss_station.net.auth import Standing, user_id
from roamcast.mss_station.system.memory import resident_bytes
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.sockets.accepted import Accepted, wire_bytes
from roamcast.transport.sockets.listener import Listener
from roamcast.transport.sockets.station import HandshakeMonitor

HANDSHAKE_BYTES_MAX: Final = 8 << 10
FIRST_FRAME_BYTES_MAX: Final = 1 << 20
UNREAD_BYTES_MAX: Final = 20 << 20
"""More than a host's full queue of the largest frames, so that a busy station ends no connection of an agent."""
CONNECTIONS_PER_KEY_MAX: Final = 4
FIRST_FRAME_WAIT: Final = 60 * SECOND
"""Twice the time for a handshake. Until its first frame, the station cannot tell whose connection it is."""
FAREWELL: Final = 5 * SECOND
"""The time for the station's last frames to reach a host that it shuts out."""

LAST_FRAMES: Final = SECOND
"""The time after the end of a connection in which its last frames are read and served."""
LAST_FRAMES_WHEN_BEHIND: Final = 10 * SECOND

CHECK_INTERVAL: Final = 100 * MS
GROWTH_BYTES: Final = 8 << 20
"""All connections are measured whenever the process has grown by this much."""
PATROL_CONNECTIONS: Final = 32
"""The connections of a port that are measured each second, in turn, whatever the process's size."""
SWEEP_CONNECTIONS: Final = 256
"""The connections of a port that are measured between two polls while all are due."""
SRCFD: Final = int(zmq.SRCFD)


class Reason(Enum):
    """Why the station ends a connection. The name is that of the counter, and the value is for the log."""

    HANDSHAKE = f"it sent more than {HANDSHAKE_BYTES_MAX >> 10} KiB before it was authenticated"
    UNFINISHED = "it sent too much without finishing a message"
    SILENT = f"it sent no frame in its first {FIRST_FRAME_WAIT // SECOND} s"
    SURPLUS = f"its key has {CONNECTIONS_PER_KEY_MAX} newer connections"
    KEY = "its key was revoked or replaced"
    BANNED = "it broke the protocol"


ROUTINE: Final = (Reason.SILENT, Reason.SURPLUS, Reason.KEY)
"""Reasons that also apply to correct clients, such as those whose network has lost their earlier connections."""


@dataclass(slots=True, eq=False)
class Connection:
    """An open connection. `channel` and `user`, its User-Id, are empty until its first frame."""

    tcp: Accepted
    since: int
    channel: bytes = b""
    user: str = ""
    read: int = 0
    """The size on the wire of the frames that the station has read."""

    @property
    def client(self) -> str:
        """The client, as the log names it."""
        kind, _, name = self.user.partition(":")
        if kind in ("host", "station"):
            return f"{kind} {name.partition('/')[0]!r}"
        return "a joining station" if kind else "an unidentified client"


class PortGuard:
    """The connections of one listening socket. Create it before the socket accepts any, and poll `monitor.socket`.

    Args:
        domain: The socket's ZAP domain.
        standing: Returns the present standing of a User-Id.
    """

    def __init__(
        self,
        listener: Listener,
        domain: str,
        standing: Callable[[str], Standing],
        metrics: Metrics,
        now: Callable[[], int],
    ) -> None:
        self.monitor = HandshakeMonitor(listener, self._accepted, self._ended)
        self._listener = listener
        self._domain = domain
        self._standing = standing
        self._metrics = metrics
        self._now = now
        self._open: dict[int, Connection] = {}
        """By descriptor, in the order of the patrol."""
        self._unidentified: dict[Connection, None] = {}
        """Oldest first."""
        self._unproven: set[Connection] = set()
        """The open connections that are not known to have finished their handshake."""
        self._by_user: dict[str, list[Connection]] = {}
        self._leaving: dict[Connection, tuple[int, Reason]] = {}
        """The connections that are to be ended, earliest first."""
        self._have_keys_changed = False
        self._unexplained = self._unexplained_before = 0
        """See `report_other_protocols`: the difference that is accounted for, and the one at its last call."""
        self._lost: dict[bytes, int] = {}
        """The channels whose connections have ended, with the time, oldest first."""
        self.on_lost: Callable[[bytes], None] = lambda channel: None
        """Called with the channel of each connection that has ended, once its last frames have been read."""

    def __len__(self) -> int:
        return len(self._open)

    def close(self) -> None:
        """Stop following the socket. Call this before closing it."""
        self.monitor.close()

    def received(self, channel: bytes, part: zmq.Frame) -> None:
        """Account for a message part that the station has read. Call this for every part after the routing id."""
        descriptor = part.get(SRCFD)
        connection = self._open.get(descriptor)
        if connection is None or connection.channel != channel:
            self.monitor.catch_up()
            if channel in self._lost or (connection := self._open.get(descriptor)) is None:
                return  # its connection has ended, and the descriptor may belong to another one
            self._identify(connection, channel, user_id(part) or "")
        connection.read += wire_bytes(len(part))

    def keys_changed(self) -> None:
        """End the connections whose keys are no longer valid, after `FAREWELL`."""
        self._have_keys_changed = True

    def ban(self, channel: bytes) -> None:
        """End the connection of a client that has broken the protocol, after `FAREWELL`."""
        for connection in self._open.values():
            if connection.channel == channel:
                self._dismiss(connection, Reason.BANNED)

    def expire(self) -> None:
        """End the connections whose time is up, and report those that have ended."""
        self.monitor.catch_up()
        if self._have_keys_changed:
            self._have_keys_changed = False
            for user, connections in self._by_user.items():
                if self._standing(user) is Standing.INVALID:
                    for connection in connections:
                        self._dismiss(connection, Reason.KEY)
        now = self._now()
        for connection, (_, reason) in list(itertools.takewhile(lambda due: due[1][0] <= now, self._leaving.items())):
            self._end(connection, reason)
        for connection in list(itertools.takewhile(lambda c: c.since + FIRST_FRAME_WAIT <= now, self._unidentified)):
            self._end(connection, Reason.SILENT)
        if self._lost:
            wait = LAST_FRAMES_WHEN_BEHIND if self._listener.poll(0) else LAST_FRAMES
            for channel, _ in list(itertools.takewhile(lambda lost: lost[1] + wait <= now, self._lost.items())):
                del self._lost[channel]
                self.on_lost(channel)

    def measure(self, count: int | None = None) -> None:
        """End those of the next `count` connections, or of all, for which libzmq holds too much."""
        self.monitor.catch_up()
        for descriptor in list(itertools.islice(self._open, count)):
            connection = self._open[descriptor] = self._open.pop(descriptor)
            if (intake := connection.tcp.intake()) is None:
                if not connection.tcp.is_open:  # libzmq reports no end for the connections of an unbound address
                    self._ended(descriptor)
            elif not intake.is_authenticated:
                if intake.taken > HANDSHAKE_BYTES_MAX:
                    self._end(connection, Reason.HANDSHAKE)
            elif (
                intake.taken - connection.read > (UNREAD_BYTES_MAX if connection.channel else FIRST_FRAME_BYTES_MAX)
                and self._standing(connection.user) is not Standing.TRUSTED
            ):
                self._end(connection, Reason.UNFINISHED)

    def report_other_protocols(self) -> None:
        """Log the connections that began with something other than a ZeroMQ greeting.

        libzmq reads their bytes and closes them without an outcome of their handshake. Every other connection has one
        before it ends or delivers a frame, so the difference counts them.
        """
        self.monitor.catch_up()
        unexplained = self.monitor.ended + len(self._open) - len(self._unproven) - self.monitor.outcomes
        if (count := unexplained - self._unexplained) > 0:
            self._unexplained = unexplained
            self._metrics.count("connections_of_other_protocols", count)
            text = (
                f"{count} of the connections to the port for {self._domain} began with another protocol, such as "
                "PROXY, HTTP or TLS; a proxy or load balancer must forward plain TCP"
            )
            self._metrics.line(logging.WARNING, "other_protocol", text, self._domain)
        elif not self._unproven and unexplained == self._unexplained_before:
            self._unexplained = unexplained  # some connections have two outcomes, or no reported end
        self._unexplained_before = unexplained

    def _accepted(self, descriptor: int) -> None:
        self._ended(descriptor)
        if (tcp := Accepted.find(descriptor, self._listener.port)) is not None:
            connection = self._open[descriptor] = Connection(tcp, self._now())
            self._unidentified[connection] = None
            self._unproven.add(connection)

    def _ended(self, descriptor: int) -> None:
        if (connection := self._open.pop(descriptor, None)) is not None:
            self._unlist(connection)
            self._unproven.discard(connection)
            if connection.channel:
                self._lost.setdefault(connection.channel, self._now())

    def _unlist(self, connection: Connection) -> None:
        self._unidentified.pop(connection, None)
        self._leaving.pop(connection, None)
        if connection.channel:
            self._by_user[connection.user].remove(connection)
            if not self._by_user[connection.user]:
                del self._by_user[connection.user]

    def _identify(self, connection: Connection, channel: bytes, user: str) -> None:
        """Record whose connection this is. A late frame of its descriptor's previous one misleads until the next."""
        self._unlist(connection)
        connection.channel, connection.user = channel, user
        if (intake := connection.tcp.intake()) is None or intake.is_authenticated:  # otherwise this is a late frame
            self._unproven.discard(connection)
        connections = self._by_user.setdefault(user, [])
        connections.append(connection)
        standing = self._standing(user)
        if standing is Standing.INVALID:
            self._dismiss(connection, Reason.KEY)
        if standing is not Standing.TRUSTED and len(connections) > CONNECTIONS_PER_KEY_MAX:
            self._end(connections[0], Reason.SURPLUS)

    def _dismiss(self, connection: Connection, reason: Reason) -> None:
        self._leaving.setdefault(connection, (self._now() + FAREWELL, reason))

    def _end(self, connection: Connection, reason: Reason) -> None:
        self._ended(connection.tcp.descriptor)
        if not connection.tcp.is_open:
            return
        connection.tcp.shut_down()
        client, address, code = connection.client, connection.tcp.address, reason.name.lower()
        self._metrics.count(f"connections_closed.{code}")
        self._metrics.line(
            logging.INFO if reason in ROUTINE else logging.WARNING,
            "connection_closed",
            f"{client} at {address}, on the port for {self._domain}: {reason.value}",
            (self._domain, client, code),
            {"client": client, "address": address, "port": self._domain, "reason": code},
        )


class GuardSchedule:
    """When the guards work. Measuring a connection takes system calls, so all are measured only as memory grows.

    Args:
        resident: Returns the process's resident memory in bytes.
    """

    def __init__(
        self, guards: Sequence[PortGuard], now: Callable[[], int], resident: Callable[[], int] = resident_bytes
    ) -> None:
        self._guards = guards
        self._now = now
        self._resident = resident
        self._check_at = 0
        self._lowest = resident()
        """The least resident memory since all connections were measured."""
        self._unmeasured = 0
        """The connections that the current sweep has yet to measure at the largest port."""

    def next_deadline(self) -> int | None:
        """Return when `check` is due. An unfinished message does not wake the loop."""
        if self._unmeasured > 0:
            return 0
        return self._check_at if any(self._guards) else None

    def check(self) -> None:
        """Measure all connections if the process has grown, a share at a time. Call this after every poll."""
        if (now := self._now()) >= self._check_at:
            self._check_growth(now)
        if self._unmeasured > 0:
            self._unmeasured -= SWEEP_CONNECTIONS
            for guard in self._guards:
                guard.measure(SWEEP_CONNECTIONS)

    def _check_growth(self, now: int) -> None:
        self._check_at = now + CHECK_INTERVAL
        resident = self._resident()
        self._lowest = min(self._lowest, resident)
        if resident >= self._lowest + GROWTH_BYTES:
            self._lowest = resident
            self._unmeasured = max(1, *map(len, self._guards))

    def patrol(self) -> None:
        """End overdue connections, and measure a few. Call this once a second."""
        for guard in self._guards:
            guard.report_other_protocols()
            guard.expire()
            guard.measure(PATROL_CONNECTIONS)
