"""One generated history: its logs, and the truth about it."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass
from functools import cached_property

import pytest

from roamcast.analytics.model.evidence import Segment
from roamcast.middleware.errors import InvariantError
from roamcast.middleware.model.delivery_log import ACK, GIVEN, SESSION
from roamcast.middleware.simulator.engine.randomness import stream
from roamcast.middleware.simulator.engine.result import Violation
from tests.soak.histories.faults import IN_FRAMES, IN_LOGS, Fault, Harm
from tests.soak.histories.logs import Calendar, journal_segments, station_rows, station_segments
from tests.soak.histories.simulation import Client, Days
from tests.unit.analytics.simulated_journals import Folders, close_journals, keep_journals

TRIES = 3
"""The number of faults of each kind that are planted in turn, until one harms an application."""


@dataclass
class History:
    """A run, the days that it spans, and the segments that the audit gets."""

    seed: int
    run: Days
    folders: Folders
    fault: Fault
    harm: Harm | None

    @cached_property
    def calendar(self) -> Calendar:
        return Calendar(self.seed, self.run.midnights)

    @cached_property
    def events(self) -> dict[int, list]:
        """All that each station has logged, including what the audit does not get."""
        return station_rows(self.run, self.calendar)

    @cached_property
    def written(self) -> list[Segment]:
        """The stations' segments."""
        return list(station_segments(self.run, self.calendar, self.events))

    @cached_property
    def missing(self) -> list[Segment]:
        """The segments that never arrive: the last ones of lost stations, and sometimes another."""
        rng = stream(self.seed, "missing segments")
        lacks_ends, lacks_another, number = rng.random() < 0.6, rng.random() < 0.15, rng.randint(1, 6)
        station = rng.randint(1, self.run.options.stations)
        last = {segment.station: segment.header["seq"] for segment in self.written if segment.count}
        return [
            segment
            for segment in self.written
            if (
                lacks_ends and segment.station in self.run.group.lost and segment.header["seq"] >= last[segment.station]
            )
            or (lacks_another and (segment.station, segment.header["seq"]) == (station, number))
        ]

    @cached_property
    def segments(self) -> list[Segment]:
        """The audit's input."""
        uploaded = (segment for segment in self.written if not any(segment is other for other in self.missing))
        return [*uploaded, *journal_segments(self.run, self.calendar, self.folders)]

    @cached_property
    def _acknowledgements(self) -> dict[tuple[Client, int], list[tuple[int, int]]]:
        """The logged (time, position) of each client's sessions. A new session reports where the last one ended."""
        found = defaultdict(list)
        for wall, event, values in (row for rows in self.events.values() for row in rows):
            if event in (ACK, SESSION):
                epoch, position = values[2:4] if event == ACK else values[4:6]
                found[tuple(values[:2]), epoch].append((wall, position))
        return found

    def acknowledged_at(self, client: Client, place: tuple[int, int]) -> int | None:
        """Return the time at which a station first logs that the client has come so far in that session."""
        return min((wall for wall, at in self._acknowledgements[client, place[0]] if at >= place[1]), default=None)

    def lacks_ack_at(self, wall: int) -> bool:
        """Return whether a missing segment has an acknowledgement or a session of that time."""
        return any(
            wall in each.events.get(name, {}).get("wall", ()) for each in self.missing for name in (ACK, SESSION)
        )

    def shows(self, harm: Harm) -> bool:
        """Return whether the host has acknowledged past the harm, and whether a journal covers a fault in a frame."""
        if self.acknowledged_at(harm.client, harm.place) is None:
            return False
        sessions = (values for rows in self.events.values() for _, event, values in rows if event == SESSION)
        if self.fault.kind == "skip" and any(
            each[:3] == [*harm.client, harm.place[0]] and each[6] for each in sessions
        ):
            return False  # the application was notified of a gap in that very session
        journals = (each for each in self.segments if each.header.get("incarnation") == harm.client[1])
        places = (
            list(zip(given["e"], given["c"], strict=True)) for each in journals if (given := each.events.get(GIVEN))
        )
        return self.fault.kind in IN_LOGS or any(min(each) < harm.place <= max(each) for each in places)


def has_journals(seed: int) -> bool:
    return stream(seed, "journals").random() < 0.35


def generate(seed: int, kind: str = "", number: int = 0) -> History:
    """Play a seed, with a fault if a `kind` is given (see `Fault`). Raises Violation if a correct core fails."""
    run = Days(seed)
    with pytest.MonkeyPatch.context() as patch:
        folders = keep_journals(run, patch) if has_journals(seed) else Folders()
        fault = Fault(run, patch, kind, number)
        for phase in (run.run, run.end):
            try:
                phase()
            except Violation:
                if not run.is_faulty:
                    raise
        close_journals(run)
    return History(seed, run, folders, fault, fault.harm() if kind else None)


def with_fault(correct: History) -> History | None:
    """Return the same history with a fault whose victim acknowledges past it, or None if no try has that result."""
    rng = stream(correct.seed, "fault")
    counts = correct.fault.opportunities
    kinds = [kind for kind in IN_LOGS + IN_FRAMES * has_journals(correct.seed) if counts[kind]]
    rng.shuffle(kinds)
    for kind in [each for each in kinds for _ in range(min(TRIES, counts[each]))]:
        try:
            history = generate(correct.seed, kind, rng.randint(1, counts[kind]))
        except InvariantError:
            continue  # a core has noticed the fault and stopped
        if history.harm and history.shows(history.harm):
            return history
    return None
