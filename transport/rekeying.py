"""Change the CURVE keys of a bound socket.

libzmq copies a socket's keys when it binds, so the socket is unbound and bound again. All connections under the old
keys end when the socket is next used, and what was queued on them is lost.
"""

from __future__ import annotations

import time
from typing import Final

import zmq

from roamcast.transport.curve import CurveKeys
from roamcast.transport.errors import CannotBind
from roamcast.transport.listener import Listener

BIND_TRIES: Final = 1_000
BIND_PAUSE_S: Final = 0.001
"""libzmq's thread closes the old listener a little later than `unbind` returns."""


def rekey_router(socket: Listener, keys: CurveKeys) -> None:
    """Let a bound ROUTER serve under other keys, at the same endpoint.

    Raises:
        CannotBind: within a second its endpoint has not become free; nobody can connect any more.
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
