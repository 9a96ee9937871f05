"""Spark's event log, which is what its UI shows."""

from __future__ import annotations

import json
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path
from typing import Any


def options(folder: Path) -> list[str]:
    """Create a folder, and return the options of spark-submit that write one plain log into it."""
    folder.mkdir()
    settings = {"enabled": "true", "dir": folder.absolute().as_uri(), "compress": "false", "rolling.enabled": "false"}
    return [f"--conf=spark.eventLog.{name}={value}" for name, value in settings.items()]


def events(folder: Path, kind: str) -> Iterator[dict[str, Any]]:
    """Yield the events of a kind, such as `TaskEnd`, that have been written completely."""
    for path in folder.glob("[!.]*"):
        with path.open() as lines:
            start = f'{{"Event":"SparkListener{kind}"'
            yield from (json.loads(line) for line in lines if line.startswith(start) and line.endswith("\n"))


def task_shares(folder: Path, wall_s: float) -> list[float]:
    """Return the shares of a run's time in which no task, one task and several tasks ran."""
    tasks = [event["Task Info"] for event in events(folder, "TaskEnd")]
    changes = sorted((task[key], step) for task in tasks for key, step in (("Launch Time", 1), ("Finish Time", -1)))
    running = one = several = 0
    for (begin, step), (end, _) in pairwise(changes):
        running += step
        one += (end - begin) * (running == 1)
        several += (end - begin) * (running > 1)
    return [ms / (1_000 * wall_s) for ms in (1_000 * wall_s - one - several, one, several)]
