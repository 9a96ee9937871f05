"""Adapters that are processes."""

from __future__ import annotations

import os
import runpy
import shutil
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import IO

from roamcast.mss_station.testing.fork_server import Forked, ForkServer

_server = ForkServer(__name__, "roamcast.mh_agent.agent", "tomllib")


class Command:
    """Starts a command with the state's directory as its last argument."""

    def __init__(self, *words: object) -> None:
        self._words = [str(word) for word in words]

    def start(self, state: Path, on_line: Callable[[str], None]) -> Process:
        (stdin, commands), (lines, stdout) = os.pipe(), os.pipe()
        try:
            child = self._spawn([*self._words, str(state)], stdin, stdout)
        finally:
            os.close(stdin)
            os.close(stdout)
        text = partial(os.fdopen, encoding="utf-8", errors="replace")
        return Process(child, text(commands, "w"), text(lines), on_line)

    def erase(self, state: Path) -> None:
        shutil.rmtree(state)

    def _spawn(self, words: Sequence[str], stdin: int, stdout: int) -> subprocess.Popen[bytes] | Forked:
        return subprocess.Popen(words, stdin=stdin, stdout=stdout, process_group=0)


class PythonAdapter(Command):
    """Runs a script in a fork of a process that has imported the Python agent, which is most of a start's cost."""

    def _spawn(self, words: Sequence[str], stdin: int, stdout: int) -> Forked:
        return Forked(_server, partial(_run_script, words), (stdin, stdout, 2), os.environ)


def _run_script(words: Sequence[str]) -> int:
    sys.stdin, sys.argv = os.fdopen(0, closefd=False), list(words)
    sys.path.insert(0, str(Path(words[0]).parent))
    runpy.run_path(words[0], run_name="__main__")
    return 0


class Process:
    """A process group of its own, so that `kill` also ends an agent behind a wrapper such as `swift run`."""

    def __init__(
        self, child: subprocess.Popen[bytes] | Forked, commands: IO[str], lines: IO[str], on_line: Callable[[str], None]
    ) -> None:
        self._child, self._commands, self._lines = child, commands, lines
        self.pid = child.pid
        self._reader = threading.Thread(target=self._read, args=[on_line], daemon=True)
        self._reader.start()

    def _read(self, on_line: Callable[[str], None]) -> None:
        for line in self._lines:
            on_line(line)

    @property
    def running(self) -> bool:
        return self._reader.is_alive()

    def write(self, line: str) -> None:
        with suppress(BrokenPipeError):  # the wait for the answer reports it
            self._commands.write(line + "\n")
            self._commands.flush()

    def freeze(self, seconds: float) -> None:
        """Stop the process for this long, as a phone stops an app in the background."""
        os.kill(self._child.pid, signal.SIGSTOP)
        try:
            time.sleep(seconds)
        finally:
            os.kill(self._child.pid, signal.SIGCONT)

    def kill(self) -> None:
        if self._lines.closed:
            return
        if isinstance(self._child, Forked):
            self._child.kill()
        else:
            with suppress(ProcessLookupError):
                os.killpg(self._child.pid, signal.SIGKILL)
        self._reader.join()
        self._lines.close()
        with suppress(BrokenPipeError):
            self._commands.close()
        self._child.wait()
