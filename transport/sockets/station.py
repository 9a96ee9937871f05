"""The sockets of a station: one ROUTER for hosts, one ROUTER for peers, and two DEALERs to each peer.

ROUTER_HANDOVER is off, so a new connection cannot take over the routing id of an existing one. The ZAP domain is
enforced, so a ROUTER without a running ZAP handler accepts no connections.
"""

from __future__ import annotations

import ctypes
import errno
import itertools
import secrets
import time
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from typing import Final

import zmq
import zmq.utils.garbage  # pyzmq would import it at the first large frame, perhaps after an upgrade

from roamcast.transport.errors import CannotBind
from roamcast.transport.identity.curve import CurveKeys
from roamcast.transport.limits import CURVE_OVERHEAD_BYTES, PEER_FRAME_BYTES_MAX, UP_FRAME_BYTES_MAX
from roamcast.transport.plain_text import printable
from roamcast.transport.sockets.accept_queue import AcceptQueue
from roamcast.transport.sockets.context import HANDSHAKE_MS, KEEPALIVE, has_input, set_client
from roamcast.transport.sockets.file_limit import FILES_MAX, raise_file_limit
from roamcast.transport.sockets.listener import NOT_LOCAL, Listener, bind_candidates, new_listener
from roamcast.transport.sockets.monitor import LinkMonitor, Monitor
from roamcast.transport.sockets.resolver import is_ipv6

HOSTS: Final = "hosts"
STATIONS: Final = "stations"
"""ZAP domains."""

HANDSHAKES_MAX: Final = 512
EVENTS_QUEUED_MAX: Final = 2_048
ZERO_COPY_RECV: Final = 10
"""A context option of libzmq that pyzmq does not name in every build."""
WRONG_KEY: Final = "wrong station key, or no CURVE"
REASONS: Final[dict[int, str]] = {
    zmq.EVENT_HANDSHAKE_FAILED_PROTOCOL: WRONG_KEY,
    zmq.EVENT_HANDSHAKE_FAILED_NO_DETAIL: "handshake not finished",
    zmq.EVENT_ACCEPT_FAILED: "out of files",
}
ANSWERED: Final = (zmq.EVENT_HANDSHAKE_SUCCEEDED, zmq.EVENT_HANDSHAKE_FAILED_AUTH)
HOST_QUEUE_FRAMES: Final = 64
"""Outgoing frames that libzmq queues per host."""
UNLIMITED: Final = 0
"""The length of a host's incoming queue. If it could fill, a host could abort libzmq 4.3.5 with a heartbeat and a reset
(its issue 4364). The reader of the socket must therefore bound the memory itself."""

PEER_QUEUE_FRAMES: Final = 256
LIVE_QUEUE_FRAMES: Final = 64
"""Live frames that libzmq queues per peer. Further ones wait in the station, which drops them when they expire."""
BACKLOG: Final = 1_024
"""The largest TCP listen backlog. All hosts of a station may reconnect at once."""
BIND_TRIES: Final = 10_000
BIND_PAUSE_S: Final = 0.001
"""libzmq's I/O thread closes a listener after `unbind` has returned; on a busy machine, seconds later."""

RECONNECT_MS: Final = 100
RECONNECT_MAX_MS: Final = 2_000
PEER_KEEPALIVE: Final = (
    (zmq.TCP_KEEPALIVE_IDLE, 10),
    (zmq.TCP_KEEPALIVE_INTVL, 5),
    (zmq.TCP_KEEPALIVE_CNT, 2),
)
"""TCP keepalive detects a dead peer in 20 s. ZMTP heartbeats stay off: they can abort libzmq 4.3.5 (its issue 4364)."""

Prepare = Callable[[Listener], Callable[[], None]]
"""Starts to monitor a socket before its first connection. Returns a function that stops this, should binding fail."""


def seed_ids() -> None:
    """Randomise libzmq's first automatic routing id. Call this before the process creates a socket.

    libzmq draws that id from the C library's rand() without seeding it, so it would be predictable. A client that
    presents the next id triggers an assertion in libzmq, which aborts the process (see `zap`).
    """
    ctypes.CDLL(None).srand(ctypes.c_uint(secrets.randbits(32)))


def raise_limits(context: zmq.Context[zmq.Socket[bytes]]) -> int:
    """Raise the limits on open files and ZeroMQ sockets as far as allowed. Call this before creating a socket.

    Returns:
        The number of file descriptors that the process may use. Refuse new hosts before it is reached.
    """
    files = raise_file_limit(FILES_MAX)
    context.set(zmq.MAX_SOCKETS, min(files, context.get(zmq.SOCKET_LIMIT)))
    return files


def copy_received_frames(context: zmq.Context[zmq.Socket[bytes]]) -> None:
    """Make a small frame take only its own size, instead of keeping a whole receive buffer. Call this first."""
    with suppress(zmq.ZMQError):
        context.set(ZERO_COPY_RECV, 0)


def _bind_router(
    context: zmq.Context[zmq.Socket[bytes]],
    endpoint: str,
    keys: CurveKeys,
    domain: str,
    frame_bytes: int,
    queue: int,
    prepare: Prepare | None,
) -> Listener:
    socket = new_listener(context, zmq.ROUTER)
    socket.curve_server = True
    socket.curve_secretkey = keys.secret.encode()
    socket.zap_domain = domain.encode()
    for option, value in (
        (zmq.ZAP_ENFORCE_DOMAIN, 1),
        (zmq.ROUTER_MANDATORY, 1),
        (zmq.ROUTER_HANDOVER, 0),
        (zmq.LINGER, 0),
        (zmq.SNDHWM, queue),
        (zmq.RCVHWM, UNLIMITED if domain == HOSTS else queue),
        (zmq.MAXMSGSIZE, frame_bytes + CURVE_OVERHEAD_BYTES),
        (zmq.HANDSHAKE_IVL, HANDSHAKE_MS),
        (zmq.BACKLOG, BACKLOG),
        *KEEPALIVE,
    ):
        socket.setsockopt(option, value)
    release = None if prepare is None else prepare(socket)
    try:
        socket.listen(bind_candidates(endpoint))
    except (zmq.ZMQError, CannotBind) as error:
        if release is not None:
            release()
        socket.close()
        raise CannotBind(printable(f"{endpoint} for {domain}: {_bind_failure(error, endpoint, domain)}")) from error
    return socket


def _bind_failure(error: zmq.ZMQError | CannotBind, endpoint: str, domain: str) -> str:
    """Describe the cause and the remedy."""
    cause = zmq.strerror(error.errno or 0) if isinstance(error, zmq.ZMQError) else str(error)
    if isinstance(error, CannotBind) or error.errno in NOT_LOCAL:
        return (
            f"{cause}. If this is not an address of this machine (NAT, container), set "
            f'bind-{domain} = "tcp://*:{endpoint.rpartition(":")[2]}" in station.toml; '
            f"init and join take it as --bind-{domain}"
        )
    if error.errno == errno.EADDRINUSE:
        return f"{cause}. Stop the program that listens there, or choose another port in station.toml"
    return f"{cause}. Check {domain} and bind-{domain} in station.toml"


def bind_hosts(
    context: zmq.Context[zmq.Socket[bytes]], endpoint: str, keys: CurveKeys, prepare: Prepare | None = None
) -> Listener:
    """Bind the ROUTER that hosts connect to. Raises CannotBind."""
    return _bind_router(context, endpoint, keys, HOSTS, UP_FRAME_BYTES_MAX, HOST_QUEUE_FRAMES, prepare)


def bind_stations(
    context: zmq.Context[zmq.Socket[bytes]], endpoint: str, keys: CurveKeys, prepare: Prepare | None = None
) -> Listener:
    """Bind the ROUTER that peers connect to. Raises CannotBind."""
    return _bind_router(context, endpoint, keys, STATIONS, PEER_FRAME_BYTES_MAX, PEER_QUEUE_FRAMES, prepare)


def rekey_router(socket: Listener, keys: CurveKeys) -> None:
    """Change the CURVE keys of a bound ROUTER, keeping its addresses.

    libzmq copies a socket's keys when it binds, so the socket is unbound and bound again. All connections under the old
    keys end when the socket is next used, and the frames queued on them are lost.

    Raises:
        CannotBind: an address did not become free within a second. The socket no longer accepts connections there.
    """
    for address in socket.addresses:
        socket.unbind(address)
    socket.curve_secretkey = keys.secret.encode()
    for address in socket.addresses:
        _bind_when_free(socket, address)


def _bind_when_free(socket: Listener, endpoint: str) -> None:
    for _ in range(BIND_TRIES):
        try:
            socket.bind_address(endpoint)
        except zmq.ZMQError as error:
            if error.errno != zmq.EADDRINUSE:
                raise CannotBind(f"{endpoint} under the new key: {error.strerror}") from error
            time.sleep(BIND_PAUSE_S)
        else:
            return
    raise CannotBind(f"{endpoint} under the new key: the address does not become free")


class HandshakeMonitor(Monitor):
    """Counters for a bound socket: handshakes that failed for reasons other than ZAP, and closed connections.

    Args:
        on_accepted: called with the descriptor of each new connection.
        on_ended: called with the descriptor of each connection that has ended.
        protocol_errors: whether to follow these too, which is safe only if authenticated clients are trusted. Reporting
            a damaged frame overwrites `errno` in libzmq 4.3.5, which then keeps the connection for ever.
    """

    def __init__(
        self,
        watched: zmq.Socket[bytes],
        on_accepted: Callable[[int], None] = lambda descriptor: None,
        on_ended: Callable[[int], None] = lambda descriptor: None,
        *,
        protocol_errors: bool = True,
    ) -> None:
        changes = zmq.EVENT_LISTENING | zmq.EVENT_ACCEPTED | zmq.EVENT_DISCONNECTED
        ignored = 0 if protocol_errors else zmq.EVENT_HANDSHAKE_FAILED_PROTOCOL
        super().__init__(watched, (sum(REASONS) - ignored) | sum(ANSWERED) | changes)
        self.accept_queue = AcceptQueue(BACKLOG)
        self._on_accepted = on_accepted
        self._on_ended = on_ended
        self.counted = 0
        """The events that have been read."""
        self.ended = 0
        """Includes those that libzmq dropped for an oversize frame; it does not report why a connection ended."""
        self.failed: dict[str, int] = {}
        """Failed handshakes by reason."""
        self.outcomes = 0
        """Handshakes that succeeded or failed. libzmq reports neither for a client that does not speak ZMTP 3."""

    def count(self) -> int:
        """Count the events since the last call. Return the number of failed handshakes among them."""
        failures = 0
        for event, value in itertools.islice(self.events(), HANDSHAKES_MAX):
            self.counted += 1
            if event == zmq.EVENT_ACCEPTED:
                self.accept_queue.accepted += 1
                self._on_accepted(value)
            elif event == zmq.EVENT_DISCONNECTED:
                self.ended += 1
                self._on_ended(value)
            elif event in ANSWERED:
                self.outcomes += 1
            elif event == zmq.EVENT_LISTENING:
                self.accept_queue.add(value)
            else:
                self.outcomes += event != zmq.EVENT_ACCEPT_FAILED
                failures += 1
                self.failed[REASONS[event]] = self.failed.get(REASONS[event], 0) + 1
        return failures

    def catch_up(self) -> None:
        """Count all events that have happened so far, but return even if new ones keep coming."""
        for _ in range(EVENTS_QUEUED_MAX // HANDSHAKES_MAX):
            if not has_input(self.socket):
                return
            self.count()


def connect_peer(
    context: zmq.Context[zmq.Socket[bytes]], endpoint: str, keys: CurveKeys, peer_key: str
) -> tuple[zmq.Socket[bytes], LinkMonitor]:
    """Connect a DEALER to a peer. libzmq reconnects it whenever the TCP connection breaks.

    Raises:
        zmq.ZMQError: the address is unusable, or the process is out of files. Nothing is left open.
    """
    with ExitStack() as on_error:
        socket = on_error.enter_context(context.socket(zmq.DEALER))
        monitor = on_error.enter_context(closing(LinkMonitor(socket)))
        connect_socket(socket, endpoint, keys, peer_key, PEER_QUEUE_FRAMES)
        on_error.pop_all()
    return socket, monitor


def connect_live(
    context: zmq.Context[zmq.Socket[bytes]], endpoint: str, keys: CurveKeys, peer_key: str
) -> zmq.Socket[bytes]:
    """Connect the DEALER that carries only live messages to a peer. It has a short queue and no monitor."""
    socket = context.socket(zmq.DEALER)
    connect_socket(socket, endpoint, keys, peer_key, LIVE_QUEUE_FRAMES)
    return socket


def connect_socket(
    socket: zmq.Socket[bytes],
    endpoint: str,
    keys: CurveKeys,
    peer_key: str,
    queue: int,
    frame_bytes: int = PEER_FRAME_BYTES_MAX,
) -> None:
    """Connect a socket to a peer's numeric address, with automatic reconnection. `queue` is in frames."""
    set_client(socket, keys, peer_key)
    for option, value in (
        (zmq.IPV6, is_ipv6(endpoint)),
        (zmq.SNDHWM, queue),
        (zmq.RCVHWM, PEER_QUEUE_FRAMES),
        (zmq.MAXMSGSIZE, frame_bytes + CURVE_OVERHEAD_BYTES),
        (zmq.RECONNECT_IVL, RECONNECT_MS),
        (zmq.RECONNECT_IVL_MAX, RECONNECT_MAX_MS),
        *PEER_KEEPALIVE,
    ):
        socket.setsockopt(option, value)
    socket.connect(endpoint)
