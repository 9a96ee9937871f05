"""Forward one TCP connection under the conditions of its proxy. Everything here runs in the injector's thread."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import struct
import time

CHUNK_BYTES = 65_536
IN_FLIGHT_BYTES_MAX = 4 * 1024 * 1024
"""Per connection and direction, like a TCP window. Beyond it the injector stops reading."""

RETRY_S = 0.02
LOOKAHEAD_S = 0.1
"""How far ahead a connection reserves the line: enough to cover a late timer, while connections still take turns."""


class Line:
    """The timing of one direction of a link. This one has no delay and no limit; subclasses model real networks."""

    def piece_bytes(self, available: int) -> int:
        """Return how many bytes to schedule at once."""
        return available

    def schedule(self, size: int, ready: float) -> tuple[float, float]:
        """Reserve the line for `size` bytes available at `ready`. Return when they have left and when they arrive."""
        return ready, ready


class Direction:
    """The state that all connections of a proxy share in one direction."""

    def __init__(self) -> None:
        self.open = asyncio.Event()
        self.open.set()
        self.line = Line()
        self.connections_used = 0
        self.bytes_forwarded = 0


class Conditions:
    """The shape and the injected faults of a proxy."""

    def __init__(self) -> None:
        self.up = Direction()
        self.down = Direction()
        self.round_trip_s = 0.0
        self.extra_delay_s = 0.0
        self.connection_bytes_per_s = 0
        self.idle_limit_s: float | None = None
        self.target_due = 0.0
        """The time until which a connection waits for a target that is starting."""


class Connection:
    """One connection through a proxy."""

    def __init__(self, conditions: Conditions, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.conditions = conditions
        self._client = (reader, writer)
        self._writers = [writer]
        self._tasks: list[asyncio.Task[None]] = []
        self._last_traffic = time.monotonic()
        self._forgotten = False

    async def run(self, target: tuple[str, int]) -> None:
        """Connect to the target and forward both ways; when one side ends, so does the other."""
        self._tasks.append(asyncio.create_task(self._forward(target)))
        try:
            await asyncio.wait(self._tasks)
        finally:
            for task in self._tasks:
                task.cancel()
            await asyncio.gather(*self._tasks, return_exceptions=True)

    def reset(self) -> None:
        """End both sides at once: a reset, not a FIN."""
        for task in self._tasks:
            task.cancel()
        for writer in self._writers:
            raw = writer.get_extra_info("socket")
            if raw is not None and raw.fileno() >= 0:
                raw.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            writer.transport.abort()

    def expire_if_idle(self) -> None:
        """Forget the connection permanently if it has been idle for longer than the proxy allows."""
        limit = self.conditions.idle_limit_s
        if limit is not None and time.monotonic() - self._last_traffic > limit:
            self._forgotten = True

    def passes_nat(self) -> bool:
        """Record a packet, and return whether the connection is still known."""
        self.expire_if_idle()
        self._last_traffic = time.monotonic()
        return not self._forgotten

    async def _connect(self, target: tuple[str, int]) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        while True:
            try:
                return await asyncio.open_connection(*target, limit=CHUNK_BYTES)
            except ConnectionRefusedError:
                if time.monotonic() >= self.conditions.target_due:
                    raise
            await asyncio.sleep(RETRY_S)

    async def _forward(self, target: tuple[str, int]) -> None:
        # TCP handshake: the client can send after one round trip, the target half a round trip later.
        round_trip_s = self.conditions.round_trip_s
        await asyncio.sleep(round_trip_s)
        try:
            reader, writer = await self._connect(target)
        except OSError:
            self.reset()
            return
        self._writers.append(writer)
        self._last_traffic = time.monotonic()
        up = _Pipe(self, self.conditions.up, self._client[0], writer)
        down = _Pipe(self, self.conditions.down, reader, self._client[1])
        self._tasks.append(asyncio.create_task(up.read(after_s=0)))
        self._tasks.append(asyncio.create_task(down.read(after_s=round_trip_s / 2)))
        writing = [asyncio.create_task(pipe.write()) for pipe in (up, down)]
        self._tasks.extend(writing)
        await asyncio.wait(writing, return_when=asyncio.FIRST_COMPLETED)
        if not self.passes_nat():
            await asyncio.wait(writing)  # the FIN is dropped too, so the other side has to close by itself
        for each in self._writers:
            each.close()


class _Pipe:
    """One direction of a connection: `read` gives each packet an arrival time, and `write` delivers it then."""

    def __init__(
        self, connection: Connection, direction: Direction, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        self._connection = connection
        self._conditions = connection.conditions
        self._direction = direction
        self._reader = reader
        self._writer = writer
        self._in_flight: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue()
        self._in_flight_bytes = 0
        self._is_used = False
        self._delivered = asyncio.Event()

    async def read(self, after_s: float) -> None:
        """Schedule what the sender writes. An empty packet marks the end, behind everything that is in flight."""
        await asyncio.sleep(after_s)
        while chunk := await self._next_chunk():
            ready = time.monotonic()
            while chunk and self._reader.exception() is None:  # a reset discards what was not yet transmitted
                size = self._direction.line.piece_bytes(len(chunk))
                departure = self._transmit(chunk[:size], ready)
                chunk = chunk[size:]
                await _sleep_until(departure - LOOKAHEAD_S)
        self._transmit(b"", time.monotonic())

    async def write(self) -> None:
        """Deliver packets in order until the end mark."""
        while True:
            arrival, packet = await self._in_flight.get()
            await _sleep_until(arrival)
            await self._direction.open.wait()
            if not packet:
                return
            if self._connection.passes_nat() and not self._writer.is_closing():
                self._direction.connections_used += not self._is_used
                self._is_used = True
                self._direction.bytes_forwarded += len(packet)
                self._writer.write(packet)
                with contextlib.suppress(OSError):  # the opposite pipe reads the same error and ends the connection
                    await self._writer.drain()
            self._in_flight_bytes -= len(packet)
            self._delivered.set()
            if rate := self._conditions.connection_bytes_per_s:
                await asyncio.sleep(len(packet) / rate)

    async def _next_chunk(self) -> bytes:
        while self._in_flight_bytes >= IN_FLIGHT_BYTES_MAX:
            self._delivered.clear()
            await self._delivered.wait()
        await self._direction.open.wait()
        try:
            return await self._reader.read(CHUNK_BYTES)
        except OSError:
            return b""

    def _transmit(self, packet: bytes, ready: float) -> float:
        departure, arrival = self._direction.line.schedule(len(packet), ready)
        self._in_flight.put_nowait((arrival + self._conditions.extra_delay_s, packet))
        self._in_flight_bytes += len(packet)
        return departure


async def _sleep_until(moment: float) -> None:
    if (remaining := moment - time.monotonic()) > 0:
        await asyncio.sleep(remaining)
