"""Logs and journals that cross a midnight on clocks that disagree."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from roamcast.analytics.model.days import DAY, span
from roamcast.analytics.model.evidence import Segment
from roamcast.analytics.nightly.carried import CarriedState
from roamcast.analytics.nightly.nights import Night
from tests.unit.analytics import audit_events
from tests.unit.analytics.audit_world import INCARNATION, NAMES, World, of_severity
from tests.unit.analytics.auditing import run_night

DAYS = ("2027-01-15", "2027-01-16")
MIDNIGHT = span(DAYS[0])[1]

Clock = Callable[[int], int]
"""Takes the true time relative to midnight, and returns the clock's lead, both in microseconds."""


def redated(rows: Iterable[Sequence[Any]], midnight: int, clock: Clock, lag: int = 0, **header: Any) -> list[Segment]:
    """Return one writer's rows, moved so that `midnight` is `MIDNIGHT`, with a new segment at each change of date.

    A segment is closed once per `lag` + 1 rows at most, if the date then differs from that of its first row.
    """
    moved = []
    for wall, event, values in rows:
        if event == "order":
            values = (*values[:7], values[7] - midnight + MIDNIGHT, *values[8:])
        moved.append((wall - midnight + MIDNIGHT + clock(wall - midnight), event, tuple(values)))
    parts: list[list[Any]] = []
    for index, row in enumerate(moved):
        may_close = index % (lag + 1) == 0
        if not parts or (may_close and {row[0] // DAY, parts[-1][-1][0] // DAY} != {parts[-1][0][0] // DAY}):
            parts.append([])
        parts[-1].append(row)
    made: list[Segment] = []
    for seq, part in enumerate([*parts, []] if "slot" in header else parts, header.pop("seq", 1)):
        opened = part[0][0] if part else MIDNIGHT + 3 * DAY
        prev = made[-1].end if made else b""
        if made:
            made[-1].closed = opened
        made.append(audit_events.segment(part, {**header, "seq": seq, "prev": prev, "opened": opened}))
    return made


def both_nights(segments: list[Segment], **options: Any) -> tuple[Night, Night]:
    first = run_night(segments, DAYS[0], CarriedState(), **options)
    return first, run_night(segments, DAYS[1], first.state, **options)


def nights_with_clocks(world: World, midnight: int, clocks: Mapping[int, Clock]) -> tuple[Night, Night]:
    """Audit both days. `clocks` has the wrong clocks by slot, and by host for the hosts that keep a journal."""
    segments = []
    for slot, rows in world.logs.items():
        segments += redated(rows, midnight, clocks.get(slot, lambda _: 0), slot=slot, id=f"station{slot}")
    for host in NAMES.keys() & clocks.keys():
        header = {"writer": "journal", "id": NAMES[host], "incarnation": INCARNATION[host]}
        segments += redated(world.journal[host], midnight, clocks[host], **header)
    return both_nights(segments)


def kinds_by_night(both: tuple[Night, Night]) -> list[list[object]]:
    return [[row["kind"] for row in of_severity(night.report, "violation", "undecided")] for night in both]
