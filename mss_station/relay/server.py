"""`RelayServer`: accept WebSockets, check their openings, and forward each to the station that it names."""

from __future__ import annotations

import asyncio
import errno
import ipaddress
import logging
import socket
import ssl
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AsyncExitStack
from functools import partial
from http import HTTPStatus
from typing import Any, Final, cast
from urllib.parse import urlsplit

from websockets.asyncio.server import ServerConnection, serve
from websockets.datastructures import Headers
from websockets.exceptions import ConnectionClosed
from websockets.http11 import Request, Response
from websockets.typing import Subprotocol

from roamcast.mss_station.relay.client import REQUEST_BYTES_MAX, Client
from roamcast.mss_station.relay.forwarding import Traffic, Unreachable, forward
from roamcast.mss_station.serving.process_limits import allow_header_lines
from roamcast.mss_station.serving.waiting import WAITING_MAX, Clients, TlsListener
from roamcast.transport.plain_text import printable
from roamcast.transport.web_link import KERNEL_BUFFER_BYTES, SUBPROTOCOL, UP_BYTES_MAX, Close, read_opening

CONNECTIONS_MAX: Final = 10_000
REQUEST_S: Final = 10.0
"""The time for a client's request, and again for its TLS handshake."""
CLOSE_S: Final = 2.0
BACKLOG: Final = 4_096
ACCEPTS_PER_TURN: Final = 32
"""Few enough that a crowd of clients waits in the kernel's backlog, instead of displacing each other."""
LOG_INTERVAL_S: Final = 60.0

Find = Callable[[str], str | None]
"""Returns the endpoint of the station that the path of a URL names, or None."""

_log = logging.getLogger("roamcast.relay")
_library_log = logging.getLogger("roamcast.relay.websockets")
_library_log.setLevel(logging.CRITICAL)  # it would write lines, and tracebacks, for whatever any client sends


def _report(loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    """Log an error of the event loop, unless asyncio merely half-closed a connection that its client had just reset."""
    error = context.get("exception")
    if not (isinstance(error, OSError) and error.errno == errno.ENOTCONN):
        loop.default_exception_handler(context)


class RelayServer:
    """A relay. It connects only to addresses that `find` returns, never to one that a client names.

    Args:
        find: The source of the stations' addresses.
        connections_max: The most connections to forward at once.
        waiting_max: The most connections that are not being forwarded.
        origins: The web sites whose pages may connect, in lower case. Empty allows all. See `is_allowed`.
        tls: The context with the certificate, or None for plain HTTP.
    """

    def __init__(
        self,
        find: Find,
        *,
        connections_max: int = CONNECTIONS_MAX,
        waiting_max: int = WAITING_MAX,
        origins: Sequence[str] = (),
        tls: ssl.SSLContext | None = None,
    ) -> None:
        self.connections = 0
        """The connections that are being forwarded, including their handshakes."""
        self.connections_max = connections_max
        self.clients = Clients(waiting_max)
        self.traffic = Traffic()
        self._find = find
        self._origins = origins
        self._tls = tls
        self._logged_at: dict[str, float] = {}

    def health(self) -> tuple[HTTPStatus, str]:
        """Return whether a load balancer should send further clients here, with a line of text."""
        if self.connections >= self.connections_max:
            return HTTPStatus.SERVICE_UNAVAILABLE, f"full: {self.connections} connections"
        return HTTPStatus.OK, "ok"

    async def run(self, listeners: Sequence[socket.socket], until: Callable[[], Awaitable[object]]) -> None:
        """Serve the listening sockets until the call `until` returns. Then close them, and all connections."""
        asyncio.get_running_loop().set_exception_handler(_report)
        allow_header_lines(REQUEST_BYTES_MAX)
        async with AsyncExitStack() as servers:
            for plain in listeners:
                listener = plain if self._tls is None else TlsListener(self.clients, plain)
                listener.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
                for option in (socket.SO_RCVBUF, socket.SO_SNDBUF):
                    listener.setsockopt(socket.SOL_SOCKET, option, KERNEL_BUFFER_BYTES)
                server = await serve(
                    self._handle,
                    sock=listener,
                    ssl=self._tls,
                    backlog=ACCEPTS_PER_TURN,
                    create_connection=cast(Any, partial(Client, self.clients)),
                    process_request=self._screen,
                    subprotocols=[Subprotocol(SUBPROTOCOL)],
                    compression=None,
                    server_header=None,
                    open_timeout=REQUEST_S,
                    close_timeout=CLOSE_S,
                    ping_interval=None,
                    max_size=UP_BYTES_MAX,
                    max_queue=4,
                    write_limit=UP_BYTES_MAX,
                    logger=_library_log,
                )
                servers.callback(server.close)
                listener.listen(BACKLOG)  # asyncio takes one number for both purposes
            await until()
        # The handlers send their close codes now. Those that wait for a client or a station are not awaited.
        end = time.monotonic() + CLOSE_S
        while self.connections and time.monotonic() < end:
            await asyncio.sleep(0.01)

    def _screen(self, connection: ServerConnection, request: Request) -> Response | None:
        """Answer the requests that are not to become WebSockets."""
        client = cast(Client, connection)
        if request.path == "/healthz":
            client.outcome = "health"
            status, text = self.health()
            return client.respond(status, f"{text}\n")
        if not is_allowed(request.headers, self._origins):
            client.outcome = "bad_origin"
            return client.respond(HTTPStatus.FORBIDDEN, "this origin is not allowed; see the relay's --origin\n")
        return None

    async def _handle(self, connection: ServerConnection) -> None:
        client = cast(Client, connection)
        client.is_handled = True
        try:
            code = await self._forward(client)
        except ConnectionClosed as closed:
            is_ours = closed.sent is not None and not closed.rcvd_then_sent and closed.sent.code in list(Close)
            code = Close(closed.sent.code) if closed.sent is not None and is_ours else Close.ENDED
        except Exception:
            _log.exception("connection_failed: an internal error has ended a connection")
            code = Close.INTERNAL_ERROR
        self.clients.ended[client.outcome or code.name.lower()] += 1
        await client.close(code)

    async def _forward(self, client: Client) -> Close:
        assert client.request is not None
        path, _, query = client.request.path.partition("?")
        client.request.headers.clear()  # a browser's may be as large as all else that a connection takes
        if (opening := read_opening(query)) is None:
            return Close.BAD_OPENING
        if (endpoint := self._find(path)) is None:
            return Close.UNKNOWN_STATION
        if self.connections >= self.connections_max:
            self._warn("full", f"{self.connections} connections are open; raise --connections-max, or add a relay")
            return Close.FULL
        self.clients.waiting.pop(client, None)
        self.connections += 1
        try:
            return await forward(client, endpoint, opening, self.traffic)
        except Unreachable as error:
            self._warn("station_unreachable", f"{endpoint}: {error}", endpoint)
            return Close.UNREACHABLE
        finally:
            self.connections -= 1

    def _warn(self, event: str, text: str, subject: str = "") -> None:
        """Log a line, but only one per minute for each event and subject."""
        key, now = event + subject, time.monotonic()
        if key not in self._logged_at or now >= self._logged_at[key] + LOG_INTERVAL_S:
            self._logged_at[key] = now
            _log.warning("%s: %s", event, printable(text))


def is_allowed(headers: Headers, listed: Sequence[str]) -> bool:
    """Return whether a request passes the origins `listed`, which are in lower case. An empty list allows all.

    A browser sends its page's origin, React Native sends that of the URL that it connects to, and other clients
    send none.
    """
    hosts = [host.lower() for host in headers.get_all("Host")]
    origins = [origin.lower() for origin in headers.get_all("Origin")]
    return not listed or all(each in listed or (len(hosts) == 1 and _is_own(each, hosts[0])) for each in origins)


def _is_own(origin: str, host: str) -> bool:
    """Return whether `origin` is that of the requested URL, and no foreign page can have it.

    Another site can point its own name at the relay (DNS rebinding), and then its origin matches `Host` too. That
    fails for an HTTPS page, which needs the relay to show a certificate for that name, and for an origin without DNS.
    """
    scheme, _, authority = origin.partition("://")
    default_port = {"http": ":80", "https": ":443"}.get(scheme)
    if default_port is None or authority.removesuffix(default_port) != host.removesuffix(default_port):
        return False
    try:
        name = urlsplit(origin).hostname or ""
        return scheme == "https" or name == "localhost" or bool(ipaddress.ip_address(name))
    except ValueError:
        return False
