"""The control socket DIR/control, through which commands reach a running station: one JSON object per line.

A request is {"command": NAME, ...}. An answer is {"ok": true, ...} or {"ok": false, "error": TEXT}. The socket's mode
is 0600, and whoever can open it has full control. The server never blocks. It reads a client's next request only after
answering the previous one and sending most of its output, which bounds the memory per client. It disconnects idle
clients.
"""

from __future__ import annotations

import json
import os
import socket
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any, Final

import zmq

from roamcast.middleware.errors import Error
from roamcast.mss_station.errors import UsageError
from roamcast.mss_station.system.loop import EventLoop

SOCKET_NAME: Final = "control"
REQUEST_BYTES_MAX: Final = 512 << 10
"""The longest request. It holds the largest station mail in base64."""
ANSWER_BYTES_MAX: Final = 64 << 20
PENDING_BYTES_MAX: Final = 1 << 20
"""A client's next request is handled only while its unsent output is at most this size."""
CLIENTS_MAX: Final = 16
BACKLOG: Final = 128
IDLE_S: Final = 30.0
"""A client that sends no request, or does not read its answer, for this long is disconnected."""
CONNECT_TIMEOUT_S: Final = 2.0
ANSWER_TIMEOUT_S: Final = 30.0
PATH_BYTES_MAX: Final = 100
"""The longest path used as a Unix socket address (the limit is 108 bytes on Linux and 104 elsewhere)."""

Json = dict[str, Any]


class ControlError(Error):
    """The control socket of a station cannot be created or used."""


class NotRunning(ControlError):
    """No station is running in the directory."""


class Unread(ControlError):
    """The station has closed the connection without reading the last request."""


class Crowded(Error):
    """The station has too many control connections and has not read the request."""


@contextmanager
def _address(directory: Path) -> Iterator[str]:
    """Yield the address of the control socket. A path that is too long is reached through /proc."""
    path = directory / SOCKET_NAME
    if len(os.fsencode(path)) <= PATH_BYTES_MAX:
        yield str(path)
        return
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        yield f"/proc/self/fd/{descriptor}/{SOCKET_NAME}"
    finally:
        os.close(descriptor)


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
            with _address(directory) as address:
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
        loop.add_reader(self._listener.fileno(), self._accept)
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
        except (ValueError, RecursionError):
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


class Conversation:
    """A client connection to the station that runs in `directory`, for a sequence of requests.

    Raises:
        NotRunning: No station is running there.
        Crowded: Too many commands are waiting to connect.
        ControlError: The socket cannot be opened, for example for lack of permission.
    """

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._received = b""
        self._is_unsent = False
        self._connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        try:
            self._connect()
        except BaseException:
            self._connection.close()
            raise

    def _connect(self) -> None:
        directory = self._directory
        self._connection.settimeout(CONNECT_TIMEOUT_S)
        try:
            with _address(directory) as address:
                self._connection.connect(address)
        except (FileNotFoundError, ConnectionRefusedError):
            raise NotRunning(f"no station runs on {directory}") from None
        except BlockingIOError:
            raise Crowded(f"too many commands wait for the station on {directory}; stop some, or try again") from None
        except OSError as error:
            raise ControlError(f"{directory / SOCKET_NAME}: {error.strerror or error}") from error

    def send(self, request: Json) -> None:
        """Send a request.

        Raises:
            ControlError: The station does not read it.
        """
        self._connection.settimeout(ANSWER_TIMEOUT_S)
        try:
            self._connection.sendall(json.dumps(request).encode() + b"\n")
        except (BrokenPipeError, ConnectionResetError):
            self._is_unsent = True  # the station has disconnected, and its last answer may give the reason
        except OSError as error:
            raise ControlError(f"the station on {self._directory} does not answer ({error})") from error

    def receive(self, timeout_s: float | None = None) -> Json | None:
        """Return the next answer, or None if none arrives within `timeout_s` (by default `ANSWER_TIMEOUT_S`).

        Raises:
            ControlError: The connection has ended.
            Crowded: The station refused the connection.
        """
        end = time.monotonic() + (ANSWER_TIMEOUT_S if timeout_s is None else timeout_s)
        while b"\n" not in self._received:
            self._connection.settimeout(max(0.001, end - time.monotonic()))
            try:
                data = self._connection.recv(1 << 20)
            except TimeoutError:
                return None
            except ConnectionResetError as error:  # a Unix socket is reset if it is closed with unread input
                raise Unread(f"the station on {self._directory} does not answer ({error})") from error
            except OSError as error:
                raise ControlError(f"the station on {self._directory} does not answer ({error})") from error
            if not data or len(self._received) > ANSWER_BYTES_MAX:
                raise (Unread if self._is_unsent else ControlError)(
                    f"the station on {self._directory} closed the connection"
                )
            self._received += data
        line, _, self._received = self._received.partition(b"\n")
        answer: Json = json.loads(line)
        if answer.get("crowded"):
            raise Crowded(answer["error"])
        return answer

    def close(self) -> None:
        """Close the connection."""
        self._connection.close()


def ask(directory: Path, request: Json, timeout_s: float | None = None) -> Json:
    """Send `request` to the station that runs in `directory`, and return the answer.

    `timeout_s` is that of `Conversation.receive`.

    Raises:
        NotRunning: No station is running there.
        Crowded: The station has too many control connections.
        ControlError: The station does not answer, or the socket cannot be opened.
        UsageError: The request is too large for any station.
    """
    if (size := len(json.dumps(request))) >= REQUEST_BYTES_MAX:
        raise UsageError(f"the request is too large ({size} of {REQUEST_BYTES_MAX} bytes); nothing has changed")
    with closing(Conversation(directory)) as conversation:
        conversation.send(request)
        answer = conversation.receive(timeout_s)
    if answer is None:
        raise ControlError(f"the station on {directory} does not answer (timed out)")
    return answer
