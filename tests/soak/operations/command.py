"""`dev.py soak --real --operations`."""

from __future__ import annotations

import shlex
import tempfile
from pathlib import Path

from roamcast.mss_station.testing import GroupError
from tests.soak.operations.code import Code
from tests.soak.operations.run import run
from tests.soak.operations.scenario import Scenario
from tests.soak.real.command import announce, run_seeds


def soak_operations(first: int, count: int | None, seconds: float, keep: bool, source: str | None) -> int:
    """Run seeds of the soak of operations. `source` is the latest release or a source tree for the stations."""
    options = "--operations" + (f" --stations-from {shlex.quote(source)}" if source else "")

    def play(seed: int, home: Path) -> list[str]:
        scenario = Scenario.of(seed)
        announce(seed, scenario, options)
        return run(scenario, home, code)

    with tempfile.TemporaryDirectory(prefix="roamcast-code-") as scratch:
        try:
            code = Code.of(source, Path(scratch)) if source else Code()
        except GroupError as error:
            print(f"soak: cannot run the stations: {error}")
            return 2
        return run_seeds(play, first, count, seconds, keep)
