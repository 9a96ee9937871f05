"""Simulated runs without restatements, audited night by night with all their segments and with some removed."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from roamcast.analytics.engines.workspace import ref
from roamcast.analytics.model.evidence import Segment
from roamcast.analytics.nightly import settling
from roamcast.analytics.nightly.carried import CarriedState
from tests.unit.analytics import simulated
from tests.unit.analytics.auditing import run_night
from tests.unit.analytics.night_series import day

DAYS = 6
GAPS = {
    "one station's second day": lambda segment: (segment.station, segment.header["seq"]) == (1, 2),
    "the first day": lambda segment: segment.header["seq"] == 1,
    "the second day": lambda segment: segment.header["seq"] == 2,
}


def audited(segments: list[Segment]) -> Iterator[tuple[list[dict[str, Any]], set[tuple[int, int]], set[int]]]:
    """Yield each night's violations, its deliveries as (host, entry), and its undecided hosts."""
    state = CarriedState()
    for number in range(1, DAYS + 1):
        night = run_night(segments, day(number), state, margin=simulated.DAY // 6, grace=100 * simulated.DAY)
        state, workspace, clients = night.state, night.report.workspace, night.report.roster.clients
        findings = night.report.findings.to_pylist()
        claims = workspace.rows(f"SELECT client, id FROM {ref('counted_claims')}")
        yield (
            [row for row in findings if row["severity"] == "violation"],
            {(clients[row["client"]][0], row["id"]) for row in claims},
            {clients[row["client"]][0] for row in findings if row["host"] and row["severity"] == "undecided"},
        )


def faults(scenario: str, chosen: int) -> Iterator[str]:
    simulation, _ = simulated.run(scenario, chosen, skew=0, outage_lead=0)
    segments = simulated.stretched(simulation, DAYS, evenly=True)
    truth = [deliveries for _, deliveries, _ in audited(segments)]
    for name, is_gone in GAPS.items():
        checked: set[tuple[int, int]] = set()
        nights = audited([segment for segment in segments if not is_gone(segment)])
        for number, (violations, deliveries, undecided) in enumerate(nights, 1):
            checked |= deliveries
            where = f"without {name}, night {number}"
            yield from (f"{where}: {row['kind']}: {row['witness']}" for row in violations[:3])
            omitted = sorted(each for each in truth[number - 1] - checked if each[0] not in undecided)
            if omitted and number > 2:
                yield f"{where}: clean hosts lack {len(omitted)} deliveries, such as {omitted[0]}"


@pytest.mark.long
@pytest.mark.parametrize(("scenario", "chosen"), [("mixed", 1), ("group", 4), ("failover", 3)])
def test_a_gap_causes_no_violation_and_leaves_no_unchecked_host_clean(
    scenario: str, chosen: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(settling, "GIVE_UP_DAYS", 1)
    assert list(faults(scenario, chosen)) == []
