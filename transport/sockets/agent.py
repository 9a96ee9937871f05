"""The agent's socket. A session is exactly one TCP connection, so every session gets a new socket."""

from __future__ import annotations

import socket as sockets
from contextlib import ExitStack, closing, suppress
from typing import Final

import zmq

from roamcast.transport.free_descriptors import require_free
from roamcast.transport.identity.curve import CurveKeys
from roamcast.transport.limits import CURVE_OVERHEAD_BYTES, DOWN_FRAME_BYTES_MAX
from roamcast.transport.sockets.context import HANDSHAKE_MS, KEEPALIVE_IDLE_S, KEEPALIVE_INTERVAL_S, set_client
from roamcast.transport.sockets.monitor import (
    LinkMonitor,
)
from roamcast.transport.sockets.resolver import is_ipv6

HOST_QUEUE_FRAMES: Final = 128
"""Outgoing frames that may wait in libzmq. Beyond this, live messages are dropped and other frames wait in `Link`."""


def connect_host(
    context: zmq.Context[zmq.Socket[bytes]],
    endpoint: str,
    keys: CurveKeys,
    station_key: str,
    buffer_bytes: int | None = None,
) -> tuple[zmq.Socket[bytes], LinkMonitor]:
    """Connect a DEALER to a numeric address for one session; it never reconnects. Close the monitor first.

    `buffer_bytes` fixes the size of the kernel's buffers, which otherwise grow with the speed of the link.

    Raises:
        OSError, zmq.ZMQError: the address or the key is invalid, or the process is out of files. Nothing is left open.
    """
    with ExitStack() as on_error:
        socket = on_error.enter_context(context.socket(zmq.DEALER))
        monitor = on_error.enter_context(closing(LinkMonitor(socket)))
        set_client(socket, keys, station_key)
        socket.setsockopt(zmq.IPV6, is_ipv6(endpoint))
        socket.setsockopt(zmq.CONNECT_TIMEOUT, HANDSHAKE_MS)
        socket.setsockopt(zmq.RECONNECT_IVL, -1)
        socket.setsockopt(zmq.SNDHWM, HOST_QUEUE_FRAMES)
        socket.setsockopt(zmq.MAXMSGSIZE, DOWN_FRAME_BYTES_MAX + CURVE_OVERHEAD_BYTES)
        if buffer_bytes is not None:
            socket.setsockopt(zmq.SNDBUF, buffer_bytes)
            socket.setsockopt(zmq.RCVBUF, buffer_bytes)
        require_free(1)  # libzmq reports no event if it gets no descriptor for the connection
        socket.connect(endpoint)
        on_error.pop_all()
    return socket, monitor


def connect_plain(endpoint: str) -> sockets.socket:
    """Return a non-blocking TCP socket that has begun to connect to a numeric address. Raises OSError."""
    host, _, port = endpoint.removeprefix("tcp://").rpartition(":")
    family, kind, _, _, address = sockets.getaddrinfo(
        host.strip("[]"), port, type=sockets.SOCK_STREAM, flags=sockets.AI_NUMERICHOST
    )[0]
    with ExitStack() as on_error:
        plain = on_error.enter_context(sockets.socket(family, kind))
        plain.setblocking(False)
        plain.setsockopt(sockets.IPPROTO_TCP, sockets.TCP_NODELAY, 1)
        plain.setsockopt(sockets.SOL_SOCKET, sockets.SO_KEEPALIVE, 1)
        with suppress(AttributeError, OSError):  # not every system has these
            plain.setsockopt(sockets.IPPROTO_TCP, sockets.TCP_KEEPINTVL, KEEPALIVE_INTERVAL_S)
            plain.setsockopt(sockets.IPPROTO_TCP, sockets.TCP_KEEPIDLE, KEEPALIVE_IDLE_S)
        with suppress(BlockingIOError):
            plain.connect(address)
        on_error.pop_all()
    return plain
