"""Simulated groups over several days: wherever the audit starts, it raises no false alarm and checks what follows."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

import pytest

from roamcast.analytics.model.days import day_of
from roamcast.analytics.model.evidence import Segment
from roamcast.analytics.model.ids import split_id
from roamcast.analytics.nightly.carried import CarriedState
from roamcast.analytics.nightly.nights import Night
from roamcast.middleware.model.delivery_log import ORDER
from tests.soak.histories.history import generate
from tests.tiers import sample_size
from tests.unit.analytics.audit_world import of_severity
from tests.unit.analytics.auditing import run_night

Delivery = tuple[tuple[int, int], int, int]
"""((host, incarnation), slot, n)"""


def since(segments: Sequence[Segment], day: str) -> list[Segment]:
    return [segment for segment in segments if day_of(segment.header["opened"]) >= day]


def nights(segments: Sequence[Segment], days: Sequence[str]) -> Iterator[Night]:
    """Audit some days in order, without the segments of earlier ones."""
    segments = since(segments, days[0])
    state = CarriedState()
    for day in days:
        night = run_night(segments, day, state)
        state = night.state
        yield night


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
@pytest.mark.parametrize("seed", range(1, sample_size(full=1, long=6, soak=18) + 1))
def test_the_audit_can_start_on_any_day_and_lack_a_segment(seed: int) -> None:
    history = generate(seed)
    segments, days = history.written, history.calendar.days
    whole, _ = audited(nights(segments, days))
    with_hole = [each for each in segments if (each.station, day_of(each.header["opened"])) != (1 + seed % 2, days[1])]
    for logs, some_days in ((with_hole, days), *((segments, days[first:]) for first in range(1, len(days)))):
        found, horizon = audited(nights(logs, some_days))
        assert found <= whole
        # No restatement covers the entries that were lost with their station. Only its own log has them.
        orders = [each.events[ORDER] for each in since(logs, some_days[0]) if ORDER in each.events]
        logged = {entry for each in orders for entry in zip(each["slot"], each["n"], strict=True)}
        lacking = [(client, slot, n) for client, slot, n in whole - found if n > horizon.get(slot, 0)]
        assert not [each for each in lacking if each[1:] in logged or each[1] not in history.run.group.lost]
