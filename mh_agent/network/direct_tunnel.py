"""Carry one connection of libzmq over plain TCP, which shortens its handshake by two round trips."""

from __future__ import annotations

import asyncio
import os
import socket
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress

from roamcast.mh_agent.network.tunnel import Tunnel
from roamcast.transport import web_link
from roamcast.transport.forks import CloseOnFork
from roamcast.transport.sockets.monitor import UNREACHABLE


class DirectTunnel(Tunnel):
    """A tunnel to a station. It ends by itself if the station turns out to be near.

    Args:
        remote: A non-blocking socket that has begun to connect. The tunnel closes it, unless this raises.
        near_s: A station is near if it answers the opening within this time.
        on_change: As for `Tunnel`.
    """

    def __init__(self, remote: socket.socket, near_s: float, on_change: Callable[[], None]) -> None:
        self.is_needless = False
        """Whether the station is near. It is set before libzmq sees the end."""
        self._remote = remote
        self._near_s = near_s
        super().__init__(on_change)

    def _run(self) -> None:
        with self._remote, ExitStack() as ending:
            ending.callback(CloseOnFork(self._remote.fileno()).cancel)
            super()._run()

    async def _forward(self, local: socket.socket, opening: bytes, ending: ExitStack) -> None:
        remote = self._remote
        await self._ready(remote, to_write=True)
        if code := remote.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            raise OSError(code, os.strerror(code))
        self._note_accepted()
        asked_at = time.monotonic()
        await self._loop.sock_sendall(remote, opening)
        await self._read(remote, len(web_link.GREETING))
        if time.monotonic() - asked_at < self._near_s:
            self.is_needless = True
            return
        up = asyncio.create_task(self._copy(local, remote))
        down = asyncio.create_task(self._copy(remote, local))
        try:
            await asyncio.wait([up, down], return_when=asyncio.FIRST_COMPLETED)
        finally:
            up.cancel()
            down.cancel()
            await asyncio.wait([up, down])

    async def _copy(self, source: socket.socket, sink: socket.socket) -> None:
        """Return at the end of `source`. If `sink` has ended, the other direction still has its last bytes to copy."""
        with suppress(OSError):
            while data := await self._loop.sock_recv(source, web_link.KERNEL_BUFFER_BYTES):
                with suppress(OSError):
                    await self._loop.sock_sendall(sink, data)

    def _explain(self, error: Exception) -> str | None:
        return None if self.is_accepted else UNREACHABLE
