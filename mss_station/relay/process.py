"""Run a relay: as the main work of a process, or in a thread beside a development station."""

from __future__ import annotations

import asyncio
import logging
import os
import signal
import ssl
import threading
from collections.abc import Iterator, Sequence
from concurrent.futures import Future
from contextlib import ExitStack, closing, contextmanager, suppress
from typing import Final

from roamcast.mss_station.monitoring.server import HttpServer
from roamcast.mss_station.monitoring.systemd import Notifier
from roamcast.mss_station.relay.exporter import Exporter
from roamcast.mss_station.relay.server import Find, RelayServer
from roamcast.mss_station.relay.stations import Stations
from roamcast.mss_station.serving.listeners import listen
from roamcast.mss_station.serving.process_limits import shrink_tls_buffers
from roamcast.mss_station.serving.waiting import WAITING_MAX
from roamcast.transport.sockets.file_limit import raise_file_limit
from roamcast.transport.version import package_version

REFRESH_S: Final = 2.0
FILES_SPARE: Final = 256
"""For the process's own files, and for connections in the few turns of the loop before they are counted."""

_log = logging.getLogger("roamcast.relay")


def limits_within(files: int, connections_max: int) -> tuple[int, int]:
    """Return the most forwarded and waiting connections that `files` descriptors allow. A forwarded one takes two."""
    waiting = max(1, min(WAITING_MAX, files // 4))
    return max(1, min(connections_max, (files - waiting - FILES_SPARE) // 2)), waiting


def run(
    stations: Stations,
    endpoint: str,
    *,
    connections_max: int,
    origins: Sequence[str],
    tls: ssl.SSLContext | None,
    http: str | None,
) -> None:
    """Serve at `endpoint` until SIGTERM or SIGINT, with metrics at `http`. See `RelayServer`. Raises CannotBind."""
    files = raise_file_limit(2 * connections_max + WAITING_MAX + FILES_SPARE)
    allowed, waiting_max = limits_within(files, connections_max)
    if allowed < connections_max:
        _log.warning("few_files: this process may open %d files, enough for %d connections", files, allowed)
    shrink_tls_buffers()
    server = RelayServer(stations.find, connections_max=allowed, waiting_max=waiting_max, origins=origins, tls=tls)
    notifier = Notifier(os.environ)

    async def follow_stations() -> None:
        stop = asyncio.Event()
        loop = asyncio.get_running_loop()
        for number in (signal.SIGTERM, signal.SIGINT):
            loop.add_signal_handler(number, stop.set)
        loop.add_signal_handler(signal.SIGHUP, _log.warning, "sighup_ignored: restart the relay to load a certificate")
        _log.info("started: relay %s at %s; stations: %s", package_version(), endpoint, stations.describe())
        refresh: asyncio.Future[None] | None = None
        while not stop.is_set():
            notifier.report(server.health()[1])
            with suppress(TimeoutError):
                await asyncio.wait_for(stop.wait(), REFRESH_S)
            if not stop.is_set() and (refresh is None or refresh.done()):
                refresh = loop.run_in_executor(None, stations.refresh)
        notifier.stopping()

    with ExitStack() as stack:
        listeners = [stack.enter_context(each) for each in listen(endpoint, "--listen")]
        if http is not None:
            stack.enter_context(closing(HttpServer(http, Exporter(server, stations).get, "--http")))
        asyncio.run(server.run(listeners, follow_stations))
    _log.info("stopped")


@contextmanager
def in_thread(find: Find, endpoint: str, option: str) -> Iterator[None]:
    """Serve at `endpoint` during the block. Raises CannotBind, which names `option` as the remedy."""
    listeners = listen(endpoint, option)
    stop: Future[None] = Future()
    work = RelayServer(find).run(listeners, lambda: asyncio.wrap_future(stop))
    thread = threading.Thread(target=asyncio.run, args=(work,), name="roamcast-relay", daemon=True)
    thread.start()
    try:
        yield
    finally:
        stop.set_result(None)
        thread.join()
