"""A TCP relay that shapes links like real networks and injects faults into them.

`Relay` is a thread with an event loop; each `Proxy` is one listening port in front of one target. Give every pair of
processes its own gate to control each link separately:

    relay = Relay()
    gate = relay.gate("tcp://127.0.0.1:7001")     # peers connect to gate.endpoint
    gate.shape(PROFILES["3g"])                    # delay, rates, jitter and stalls; stays until `shape(None)`
    gate.cut()                                    # all present connections end at once with a reset
    gate.swallow()                                # a black hole: nothing is forwarded, no FIN, no RST
    gate.slow(delay_s=0.05, bytes_per_s=20_000)
    gate.refuse()                                 # new connections are refused
    gate.drop_idle(45)                            # a NAT that silently forgets idle connections
    gate.heal()                                   # the faults end; what a black hole held back goes on, as TCP would

All methods may be called from any thread and return when they have taken effect.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import random
import socket
import threading
import time
from collections import deque
from collections.abc import Callable, Coroutine
from typing import Any

from examples.demo.forwarding import CHUNK_BYTES, Conditions, Connection
from examples.support.link_profiles import PROFILES, LinkProfile
from examples.support.shaper import Shaper

__all__ = ["PROFILES", "Proxy", "LinkProfile", "Relay", "free_port"]

PORTS = range(20_000, 32_000)
"""Below those from which systems choose the ports of outgoing connections: one that is free now stays free."""

KEPT_MAX = 200

_kept: deque[int] = deque()
"""UDP sockets on the ports that were handed out last: whoever looks for a free one, in whatever process, sees them."""


def free_port() -> int:
    """A port of 127.0.0.1 that nobody listens on, and that nobody was given lately."""
    while True:
        port = random.choice(PORTS)
        with contextlib.suppress(OSError), socket.socket(type=socket.SOCK_DGRAM) as mark:
            mark.bind(("127.0.0.1", port))
            socket.create_server(("127.0.0.1", port)).close()
            _kept.append(mark.detach())
            if len(_kept) > KEPT_MAX:
                os.close(_kept.popleft())
            return port


class Relay:
    """The thread; a context manager. Closing it resets every connection."""

    def __init__(self) -> None:
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, name="relay", daemon=True)
        self._thread.start()
        self.proxies: list[Proxy] = []

    def proxy(self, target: str, host: str = "127.0.0.1") -> Proxy:
        """Open a gate on a free port of `host` in front of `target`, ``tcp://host:port`` or ``tcp://[ipv6]:port``."""
        target_host, _, port = target.removeprefix("tcp://").rpartition(":")
        proxy = Proxy(self, target_host.strip("[]"), int(port), listen_host=host.strip("[]"))
        self.call(proxy.listen())
        self.proxies.append(proxy)
        return proxy

    def call(self, work: Coroutine[Any, Any, None]) -> None:
        """Run `work` in the relay's thread and wait for it."""
        asyncio.run_coroutine_threadsafe(work, self._loop).result(10)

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

    def __enter__(self) -> Relay:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Proxy:
    """One port in front of one target. `accepted` and `cuts` count connections taken and connections reset by `cut`."""

    def __init__(self, relay: Relay, host: str, port: int, listen_host: str = "127.0.0.1") -> None:
        self._relay = relay
        self._target = (host, port)
        self._server: asyncio.Server | None = None
        self._port = free_port()
        self._host = listen_host
        self._links: dict[Connection, None] = {}
        self._conditions = Conditions()
        self.accepted = 0
        self.cuts = 0

    @property
    def endpoint(self) -> str:
        """Where the peers connect to."""
        host = f"[{self._host}]" if ":" in self._host else self._host
        return f"tcp://{host}:{self._port}"

    @property
    def connections(self) -> int:
        """Connections that are up now (in a black hole too)."""
        return len(self._links)

    @property
    def bytes_up(self) -> int:
        """Bytes delivered to the target so far, over all connections."""
        return self._conditions.up.bytes_forwarded

    @property
    def bytes_down(self) -> int:
        """Bytes delivered to clients so far, over all connections."""
        return self._conditions.down.bytes_forwarded

    def shape(self, profile: LinkProfile | None, seed: int = 0) -> None:
        """Impose `profile` on present and new connections, which share its rates. `None` removes the shape.

        `seed` determines the jitter. The stall cycle starts now. A new connection carries nothing for one round trip,
        as during a TCP handshake, although the client's `connect` returns at once.
        """
        self._relay.call(self._shape(profile or LinkProfile(), seed))

    def drop_idle(self, seconds: float | None) -> None:
        """Forget connections that carry no data for `seconds`, as a NAT does. `None` turns this off.

        A forgotten connection never forwards again, and neither side gets a FIN or a reset. TCP keepalive probes do
        not count as data.
        """
        self._relay.call(self._drop_idle(seconds))

    def cut(self) -> int:
        """Reset all present connections, both sides, without goodbye. Returns how many; new ones are taken."""
        before = self.cuts
        self._relay.call(self._soon(self._reset))
        return self.cuts - before

    def blackhole(self, up: bool = True, down: bool = True) -> None:
        """Forward nothing more in these directions, on present and new connections, and tell nobody."""
        self._relay.call(self._soon(lambda: self._let(not up, not down)))

    def slow(self, delay_s: float = 0.0, bytes_per_s: int = 0) -> None:
        """Hold back every chunk for `delay_s` each way; let through at most `bytes_per_s` each way (0: no limit)."""
        self._conditions.extra_delay_s = delay_s
        self._conditions.connection_bytes_per_s = bytes_per_s

    def refuse(self) -> None:
        """Close the port: new connections are refused; present ones stay."""
        self._relay.call(self._shut_port())

    def heal(self) -> None:
        """Undo `swallow`, `slow`, `drop_idle` and `refuse`. The shape stays."""
        self.drop_idle(None)
        self.slow()
        self._relay.call(self._soon(lambda: self._let(True, True)))
        self._relay.call(self.listen())

    async def listen(self) -> None:
        """Open the port, the same one as before if there was one. In the relay's thread only."""
        if self._server is None:
            self._server = await asyncio.start_server(self._serve, self._host, self._port, limit=CHUNK_BYTES)

    async def shut(self) -> None:
        """Close the port and reset everything. In the relay's thread only."""
        await self._shut_port()
        self._reset()

    async def _shut_port(self) -> None:
        if self._server is not None:
            self._server.close()
            self._server = None

    async def _shape(self, profile: LinkProfile, seed: int) -> None:
        now = time.monotonic()
        self._conditions.round_trip_s = profile.round_trip_s
        self._conditions.up.shaper = Shaper(profile, profile.up_bits_per_s, now, f"up {seed}")
        self._conditions.down.shaper = Shaper(profile, profile.down_bits_per_s, now, f"down {seed}")

    async def _drop_idle(self, seconds: float | None) -> None:
        for link in self._links:
            link.expire_if_idle()
        self._conditions.idle_limit_s = seconds

    async def _soon(self, work: Callable[[], None]) -> None:
        work()

    def _let(self, up: bool, down: bool) -> None:
        for event, opened in ((self._conditions.up.open, up), (self._conditions.down.open, down)):
            event.set() if opened else event.clear()

    def _reset(self) -> None:
        for link in list(self._links):
            link.reset()
            self.cuts += 1

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.accepted += 1
        link = Connection(self._conditions, reader, writer)
        self._links[link] = None
        try:
            await link.run(self._target)
        finally:
            del self._links[link]
