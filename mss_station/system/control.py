"""The control socket DIR/control, through which commands reach a running station: one JSON object per line.

A request is {"command": NAME, ...}. An answer is {"ok": true, ...} or {"ok": false, "error": TEXT}. The socket's mode
is 0600, and whoever can open it has full control. This module has the client; `control_server` has the station's end.
"""

from __future__ import annotations

import errno
import json
import os
import socket
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import Any, Final

from roamcast.middleware.errors import Error
from roamcast.mss_station.errors import UsageError

SOCKET_NAME: Final = "control"
REQUEST_BYTES_MAX: Final = 512 << 10
"""The longest request. It holds the largest station mail in base64."""
ANSWER_BYTES_MAX: Final = 64 << 20
CLIENTS_MAX: Final = 16
CONNECT_TIMEOUT_S: Final = 2.0
ANSWER_TIMEOUT_S: Final = 30.0
PATH_BYTES_MAX: Final = 100
"""The longest path used as a Unix socket address (the limit is 108 bytes on Linux and 104 elsewhere)."""
DESCRIPTORS: Final = Path("/proc/self/fd")
LINK_PARENTS: Final = (None, "/tmp")
"""The places for a short link on a system without /proc. None is the user's temporary directory, which may be long."""

Json = dict[str, Any]


class ControlError(Error):
    """The control socket of a station cannot be created or used."""


class NotRunning(ControlError):
    """No station is running in the directory."""


class RequestUnread(ControlError):
    """The station has closed the connection without reading the last request."""


class TooManyClients(Error):
    """The station has too many control connections and has not read the request."""


@contextmanager
def socket_address(directory: Path) -> Iterator[str]:
    """Yield the address of the control socket. If its path is too long, the directory gets a short temporary name."""
    if _fits(directory):
        yield str(directory / SOCKET_NAME)
        return
    with ExitStack() as stack:
        descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
        stack.callback(os.close, descriptor)
        alias = DESCRIPTORS / str(descriptor)
        yield str((alias if os.path.isdir(alias) else _short_link(directory, stack)) / SOCKET_NAME)


def _fits(directory: Path) -> bool:
    return len(os.fsencode(directory / SOCKET_NAME)) <= PATH_BYTES_MAX


def _short_link(directory: Path, stack: ExitStack) -> Path:
    """Return a symbolic link to `directory`, in a private folder that `stack` removes. Raises OSError."""
    for parent in LINK_PARENTS:
        with suppress(OSError):
            link = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="roamcast-", dir=parent)), "s")
            if _fits(link):
                link.symlink_to(directory.absolute())
                return link
    raise OSError(
        errno.ENAMETOOLONG,
        f"a socket's path may have at most {PATH_BYTES_MAX} bytes, and no shorter link to it can be created; use a "
        "shorter path, or set TMPDIR to a short, writable directory",
    )


class ControlConnection:
    """A client connection to the station that runs in `directory`, for a sequence of requests.

    Raises:
        NotRunning: No station is running there.
        TooManyClients: Too many commands are waiting to connect.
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
            with socket_address(directory) as address:
                self._connection.connect(address)
        except FileNotFoundError, ConnectionRefusedError:
            raise NotRunning(f"no station runs on {directory}") from None
        except BlockingIOError:
            raise TooManyClients(
                f"too many commands wait for the station on {directory}; stop some, or try again"
            ) from None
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
        except BrokenPipeError, ConnectionResetError:
            self._is_unsent = True  # the station has disconnected, and its last answer may give the reason
        except OSError as error:
            raise ControlError(f"the station on {self._directory} does not answer ({error})") from error

    def receive(self, timeout_s: float | None = None) -> Json | None:
        """Return the next answer, or None if none arrives within `timeout_s` (by default `ANSWER_TIMEOUT_S`).

        Raises:
            ControlError: The connection has ended.
            TooManyClients: The station refused the connection.
        """
        end = time.monotonic() + (ANSWER_TIMEOUT_S if timeout_s is None else timeout_s)
        while b"\n" not in self._received:
            self._connection.settimeout(max(0.001, end - time.monotonic()))
            try:
                data = self._connection.recv(1 << 20)
            except TimeoutError:
                return None
            except ConnectionResetError as error:  # a Unix socket is reset if it is closed with unread input
                raise RequestUnread(f"the station on {self._directory} does not answer ({error})") from error
            except OSError as error:
                raise ControlError(f"the station on {self._directory} does not answer ({error})") from error
            if not data or len(self._received) > ANSWER_BYTES_MAX:
                raise (RequestUnread if self._is_unsent else ControlError)(
                    f"the station on {self._directory} closed the connection"
                )
            self._received += data
        line, _, self._received = self._received.partition(b"\n")
        answer: Json = json.loads(line)
        if answer.get("crowded"):
            raise TooManyClients(answer["error"])
        return answer

    def close(self) -> None:
        """Close the connection."""
        self._connection.close()


def ask(directory: Path, request: Json, timeout_s: float | None = None) -> Json:
    """Send `request` to the station that runs in `directory`, and return the answer.

    `timeout_s` is that of `ControlConnection.receive`.

    Raises:
        NotRunning: No station is running there.
        TooManyClients: The station has too many control connections.
        ControlError: The station does not answer, or the socket cannot be opened.
        UsageError: The request is too large for any station.
    """
    if (size := len(json.dumps(request))) >= REQUEST_BYTES_MAX:
        raise UsageError(f"the request is too large ({size} of {REQUEST_BYTES_MAX} bytes); nothing has changed")
    with closing(ControlConnection(directory)) as conversation:
        conversation.send(request)
        answer = conversation.receive(timeout_s)
    if answer is None:
        raise ControlError(f"the station on {directory} does not answer (timed out)")
    return answer
