"""The positions from which a night counts messages and deliveries, and up to which (see counting.sql)."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from roamcast.analytics.engines.workspace import Phase, Workspace
from roamcast.analytics.model.backlog import PackedTable
from roamcast.analytics.model.counted import SESSIONS, CountedPositions, SegmentRange, merge_ranges
from roamcast.analytics.model.discards import CAUSES, COUNTS
from roamcast.analytics.model.evidence import OK, SegmentFile
from roamcast.analytics.model.options import Options


@dataclass(frozen=True)
class Counting(Phase):
    """The point from which messages, deliveries and discards belong to this night."""

    counted_entries: Mapping[int, int]
    """The last entry of each origin that an earlier night has counted."""
    counted_from: int
    """The time before which nothing counts. It is the day's start if the previous day has left no positions."""
    discards_from: int
    """The time before which the number of discarded messages is unknown."""
    discard_causes: Mapping[str, str]
    """The words for each cause of a discard."""


@dataclass(frozen=True)
class NextNight(Phase):
    """The variables that say which deliveries the next night derives again."""

    is_settled: bool
    """Whether this night has settled its messages. Otherwise the next one derives all their deliveries again."""


def begin_counting(workspace: Workspace, options: Options) -> None:
    """Define the relations `counted_sessions` and `carried_discards`, and the variables of `Counting`."""
    counted = options.counted
    counted_from = 1 if counted.until == options.since else options.since
    workspace.enter(Counting(counted.entries, counted_from, options.discards.since, CAUSES))
    workspace.put("carried_discards", options.discards.rows(), COUNTS)
    table = counted.sessions or PackedTable.of([], SESSIONS)
    file = table.file
    workspace.offer(
        "counted_sessions",
        file.metadata.num_rows,
        lambda stored: workspace.engine.generate(stored, file.num_row_groups, table.row_group, SESSIONS),
    )


def counted_after(
    workspace: Workspace, options: Options, files: Iterable[SegmentFile], *, is_settled: bool
) -> CountedPositions:
    """Return the positions at the end of a night. Unless it `is_settled`, the next one derives all its rows again."""
    entries = dict(options.counted.entries)
    for row in workspace.fetch("last_entries"):
        entries[row["slot"]] = max(row["highest"], entries.get(row["slot"], 0))
    workspace.enter(NextNight(is_settled))
    sessions = PackedTable.of(workspace.stream("counted_positions", SESSIONS), SESSIONS)
    settled = [
        (slot, generation, first, min(last, options.before.read_from.get((slot, generation), 0) - 1))
        for slot, generation, first, last in options.counted.segments
    ]
    segments = merge_ranges([*settled, *intact(files)])
    return CountedPositions(entries, sessions if sessions.file.metadata.num_rows else None, segments, options.until)


def intact(files: Iterable[SegmentFile]) -> tuple[SegmentRange, ...]:
    """Return the stations' closed and verified segments among some files."""
    verified = (file for file in files if file.station and file.status == OK)
    return merge_ranges((*file.log, file.header["seq"], file.header["seq"]) for file in verified)
