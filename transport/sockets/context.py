"""The ZeroMQ context, and the socket options that agents and stations share."""

from __future__ import annotations

from typing import Final

import zmq

from roamcast.transport.errors import LibraryTooOld
from roamcast.transport.identity.curve import CurveKeys

LIBZMQ_MINIMUM: Final = (4, 3, 2)
"""Older versions have remote vulnerabilities in CURVE and ZMTP (CVE-2019-6250, CVE-2019-13132)."""

HANDSHAKE_MS: Final = 30_000
"""The ZMTP greeting and CURVE take four round trips. This allows 3 s for each, and stalls in between."""
CONNECT_MS: Final = 5_000
KEEPALIVE: Final = ((zmq.TCP_KEEPALIVE, 1), (zmq.TCP_KEEPALIVE_IDLE, 240), (zmq.TCP_KEEPALIVE_INTVL, 20))


def new_context(version: tuple[int, int, int] | None = None) -> zmq.Context[zmq.Socket[bytes]]:
    """Create a ZeroMQ context. `version` overrides the linked libzmq's. Raises LibraryTooOld."""
    found = version or zmq.zmq_version_info()
    if found < LIBZMQ_MINIMUM or not zmq.has("curve"):
        needed, linked = (".".join(map(str, numbers)) for numbers in (LIBZMQ_MINIMUM, found))
        raise LibraryTooOld(f"libzmq {linked} is linked; at least {needed} with CURVE is needed: upgrade pyzmq")
    return zmq.Context()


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
