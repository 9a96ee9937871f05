"""Runs of the simulator in which midnights fall into the traffic, and the stations restate after each."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from typing import Any

from roamcast.analytics.model.days import DAY, HOUR, day_of
from roamcast.analytics.model.evidence import Segment
from roamcast.analytics.nightly.carried import Carried
from roamcast.analytics.nightly.nights import Night
from roamcast.middleware.simulator.nodes.station import WALL_ZERO
from roamcast.middleware.simulator.scenarios.runner import play
from roamcast.middleware.simulator.scenarios.stations.options import draw
from roamcast.middleware.simulator.scenarios.stations.run import Simulation
from tests.unit.analytics import audit_events
from tests.unit.analytics.auditing import run_night
from tests.unit.analytics.simulated import FIRST_DAY, run

DAYS = 5


def logs(scenario: str, seed: int, **overrides: Any) -> list[Segment]:
    """Return one segment per station and day. A first run of the seed shows when the traffic is."""
    overrides = {"skew": 0, "outage_lead": 0, **overrides}
    pilot, _ = run(scenario, seed, **overrides)
    walls = sorted(wall for node in pilot.stations.values() for wall, _ in node.log)
    midnights = [WALL_ZERO, *(walls[len(walls) * day // DAYS] + day for day in range(1, DAYS))]
    simulation = Simulation(seed, draw(scenario, seed, overrides))
    for midnight in midnights[1:]:
        simulation.world.at(midnight - WALL_ZERO, lambda: [node.restate() for node in simulation.stations.values()])
    assert not play(scenario, seed, simulation).rule

    def moved(time: int) -> int:
        """The first half of a day's time lies just after its midnight, and the second just before the next."""
        day = bisect_right(midnights, time) - 1
        begin, end = midnights[day], [*midnights, WALL_ZERO + HOUR * 40][day + 1]
        return FIRST_DAY + day * DAY + (time - begin if 2 * time < begin + end else DAY + time - end)

    made = []
    for slot, node in simulation.stations.items():
        rows = [(moved(wall), logged.event, list(logged.values)) for wall, logged in node.log]
        for _, event, values in rows:
            if event == "order":
                values[7] = moved(values[7])
        if rows:
            made += _daily(slot, rows, rows[-1][0] if node.ended else FIRST_DAY + DAYS * DAY - 1)
    return made


def _daily(slot: int, rows: Sequence[audit_events.Row], end: int) -> Iterator[Segment]:
    prev = b""
    for seq, day in enumerate(range(rows[0][0] // DAY, end // DAY + 1), 1):
        header = {"slot": slot, "id": f"s{slot}", "seq": seq, "prev": prev, "opened": day * DAY}
        segment = audit_events.segment([row for row in rows if row[0] // DAY == day], header)
        segment.closed, prev = (day + 1) * DAY, segment.end
        yield segment


def day_number(segment: Segment) -> int:
    return int(segment.header["opened"] - FIRST_DAY) // DAY


def nights(segments: Sequence[Segment], first: int = 0) -> Iterator[Night]:
    """Audit each day from `first` on, without the segments of earlier days."""
    segments = [segment for segment in segments if day_number(segment) >= first]
    state = Carried()
    for day in range(first, DAYS):
        night = run_night(segments, day_of(FIRST_DAY + day * DAY), state)
        state = night.state
        yield night
