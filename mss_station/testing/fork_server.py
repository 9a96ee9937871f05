"""Start processes by forking a server that has already imported their code.

Importing a station takes many times longer than starting one. A forked child is still a real process, with its own
signals, locks, sockets and exit code. The server kills its children when its owner ends, even by SIGKILL.

multiprocessing has such a server too, but it runs the owner's main script again in every child, is configured globally,
and leaves the children of a killed owner running.

For each child the owner passes four descriptors to the server: a channel and the three standard streams. The child
reads its task from the channel. The server writes the child's process id to it, and later its exit code.
"""

from __future__ import annotations

import atexit
import gc
import importlib
import math
import os
import pickle
import select
import selectors
import signal
import socket
import struct
import subprocess
import sys
import threading
import traceback
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Final, NoReturn

from roamcast.mss_station.testing.waiting import GroupError, poll

NUMBER: Final = struct.Struct("i")
SERVER_CHECK_S: Final = 0.1
SERVE: Final = f"import sys; sys.path[:] = sys.argv[2:]; from {__name__} import serve; serve(sys.argv[1].split())"


class ForkServer:
    """The owner's handle of a server that imports the modules `preload`. The server starts with its first child."""

    def __init__(self, *preload: str) -> None:
        self._preload = preload
        self._lock = threading.Lock()
        self._process: subprocess.Popen[bytes] | None = None

    def request(self, descriptors: Sequence[int]) -> subprocess.Popen[bytes]:
        """Ask for a child with this channel and these standard streams, and return the server's process."""
        with self._lock:
            if self._process is None or self._process.poll() is not None:
                self._requests, theirs = socket.socketpair()
                with theirs:
                    command = [sys.executable, "-c", SERVE, " ".join(self._preload), *sys.path]
                    self._process = subprocess.Popen(
                        command, stdin=theirs.fileno(), stdout=subprocess.DEVNULL, start_new_session=True
                    )
                atexit.register(_end_server, self._requests, self._process, os.getpid())
            socket.send_fds(self._requests, [b"!"], descriptors)
            return self._process


def _receive_pid(channel: socket.socket, server: subprocess.Popen[bytes]) -> int:
    """Wait for a child's process id. The owner still holds both ends of `channel`, so it cannot show a dead server."""
    with selectors.DefaultSelector() as selector:
        selector.register(channel, selectors.EVENT_READ)
        while not selector.select(SERVER_CHECK_S):
            if server.poll() is not None:
                raise ConnectionResetError
    return int(NUMBER.unpack(channel.recv(NUMBER.size, socket.MSG_WAITALL))[0])


def _end_server(requests: socket.socket, process: subprocess.Popen[bytes], owner: int) -> None:
    with requests:
        if os.getpid() == owner:
            with suppress(OSError):
                requests.shutdown(socket.SHUT_RDWR)  # a forked copy of the owner may still hold the socket
            process.wait()


class Forked:
    """A child of a `ForkServer` in a session of its own, with the methods of `subprocess.Popen` that end a process.

    Args:
        server: The server to fork.
        main: The child's task, which must be picklable. Its result is the exit code.
        streams: The descriptors of the child's standard input, output and error.
        environment: The child's environment variables.
    """

    def __init__(
        self, server: ForkServer, main: Callable[[], int], streams: Sequence[int], environment: Mapping[str, str]
    ) -> None:
        self._lock = threading.Lock()
        self._code: int | None = None
        self._channel, theirs = socket.socketpair()
        self._channel.setblocking(True)
        try:
            with theirs:  # macOS can lose a descriptor that is closed in transit (bugs.python.org/issue14669)
                process = server.request([theirs.fileno(), *streams])
                self.pid = _receive_pid(self._channel, process)
            self._channel.sendall(pickle.dumps((main, dict(environment), os.getcwd())))
        except ConnectionError, struct.error:
            self._channel.close()
            raise GroupError("the process that starts stations has ended; its error is on standard error") from None
        self._channel.setblocking(False)

    def poll(self) -> int | None:
        """Return the exit code, the negated number of the signal that killed the child, or None while it runs."""
        with self._lock, suppress(BlockingIOError):
            if self._code is None:
                if report := self._channel.recv(NUMBER.size):
                    (self._code,) = NUMBER.unpack(report)
                else:  # the server was killed, so nothing else would end the child
                    self._signal(signal.SIGKILL)
                    self._code = -signal.SIGKILL
                self._channel.close()
        return self._code

    def wait(self, timeout: float | None = None) -> int:
        """Wait for the child to exit, and return the result of `poll`. Raises subprocess.TimeoutExpired."""
        poll(lambda: self.poll() is not None, math.inf if timeout is None else timeout)
        if self._code is None:
            raise subprocess.TimeoutExpired(f"process {self.pid}", timeout or 0)
        return self._code

    def send_signal(self, number: int, /) -> None:
        """Send a signal, unless the child has exited."""
        if self.poll() is None:
            self._signal(number)

    def kill(self) -> None:
        """Send SIGKILL, unless the child has exited."""
        self.send_signal(signal.SIGKILL)

    def _signal(self, number: int) -> None:
        with suppress(ProcessLookupError):
            os.kill(self.pid, number)


def serve(preload: Sequence[str]) -> None:
    """Fork a child for each request on standard input. At the end of that input, kill the children."""
    for module in preload:
        importlib.import_module(module)
    gc.freeze()  # a collection in a child would copy every page that it shares with the server
    requests = socket.socket(fileno=os.dup(0))
    exits, wakeup = socket.socketpair()
    wakeup.setblocking(False)
    signal.set_wakeup_fd(wakeup.fileno(), warn_on_full_buffer=False)
    signal.signal(signal.SIGCHLD, lambda *_: None)
    channels: dict[int, socket.socket] = {}
    try:
        while True:
            if exits in select.select([requests, exits], [], [])[0]:
                exits.recv(4_096)
                _report_exits(channels)
                continue
            _, descriptors, _, _ = socket.recv_fds(requests, 1, 4)
            if not descriptors:
                return
            channel, streams = socket.socket(fileno=descriptors[0]), descriptors[1:]
            if (pid := os.fork()) == 0:
                _run_child(channel, streams, [requests, exits, wakeup, *channels.values()])
            for stream in streams:
                os.close(stream)
            channels[pid] = channel
            _report(channel, pid)
    finally:
        for pid in channels:
            os.kill(pid, signal.SIGKILL)
        _report_exits(channels, wait=True)


def _report_exits(channels: dict[int, socket.socket], wait: bool = False) -> None:
    while channels:
        pid, status = os.waitpid(-1, 0 if wait else os.WNOHANG)
        if not pid:
            return
        with channels.pop(pid) as channel:
            _report(channel, os.waitstatus_to_exitcode(status))


def _report(channel: socket.socket, number: int) -> None:
    with suppress(OSError):  # the owner has closed its end
        channel.sendall(NUMBER.pack(number))


def _run_child(channel: socket.socket, streams: Sequence[int], inherited: Sequence[socket.socket]) -> NoReturn:
    code = 1
    try:
        signal.set_wakeup_fd(-1)
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        for each in inherited:
            each.close()
        os.setsid()
        for number, stream in enumerate(streams):
            os.dup2(stream, number)
            os.close(stream)
        with channel, channel.makefile("rb") as task:
            channel.setblocking(True)
            main, environment, directory = pickle.load(task)
        os.environ.clear()
        os.environ.update(environment)
        os.chdir(directory)
        code = main()
    except SystemExit as stop:
        code = stop.code if isinstance(stop.code, int) else int(stop.code is not None)
    except BaseException:
        traceback.print_exc()
    finally:
        with suppress(OSError, ValueError):
            sys.stdout.flush()
            sys.stderr.flush()
        os._exit(code)
