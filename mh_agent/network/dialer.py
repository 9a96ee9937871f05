"""Open connections to stations, directly and through relays.

Each way to a station is a *transport*: direct TCP, or one relay. If there are several, they race, and each has a head
start over the next. The first handshake wins, and its transport goes first from then on.

A station's name is resolved again for each connection, in a separate thread, and its addresses are tried 250 ms apart.
"""

from __future__ import annotations

import functools
import math
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from typing import TYPE_CHECKING, Final, Literal

import zmq

from roamcast.mh_agent.network.connection import HOST_KEY_REFUSED, Connection, Descriptors, Monitored
from roamcast.mh_agent.network.direct import NEAR_S, DirectConnection
from roamcast.mh_agent.network.route_options import RouteOptions
from roamcast.middleware.mobile_host.handshakes import ROUND_TRIPS
from roamcast.transport.free_descriptors import explain, require_free
from roamcast.transport.identity.credential import Credential
from roamcast.transport.sockets.agent import connect_host, connect_plain
from roamcast.transport.sockets.context import started_context
from roamcast.transport.sockets.monitor import NO_HANDSHAKE, NOT_NOW
from roamcast.transport.sockets.resolver import Lookup
from roamcast.transport.web_link import KERNEL_BUFFER_BYTES

if TYPE_CHECKING:
    from roamcast.mh_agent.network.direct_tunnel import DirectTunnel
    from roamcast.mh_agent.network.tunnel import Tunnel

HEAD_START_S: Final = 1.0
TUNNEL_DESCRIPTORS: Final = 10
"""A tunnelled connection takes up to nine. Without another, loading the root certificates would fail silently."""
DIRECT: Final = "direct"
"""The name of direct TCP. Every other transport is named by its relay's URL."""
REFUSALS: Final = (HOST_KEY_REFUSED, NOT_NOW)
"""The station's own answers, which do not depend on the transport."""


class TransportUnavailable(Exception):
    """This process cannot dial a relay. The text says why."""


class RelayConnection(Connection):
    """A connection through a relay. Its reasons are the tunnel's, because libzmq sees only a loopback port."""

    def __init__(self, relay: str, tunnel: Tunnel, connect: Callable[[str], Monitored]) -> None:
        super().__init__(Lookup(tunnel.endpoint), connect)
        self._relay = relay
        self._tunnel = tunnel

    @property
    def pending_reason(self) -> str:
        """The reason why the connection is not established yet, for the status."""
        return NO_HANDSHAKE if self._tunnel.is_accepted else f"relay {self._relay}: no answer"

    def advance(self) -> None:
        """Process the socket's events."""
        if self.failure is None:
            super().advance()
            if self.dealer is None and self.failure is not None and self.failure not in REFUSALS:
                self.failure = f"relay {self._relay}: {self._tunnel.failure or self.failure}"

    def close(self, linger_ms: int = 0) -> None:
        """Close the connection. Frames already sent may take `linger_ms` to leave."""
        super().close(linger_ms)
        self._tunnel.close(0 if self.dealer is None else linger_ms / 1_000)


class Race:
    """The connections to one station on several transports, with the interface of a single `Connection`.

    Args:
        transports: Their names, in the order in which to start them.
        start: Opens the connection on a transport. Raises TransportUnavailable.
        on_won: Called with the transport whose handshake has succeeded.
    """

    def __init__(
        self, transports: Sequence[str], start: Callable[[str], Connection], on_won: Callable[[str], None]
    ) -> None:
        self.dealer: zmq.Socket[bytes] | None = None
        self.descriptors: Descriptors | None = None
        self.failure: str | None = None
        self.round_trips: int = ROUND_TRIPS
        self.transport: str | None = None
        """The transport whose handshake succeeded first; None until then."""
        self._untried = list(transports)
        self._start = start
        self._on_won = on_won
        self._running: dict[str, Connection] = {}
        self._failures: list[str] = []
        self._next_at = 0.0

    @property
    def pending_reason(self) -> str:
        """The reason why the connection is not established yet, for the status."""
        reasons = [connection.pending_reason for connection in self._running.values()]
        return NO_HANDSHAKE if NO_HANDSHAKE in reasons else _joined([*self._failures, *reasons])

    def register(self, poller: zmq.Poller) -> float:
        """Watch the monitors. Return the seconds after which `advance` is due even without an event."""
        due = [connection.register(poller) for connection in self._running.values()]
        return min(*due, math.inf, max(0.0, self._next_at - time.monotonic()) if self._untried else math.inf)

    def advance(self) -> None:
        """Advance the connections, and start the next one when it is due, or when all others have failed."""
        for transport in list(self._running):
            if transport in self._running:
                self._advance(transport)
        while self._untried and (not self._running or time.monotonic() >= self._next_at):
            transport = self._untried.pop(0)
            try:
                self._running[transport] = self._start(transport)
            except TransportUnavailable as error:
                self._failures.append(f"relay {transport}: {error}")
            else:
                self._next_at = time.monotonic() + HEAD_START_S
                self._advance(transport)
        if not self._running:
            self.failure = _joined(self._failures)

    def close(self, linger_ms: int = 0) -> None:
        """Close all connections. Frames already sent may take `linger_ms` to leave."""
        self._untried.clear()
        while self._running:
            self._running.popitem()[1].close(linger_ms)

    def _advance(self, transport: str) -> None:
        connection = self._running[transport]
        connection.advance()
        if connection.dealer is not None:
            if self.transport is None:
                del self._running[transport]
                self.close()
                self._running[transport] = connection
                self.transport, self.dealer, self.descriptors = transport, connection.dealer, connection.descriptors
                self.round_trips = connection.round_trips
                self._on_won(transport)
            self.failure = connection.failure
        elif connection.failure is not None:
            self._running.pop(transport).close()
            self._failures.append(connection.failure)


def _joined(reasons: Sequence[str]) -> str:
    return next((reason for reason in reasons if reason in REFUSALS), "; ".join(dict.fromkeys(reasons)))


class Dialer:
    """The source of an agent's connections. It owns their ZeroMQ context, name lookups and tunnels.

    Args:
        wake: Called from other threads when a connection should be advanced.
    """

    def __init__(self, credential: Credential, route_options: RouteOptions, wake: Callable[[], None]) -> None:
        self._keys = credential.keys
        self._routes = dict(credential.routes)
        self._route_options = route_options
        self._wake = wake
        self._transports = [
            *([] if route_options.via == "relay" else [DIRECT]),
            *([] if route_options.via == "direct" else route_options.relays),
        ]
        self._winner: str | None = None
        self._is_near = False
        """Whether a station has been near since the last suspension or change of network. A later delay is then a busy
        station's, and a tunnel would copy a backend's messages for the whole session."""
        self._context: zmq.Context[zmq.Socket[bytes]] | None = None
        self._lookups: dict[str, Lookup] = {}
        self._tunnels: list[Tunnel] = []

    def connect(self, station: str, endpoint: str, key: str) -> Connection | Race:
        """Return a new connection to the station with this id, endpoint and CURVE key."""
        if self._transports == [DIRECT]:
            return self._start(station, endpoint, key, DIRECT)
        transports = sorted(self._transports, key=lambda transport: transport != self._winner)
        return Race(transports, functools.partial(self._start, station, endpoint, key), self._prefer)

    def network_changed(self) -> None:
        """Return to the original order of the transports, and forget how near the stations were."""
        self._winner = None
        self._is_near = False

    def release(self) -> None:
        """Wait until the closed connections have sent their last frames, and free their threads and descriptors."""
        self._lookups.clear()
        self._is_near = False
        if self._context is not None:
            self._context.term()
            self._context = None
        while self._tunnels:
            self._tunnels.pop().thread.join()

    def _prefer(self, transport: str) -> None:
        self._winner = transport

    def _start(self, station: str, endpoint: str, key: str, transport: str) -> Connection:
        def open_socket(address: str, is_tunnel: bool = True) -> Monitored:
            self._context = self._context or started_context()
            buffer_bytes = KERNEL_BUFFER_BYTES if is_tunnel else None
            return connect_host(self._context, address, self._keys, key, buffer_bytes)

        if transport != DIRECT:
            return RelayConnection(transport, self._open_relay_tunnel(transport, station), open_socket)
        endpoint = self._routes.get(endpoint, endpoint)
        self._lookups = {name: lookup for name, lookup in self._lookups.items() if not lookup.done}
        if endpoint not in self._lookups:  # a running lookup of the name is shared
            self._lookups[endpoint] = Lookup(endpoint, self._wake)
        return DirectConnection(self._lookups[endpoint], open_socket, self._open_direct_tunnel, self._note_near)

    def _note_near(self) -> None:
        self._is_near = True

    def _open_direct_tunnel(self, address: str) -> DirectTunnel | None:
        if self._is_near:
            return None
        try:
            require_free(TUNNEL_DESCRIPTORS)
            with ExitStack() as undo:
                remote = undo.enter_context(connect_plain(address))  # the import overlaps with TCP's handshake
                from roamcast.mh_agent.network.direct_tunnel import DirectTunnel

                tunnel = DirectTunnel(remote, NEAR_S, self._wake)
                undo.pop_all()
        except ImportError, OSError, RuntimeError:  # libzmq goes on by itself
            return None
        self._keep(tunnel)
        return tunnel

    def _keep(self, tunnel: Tunnel) -> None:
        self._tunnels = [*(each for each in self._tunnels if each.thread.is_alive()), tunnel]

    def _open_relay_tunnel(self, relay: str, station: str) -> Tunnel:
        try:
            require_free(TUNNEL_DESCRIPTORS)
            from roamcast.mh_agent.network.relay_tunnel import RelayTunnel

            tunnel = RelayTunnel(relay, station, self._route_options, self._wake)
        except ImportError as error:
            raise TransportUnavailable(f"a dependency is missing ({error}): pip install websockets") from error
        except (OSError, RuntimeError) as error:
            raise TransportUnavailable(f"no connection: {explain(error)}") from error
        self._keep(tunnel)
        return tunnel


def via_of(connection: Connection | Race | None) -> Literal["direct", "relay"] | None:
    """Return how a connection reaches its station, or None unless it is established."""
    if connection is None or connection.dealer is None:
        return None
    return "relay" if isinstance(connection, Race) and connection.transport != DIRECT else "direct"
