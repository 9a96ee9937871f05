"""Open one connection to a station: resolve its name, then try its addresses until a handshake succeeds."""

from __future__ import annotations

import math
import time
from collections.abc import Callable
from typing import Final, NamedTuple

import zmq

from roamcast.middleware.mobile_host.handshakes import ROUND_TRIPS
from roamcast.transport.free_descriptors import explain
from roamcast.transport.sockets.monitor import UNKNOWN_KEY, UNREACHABLE, UP, WRONG_KEY, LinkMonitor
from roamcast.transport.sockets.resolver import Lookup

NEXT_ADDRESS_S: Final = 0.25
"""The head start of each address over the next (RFC 8305, section 5)."""

HOST_KEY_REFUSED: Final = "unknown key: this host's key was revoked, or the station does not know it yet"
"""The monitor's `UNKNOWN_KEY`, which stations also use, worded for a host."""

DAMAGED: Final = "connection lost: a frame was changed, repeated or reordered on its way"

Monitored = tuple[zmq.Socket[bytes], LinkMonitor]


class Descriptors(NamedTuple):
    """The file descriptors that signal a change of an established socket, and of its monitor."""

    dealer: int
    monitor: int


class Connection:
    """A connection that is being opened or is established. It never reconnects.

    Args:
        lookup: the resolution of the station's endpoint.
        connect: opens a socket to a numeric address.
    """

    def __init__(self, lookup: Lookup, connect: Callable[[str], Monitored]) -> None:
        self.dealer: zmq.Socket[bytes] | None = None
        """The socket whose handshake succeeded."""
        self.descriptors: Descriptors | None = None
        self.failure: str | None = None
        """The reason why the connection could not be made, or has ended."""
        self.round_trips: int = ROUND_TRIPS
        """The round trips that the handshake has taken."""
        self._lookup = lookup
        self._connect = connect
        self._sockets: list[Monitored] = []
        self._tried = 0
        self._next_address_at = 0.0
        self._error = UNREACHABLE

    @property
    def pending_reason(self) -> str:
        """The reason why the connection is not established yet, for the status."""
        if not self._lookup.done:
            return f"name lookup for {self._lookup.host!r} has not finished"
        return next((reason for reason in map(self._reason, self._sockets) if reason != UNREACHABLE), self._error)

    def register(self, poller: zmq.Poller) -> float:
        """Watch the monitors. Return the seconds after which `advance` is due even without an event."""
        for _, monitor in self._sockets:
            poller.register(monitor.socket, zmq.POLLIN)
        if self._lookup.done and not self._sockets:
            return 0.0
        return max(0.0, self._next_address_at - time.monotonic()) if self._has_next_address else math.inf

    def advance(self) -> None:
        """Process the sockets' events, and try the next address when it is due."""
        for monitored in list(self._sockets):
            if monitored in self._sockets:
                self._process_events(monitored)
        if not self._lookup.done:
            return
        while self._has_next_address and (not self._sockets or time.monotonic() >= self._next_address_at):
            self._try_next_address()
        if not self._sockets:
            self.failure = f"no connection: {self._lookup.error}" if self._lookup.error else self._error

    def close(self, linger_ms: int = 0) -> None:
        """Close the connection. Frames already sent may take `linger_ms` to leave."""
        for monitored in list(self._sockets):
            self._close_socket(monitored, linger_ms if self.dealer is not None else 0)

    @property
    def _has_next_address(self) -> bool:
        return self.dealer is None and self._tried < len(self._lookup.addresses)

    def _try_next_address(self) -> None:
        address = self._lookup.addresses[self._tried]
        self._tried += 1
        try:
            self._sockets.append(self._connect(address))
        except (OSError, zmq.ZMQError) as error:
            self._error = f"no connection: {explain(error)}"
        else:
            self._next_address_at = time.monotonic() + NEXT_ADDRESS_S

    def _process_events(self, monitored: Monitored) -> None:
        dealer, monitor = monitored
        for change in monitor.changes():
            if change == UP:
                self.dealer = dealer
                self.descriptors = Descriptors(dealer.fileno(), monitor.socket.fileno())
                for other in [one for one in self._sockets if one is not monitored]:
                    self._close_socket(other)
            elif dealer is self.dealer:
                self.failure = change  # the socket stays open, because it may still hold received frames
                return
            else:
                self._handshake_failed(monitored, change)
                return
        if dealer is self.dealer and monitor.reason == WRONG_KEY:
            self.failure = DAMAGED  # after a frame that it cannot decrypt, libzmq may stop reading without closing

    def _reason(self, monitored: Monitored) -> str:
        return monitored[1].reason

    def _handshake_failed(self, monitored: Monitored, reason: str) -> None:
        if reason != UNREACHABLE:  # a refused key is more informative than another address's silence
            self._error = HOST_KEY_REFUSED if reason == UNKNOWN_KEY else reason
        self._close_socket(monitored)

    def _close_socket(self, monitored: Monitored, linger_ms: int = 0) -> None:
        self._sockets.remove(monitored)
        dealer, monitor = monitored
        monitor.close()
        dealer.close(linger=linger_ms)
