"""Carry one connection of libzmq through a relay, in a WebSocket.

This module loads `websockets`, and is imported only when a relay is dialled.
"""

from __future__ import annotations

import asyncio
import functools
import logging
import socket
import ssl
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any, Final, cast
from urllib.parse import urlsplit

from websockets.asyncio.client import ClientConnection, connect
from websockets.exceptions import ConnectionClosed, InvalidProxy, InvalidProxyStatus, InvalidStatus
from websockets.protocol import State
from websockets.typing import Subprotocol

from roamcast.mh_agent.network.proxy_choice import choose_proxy
from roamcast.mh_agent.network.route_options import RouteOptions
from roamcast.mh_agent.network.tunnel import Tunnel
from roamcast.transport import web_link
from roamcast.transport.forks import CloseOnFork
from roamcast.transport.plain_text import printable
from roamcast.transport.url_secrets import redact_urls
from roamcast.transport.version import package_version
from roamcast.transport.web_link import Close

MESSAGE_BYTES: Final = 4_608
"""A little more than a fragment. A relay forwards only whole messages, so larger ones would hide a slow upload."""
NEXT_ADDRESS_S: Final = 0.25
NAME_MISMATCHES: Final = (62, 64)
"""OpenSSL's codes for a certificate of another host name or IP address."""
TEXT_CHARS_MAX: Final = 200
REASONS: Final[dict[int, str]] = {
    Close.STOPPING: "it is stopping",
    Close.BAD_OPENING: "it did not understand the request; a proxy in front of it must pass on the URL's query",
    Close.TOO_SLOW: "the handshake took too long",
    Close.FULL: "it has too many connections",
    Close.UNKNOWN_STATION: "it does not know this station",
    Close.UNREACHABLE: "it cannot reach this station",
    Close.WRONG_KEY: "authentication failed: wrong station key configured here, or the relay reaches another station",
}


class _Muted(logging.LoggerAdapter[logging.Logger]):
    """The library's logger. Its debug lines would show a proxy's password, and the agent reports each failure."""

    def isEnabledFor(self, level: int) -> bool:
        return False


class _Connection(ClientConnection):
    """Ignores its loss before it was made, as when TLS fails behind a proxy. The library would log a traceback."""

    def connection_lost(self, exc: Exception | None) -> None:
        if hasattr(self, "transport"):
            super().connection_lost(exc)


class RelayTunnel(Tunnel):
    """A tunnel through a relay.

    Args:
        relay: The relay's URL.
        station: The station's id.
        route_options: The options for the proxy and for TLS.
        on_change: As for `Tunnel`.
    """

    def __init__(self, relay: str, station: str, route_options: RouteOptions, on_change: Callable[[], None]) -> None:
        self._relay = relay
        self._station = station
        self._route_options = route_options
        self._is_at_proxy = False
        """Whether a proxy has yet to open the way to the relay."""
        super().__init__(on_change)

    async def _forward(self, local: socket.socket, opening: bytes, ending: ExitStack) -> None:
        web = await self._dial(opening)
        ending.callback(_abort, web)
        ending.callback(CloseOnFork(web.transport.get_extra_info("socket").fileno()).cancel)
        self._note_accepted()
        await self._loop.sock_sendall(local, (await web.recv(decode=False))[len(web_link.GREETING) :])
        head = await self._read(local, 9)
        await web.send(head + await self._read(local, min(int.from_bytes(head[1:]), web_link.UP_BYTES_MAX)))
        up = asyncio.create_task(self._upward(local, web))
        try:
            while True:
                data = await web.recv(decode=False)
                with suppress(OSError):  # libzmq has closed, and `_upward` still forwards its last bytes
                    await self._loop.sock_sendall(local, data)
        finally:
            up.cancel()
            await asyncio.wait([up])

    async def _upward(self, local: socket.socket, web: ClientConnection) -> None:
        with suppress(OSError, ConnectionClosed):
            while data := await self._loop.sock_recv(local, MESSAGE_BYTES):
                await web.send(data)
        await web.close()

    async def _dial(self, opening: bytes) -> ClientConnection:
        proxy = choose_proxy(self._relay, self._route_options.proxy)
        tls = self._route_options.tls
        self._is_at_proxy = proxy is not None
        if proxy is None or not proxy.lower().startswith("https:"):
            return await self._open(opening, proxy=proxy)
        try:  # the application's context may trust nothing but the relay
            return await self._open(opening, proxy=proxy, proxy_ssl=_default_tls())
        except ssl.SSLCertVerificationError:
            if tls is None or not self._is_at_proxy:
                raise
        return await self._open(opening, proxy=proxy, proxy_ssl=tls)

    def _new_connection(self, *arguments: Any, **options: Any) -> ClientConnection:
        self._is_at_proxy = False
        return _Connection(*arguments, **options)

    async def _open(self, opening: bytes, **proxy_options: Any) -> ClientConnection:
        return await connect(
            web_link.dial_url(self._relay, self._station, opening),
            ssl=(self._route_options.tls or _default_tls()) if urlsplit(self._relay).scheme == "wss" else None,
            **proxy_options,
            create_connection=cast(Any, self._new_connection),
            happy_eyeballs_delay=NEXT_ADDRESS_S,
            subprotocols=[Subprotocol(web_link.SUBPROTOCOL)],
            compression=None,
            user_agent_header=f"roamcast/{package_version()}",  # web firewalls refuse a request without one
            open_timeout=None,  # libzmq and the core time the handshake
            ping_interval=None,
            max_size=web_link.DOWN_BYTES_MAX,
            max_queue=4,
            write_limit=web_link.UP_BYTES_MAX,
            logger=_Muted(logging.getLogger("roamcast.mh_agent.agent")),
        )

    def _explain(self, error: Exception) -> str | None:
        if isinstance(error, EOFError):  # libzmq has ended the handshake, and knows why
            return None
        if isinstance(error, ConnectionClosed):
            return None if error.rcvd is None else REASONS.get(error.rcvd.code)
        if isinstance(error, InvalidProxyStatus):
            status = error.response.status_code
            remedy = "; check the login, which needs websockets 17.2 or newer if it is percent-encoded or not ASCII"
            return f"the HTTP proxy answered {status}{remedy if status == 407 else ''}"
        if isinstance(error, InvalidProxy):  # its text has the URL, whose password may be anywhere
            return "the HTTP proxy's URL is invalid"
        if isinstance(error, InvalidStatus):
            return f"HTTP status {error.response.status_code} instead of a WebSocket; check the URL and the web server"
        if isinstance(error, ssl.SSLCertVerificationError):
            remedy = "for a private authority, pass ssl= to the agent, or set SSL_CERT_FILE (not on Android)"
            if error.verify_code in NAME_MISMATCHES:
                remedy = "use a name of the certificate in the URL"
            whose = "the HTTP proxy's" if self._is_at_proxy else "its"
            return f"{whose} certificate is not trusted ({error.verify_message}); {remedy}"
        text = printable(redact_urls(str(error) or type(error).__name__))[:TEXT_CHARS_MAX]
        if self._is_at_proxy:
            return f"the proxy cannot be used: {text}"
        if isinstance(error, ConnectionResetError):
            return "the server has closed the connection; check that the URL's ws: or wss: suits it"
        return text


def _abort(web: ClientConnection) -> None:
    if web.state is not State.CLOSED:
        web.transport.abort()


@functools.cache
def _default_tls() -> ssl.SSLContext:
    """Return a context that trusts the system's authorities, or certifi's where Python finds none, as on phones."""
    context, paths = ssl.create_default_context(), ssl.get_default_verify_paths()
    has_folder = paths.capath and any(Path(paths.capath).glob("*"))  # a slim image may have an empty one
    if not (paths.cafile or has_folder or context.cert_store_stats()["x509_ca"]):
        with suppress(ImportError):
            import certifi

            context.load_verify_locations(certifi.where())
    return context
