"""The runs of the stations, by which two histories with the same numbers are told apart (docs/internals/restore.md).

A *run* is a period in which a station's state cannot have gone back: it begins with every start and after every pause.
It has a random id, so a station that continues from an old copy of its state continues under an id that the lost
history never had. What a store held before its first run belongs to the run 0.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

RUN_IDS = range(1 << 47, 1 << 48)
"""The ids of runs. They are above all slots and host numbers, with which they share `HostState.lossy`."""

RunStarts = tuple[tuple[int, int], ...]
"""(after, id) pairs in ascending order: the entries of a stream after the number `after` belong to the run `id`."""


@dataclass(slots=True, frozen=True)
class Run:
    """The beginning of a run. As a write, it is appended to `DurableState.runs`, which never shrinks."""

    slot: int
    """The station whose run it is."""
    id: int
    after: int
    """The last entry of that station's stream before the run."""
    position: int = 0
    """The end of that station's log before the run; 0 for the run of a peer."""


def run_of(starts: RunStarts, n: int) -> int:
    """Return the id of the run in which entry `n` was written. `starts` must cover it."""
    return next((id for after, id in reversed(starts) if after < n), 0)


class Timeline:
    """The runs that a station knows: all of its own, and those in which its peers wrote the entries stored here."""

    def __init__(self, runs: Iterable[Run]) -> None:
        self.latest: dict[int, RunStarts] = {}
        """The start of each station's latest run, by slot."""
        self._runs: dict[int, list[Run]] = {}
        for run in runs:
            self.add(run)

    def add(self, run: Run) -> Run:
        """Append a run, and return it. The caller persists it no later than the run's first entry."""
        self._runs.setdefault(run.slot, []).append(run)
        self.latest[run.slot] = ((run.after, run.id),)
        return run

    def runs(self, slot: int) -> Sequence[Run]:
        """Return the runs of the station `slot`, oldest first."""
        return self._runs.get(slot, ())

    def starts(self, slot: int, first: int, last: int) -> RunStarts:
        """Return the starts of the runs in which the entries `first` to `last` of a stream were written."""
        found = []
        for run in reversed(self.runs(slot)):
            if run.after < last:
                found.append((run.after, run.id))
                if (last := run.after) < first:
                    break
        return tuple(reversed(found))

    def run_of(self, slot: int, n: int) -> int:
        """Return the id of the run in which the stored entry (slot, n) was written."""
        return run_of(self.starts(slot, n, n), n)
