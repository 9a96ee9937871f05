"""The ZeroMQ context, and the socket options that agents and stations share."""

from __future__ import annotations

from functools import partial
from typing import Final, cast

import zmq
import zmq.backend

from roamcast.transport.errors import LibraryTooOld
from roamcast.transport.free_descriptors import call_with_free
from roamcast.transport.identity.curve import CurveKeys

LIBZMQ_MINIMUM: Final = (4, 3, 2)
"""Older versions have remote vulnerabilities in CURVE and ZMTP (CVE-2019-6250, CVE-2019-13132)."""

HANDSHAKE_MS: Final = 30_000
"""The ZMTP greeting and CURVE take four round trips. This allows 3 s for each, and stalls in between."""
CONNECT_MS: Final = 5_000
KEEPALIVE_IDLE_S: Final = 240
KEEPALIVE_INTERVAL_S: Final = 20
KEEPALIVE: Final = (
    (zmq.TCP_KEEPALIVE, 1),
    (zmq.TCP_KEEPALIVE_IDLE, KEEPALIVE_IDLE_S),
    (zmq.TCP_KEEPALIVE_INTVL, KEEPALIVE_INTERVAL_S),
)
START_DESCRIPTORS: Final = 16
"""A context's threads take four descriptors on Linux, and six on macOS. The others are a margin for other threads."""
_EVENTS: Final = int(zmq.EVENTS)
_POLLIN: Final = int(zmq.POLLIN)


def new_context(version: tuple[int, int, int] | None = None) -> zmq.Context[zmq.Socket[bytes]]:
    """Create a ZeroMQ context. `version` overrides the linked libzmq's. Raises LibraryTooOld."""
    found = version or zmq.zmq_version_info()
    if found < LIBZMQ_MINIMUM or not zmq.has("curve"):
        needed, linked = (".".join(map(str, numbers)) for numbers in (LIBZMQ_MINIMUM, found))
        raise LibraryTooOld(f"libzmq {linked} is linked; at least {needed} with CURVE is needed: upgrade pyzmq")
    return zmq.Context()


def started_context() -> zmq.Context[zmq.Socket[bytes]]:
    """Create a context whose threads are running, so that a shortage of descriptors can only fail a socket.

    libzmq starts those threads with the first socket, and aborts the process if it gets no descriptors for them.

    Raises:
        OSError, zmq.ZMQError: The process has too few free descriptors. Nothing is left open.
        LibraryTooOld: See `new_context`.
    """
    context = new_context()
    try:
        # `context.socket` would run Python code before it reaches this compiled class.
        call_with_free(START_DESCRIPTORS, partial(zmq.backend.Socket, context, zmq.PAIR)).close()
    except OSError, zmq.ZMQError:
        context.term()
        raise
    return context


def has_input(socket: zmq.Socket[bytes]) -> bool:
    """Return whether a message can be read. This costs a fraction of `poll(0)` or of a `recv` that fails."""
    return bool(cast(int, socket.get(_EVENTS)) & _POLLIN)


def set_client(socket: zmq.Socket[bytes], keys: CurveKeys, server_key: str) -> None:
    """Configure a connecting socket: CURVE towards `server_key`, and no queueing until the connection is up.

    Call this before `connect`, which is when libzmq reads the options.
    """
    socket.curve_publickey = keys.public.encode()
    socket.curve_secretkey = keys.secret.encode()
    socket.curve_serverkey = server_key.encode()
    for option, value in (
        (zmq.LINGER, 0),
        (zmq.IMMEDIATE, 1),
        (zmq.HANDSHAKE_IVL, HANDSHAKE_MS),
        (zmq.CONNECT_TIMEOUT, CONNECT_MS),
        *KEEPALIVE,
    ):
        socket.setsockopt(option, value)
