"""A child process of `mss-station dev`: another command of `mss-station`, which cannot outlive its parent.

The child runs this module. Its standard input is a pipe that only the parent holds, so the input ends when the parent
does, even after SIGKILL.
"""

from __future__ import annotations

import json
import logging
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Mapping, Sequence
from typing import IO, Final, cast

from roamcast.mss_station import cli
from roamcast.transport.plain_text import printable

STOP_S: Final = 6.0
"""The wait for an orderly stop. A child can end at any point without loss."""

_log = logging.getLogger("roamcast.dev")


class Child:
    """A running command, whose log becomes part of this process's log.

    Args:
        name: The child's name in messages.
        arguments: The command line of `mss-station`, without the options for its log.
        ready_event: The event that the command logs when it is ready.
        variables: Additions to the environment.
    """

    def __init__(self, name: str, arguments: Sequence[str], ready_event: str, variables: Mapping[str, str]) -> None:
        self.name = name
        self.is_ready = False
        self.last_event = "it has logged nothing"
        self._ready_event = ready_event
        self._errors: list[str] = []
        level = "debug" if _log.isEnabledFor(logging.DEBUG) else "info"
        self._process = subprocess.Popen(
            # Without -P, a file in the working directory could replace a module.
            [sys.executable, "-P", "-m", __name__, *arguments, "--log-format=json", f"--log-level={level}"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            env={**os.environ, **variables},
            errors="replace",
            start_new_session=True,  # Ctrl-C reaches only the parent, which stops the children in order
        )
        self._reader = threading.Thread(target=self._read, name="roamcast-dev-log", daemon=True)
        self._reader.start()

    def failure(self) -> str | None:
        """Return how and why the child has ended, or None while it runs."""
        if (code := self._process.poll()) is None:
            return None
        self._reader.join()
        how = f"with exit code {code}" if code >= 0 else f"by signal {-code} ({signal.strsignal(-code)})"
        cause = "\n".join(self._errors).removeprefix("mss-station: ")
        return f"the {self.name} has ended {how}" + (f": {cause}" if cause else "; run the command again")

    def close(self) -> None:
        """Stop the child, and wait for its end."""
        with self._process as process:
            process.terminate()
            try:
                process.wait(STOP_S)
            except subprocess.TimeoutExpired:
                process.kill()
            self._reader.join()

    def _read(self) -> None:
        for line in cast(IO[str], self._process.stdout):
            try:
                record = json.loads(line)
                level = logging.getLevelNamesMapping()[record["level"].upper()]
            except ValueError, KeyError, TypeError:  # a command's last words are plain text
                self._errors.append(printable(line.rstrip()))
                continue
            self.last_event = ": ".join(filter(None, (record["event"], record["message"])))
            _log.log(level, "%s: %s", self.name, "\n".join(filter(None, (self.last_event, record.get("traceback")))))
            if record["event"] == self._ready_event:
                self.is_ready = True


def _end_with_parent() -> None:
    os.read(sys.stdin.fileno(), 1)
    os._exit(0)  # at once, so that the next run finds the port and the schema free


if __name__ == "__main__":
    threading.Thread(target=_end_with_parent, name="roamcast-dev-parent", daemon=True).start()
    sys.exit(cli.main())
