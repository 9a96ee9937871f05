"""The sockets of a scripted station: a real ROUTER with CURVE, behind a proxy that can drop or repeat its frames.

It runs in an event loop beside the test, and answers HELLO with WAIT and PING with PONG. So an agent keeps its
connection however slowly the test runs. The test sends all other frames.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, closing, suppress

import zmq.asyncio

from roamcast.middleware.model.host_frames import DataRun, DownFrame, Hello, Ping, Pong, TopicRun, UpFrame, Wait
from roamcast.middleware.model.runs import expand
from roamcast.transport.errors import DecodeError
from roamcast.transport.identity.credential import StationAddress
from roamcast.transport.identity.curve import generate
from roamcast.transport.wire.host import UP, encode_down

LOOPBACK = "127.0.0.1"
GREETING_BYTES = 64
LONG_FRAME = 2
MESSAGE = b"\x07MESSAGE"
CLOCK_AHEAD_US = 3_600_000_000


def station_clock() -> int:
    """Read the stations' clock. It is wrong by an hour, so that an agent cannot use the device's clock in its place."""
    return time.time_ns() // 1_000 + CLOCK_AHEAD_US


class Connection:
    """One connection of the agent, with the frames that it has brought. Runs are taken apart."""

    def __init__(self, station: Station, identity: bytes) -> None:
        self.station = station
        self.frames: list[UpFrame] = []
        self.is_silent = False
        """Whether pings stay unanswered."""
        self._identity = identity
        self._loop = asyncio.get_running_loop()
        self._position = 0
        self._nonce = 1  # that of CURVE's READY

    def send(self, frame: DownFrame, copies: int = 1) -> None:
        """Send a frame, of which the proxy forwards so many encrypted copies. Any thread may call this."""
        self._loop.call_soon_threadsafe(self._send, frame, copies)

    def advance(self, position: int) -> None:
        """Have later PONGs report this position as sent. Any thread may call this."""
        self._loop.call_soon_threadsafe(setattr, self, "_position", position)

    def receive(self, frame: UpFrame) -> None:
        if isinstance(frame, Hello):
            self._send(Wait("the test has not answered yet", 0, 0))
        elif isinstance(frame, Ping) and not self.is_silent:
            self._send(Pong(self._position, reading=station_clock(), end=self._position))
        self.frames += expand(frame) if isinstance(frame, DataRun | TopicRun) else [frame]

    def _send(self, frame: DownFrame, copies: int = 1) -> None:
        self._nonce += 1
        self.station.send(self._identity, encode_down(frame), self._nonce, copies)


class Station:
    """Calls `on_hello` for each attempt to attach, and `on_fault` for a frame that no station could read."""

    def __init__(
        self, slot: int, on_hello: Callable[[Connection, Hello], None], on_fault: Callable[[str], None]
    ) -> None:
        self.slot = slot
        self._on_hello, self._on_fault = on_hello, on_fault
        self._copies: dict[int, int] = {}

    @property
    def listed(self) -> tuple[str, int, str, bytes]:
        """Its element of the list in WELCOME and MOVE."""
        return self.address.id, self.slot, self.address.endpoint, self.address.key.encode()

    @asynccontextmanager
    async def serving(self, context: zmq.asyncio.Context) -> AsyncIterator[None]:
        keys = generate()
        with context.socket(zmq.ROUTER) as self._router:
            self._router.linger, self._router.curve_server = 0, True
            self._router.curve_secretkey = keys.secret.encode()
            self._port = self._router.bind_to_random_port(f"tcp://{LOOPBACK}")
            with closing(await asyncio.start_server(self._forward, LOOPBACK, 0)) as proxy:
                endpoint = f"tcp://{LOOPBACK}:{proxy.sockets[0].getsockname()[1]}"
                self.address = StationAddress(f"s{self.slot}", self.slot, endpoint, keys.public)
                reading = asyncio.create_task(self._read())
                yield
                reading.cancel()

    def send(self, identity: bytes, encoded: bytes, nonce: int, copies: int) -> None:
        if copies != 1:
            self._copies[nonce] = copies
        self._router.send_multipart([identity, encoded])

    async def _read(self) -> None:
        connections: dict[bytes, Connection] = {}
        while True:
            identity, *parts = await self._router.recv_multipart()
            try:
                (encoded,) = parts
                frame = UP.decode(encoded)
            except (DecodeError, ValueError) as error:
                self._on_fault(f"the frame {[part.hex() for part in parts]} cannot be decoded: {error}")
                continue
            connection = connections.setdefault(identity, Connection(self, identity))
            connection.receive(frame)
            if isinstance(frame, Hello):
                self._on_hello(connection, frame)

    async def _forward(self, from_agent: asyncio.StreamReader, to_agent: asyncio.StreamWriter) -> None:
        with suppress(OSError, asyncio.CancelledError), closing(to_agent):
            from_router, to_router = await asyncio.open_connection(LOOPBACK, self._port)
            with closing(to_router):
                await asyncio.gather(_copy(_chunks(from_agent), to_router), _copy(self._frames(from_router), to_agent))

    async def _frames(self, reader: asyncio.StreamReader) -> AsyncIterator[bytes]:
        """Yield the ROUTER's greeting as it comes, and then each ZMTP frame as often as the test wants it."""
        left = GREETING_BYTES
        while left and (data := await reader.read(left)):
            left -= len(data)
            yield data
        while flags := await reader.read(1):
            size = await reader.readexactly(8 if flags[0] & LONG_FRAME else 1)
            body = await reader.readexactly(int.from_bytes(size))
            nonce = int.from_bytes(body[len(MESSAGE) :][:8]) if body.startswith(MESSAGE) else 0
            yield (flags + size + body) * self._copies.pop(nonce, 1)


async def _chunks(reader: asyncio.StreamReader) -> AsyncIterator[bytes]:
    while data := await reader.read(1 << 16):
        yield data


async def _copy(chunks: AsyncIterator[bytes], writer: asyncio.StreamWriter) -> None:
    with suppress(OSError, EOFError), closing(writer):
        async for data in chunks:
            writer.write(data)
