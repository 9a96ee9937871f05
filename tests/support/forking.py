"""Start stations, commands and agent workers by forking a server that has already imported them.

Importing Roamcast costs more CPU time than most tests spend in it, and the integration tests start about a thousand
processes. A forked child is still a real process with its own signals, locks, sockets and exit code. It skips the
console script and the interpreter's shutdown; the tests of the examples and of compatibility cover those.
"""

from __future__ import annotations

import contextlib
import gc
import multiprocessing
import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable, Mapping, Sequence
from multiprocessing.connection import Connection
from pathlib import Path
from typing import IO, Any

from examples.demo import worker
from roamcast.mh_agent import cli as agent_cli
from roamcast.mss_station import cli as station_cli
from roamcast.mss_station.cli import commands as station_commands

MAINS = {"mss-station": station_cli.main, "mh-agent": agent_cli.main, "worker.py": worker.main}

_context = multiprocessing.get_context("forkserver")
_context.set_forkserver_preload([__name__, "pytest"])  # every child imports the parent's main script, which is pytest


class ForkedProcess:
    """The part of `subprocess.Popen` that the tests use, for the programs in `MAINS`. Always starts a new session.

    The child calls `prepare`, a module-level function, before it runs the program.
    """

    def __init__(
        self,
        command: Sequence[str],
        *,
        stdin: int = subprocess.DEVNULL,
        stdout: int | IO[Any] = subprocess.DEVNULL,
        stderr: int | IO[Any] = subprocess.DEVNULL,
        env: Mapping[str, str] | None = None,
        text: bool = False,
        start_new_session: bool = True,
        prepare: Callable[[], None] | None = None,
    ) -> None:
        self.args = command
        program, *arguments = command[1:] if command[0] == sys.executable else command
        self.stdin, child_stdin = _open_stream(stdin, "w", text)
        self.stdout, child_stdout = _open_stream(stdout, "r", text)
        self.stderr, child_stderr = _open_stream(stderr, "r", text)
        with child_stdin, child_stdout, child_stderr:
            streams = (child_stdin, child_stdout, child_stderr)
            child_arguments = (Path(program).name, arguments, dict(env or os.environ), streams, prepare)
            self._process = _context.Process(target=_run_child, args=child_arguments, daemon=True)
            self._process.start()
        self.pid = self._process.pid

    def poll(self) -> int | None:
        return self._process.exitcode

    def wait(self, timeout: float | None = None) -> int:
        self._process.join(timeout)
        if (code := self.poll()) is None:
            raise subprocess.TimeoutExpired(self.args, timeout)
        return code

    def send_signal(self, number: int) -> None:
        if self.poll() is None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)


def run_forked(
    program: str, *arguments: object, prepare: Callable[[], None] | None = None
) -> subprocess.CompletedProcess[str]:
    """Run a program of `MAINS` to its end, and return its exit code and output."""
    with tempfile.TemporaryFile("w+") as output, tempfile.TemporaryFile("w+") as errors:
        process = ForkedProcess([program, *map(str, arguments)], stdout=output, stderr=errors, prepare=prepare)
        try:
            code = process.wait(60)
        finally:
            process.kill()
        output.seek(0)
        errors.seek(0)
        return subprocess.CompletedProcess(process.args, code, output.read(), errors.read())


def wait_for_directory_indefinitely() -> None:
    """Make ``mss-station run`` wait for a locked directory for longer than any test, in place of a few seconds."""
    assert station_commands.run.LOCK_WAIT_S >= 2
    station_commands.run.LOCK_WAIT_S = 600


def wait_for_refusal_indefinitely() -> None:
    """Make ``mh-agent send`` wait for a refusal for longer than any test, in place of half a second."""
    assert 0.5 <= agent_cli.REFUSAL_S <= agent_cli.LIVE_REFUSAL_S_MAX
    agent_cli.REFUSAL_S = agent_cli.LIVE_REFUSAL_S_MAX = 600


def _open_stream(stream: int | IO[Any], mode: str, text: bool) -> tuple[IO[Any] | None, Connection]:
    """Return the parent's end of a standard stream, if it is a pipe, and the child's descriptor in picklable form."""
    if stream == subprocess.DEVNULL:
        return None, Connection(os.open(os.devnull, os.O_RDWR))
    if stream != subprocess.PIPE:
        return None, Connection(os.dup(stream.fileno()))
    reading, writing = os.pipe()
    ours, theirs = (reading, writing) if mode == "r" else (writing, reading)
    return os.fdopen(ours, mode if text else f"{mode}b"), Connection(theirs)


def _run_child(
    program: str,
    arguments: list[str],
    environment: dict[str, str],
    streams: Sequence[Connection],
    prepare: Callable[[], None] | None,
) -> None:
    gc.freeze()  # a collection would copy every page that is shared with the server
    os.setsid()
    os.environ.clear()
    os.environ.update(environment)
    for number, stream in enumerate(streams):
        with stream:
            os.dup2(stream.fileno(), number)
    sys.stdin = os.fdopen(0, closefd=False)
    if prepare is not None:
        prepare()
    sys.exit(MAINS[program](arguments))
