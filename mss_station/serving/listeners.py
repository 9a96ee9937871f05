"""Open the listening sockets and the TLS context of an HTTP server."""

from __future__ import annotations

import errno
import socket
import ssl
from contextlib import ExitStack
from pathlib import Path

from roamcast.mss_station.errors import UsageError
from roamcast.transport.errors import CannotBind
from roamcast.transport.identity.endpoints import host_of
from roamcast.transport.plain_text import printable
from roamcast.transport.sockets.listener import NOT_LOCAL


def listen(endpoint: str, option: str) -> list[socket.socket]:
    """Return a listening socket for each address of `endpoint` that this machine has. Raises CannotBind."""
    host, port = host_of(endpoint), int(endpoint.rpartition(":")[2])
    if host == "*":
        host = "::" if socket.has_dualstack_ipv6() else "0.0.0.0"
    failure = OSError(errno.EADDRNOTAVAIL, "no address")
    listeners: list[socket.socket] = []
    try:
        with ExitStack() as on_error:
            for family, *_, address in dict.fromkeys(socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)):
                is_dual = address[0] == "::" and socket.has_dualstack_ipv6()
                try:
                    listener = socket.create_server(address, family=family, dualstack_ipv6=is_dual)
                except OSError as error:
                    if error.errno not in NOT_LOCAL:
                        raise
                    failure = error
                else:
                    listener.setblocking(False)
                    listeners.append(on_error.enter_context(listener))
            if not listeners:
                raise failure
            on_error.pop_all()
    except OSError as error:
        cause = (error.strerror or "").partition(" (while")[0]
        remedy = "Stop the program that listens there, or choose" if error.errno == errno.EADDRINUSE else "Choose"
        text = f"{endpoint.removeprefix('tcp://')} for HTTP: {cause}. {remedy} another address"
        raise CannotBind(printable(f"{text} with {option}")) from error
    return listeners


def read_certificate(certificate: Path, key: Path | None) -> ssl.SSLContext:
    """Return a server's TLS context. Raises UsageError."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    try:
        context.load_cert_chain(certificate, key, password="")
    except OSError as error:
        raise UsageError(
            f"the certificate in {certificate} and the key in {key or certificate} cannot be used "
            f"({error.strerror or error}); they must be a readable pair in PEM format, without a password"
        ) from None
    return context
