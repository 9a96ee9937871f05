"""Nightly audits of a simulated run that `simulated.stretched` has spread over several days."""

from __future__ import annotations

from datetime import date, timedelta
from pathlib import Path

from roamcast.analytics.model.evidence import Segment
from roamcast.analytics.nightly.nights import Night
from tests.unit.analytics import simulated
from tests.unit.analytics.auditing import run_night
from tests.unit.analytics.states import load_before, save

FIRST = date(2027, 1, 16)
DAYS = 4
MARGIN = 4 * 3_600_000_000
"""Microseconds. What takes milliseconds in the simulator takes an hour once it is stretched."""

GRACE = 100 * simulated.DAY


def days(count: int) -> list[str]:
    return [(FIRST + timedelta(days=i)).isoformat() for i in range(count)]


def nights(segments: list[Segment], directory: Path, count: int) -> list[Night]:
    made = []
    for day in days(count):
        night = run_night(segments, day, load_before(directory, day), margin=MARGIN, grace=GRACE)
        save(directory, night.state)
        made.append(night)
    return made
