"""Audited nights and their summaries, for the tests of reports and metrics."""

from __future__ import annotations

from typing import Any

from prometheus_client.parser import text_string_to_metric_families

from roamcast.analytics.nightly.carried import CarriedState
from roamcast.analytics.nightly.nights import Night
from roamcast.analytics.report.summary import RunInfo, summary
from tests.unit.analytics.audit_world import NOON, A, World, story
from tests.unit.analytics.auditing import run_night

DAY = "2027-01-15"
END = NOON + 43_200_000_000


def about(day: str = DAY, run: str = "r1", **more: Any) -> RunInfo:
    known = {"logs": "/logs", "engine": "local", "keys": "not checked", "software": "roamcast 0.1.0", "group": "g"}
    return RunInfo(day=day, run=run, begun=END, ended=END + 5_000_000, **{**known, **more})


def night(world: World, whole: bool = True, size: int = 9, **more: Any) -> Night:
    """Audit the day of a history. Unless it is `whole`, its logs end before midnight."""
    segments = world.segments(size=size, **more)
    for slot in world.logs:
        last = [segment for segment in segments if segment.station == slot][-1]
        last.closed = END if whole else last.closed
    return run_night(segments, DAY, CarriedState())


def skipped(world: World) -> World:
    """Let the base of ann's second session cover two messages that she never received."""
    world.change(2, "session", {"host": A, "e": 2}, base=[0, 5, 3])
    return world


def summary_of(world: World | None = None, **more: Any) -> dict[str, Any]:
    return summary(night(world or story(), **more), about())


def samples(text: str) -> dict[tuple[str, ...], float]:
    """Return the values by the end of their name and their labels other than the group."""
    return {
        (each.name.removeprefix("roamcast_audit_"), *(v for k, v in each.labels.items() if k != "group")): each.value
        for family in text_string_to_metric_families(text)
        for each in family.samples
    }
