"""Simulated groups over several days: wherever the audit starts, it raises no false alarm and checks what follows."""

from __future__ import annotations

from collections.abc import Iterable

import pytest

from roamcast.analytics.model.ids import split_id
from roamcast.analytics.nightly.nights import Night
from tests.tiers import sample_size
from tests.unit.analytics.audit_world import of_severity
from tests.unit.analytics.simulated_days import DAYS, day_number, logs, nights

Delivery = tuple[tuple[int, int], int, int]
"""((host, incarnation), slot, n)"""


def audited(run: Iterable[Night]) -> tuple[set[Delivery], dict[int, int]]:
    """Return the deliveries of nights without a violation, and the last entries that precede a repair, by origin."""
    deliveries: set[Delivery] = set()
    horizon: dict[int, int] = {}
    for night in run:
        report = night.report
        assert not of_severity(report, "violation"), night.state.day
        rows = report.workspace.rows("SELECT client, id FROM ${claims} WHERE acked")
        deliveries |= {(report.roster.clients[row["client"]], *split_id(row["id"])) for row in rows}
        for restatement in report.roster.restatements:
            if any(doubt.restated_at == restatement.wall for doubt in report.doubts):
                horizon |= {slot: max(n, horizon.get(slot, 0)) for slot, n in enumerate(restatement.delivered)}
    return deliveries, horizon


@pytest.mark.long
@pytest.mark.seeded
@pytest.mark.parametrize("scenario", ["topics", "failover", "group"])
@pytest.mark.parametrize("seed", range(1, sample_size(full=1, long=2, soak=6) + 1))
def test_the_audit_can_start_on_any_day_and_lack_a_segment(scenario: str, seed: int) -> None:
    segments = logs(scenario, seed)
    whole, _ = audited(nights(segments))
    with_hole = [segment for segment in segments if (segment.station, day_number(segment)) != (1 + seed % 2, 1)]
    for run in (nights(with_hole), *(nights(segments, first) for first in range(1, DAYS))):
        found, horizon = audited(run)
        assert found <= whole
        assert not [(client, slot, n) for client, slot, n in whole - found if n > horizon.get(slot, 0)]
