"""A long-running command of `mss-station` whose output goes to a log file."""

from __future__ import annotations

import os
import signal
from collections.abc import Mapping
from pathlib import Path

from tests.support.forking import ForkedProcess
from tests.support.waiting import TIMEOUT_S, until


class Command:
    """A process of `mss-station`, with further environment `variables`. Other options are those of `ForkedProcess`.

    With `append`, the log keeps the output of earlier processes.
    """

    def __init__(
        self, log: Path, *arguments: object, variables: Mapping[str, str] | None = None, append: bool = False, **options
    ) -> None:
        self.log = log
        options.setdefault("env", {**os.environ, **(variables or {})})
        with log.open("a" if append else "w") as output:
            self.process = ForkedProcess(["mss-station", *map(str, arguments)], stdout=output, stderr=output, **options)

    def output(self) -> str:
        return self.log.read_text()

    def wait_for(self, text: str) -> None:
        try:
            until(lambda: text in self.output() or self.process.poll() is not None, repr(text))
        finally:
            assert text in self.output(), self.output()

    def stop(self) -> int:
        self.process.send_signal(signal.SIGTERM)
        return self.process.wait(TIMEOUT_S)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait(TIMEOUT_S)

    def close(self) -> None:
        self.kill()
