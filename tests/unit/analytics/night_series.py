"""Audits of consecutive nights, and short forms of their results for assertions."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import date, timedelta

from roamcast.analytics.model.evidence import Segment
from roamcast.analytics.nightly.carried import CarriedState
from roamcast.analytics.nightly.nights import Night
from roamcast.analytics.report.summary import summary
from tests.unit.analytics.auditing import run_night
from tests.unit.analytics.reports import about


def day(number: int) -> str:
    """Return the date of a day, counted from the first day of the worlds."""
    return str(date(2027, 1, 15) + timedelta(number))


def found(night: Night) -> list[tuple[str, str, tuple[int, int]]]:
    """Return the kind, the host and the message of each finding."""
    return [(row["kind"], row["host"], (row["slot"], row["n"])) for row in night.report.findings.to_pylist()]


def summary_of(night: Night) -> dict:
    return summary(night, about(day=night.state.day))


def delivered(night: Night) -> int:
    return sum(row["count"] for row in night.report.latencies.to_pylist() if row["of"] == "client")


def nights(segments: list[Segment], numbers: Iterable[int], state: CarriedState | None = None) -> list[Night]:
    """Audit the days with these numbers. The state passes through its stored form between two nights."""
    made = []
    for number in numbers:
        made.append(run_night(segments, day(number), state or CarriedState()))
        state = CarriedState.parsed(made[-1].state.files().__getitem__)
    return made


def without(segments: list[Segment], *gone: tuple[int, int]) -> list[Segment]:
    """Return the segments without those of some (station, seq)."""
    return [segment for segment in segments if (segment.station, segment.header["seq"]) not in gone]


def violations(night: Night) -> set[tuple[str, str, tuple[int, int]]]:
    rows = night.report.findings.to_pylist()
    return {each for each, row in zip(found(night), rows, strict=True) if row["severity"] == "violation"}


def nights_of_world(world, count, **more):
    """Audit `count` days from 2027-01-15 on, with one segment per station and day."""
    made = []
    for number in range(count):
        made.append(run_night(world.days(number + 1), day(number), made[-1].state if made else CarriedState(), **more))
    return made
