"""Resolve endpoints to numeric addresses outside libzmq.

libzmq resolves a name in its I/O thread, which blocks every other connection, and uses only the first address.
Sockets are therefore given numeric addresses only.
"""

from __future__ import annotations

import encodings.idna  # noqa: F401  (a lookup would import it, and Python remembers if that fails for lack of files)
import itertools
import socket
import threading
from collections.abc import Callable

from roamcast.transport.free_descriptors import explain, require_free


class Lookup:
    """One resolution of ``tcp://HOST:PORT``.

    A numeric address is `done` on construction. A name is resolved in a daemon thread, which then calls `on_done`.
    That call may come after the owner has closed, because `getaddrinfo` cannot be cancelled.
    """

    def __init__(self, endpoint: str, on_done: Callable[[], None] | None = None) -> None:
        self.done = False
        self.addresses: tuple[str, ...] = ()
        """Numeric endpoints in the order in which to try them, alternating between IPv6 and IPv4; empty on failure."""
        self.error: str | None = None
        """The reason why the lookup failed."""
        host, _, self._port = endpoint.removeprefix("tcp://").rpartition(":")
        self.host = host.removeprefix("[").removesuffix("]")
        self._on_done = on_done
        if _is_numeric(self.host):
            self.addresses = (self._endpoint(self.host),)
            self.done = True
            return
        try:
            threading.Thread(target=self._resolve, name="roamcast lookup", daemon=True).start()
        except RuntimeError as error:  # the process cannot start another thread
            self._fail(error)
            self.done = True

    def _resolve(self) -> None:
        try:
            require_free(1)  # otherwise the C library may report that the name is unknown
            found = socket.getaddrinfo(self.host, int(self._port), type=socket.SOCK_STREAM)
        except (OSError, ValueError, OverflowError) as error:
            self._fail(error)
        else:
            by_family: dict[int, list[str]] = {}
            for family, _, _, _, address in found:
                scope = f"%{address[3]}" if len(address) == 4 and address[3] else ""
                by_family.setdefault(family, []).append(self._endpoint(f"{address[0]}{scope}"))
            # Alternate the families, so that a broken one costs a single attempt (RFC 8305, section 4).
            alternating = itertools.chain.from_iterable(itertools.zip_longest(*by_family.values()))
            self.addresses = tuple(dict.fromkeys(filter(None, alternating)))
        self.done = True
        if self._on_done is not None:
            self._on_done()

    def _fail(self, error: Exception) -> None:
        self.error = f"name lookup failed for {self.host!r}: {explain(error)}"

    def _endpoint(self, address: str) -> str:
        return f"tcp://[{address}]:{self._port}" if ":" in address else f"tcp://{address}:{self._port}"


def is_ipv6(address: str) -> bool:
    """Return whether a numeric endpoint needs the socket option ZMQ_IPV6."""
    return address.startswith("tcp://[")


def _is_numeric(host: str) -> bool:
    try:
        socket.inet_pton(socket.AF_INET6 if ":" in host else socket.AF_INET, host.partition("%")[0])
    except OSError, ValueError:
        return False
    return True
