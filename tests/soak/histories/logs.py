"""The logs and journals of a simulated run, spread over days of the calendar."""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import groupby

from roamcast.analytics.model.days import DAY, day_of
from roamcast.middleware.model.delivery_log import CLOSED, EVENTS, HOST
from roamcast.middleware.simulator.engine.randomness import stream
from roamcast.middleware.simulator.nodes.station import WALL_ZERO
from tests.soak.histories.simulation import SKEW_MAX, Days
from tests.soak.histories.truth import SEGMENT_TIME, File
from tests.unit.analytics import audit_events
from tests.unit.analytics.simulated import FIRST_DAY
from tests.unit.analytics.simulated_journals import Folders

TIMES = {"order": "hlc", "expiry": "expires"}
"""The columns that hold a time."""


class Calendar:
    """The mapping of a run's few seconds to days.

    Each day has three parts of arbitrary lengths: just after its midnight, at noon, and just before the next midnight.
    Everything stands still in between, as in an outage of all machines.
    """

    def __init__(self, seed: int, midnights: Sequence[int]) -> None:
        self.days = [day_of(FIRST_DAY + number * DAY) for number in range(len(midnights))]
        self._begins: list[int] = []
        self._shifts: list[int] = []
        for number, (begin, end) in enumerate(zip([-SKEW_MAX, *midnights], midnights, strict=False)):
            rng = stream(seed, f"day {number}")
            low, high = begin + 2 * SKEW_MAX, max(begin + 2 * SKEW_MAX, end - 2 * SKEW_MAX)
            noon = rng.choice((low, rng.randint(low, min(high, low + 500_000))))
            evening = rng.choice((high, high, rng.randint(max(noon, high - 500_000), high)))
            midnight = FIRST_DAY + number * DAY
            self._begins += [begin, noon, evening]
            self._shifts += [midnight - begin, midnight + DAY // 2 - noon, midnight + DAY - end]
        self.end = FIRST_DAY + len(self.days) * DAY

    def time(self, virtual: int) -> int:
        return virtual + self._shifts[max(0, bisect_right(self._begins, virtual) - 1)]


def names(run: Days) -> dict[int, str]:
    """Return each host's name in the logs. A host that is enrolled after another was forgotten takes its name."""
    named = {host.number: host.name for host in run.hosts}
    enrolled = {event[2]: event[0] for event in run.trace.events if event[1] == "member"}
    for host in run.hosts:
        free = [number for number, time in run.group.forgotten.items() if time < enrolled[host.name]]
        for number in free:
            if list(named.values()).count(named[number]) == 1:
                named[host.number] = named[number]
                break
    return named


def station_rows(run: Days, calendar: Calendar) -> dict[int, list[audit_events.Row]]:
    """Return the events of each station that has any, with the times of the calendar."""
    logs: dict[int, list[audit_events.Row]] = defaultdict(list)
    for slot, station in run.stations.items():
        lead = run.lead(slot)
        for wall, logged in station.log:
            values = list(logged.values)
            if logged.event in TIMES:
                column = list(EVENTS[logged.event]).index(TIMES[logged.event])
                values[column] = calendar.time(values[column] - WALL_ZERO)
            logs[slot].append((calendar.time(wall - WALL_ZERO) + lead, logged.event, values))
    return dict(logs)


def station_files(seed: int, run: Days, calendar: Calendar) -> list[File]:
    """Return the stations' segments. The last ones of lost stations often never arrive, and sometimes another.

    The log of a group's only station keeps its end, because a shorter one would just be that of a shorter history.
    """
    files = list(_written(run, calendar, station_rows(run, calendar)))
    rng = stream(seed, "missing segments")
    lacks_ends, lacks_another, number = rng.random() < 0.6, rng.random() < 0.15, rng.randint(1, 6)
    another = rng.randint(1, run.options.stations), number
    last = {file.station: file.header["seq"] for file in files if file.rows}
    if len(last) == 1 and another[1] >= max(last.values()):
        lacks_another = False
    for file in files:
        is_end = file.station in run.group.lost and file.header["seq"] >= last[file.station]
        file.is_missing = (lacks_ends and is_end) or (lacks_another and (file.station, file.header["seq"]) == another)
    return files


def _written(run: Days, calendar: Calendar, logs: dict[int, list[audit_events.Row]]) -> Iterator[File]:
    """Yield two segments per station and day, which meet at noon. A lost station's log reaches to its removal."""
    named = names(run)
    for slot, rows in logs.items():
        removals = (row[0] for other in logs.values() for row in other if row[1] == CLOSED and row[2][:2] == [slot, 0])
        end = max([rows[-1][0], *removals]) if run.stations[slot].ended else calendar.end - 1
        for seq, part in enumerate(range(rows[0][0] // SEGMENT_TIME, end // SEGMENT_TIME + 1), 1):
            events = [row for row in rows if row[0] // SEGMENT_TIME == part]
            hosts = {
                values[list(EVENTS[event]).index("host")]: 0 for _, event, values in events if "host" in EVENTS[event]
            }
            events[:0] = [(events[0][0], HOST, (host, named[host])) for host in hosts if host in named]
            yield File({"slot": slot, "id": f"s{slot}", "seq": seq, "opened": part * SEGMENT_TIME}, events)


def journal_files(run: Days, calendar: Calendar, folders: Folders) -> Iterator[File]:
    """Yield a segment per run of an agent and day. The last one of a process that was killed has no end."""
    named = {host.name: names(run)[host.number] for host in run.hosts}
    seqs: dict[tuple[str, int], int] = defaultdict(int)
    for key, rows in folders.rows.items():
        name, incarnation, _ = key
        moved = [(calendar.time(wall - WALL_ZERO), event, values) for wall, event, values in rows]
        parts = [list(part) for _, part in groupby(moved, lambda row: row[0] // DAY)] or [[]]
        for part in parts:
            seqs[name, incarnation] += 1
            header = {
                "writer": "journal",
                "id": named[name],
                "incarnation": incarnation,
                "seq": seqs[name, incarnation],
                "opened": part[0][0] if part else calendar.time(folders.opened[key] - WALL_ZERO),
            }
            is_closed = key in folders.whole or part is not parts[-1]
            yield File(header, part, "unsigned" if is_closed else "open")
