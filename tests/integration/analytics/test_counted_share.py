"""The share of the demo's deliveries that the stations' counts confirm. docs/performance.md has the results."""

from __future__ import annotations

import json
from contextlib import closing
from pathlib import Path

import pytest

from examples.demo.__main__ import parse_options
from examples.demo.run import Run


class RunWithoutCrashes(Run):
    """The demo with its link faults, roaming and changes of the group, in which no process is killed."""

    def _kill_station(self) -> None:
        self.schedule.add(self._begun + 0.75 * self.options.seconds, lambda: self._when_at_rest(self._retire))

    def _kill_agents(self) -> None:
        """Leave the agents running."""


@pytest.mark.long
def test_without_crashes_95_percent_of_the_deliveries_are_counted(tmp_path: Path, seed: int) -> None:
    options, _ = parse_options(["--audit=local", f"--seed={seed}"])
    with closing(RunWithoutCrashes(tmp_path, options, print)) as run:
        assert run.perform()
    assert run.faults.station_crashes + run.faults.agent_crashes == 0
    coverage = json.loads((tmp_path / "audit/all/report.json").read_text())["coverage"]
    assert coverage["counted"] / (coverage["counted"] + sum(coverage["inferred"].values())) >= 0.95, coverage[
        "sentence"
    ]
