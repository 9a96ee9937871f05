"""The arrival reports of simulated stations are clean, and the audit finds each one that is changed or removed."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import count, islice
from typing import Any

import pytest

from roamcast.analytics.model.options import Options
from roamcast.middleware.model.delivery_log import REPORTED, Logged
from roamcast.middleware.model.reports import Outcome
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.simulator.scenarios.stations.run import Simulation
from tests.tiers import sample_size
from tests.unit.analytics import simulated
from tests.unit.analytics.audit_world import of_severity
from tests.unit.analytics.auditing import audit

pytestmark = [pytest.mark.long, pytest.mark.seeded]

DELIVERED, DISCARDED = (list(Outcome).index(outcome) for outcome in (Outcome.DELIVERED, Outcome.DISCARDED))
PROMPT = Options(margin=2 * SECOND, grace=0)
"""Times that are short enough for a report to be missing within a simulated run."""


def reports(simulation: Simulation) -> list[tuple[Any, ...]]:
    return [event.values for node in simulation.stations.values() for _, event in node.log if event.event == REPORTED]


def runs(seed: int, **overrides: Any) -> Iterator[Simulation]:
    """Yield correct runs with reports. Each ends with two restatements, which show what is due."""
    for chosen in count(seed * 1_000):
        simulation, rule = simulated.run("arrival", chosen, **overrides)
        assert not rule, f"simulator seed {chosen}: {rule}"
        for _ in range(2):
            for station in simulation.stations.values():
                if not station.ended:
                    station.restate()
            simulation.advance_by(2 * PROMPT.margin)
        if reports(simulation):
            print("simulator seed", chosen)
            yield simulation


def rewrite(simulation: Simulation, change: Callable[[tuple[Any, ...]], tuple[Any, ...]]) -> None:
    for node in simulation.stations.values():
        node.log[:] = [
            (wall, Logged(REPORTED, change(event.values)) if event.event == REPORTED else event)
            for wall, event in node.log
        ]


def found(simulation: Simulation) -> list[object]:
    rows = of_severity(audit(simulated.logs(simulation), PROMPT), "violation")
    return [row["kind"] for row in rows if str(row["kind"]).startswith("report_")]


def test_correct_runs_are_clean(seed: int) -> None:
    for simulation in islice(runs(seed), sample_size(full=1, long=4, soak=30)):
        assert of_severity(audit(simulated.logs(simulation)), "violation", "undecided") == []
        assert found(simulation) == []


def test_every_removed_report_is_missing(seed: int) -> None:
    simulation = next(runs(seed, expiring=0.0, leaves_count=0, revocations_count=0, lost_count=0, outage=""))
    named = {(host, incarnation, n) for _, _, host, incarnation, _, numbers in reports(simulation) for n in numbers}
    rewrite(simulation, lambda values: (*values[:5], []))
    assert found(simulation) == ["report_missing"] * len(named)


def test_a_discarded_message_that_is_reported_as_delivered_is_found(seed: int) -> None:
    """A host may have acknowledged a message that is discarded, so not every run has a false report."""
    for simulation in islice(runs(seed, expiries_count=6, added_count=0, retired_count=0, lost_count=0), 30):
        if any(outcome == DISCARDED for *_, outcome, _ in reports(simulation)):
            rewrite(simulation, lambda values: (*values[:4], DELIVERED, values[5]))
            if "report_false" in found(simulation):
                return
    pytest.fail("no false report was found")
