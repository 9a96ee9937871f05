"""The code that runs the stations, their commands and their APIs: the current one, the latest release, or a tree."""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import IO
from unittest.mock import patch

from roamcast.mss_station import cli
from roamcast.mss_station.testing import GroupError
from roamcast.mss_station.testing.fork_server import Forked, ForkServer
from tests.compat.releases import LATEST
from tests.mutation.harness import use_mutants
from tests.mutation.mutant import Mutant
from tests.mutation.patches import MUTANTS
from tests.support.machine_faults import run_with_faults
from tests.support.release import prefer_to_installed

COMMAND_S = 180
FOLDERS = ("mh_agent", "middleware", "mss_station", "transport")
PRELOADED = ("cli.commands", "cli.run", "cli.hosts", "cli.topics", "cli.config", "backend.api.process")


class Code:
    """Starts `mss-station` from the package `roamcast` in the directory `root`, or from the installed one.

    Args:
        mutants: Faults that every process applies to its own code.
    """

    def __init__(self, root: Path | None = None, mutants: Sequence[Mutant] = ()) -> None:
        self._root = root
        self._mutants = mutants
        self.prepare: Callable[[], None] | None = None
        """A function that each new process calls first."""
        self._server = ForkServer(__name__, *(f"roamcast.mss_station.{name}" for name in PRELOADED))
        with patch.object(sys, "path", [str(root), *sys.path] if root else sys.path):  # the server copies the path
            self.check("--version")

    @classmethod
    def of(cls, source: str, scratch: Path) -> Code:
        """Return the code of the latest release or a source tree. It needs the empty directory `scratch`."""
        if source == LATEST.version:
            return cls(LATEST.unpack("source", scratch))
        if not all(Path(source, folder).is_dir() for folder in FOLDERS):
            raise GroupError(f"{source} is neither the release {LATEST} nor a source tree")
        (scratch / "roamcast").mkdir()
        for folder in FOLDERS:
            (scratch / "roamcast" / folder).symlink_to(Path(source, folder).absolute())
        return cls(prefer_to_installed(scratch))

    def launch(self, arguments: Sequence[str], output: IO[bytes], environment: Mapping[str, str]) -> Forked:
        """Start a command, as `LocalStation.launch` does."""
        return self._fork(arguments, output, output, environment)

    def run(self, *arguments: object) -> subprocess.CompletedProcess[str]:
        """Run a command to its end. Raises GroupError if it hangs."""
        words = [str(argument) for argument in arguments]
        with tempfile.TemporaryFile("w+") as output, tempfile.TemporaryFile("w+") as errors:
            process = self._fork(words, output, errors, os.environ)
            try:
                code = process.wait(COMMAND_S)
            except subprocess.TimeoutExpired:
                raise GroupError(f"mss-station {' '.join(words[:4])} still runs after {COMMAND_S} s") from None
            finally:
                process.kill()
            output.seek(0)
            errors.seek(0)
            return subprocess.CompletedProcess(words, code, output.read(), errors.read())

    def check(self, *arguments: object) -> str:
        """Return the output of a command. Raises GroupError if it fails."""
        done = self.run(*arguments)
        if done.returncode:
            raise GroupError(f"mss-station {' '.join(done.args[:4])}: exit {done.returncode}: {done.stderr}")
        return done.stdout

    def _fork(self, arguments: Sequence[str], output: IO, errors: IO, environment: Mapping[str, str]) -> Forked:
        with open(os.devnull, "rb") as nothing:
            streams = (nothing.fileno(), output.fileno(), errors.fileno())
            main = partial(_main, self._root, self._mutants, self.prepare, list(arguments))
            return Forked(self._server, main, streams, environment)


def _main(
    root: Path | None, mutants: Sequence[Mutant], prepare: Callable[[], None] | None, arguments: list[str]
) -> int:
    assert root is None or Path(cli.__file__).is_relative_to(root), f"the code comes from {cli.__file__}"
    MUTANTS.update({mutant.name: mutant for mutant in mutants})
    use_mutants(mutant.name for mutant in mutants)
    if prepare is not None:
        prepare()
    return run_with_faults(arguments)
