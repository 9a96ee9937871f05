"""Traces and study tables depend only on the seed, and not on Python's hash randomisation.

Run as a module, this file prints the output of its commands as JSON, so that one process per hash seed serves all.
"""

from __future__ import annotations

import contextlib
import io
import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from roamcast.middleware.simulator.cli import main
from roamcast.middleware.simulator.studies import max_cb, s_records
from tests.tiers import sample_size

SCENARIOS = {
    "mixed --seed 5": 3,
    "failover --seed 5": 2,
    "lan --seed 5": 6,
    "cmd --seed 5": 8,
    "live --seed 5": 8,
    "clusters --seed 1 --set rows=8": 4,
}
"""Arguments -> number of seeds in the long tier."""
STUDIES = ("max-cb --seeds 1", "s-records --seeds 1", "lan-theorems --seeds 30")
COUNTS = {scenario: sample_size(full=1, long=count) for scenario, count in SCENARIOS.items()}
COMMANDS = {
    **{f"--scenario {scenario} --count {count}": count for scenario, count in COUNTS.items()},
    **{f"study {study}": 0 for study in STUDIES[: sample_size(full=1, long=len(STUDIES))]},
}
"""Arguments -> number of trace digests in the output."""


def print_outputs(chart_directory: str, *commands: str) -> None:
    max_cb.NUMBERS = (4,)
    max_cb.MESSAGES = 50
    s_records.NUMBERS = (4, 8)
    s_records.MAILS = 50
    outputs = {}
    for command in commands:
        extra = ["--out", chart_directory] if command.startswith("study") else []
        with contextlib.redirect_stdout(io.StringIO()) as out:
            assert main([*command.split(), *extra]) == 0, out.getvalue()
        outputs[command] = out.getvalue()
    print(json.dumps(outputs))


@pytest.fixture(scope="module")
def outputs(tmp_path_factory: pytest.TempPathFactory) -> list[dict[str, str]]:
    """The output of every command under each of several hash seeds."""
    command = [sys.executable, "-m", "tests.simulation.test_determinism", str(tmp_path_factory.mktemp("charts"))]
    command += COMMANDS
    results = []
    for hash_seed in map(str, range(sample_size(full=2, long=3))):
        environment = {**os.environ, "PYTHONHASHSEED": hash_seed}
        done = subprocess.run(command, cwd=Path(__file__).parents[2], env=environment, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        results.append(json.loads(done.stdout))
    return results


def test_the_output_is_the_same_under_any_hash_seed(outputs: list[dict[str, str]]) -> None:
    first, *others = outputs
    for command, digests in COMMANDS.items():
        assert first[command].count("trace sha256 ") == digests, command
        assert "seeds" in first[command], command
        assert {other[command] for other in others} == {first[command]}, command


if __name__ == "__main__":
    print_outputs(*sys.argv[1:])
