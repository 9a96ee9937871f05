"""The positions from which a night counts messages and deliveries, and up to which (see counting.sql)."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from roamcast.analytics.engines.workspace import Phase, Workspace
from roamcast.analytics.model.backlog import Packed
from roamcast.analytics.model.counted import SESSIONS, Counted, Stretch, joined
from roamcast.analytics.model.evidence import OK, SegmentFile
from roamcast.analytics.model.options import Options


@dataclass(frozen=True)
class Counting(Phase):
    """Where the night's own rows begin."""

    counted_entries: Mapping[int, int]
    """The last entry of each origin that an earlier night has counted."""
    counted_from: int
    """The time before which nothing counts. It is the day's start if the previous day has left no positions."""


def begin_counting(workspace: Workspace, options: Options) -> None:
    """Define the relation `counted_sessions` and the variables of `Counting`."""
    counted = options.counted
    workspace.enter(Counting(counted.entries, 1 if counted.until == options.since else options.since))
    table = counted.sessions or Packed.of([], SESSIONS)
    file = table.file
    workspace.offer(
        "counted_sessions",
        file.metadata.num_rows,
        lambda stored: workspace.engine.generate(stored, file.num_row_groups, table.row_group, SESSIONS),
    )


def counted_after(workspace: Workspace, options: Options, files: Iterable[SegmentFile], *, is_settled: bool) -> Counted:
    """Return the positions at the end of a night. Unless it `is_settled`, the next one derives all its rows again."""
    entries = dict(options.counted.entries)
    for row in workspace.fetch("last_entries"):
        entries[row["slot"]] = max(row["highest"], entries.get(row["slot"], 0))
    sessions = Packed.of(workspace.stream("unsettled_positions" if is_settled else "all_positions", SESSIONS), SESSIONS)
    settled = [
        (slot, generation, first, min(last, options.before.read_from.get((slot, generation), 0) - 1))
        for slot, generation, first, last in options.counted.segments
    ]
    segments = joined([*settled, *intact(files)])
    return Counted(entries, sessions if sessions.file.metadata.num_rows else None, segments, options.until)


def intact(files: Iterable[SegmentFile]) -> tuple[Stretch, ...]:
    """Return the stations' closed and verified segments among some files."""
    sound = (file for file in files if file.station and file.status == OK)
    return joined((*file.log, file.header["seq"], file.header["seq"]) for file in sound)
