"""Carry one connection of libzmq, and greet it in the station's place.

libzmq sends its greeting in parts, and waits two round trips for the station's. Here it connects to a loopback port as
if that were the station, and gets the whole greeting at once. Its own greeting and CURVE's HELLO, the *opening*, can
then leave together. libzmq still performs CURVE itself, and the tunnel passes the encrypted bytes on.

A tunnel has one thread with an event loop, so that it can be stopped at any step. This module loads `asyncio`, and is
imported only when a tunnel is needed.
"""

from __future__ import annotations

import asyncio
import selectors
import socket
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import ExitStack
from typing import Any

from roamcast.transport import web_link
from roamcast.transport.forks import CloseOnFork


class _Loop(asyncio.SelectorEventLoop):
    """An event loop that shares no kernel state with a forked child, and that no name lookup can keep from ending."""

    def __init__(self) -> None:
        super().__init__(getattr(selectors, "PollSelector", selectors.SelectSelector)())

    async def getaddrinfo(self, host: Any, port: Any, **options: Any) -> Any:
        found: Future[Any] = Future()
        found.set_running_or_notify_cancel()

        def resolve() -> None:
            try:
                found.set_result(socket.getaddrinfo(host, port, **options))
            except (OSError, ValueError) as error:
                found.set_exception(OSError(f"name lookup failed for {host!r}: {error}"))

        threading.Thread(target=resolve, name="roamcast lookup", daemon=True).start()
        return await asyncio.wrap_future(found)


class Tunnel(ABC):
    """A tunnel that runs from its construction until either side ends it, or until `close`.

    Args:
        on_change: Called in the tunnel's thread when `is_accepted` changes.

    Raises:
        OSError, RuntimeError: The process has no descriptor or no thread to spare.
    """

    def __init__(self, on_change: Callable[[], None]) -> None:
        self.is_accepted = False
        """Whether the other end has accepted the connection."""
        self.failure: str | None = None
        """Why the tunnel has ended, if it knows more than libzmq. It is set before libzmq sees the end."""
        self._on_change = on_change
        self._stop: Future[float] = Future()
        self._stop.set_running_or_notify_cancel()
        with ExitStack() as undo:
            self._listener = undo.enter_context(socket.create_server(("127.0.0.1", 0), backlog=1))
            self._listener.setblocking(False)
            for option in (socket.SO_RCVBUF, socket.SO_SNDBUF):
                self._listener.setsockopt(socket.SOL_SOCKET, option, web_link.KERNEL_BUFFER_BYTES)
            self.endpoint = f"tcp://127.0.0.1:{self._listener.getsockname()[1]}"
            """The endpoint for libzmq, which accepts one connection."""
            self._loop = _Loop()
            undo.callback(self._loop.close)
            self.thread = threading.Thread(target=self._run, name="roamcast tunnel", daemon=True)
            self.thread.start()
            undo.pop_all()

    def close(self, linger_s: float = 0.0) -> None:
        """Make the thread end, after at most `linger_s` in which it forwards libzmq's last bytes. Does not wait."""
        if not self._stop.done():
            self._stop.set_result(linger_s)

    def _run(self) -> None:
        with self._listener, asyncio.Runner(loop_factory=lambda: self._loop) as runner:
            runner.run(self._work_until_closed())

    async def _work_until_closed(self) -> None:
        work, stop = asyncio.create_task(self._work()), asyncio.wrap_future(self._stop)
        either: list[asyncio.Future[Any]] = [work, stop]
        await asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED)
        if stop.done() and stop.result():
            await asyncio.wait([work], timeout=stop.result())
        stop.cancel()
        work.cancel()
        await asyncio.wait([work])

    async def _work(self) -> None:
        with ExitStack() as ending:
            try:
                await self._connect_and_forward(ending)
            except Exception as error:  # whatever the network, a proxy or the library raises fails only this attempt
                self.failure = self._explain(error)

    async def _connect_and_forward(self, ending: ExitStack) -> None:
        with self._listener:
            await self._ready(self._listener)  # a cancelled `sock_accept` could leave its socket to the collector
            local, _ = self._listener.accept()
        ending.enter_context(local)
        local.setblocking(False)
        ending.callback(CloseOnFork(local.fileno()).cancel)
        local.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        await self._loop.sock_sendall(local, web_link.GREETING)
        await self._forward(local, await self._read(local, web_link.OPENING_BYTES), ending)

    @abstractmethod
    async def _forward(self, local: socket.socket, opening: bytes, ending: ExitStack) -> None:
        """Send the opening, and then pass on all bytes but the station's greeting. `ending` closes what is opened."""

    @abstractmethod
    def _explain(self, error: Exception) -> str | None:
        """Return the `failure` for an error that has ended the tunnel."""

    def _note_accepted(self) -> None:
        self.is_accepted = True
        self._on_change()

    async def _ready(self, watched: socket.socket, *, to_write: bool = False) -> None:
        """Wait until a socket can be read, or written."""
        loop, is_ready = self._loop, asyncio.Event()
        add, remove = (loop.add_writer, loop.remove_writer) if to_write else (loop.add_reader, loop.remove_reader)
        add(watched, is_ready.set)
        try:
            await is_ready.wait()
        finally:
            remove(watched)

    async def _read(self, source: socket.socket, size: int) -> bytes:
        data = b""
        while len(data) < size:
            if not (more := await self._loop.sock_recv(source, size - len(data))):
                raise EOFError
            data += more
        return data
