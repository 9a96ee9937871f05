"""Run the API as the main work of a process."""

from __future__ import annotations

import ipaddress
import logging
import signal
import socket
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any, Final, cast

import uvicorn

from roamcast.mss_station.backend.api.app import create_app
from roamcast.mss_station.backend.api.authentication import Keyring
from roamcast.mss_station.backend.api.connections import KEEP_ALIVE_S, Connection, RequestLimit
from roamcast.mss_station.errors import UsageError
from roamcast.mss_station.serving.listeners import listen, read_certificate
from roamcast.mss_station.serving.process_limits import shrink_tls_buffers
from roamcast.mss_station.serving.waiting import WAITING_MAX, Clients, TlsListener
from roamcast.mss_station.system.files import STATION_FILE
from roamcast.transport.identity.endpoints import host_of
from roamcast.transport.plain_text import printable
from roamcast.transport.sockets.file_limit import raise_file_limit
from roamcast.transport.version import package_version

FILES_WANTED: Final = 8_192
GRACE_S: Final = 10
"""The time that requests get to finish after SIGTERM."""

_log = logging.getLogger("roamcast.api")


def run(
    directory: Path,
    endpoint: str,
    token_file: Path,
    *,
    certificate: Path | None,
    key: Path | None,
    behind_proxy: bool,
    wait_s: float,
) -> None:
    """Serve at `endpoint` until SIGTERM or SIGINT. Raises UsageError, KeyFileError and CannotBind."""
    if certificate is not None:
        read_certificate(certificate, key)
    elif not behind_proxy and not _is_loopback(endpoint):
        raise UsageError(
            f"{endpoint.removeprefix('tcp://')} can be reached from other machines, so tokens need TLS: pass "
            "--certificate and --key, or --behind-proxy if a proxy provides TLS and nothing else can reach this port"
        )
    shrink_tls_buffers()
    clients = Clients(min(WAITING_MAX, raise_file_limit(FILES_WANTED) // 2))
    config = uvicorn.Config(
        RequestLimit(create_app(directory, Keyring(token_file), wait_s)),
        http=cast(Any, partial(Connection, clients)),
        loop="asyncio",  # uvloop would not call `TlsListener.accept`
        ssl_certfile=certificate,
        ssl_keyfile=key,
        lifespan="off",
        ws="none",
        log_config=None,
        log_level="error",
        access_log=False,  # a query may hold a token
        proxy_headers=False,
        server_header=False,
        timeout_keep_alive=KEEP_ALIVE_S,
        timeout_graceful_shutdown=GRACE_S,
    )
    server = uvicorn.Server(config)
    for number in (signal.SIGTERM, signal.SIGINT):  # uvicorn sends itself the signal again when it has stopped
        signal.signal(number, server.handle_exit)
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    with ExitStack() as stack:
        listeners = [stack.enter_context(each) for each in listen(endpoint, "--listen")]
        if certificate is not None:
            listeners = [stack.enter_context(TlsListener(clients, each)) for each in listeners]
        for listener in listeners:  # asyncio sets this only for sockets that name their protocol
            listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        url = endpoint.replace("tcp", "http" if certificate is None else "https", 1)
        _log.info("started: API %s at %s for %s", package_version(), url, printable(str(directory)))
        if not (directory / STATION_FILE).exists():
            _log.warning("no_station: the directory has no %s; requests get 503 until it has", STATION_FILE)
        server.run(listeners)
    _log.info("stopped")


def _is_loopback(endpoint: str) -> bool:
    host = host_of(endpoint)
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host.lower() == "localhost"
