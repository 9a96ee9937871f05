"""Bind a socket to every local address of an endpoint, in both address families."""

from __future__ import annotations

import errno
import socket
import threading
from collections.abc import Sequence
from typing import Final, cast

import zmq

from roamcast.transport.errors import CannotBind
from roamcast.transport.identity.endpoints import at_port, host_of
from roamcast.transport.sockets.resolver import Lookup, is_ipv6

NOT_LOCAL: Final = (errno.EADDRNOTAVAIL, errno.ENODEV, errno.EAFNOSUPPORT)
"""Errors of `bind` for an address that this machine does not have."""


class Listener(zmq.Socket[bytes]):
    """A socket that remembers its numeric addresses, so that it can be bound again without a name lookup."""

    addresses: tuple[str, ...] = ()

    @property
    def port(self) -> int:
        """The port that it listens on."""
        return int(self.addresses[0].rpartition(":")[2])

    def listen(self, candidates: Sequence[str]) -> None:
        """Bind those of `candidates` that this machine has, all at one port.

        Raises:
            zmq.ZMQError: it has none of them, or one that it has cannot be bound.
        """
        failure = zmq.ZMQError(errno.EADDRNOTAVAIL)
        for candidate in candidates:
            try:
                self.bind_address(at_port(candidate, self.port) if self.addresses else candidate)
            except zmq.ZMQError as error:
                if error.errno not in NOT_LOCAL:
                    raise
                failure = error
            else:
                self.addresses += (self.getsockopt_string(zmq.LAST_ENDPOINT),)
        if not self.addresses:
            raise failure

    def bind_address(self, address: str) -> None:
        """Bind one address. For `*`, libzmq falls back to IPv4 on a system without IPv6."""
        self.setsockopt(zmq.IPV6, is_ipv6(address) or host_of(address) == "*")
        self.bind(address)


def new_listener(context: zmq.Context[zmq.Socket[bytes]], kind: int) -> Listener:
    """Create an unbound socket of a ZeroMQ type."""
    return cast(Listener, context.socket(kind, socket_class=Listener))


def bind_candidates(endpoint: str) -> tuple[str, ...]:
    """Return the addresses to pass to `Listener.listen`. This blocks on a name lookup, so call it before serving.

    Raises:
        CannotBind: the lookup failed.
    """
    host = host_of(endpoint)
    if host == "*" or _is_interface(host):
        return (endpoint,)
    finished = threading.Event()
    lookup = Lookup(endpoint, finished.set)
    if not lookup.done:
        finished.wait()
    if lookup.error is not None:
        raise CannotBind(lookup.error)
    return lookup.addresses


def _is_interface(name: str) -> bool:
    try:
        socket.if_nametoindex(name)
    except OSError, ValueError:
        return False
    return True
