"""A client's WebSocket at the relay, with the bounds that the `websockets` library does not set itself.

The library bounds the size of a message. It keeps any number of empty fragments, answers pings without waiting for the
client to read, accepts a request of a megabyte, and knows a connection only from the end of its request.
"""

from __future__ import annotations

import asyncio
from typing import Any, Final

from websockets.asyncio.server import ServerConnection
from websockets.frames import DATA_OPCODES, Frame
from websockets.protocol import Event

from roamcast.mss_station.serving.waiting import Clients

REQUEST_BYTES_MAX: Final = 32 << 10
"""As much as nginx accepts. A browser adds the site's cookies."""
FRAGMENTS_MAX: Final = 64
UNSENT_BYTES_MAX: Final = 64 << 10
"""More than forwarding ever queues, so that only the answers to a flood of pings reach it."""
STALL_S: Final = 300.0
"""The time for which a client may read nothing. Draining the kernel's buffer at 300 bytes/s takes half of it."""
SLICE_BYTES: Final = 4 << 10
"""The bounds are checked after so many bytes."""


class Client(ServerConnection):
    """One connection. The arguments after `clients` are those of `ServerConnection`."""

    def __init__(self, clients: Clients, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self.outcome: str | None = None
        """The reason for its end, for the metrics. The first one that is known counts."""
        self.is_handled = False
        """Whether its request was accepted. The handler then counts its end."""
        self._clients = clients
        self._request_bytes = 0
        self._fragments = 0
        self._stall: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Enter the list of waiting connections."""
        super().connection_made(transport)
        if hasattr(transport, "set_read_buffer_limits"):  # TLS would read 256 KiB ahead, and never free that buffer
            transport.set_read_buffer_limits(SLICE_BYTES)
        elif hasattr(transport, "max_size"):  # all of a read is parsed, and tiny messages then take 20 times their size
            transport.max_size = SLICE_BYTES
        self._clients.enter(self, transport.get_extra_info("socket").fileno())

    def connection_lost(self, exc: Exception | None) -> None:
        """Count the end of a connection that never became a WebSocket."""
        super().connection_lost(exc)
        self._clients.waiting.pop(self, None)
        self._end_stall()
        if not self.is_handled and self.outcome != "health":
            self._clients.ended[self.outcome or "bad_request"] += 1

    def drop(self, outcome: str) -> None:
        """End the connection at once, without a close code."""
        self.outcome = self.outcome or outcome
        self._clients.waiting.pop(self, None)
        self.transport.abort()

    def data_received(self, data: bytes) -> None:
        """Parse `data`, unless the client exceeds a bound."""
        for start in range(0, len(data), SLICE_BYTES):
            if self.transport.is_closing():
                return
            super().data_received(piece := data[start : start + SLICE_BYTES])
            if not self.is_handled:
                self._request_bytes += len(piece)
            if self._request_bytes > REQUEST_BYTES_MAX:
                self.drop("bad_request")
            elif self._fragments > FRAGMENTS_MAX or self.transport.get_write_buffer_size() > UNSENT_BYTES_MAX:
                self.drop("flood")

    def process_event(self, event: Event) -> None:
        """Count the fragments of the current message."""
        if isinstance(event, Frame) and event.opcode in DATA_OPCODES:
            self._fragments = 0 if event.fin else self._fragments + 1
        super().process_event(event)

    def pause_writing(self) -> None:
        """Start to time a client that does not read. The relay would not notice that its station has given up."""
        super().pause_writing()
        self._stall = self.loop.call_later(STALL_S, self.drop, "too_slow")

    def resume_writing(self) -> None:
        """Stop timing the client."""
        super().resume_writing()
        self._end_stall()

    def _end_stall(self) -> None:
        if self._stall is not None:
            self._stall.cancel()
            self._stall = None
