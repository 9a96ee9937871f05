"""A client process with nats-py: JetStream, or core NATS for live messages.

Senders use `publish_async`. Receivers are durable push consumers with a callback, which costs nats-py less than `fetch`
or `next_msg`. They acknowledge cumulatively, once per batch.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from itertools import pairwise
from pathlib import Path

from nats.aio.client import Client as Nats
from nats.aio.msg import Msg

from benchmarks.peers.load import TIMEOUT_S, TOPIC, Load, Setup, main, schedule
from benchmarks.peers.streams import delivery_subject
from benchmarks.servers.nats_api import connect
from tests.support.loopback import tls_context


class Connection:
    """One nats-py client."""

    def __init__(self, setup: Setup) -> None:
        self._setup = setup
        self._name = setup.name
        self._nats = Nats()
        self._last = b""
        self._complete = asyncio.Event()
        self._react: Callable[[bytes], Awaitable[object]] | None = None
        self._received: list[bytes] = []
        self._unacknowledged: Msg | None = None

    async def connect(self) -> None:
        setup = self._setup
        self._nats = await connect(int(setup.server), tls_context(Path(setup.workdir)))
        self._jetstream = self._nats.jetstream(publish_async_max_pending=setup.window)
        live_subject = TOPIC if setup.subscribes else self._name
        await self._nats.subscribe(live_subject if setup.live else delivery_subject(self._name), cb=self._on_message)
        await self._nats.flush()

    async def disconnect(self) -> None:
        await self._nats.close()

    async def publish(self, to: str, body: bytes) -> None:
        if self._setup.live:
            await self._nats.publish(to, body)
        else:
            await self._jetstream.publish_async(to, body)

    async def settle(self) -> None:
        """Wait until the server has confirmed all messages, and has read all acknowledgements."""
        await asyncio.wait_for(self._jetstream.publish_async_completed(), TIMEOUT_S)
        await self._nats.flush()

    async def _on_message(self, message: Msg) -> None:
        self._received.append(body := message.data)
        if self._react is not None:
            await self._react(body)
        self._unacknowledged = message
        if len(self._received) % self._setup.batch == 0:
            await self._acknowledge()
        if body == self._last:
            self._complete.set()

    async def _acknowledge(self) -> None:
        message, self._unacknowledged = self._unacknowledged, None
        if message is not None and not self._setup.live:
            await message.ack()

    async def receive(self, last: bytes, react: Callable[[bytes], Awaitable[object]] | None) -> list[bytes]:
        """Return the bodies up to `last`, or up to a long silence. Each is passed to `react` as it arrives."""
        self._last = last
        self._react = react
        if last in self._received:  # a short backlog can arrive while connecting
            self._complete.set()
        count = -1
        while not self._complete.is_set() and count < len(self._received):
            count = len(self._received)
            with suppress(TimeoutError):
                await asyncio.wait_for(self._complete.wait(), self._setup.timeout_s)
        await self._acknowledge()
        await self.settle()
        self._complete.clear()
        received, self._received = self._received, []
        return received


class NatsLoad(Load):
    """A connection with an event loop, which runs only during a command."""

    def __init__(self, setup: Setup) -> None:
        self._runner = asyncio.Runner()
        self._connection = Connection(setup)
        self.resume()

    def send(self, to: str, bodies: Sequence[bytes]) -> None:
        async def run(connection: Connection) -> None:
            for body in bodies:
                await connection.publish(to, body)
            await connection.settle()

        self._runner.run(run(self._connection))

    def offer(self, to: str, bodies: Sequence[bytes], rate: float) -> None:
        async def run(connection: Connection) -> None:
            for wait_s, body in schedule(bodies, rate):
                if rate:
                    await asyncio.sleep(wait_s)
                await connection.publish(to, body)
            await connection.settle()

        self._runner.run(run(self._connection))

    def receive(self, last: bytes, reply_to: str | None) -> list[bytes]:
        react = partial(self._connection.publish, reply_to) if reply_to else None
        return self._runner.run(self._connection.receive(last, react))

    def ping(self, to: str, bodies: Sequence[bytes]) -> list[tuple[bytes, float]]:
        connection = self._connection
        waiting = iter(bodies)
        times = []

        async def send_next(_reply: bytes = b"") -> None:
            times.append(time.monotonic())
            if (body := next(waiting, None)) is not None:
                await connection.publish(to, body)

        async def run() -> list[bytes]:
            await send_next()
            return await connection.receive(bodies[-1], send_next)

        replies = self._runner.run(run())
        return [(reply, end - start) for reply, (start, end) in zip(replies, pairwise(times), strict=False)]

    def suspend(self) -> None:
        self._runner.run(self._connection.disconnect())

    def resume(self) -> None:
        self._runner.run(self._connection.connect())

    def close(self) -> None:
        self.suspend()
        self._runner.close()


if __name__ == "__main__":
    main(NatsLoad)
