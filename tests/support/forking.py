"""Start commands and agent workers by forking a server that has already imported them, as `LocalGroup` does stations.

A forked child skips the console script and the interpreter's shutdown; the tests of the manual and of compatibility
cover those.
"""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import IO, Any

from examples.demo import worker
from roamcast.mh_agent import cli as agent_cli
from roamcast.mss_station import cli as station_cli
from roamcast.mss_station.cli import commands as station_commands
from roamcast.mss_station.system import datadir
from roamcast.mss_station.testing.fork_server import Forked, ForkServer
from roamcast.mss_station.testing.local_station import Launch

MAINS = {"mss-station": station_cli.main, "mh-agent": agent_cli.main, "worker.py": worker.main}

PRELOADED = (
    __name__,
    "roamcast.mss_station.requests.offline",
    *(f"{station_cli.__name__}.{name}" for name in station_commands.MODULES),
)
BACKEND_COMMANDS = {"api", "bridge"}
"""These have a server of their own, so that their libraries do not count towards the memory of stations. A child
with `prepare` does not use it, because that function may hide a library."""

_server = ForkServer(*PRELOADED)
_backend_server = ForkServer(*PRELOADED, *(f"roamcast.mss_station.backend.{name}.process" for name in BACKEND_COMMANDS))


class ForkedProcess(Forked):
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
        streams = (child_stdin, child_stdout, child_stderr)
        server = _backend_server if BACKEND_COMMANDS.intersection(arguments[:1]) and not prepare else _server
        try:
            super().__init__(server, partial(_run, Path(program).name, arguments, prepare), streams, env or os.environ)
        finally:
            for stream in streams:
                os.close(stream)


def prepared_launch(prepare: Callable[[], None]) -> Launch:
    """Return a launcher for a station whose process calls `prepare` first."""
    return lambda arguments, output, environment: ForkedProcess(
        ["mss-station", *arguments], stdout=output, stderr=output, env=environment, prepare=prepare
    )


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
    """Make ``mss-station run`` wait for another station for longer than any test, in place of a few seconds."""
    assert datadir.LOCK_WAIT_S >= 2
    datadir.LOCK_WAIT_S = 600


def wait_for_refusal_indefinitely() -> None:
    """Make ``mh-agent send`` wait for a refusal for longer than any test, in place of half a second."""
    assert 0.5 <= agent_cli.REFUSAL_S <= agent_cli.LIVE_REFUSAL_S_MAX
    agent_cli.REFUSAL_S = agent_cli.LIVE_REFUSAL_S_MAX = 600


def _open_stream(stream: int | IO[Any], mode: str, text: bool) -> tuple[IO[Any] | None, int]:
    """Return the parent's end of a standard stream, if it is a pipe, and a new descriptor for the child."""
    if stream == subprocess.DEVNULL:
        return None, os.open(os.devnull, os.O_RDWR)
    if stream != subprocess.PIPE:
        return None, os.dup(stream.fileno())
    reading, writing = os.pipe()
    ours, theirs = (reading, writing) if mode == "r" else (writing, reading)
    return os.fdopen(ours, mode if text else f"{mode}b"), theirs


def _run(program: str, arguments: list[str], prepare: Callable[[], None] | None) -> int:
    sys.stdin = os.fdopen(0, closefd=False)
    if prepare is not None:
        prepare()
    return MAINS[program](arguments)
