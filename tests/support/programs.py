"""Run an example as a user would, and follow its output."""

from __future__ import annotations

import contextlib
import os
import re
import signal
import subprocess
import sys
import threading
from pathlib import Path

from tests.support.waiting import until

EXAMPLES = Path(__file__).resolve().parents[2] / "examples"
TIMEOUT_S = 180.0


class Example:
    """The process of ``python examples/NAME``. Its working directory and its temporary files are in `home`."""

    def __init__(self, home: Path, name: str, *arguments: object) -> None:
        self.home = home
        self.lines: list[str] = []
        """The lines of stdout and stderr so far."""
        self.process = subprocess.Popen(
            [sys.executable, str(EXAMPLES / name), *map(str, arguments)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            cwd=home,
            env={**os.environ, "TMPDIR": str(home)},
        )
        self._next_line = 0
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def _read(self) -> None:
        with self.process.stdout as output:
            for line in output:
                self.lines.append(line.rstrip("\n"))

    @property
    def output(self) -> str:
        return "\n".join(self.lines)

    def wait_for(self, pattern: str) -> re.Match[str]:
        """Wait for a line that matches and that comes after the lines of earlier calls."""

        def find() -> re.Match[str] | None:
            ended = not self._reader.is_alive()
            for number in range(self._next_line, len(self.lines)):
                if match := re.search(pattern, self.lines[number]):
                    self._next_line = number + 1
                    return match
            assert not ended, f"the example exited without a line like {pattern!r}"
            return None

        try:
            return until(find, f"a line like {pattern!r}", TIMEOUT_S)
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.output}") from None

    def type(self, line: str, *patterns: str) -> None:
        """Enter a line, and wait for lines that match `patterns` in this order."""
        self.process.stdin.write(line + "\n")
        self.process.stdin.flush()
        for pattern in patterns:
            self.wait_for(pattern)

    def finish(self, *signals: int, timeout: float = TIMEOUT_S) -> int:
        """Send `signals`, wait for the process to exit, and return its exit code."""
        for number in signals:
            self.process.send_signal(number)
        code = self.process.wait(timeout)
        self._reader.join(TIMEOUT_S)
        return code

    def leftover_processes(self) -> list[str]:
        """Return the command lines of processes that work in `home`, or name a path below it."""
        commands = []
        for file in Path("/proc").glob("[0-9]*/cmdline"):
            with contextlib.suppress(OSError):
                commands.append(f"{file.with_name('cwd').readlink()}/ {file.read_text(errors='replace')}")
        return [command for command in commands if f"{self.home}/" in command]

    def assert_clean_exit(self) -> None:
        """Assert that the example printed no traceback and left neither processes nor its temporary directory."""
        assert "Traceback" not in self.output, self.output
        assert not self.leftover_processes()
        assert not list(self.home.glob("roamcast-*"))

    def close(self) -> None:
        """End the process, if possible with SIGTERM, so that it ends its own children."""
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.finish(signal.SIGTERM)
        self.process.kill()
        with contextlib.suppress(BrokenPipeError):
            self.process.stdin.close()
