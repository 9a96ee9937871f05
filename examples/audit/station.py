"""The example's station process: `mss-station` with the shared clock, and with a bug that can be switched on."""

from __future__ import annotations

from pathlib import Path
from typing import Any
from unittest.mock import patch

from examples.audit.clock import following
from roamcast.middleware.custody.arrival import Arrival
from roamcast.middleware.custody.attempt import Attempt
from roamcast.mss_station.cli import main

CLOCK = "clock"
FAULT = "planted-fault"
"""While this file exists, a new session starts at the end of the log, and so skips what waited for its host."""


def run(home: Path, arguments: list[str]) -> int:
    """Run `mss-station` with the files `CLOCK` and `FAULT` in `home`, and return its exit code."""
    open_session = Arrival._open

    def open_with_fault(arrival: Arrival, attempt: Attempt, start: Any, *more: Any, **options: Any) -> None:
        if (home / FAULT).exists():
            start.base = arrival.station.vector()
        open_session(arrival, attempt, start, *more, **options)

    with following(home / CLOCK), patch.object(Arrival, "_open", open_with_fault):
        return main(arguments)
