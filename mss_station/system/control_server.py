"""The station's end of the control socket, which `control` describes.

The server never blocks. It reads a client's next request only after answering the previous one and sending most of its
output, which bounds the memory per client. It disconnects idle clients.
"""

from __future__ import annotations

import json
import os
import socket
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

import zmq

from roamcast.mss_station.system.control import (
    ANSWER_BYTES_MAX,
    CLIENTS_MAX,
    REQUEST_BYTES_MAX,
    SOCKET_NAME,
    ControlError,
    Json,
    socket_address,
)
from roamcast.mss_station.system.loop import EventLoop

PENDING_BYTES_MAX: Final = 1 << 20
"""A client's next request is handled only while its unsent output is at most this size."""
BACKLOG: Final = 128
IDLE_S: Final = 30.0
"""A client that sends no request, or does not read its answer, for this long is disconnected."""


class Client:
    """The server's state of one control connection."""

    def __init__(self, connection: socket.socket, clock: Callable[[], float]) -> None:
        self.connection = connection
        self._clock = clock
        self.received = b""
        self.pending = b""
        """Output that the socket has not accepted yet."""
        self.awaits_answer = False
        """Whether a request is being handled."""
        self.active_at = clock()
        """The time of the last request, answer or successful send."""
        self._on_close: Callable[[], None] | None = None

    def answer(self, answer: Json) -> None:
        """Queue the answer to the current request. It is sent before the next poll."""
        self.answer_encoded(json.dumps(answer))

    def answer_encoded(self, line: str) -> None:
        """Queue an answer that is already encoded as one line of JSON."""
        self.pending += line.encode() + b"\n"
        self.awaits_answer = False
        self.active_at = self._clock()

    def begin_session(self, on_close: Callable[[], None]) -> None:
        """Let the client stay silent between requests without a timeout. Call `on_close` when it disconnects."""
        self._on_close = on_close

    def close(self) -> None:
        """Close the connection and end its session, if any."""
        self.connection.close()
        if self._on_close is not None:
            self._on_close()

    @property
    def has_request(self) -> bool:
        """Whether a complete request has been received."""
        return b"\n" in self.received

    @property
    def may_time_out(self) -> bool:
        """Whether the server is waiting for the client to read an answer or, outside a session, to send a request."""
        return bool(self.pending) or not (self.awaits_answer or self._on_close is not None)


class ControlServer:
    """The station's end of the control socket. The caller holds the directory lock, so an existing socket is stale.

    Args:
        handle: Called with each request. It must call `Client.answer`, at once or later.
        clock: The monotonic clock, in seconds.

    Raises:
        ControlError: The socket cannot be created.
    """

    def __init__(
        self,
        directory: Path,
        loop: EventLoop,
        handle: Callable[[Client, Json], None],
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._path = directory / SOCKET_NAME
        self._loop = loop
        self._handle = handle
        self._clock = clock
        self._clients: dict[int, Client] = {}
        self._listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        try:
            self._path.unlink(missing_ok=True)
            with socket_address(directory) as address:
                mask = os.umask(0o177)
                try:
                    self._listener.bind(address)
                finally:
                    os.umask(mask)
        except OSError as error:
            self._listener.close()
            raise ControlError(f"{self._path}: cannot create the control socket ({error.strerror})") from error
        self._listener.listen(BACKLOG)
        self._listener.setblocking(False)
        loop.add_reader(self._listener.fileno(), self._accept, last=True)  # after the clients that have disconnected
        loop.before_poll(self._flush)

    def _accept(self) -> None:
        try:
            connection, _ = self._listener.accept()
        except OSError:  # the client is gone, or no descriptor is free; the command then times out
            return
        connection.setblocking(False)
        if len(self._clients) >= CLIENTS_MAX:
            text = f"{CLIENTS_MAX} commands are connected to this station, which is the limit; stop some of them"
            with connection, suppress(OSError):
                connection.send(json.dumps({"ok": False, "crowded": True, "error": text}).encode() + b"\n")
            return
        client = self._clients[connection.fileno()] = Client(connection, self._clock)
        self._watch(client, zmq.POLLIN)
        self._serve(client, zmq.POLLIN)  # with a slow disk, the next poll may be many seconds away

    def _watch(self, client: Client, events: int) -> None:
        self._loop.watch(client.connection.fileno(), events, partial(self._serve, client))

    def _serve(self, client: Client, events: int) -> None:
        if not self._read(client, events):
            self._disconnect(client)
            return
        if client.has_request and not client.awaits_answer and len(client.pending) <= PENDING_BYTES_MAX:
            self._handle_next(client)
        self._write(client)

    def _flush(self) -> None:
        """Send queued answers, and disconnect the clients that have timed out."""
        if not self._clients:
            return
        for client in [client for client in self._clients.values() if client.pending]:
            self._write(client)
        cutoff = self._clock() - IDLE_S
        for client in [each for each in self._clients.values() if each.active_at < cutoff and each.may_time_out]:
            self._disconnect(client)

    def _read(self, client: Client, events: int) -> bool:
        """Receive input if the client has nothing outstanding. Return False if it is gone or its line is too long."""
        if client.pending or client.has_request:
            return events != zmq.POLLERR
        try:
            data = client.connection.recv(REQUEST_BYTES_MAX - len(client.received))
        except BlockingIOError:
            return True
        except OSError:
            return False
        client.received += data
        return bool(data) and (client.has_request or len(client.received) < REQUEST_BYTES_MAX)

    def _handle_next(self, client: Client) -> None:
        line, _, client.received = client.received.partition(b"\n")
        client.awaits_answer = True
        client.active_at = self._clock()
        try:
            request = json.loads(line)
        except ValueError, RecursionError:
            request = None
        if isinstance(request, dict):
            self._handle(client, request)
        else:
            client.answer({"ok": False, "error": "one JSON object per line is expected"})

    def _write(self, client: Client) -> None:
        """Send as much as the socket accepts, then poll for the next step: more output, a request, or a disconnect."""
        if client.pending:
            try:
                sent = client.connection.send(client.pending)
            except BlockingIOError:
                sent = 0
            except OSError:
                self._disconnect(client)
                return
            if sent:
                client.pending = client.pending[sent:]
                client.active_at = self._clock()
            if len(client.pending) > ANSWER_BYTES_MAX:
                self._disconnect(client)
                return
        if client.pending or (client.has_request and not client.awaits_answer):
            self._watch(client, zmq.POLLOUT)
        else:
            self._watch(client, zmq.POLLERR if client.has_request else zmq.POLLIN)

    def _disconnect(self, client: Client) -> None:
        descriptor = client.connection.fileno()
        if self._clients.pop(descriptor, None) is not None:
            self._loop.remove(descriptor)
            client.close()

    def close(self) -> None:
        """Send the queued answers, disconnect all clients and remove the socket."""
        self._flush()
        for client in list(self._clients.values()):
            self._disconnect(client)
        self._loop.remove(self._listener.fileno())
        self._listener.close()
        self._path.unlink(missing_ok=True)
