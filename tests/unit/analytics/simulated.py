"""Runs of the simulator as delivery logs: whole ones, and ones stretched over days."""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Sequence
from typing import Any

from roamcast.analytics.model.evidence import Segment
from roamcast.middleware.simulator.scenarios.runner import play
from roamcast.middleware.simulator.scenarios.stations.options import draw
from roamcast.middleware.simulator.scenarios.stations.run import Simulation
from tests.unit.analytics import audit_events

DAY = 86_400_000_000
FIRST_DAY = 1_800_057_600_000_000
"""The start of 2027-01-16 in UTC, in microseconds."""


def run(scenario: str, seed: int, **overrides: Any) -> tuple[Simulation, str]:
    """Play one seed. Return the simulation, and the guarantee that its checker found broken, if any."""
    simulation = Simulation(seed, draw(scenario, seed, overrides))
    return simulation, play(scenario, seed, simulation).rule


def logs(simulation: Simulation, size: int = 100, first: Sequence[audit_events.Row] = ()) -> list[Segment]:
    """Return every station's log in segments of `size` events. Each log begins with the rows `first`."""
    made: list[Segment] = []
    for slot, node in simulation.stations.items():
        rows = [*first, *((wall, event.event, event.values) for wall, event in node.log)]
        made += audit_events.segments(rows, size, slot=slot, id=f"s{slot}")
        if slot in simulation.group.lost:  # its log is complete too
            made[-1].closed = max(wall for other in simulation.stations.values() for wall, _ in other.log)
    return made


def stretched(simulation: Simulation, days: int, evenly: bool = False) -> list[Segment]:
    """Return the logs with their times stretched over `days` days from `FIRST_DAY`, in a segment per station and day.

    With `evenly`, all days have equally many events, so that midnights fall into the traffic.
    """
    walls = sorted(wall for node in simulation.stations.values() for wall, _ in node.log)
    begin, length = min(walls), max(walls) - min(walls) + 1
    factor = days * DAY // length

    def later(time: int) -> int:
        if evenly:
            return FIRST_DAY + bisect_left(walls, time) * ((days * DAY - length) // len(walls)) + time - begin
        return FIRST_DAY + (time - begin) * factor

    made: list[Segment] = []
    for slot, node in simulation.stations.items():
        by_day: dict[int, list[audit_events.Row]] = defaultdict(list)
        for wall, event in node.log:
            values = list(event.values)
            if event.event == "order":
                values[7] = later(values[7])
            by_day[(later(wall) - FIRST_DAY) // DAY].append((later(wall), event.event, tuple(values)))
        prev = b""
        for day in range(days):
            header = {"slot": slot, "id": f"s{slot}", "seq": day + 1, "prev": prev, "opened": FIRST_DAY + day * DAY}
            segment = audit_events.segment(by_day[day], header)
            segment.closed = FIRST_DAY + (day + 1) * DAY
            prev = segment.end
            made.append(segment)
    return made
