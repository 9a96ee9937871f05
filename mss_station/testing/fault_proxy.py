"""TCP proxies that inject faults into links.

`FaultInjector` is a thread with an event loop; each `Proxy` is one listening port in front of one target. Give every
pair of processes its own proxy to control each link separately:

    injector = FaultInjector()
    proxy = injector.proxy("tcp://127.0.0.1:7001") # clients connect to proxy.endpoint
    proxy.shape(shape)                             # delay and rates, until `shape(None)`
    proxy.cut()                                    # reset all open connections
    proxy.blackhole()                              # forward nothing, and send no FIN or RST
    proxy.slow(delay_s=0.05, bytes_per_s=20_000)
    proxy.refuse()                                 # refuse new connections
    proxy.drop_idle(45)                            # act as a NAT that silently forgets idle connections
    proxy.heal()                                   # end the faults; held data is delivered, as TCP would do

All methods may be called from any thread and return when they have taken effect.
"""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import Callable, Coroutine
from queue import SimpleQueue
from typing import Any, Protocol

from roamcast.mss_station.system.ports import ReservedPort
from roamcast.mss_station.testing.forwarding import CHUNK_BYTES, Conditions, Connection, Line

START_S = 5.0
"""The time for which connections wait for a target that is starting."""


class Shape(Protocol):
    """The timing of a network."""

    @property
    def round_trip_s(self) -> float:
        """The duration of a TCP handshake."""

    def lines(self, now: float, seed: int) -> tuple[Line, Line]:
        """Return new lines to and from the target."""


def _run_loop(report: Callable[[asyncio.AbstractEventLoop | Exception], None]) -> None:
    """Create an event loop and run it. In the main thread, Ctrl-C could leave a loop that cannot be closed."""
    try:
        loop = asyncio.new_event_loop()
    except Exception as error:
        report(error)
    else:
        report(loop)
        loop.run_forever()


class FaultInjector:
    """The thread that runs the proxies; a context manager. Closing it resets every connection."""

    def __init__(self) -> None:
        made: SimpleQueue[asyncio.AbstractEventLoop | Exception] = SimpleQueue()
        self._thread = threading.Thread(target=_run_loop, args=(made.put,), name="injector", daemon=True)
        self._thread.start()
        if isinstance(loop := made.get(), Exception):  # unlike a Future, this queue keeps no lock after Ctrl-C
            raise loop
        self._loop = loop
        self.proxies: list[Proxy] = []

    def proxy(self, target: str, host: str = "127.0.0.1") -> Proxy:
        """Open a proxy on a free port of `host` for `target`, ``tcp://host:port`` or ``tcp://[ipv6]:port``."""
        target_host, _, port = target.removeprefix("tcp://").rpartition(":")
        proxy = Proxy(self, target_host.strip("[]"), int(port), listen_host=host.strip("[]"))
        self.call(proxy.update_port())
        self.proxies.append(proxy)
        return proxy

    def call(self, work: Coroutine[Any, Any, None]) -> None:
        """Run `work` in the injector's thread and wait for it."""
        asyncio.run_coroutine_threadsafe(work, self._loop).result(60)

    def close(self) -> None:
        """Reset all connections, close all ports, end the thread."""
        if self._loop.is_closed():
            return
        self.call(self._shut())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    async def _shut(self) -> None:
        for proxy in self.proxies:
            await proxy.shut()
        rest = [task for task in asyncio.all_tasks() if task is not asyncio.current_task()]
        if rest:
            await asyncio.wait(rest, timeout=5)

    def __enter__(self) -> FaultInjector:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Proxy:
    """One port in front of one target. `accepted` counts connections, and `cuts` those that `cut` has reset."""

    def __init__(self, injector: FaultInjector, host: str, port: int, listen_host: str = "127.0.0.1") -> None:
        self._injector = injector
        self.target = (host, port)
        self._server: asyncio.Server | None = None
        self._port = ReservedPort()
        self._host = listen_host
        self._links: dict[Connection, None] = {}
        self._conditions = Conditions()
        self._refuses = False
        self._target_runs = True
        self.accepted = 0
        self.cuts = 0

    @property
    def endpoint(self) -> str:
        """The endpoint that clients connect to."""
        host = f"[{self._host}]" if ":" in self._host else self._host
        return f"tcp://{host}:{self._port.number}"

    @property
    def is_open(self) -> bool:
        """Whether neither `refuse` nor `blackhole` is in force."""
        return not self._refuses and self._conditions.up.open.is_set() and self._conditions.down.open.is_set()

    @property
    def connections(self) -> int:
        """The number of open connections, including black-holed ones."""
        return len(self._links)

    @property
    def answered(self) -> int:
        """The number of connections on which the target's bytes have reached the client."""
        return self._conditions.down.connections_used

    @property
    def bytes_up(self) -> int:
        """Bytes delivered to the target so far, over all connections."""
        return self._conditions.up.bytes_forwarded

    @property
    def bytes_down(self) -> int:
        """Bytes delivered to clients so far, over all connections."""
        return self._conditions.down.bytes_forwarded

    def shape(self, shape: Shape | None, seed: int = 0) -> None:
        """Impose `shape` on present and new connections, which share its rates. `None` removes the shape.

        `seed` determines the jitter. The stall cycle starts now. A new connection carries nothing for one round trip,
        as during a TCP handshake, although the client's `connect` returns at once.
        """
        self._injector.call(self._shape(shape, seed))

    def drop_idle(self, seconds: float | None) -> None:
        """Forget connections that carry no data for `seconds`, as a NAT does. `None` turns this off.

        A forgotten connection never forwards again, and neither side gets a FIN or a reset. TCP keepalive probes do
        not count as data.
        """
        self._injector.call(self._drop_idle(seconds))

    def cut(self) -> int:
        """Reset both sides of all open connections, and return their number. New connections are accepted."""
        before = self.cuts
        self._injector.call(self._run_in_loop(self._reset))
        return self.cuts - before

    def blackhole(self, up: bool = True, down: bool = True) -> None:
        """Silently stop forwarding in these directions, on open and new connections."""
        self._injector.call(self._run_in_loop(lambda: self._set_open(not up, not down)))

    def slow(self, delay_s: float = 0.0, bytes_per_s: int = 0) -> None:
        """Delay all data by `delay_s` and limit each connection to `bytes_per_s` (0: no limit), in each direction."""
        self._conditions.extra_delay_s = delay_s
        self._conditions.connection_bytes_per_s = bytes_per_s

    def refuse(self) -> None:
        """Close the port, so that new connections are refused. Open connections stay."""
        self._refuses = True
        self._injector.call(self.update_port())

    def follow_target(self, runs: bool) -> None:
        """Refuse connections while the target is down, as its own port does, and hold them while it starts.

        Otherwise the proxy accepts a connection and resets it, which a client takes for a failed handshake.
        """
        self._target_runs = runs
        self._conditions.target_due = time.monotonic() + START_S if runs else 0.0
        self._injector.call(self.update_port())

    def heal(self) -> None:
        """Undo `blackhole`, `slow`, `drop_idle` and `refuse`. The shape stays."""
        self.drop_idle(None)
        self.slow()
        self._injector.call(self._run_in_loop(lambda: self._set_open(True, True)))
        self._refuses = False
        self._injector.call(self.update_port())

    async def update_port(self) -> None:
        """Open or close the port, as `refuse` and `follow_target` require. In the injector's thread only."""
        if self._refuses or not self._target_runs:
            await self._shut_port()
        elif self._server is None:
            self._server = await asyncio.start_server(self._serve, self._host, self._port.number, limit=CHUNK_BYTES)

    async def shut(self) -> None:
        """Close the port and reset everything. In the injector's thread only."""
        await self._shut_port()
        self._reset()
        self._port.close()

    async def _shut_port(self) -> None:
        if self._server is not None:
            self._server.close()
            self._server = None

    async def _shape(self, shape: Shape | None, seed: int) -> None:
        conditions = self._conditions
        conditions.round_trip_s = 0.0 if shape is None else shape.round_trip_s
        lines = (Line(), Line()) if shape is None else shape.lines(time.monotonic(), seed)
        conditions.up.line, conditions.down.line = lines

    async def _drop_idle(self, seconds: float | None) -> None:
        for link in self._links:
            link.expire_if_idle()
        self._conditions.idle_limit_s = seconds

    async def _run_in_loop(self, work: Callable[[], None]) -> None:
        work()

    def _set_open(self, up: bool, down: bool) -> None:
        for event, opened in ((self._conditions.up.open, up), (self._conditions.down.open, down)):
            event.set() if opened else event.clear()

    def _reset(self) -> None:
        for link in list(self._links):
            link.reset()
            self.cuts += 1

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if self._refuses:  # accepted just before the port was closed
            writer.transport.abort()
            return
        self.accepted += 1
        link = Connection(self._conditions, reader, writer)
        self._links[link] = None
        try:
            await link.run(self.target)
        finally:
            del self._links[link]
