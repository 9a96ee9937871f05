"""The checker of the LOP reference protocol: FIFO delivery of every entry, and correct stability levels.

The checker learns of entries and membership from the scenario and never queries a core. It checks each level at the
instant at which an element reports it. Level 2 means that every living station has the entry; level 3 means that every
living station has reported level 2.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from roamcast.middleware.simulator.engine.result import Violation
from roamcast.middleware.simulator.nodes.cluster_element import Entry, Place


@dataclass(slots=True)
class ElementProgress:
    """The progress of one element in one cluster."""

    accepted: dict[int, int] = field(default_factory=dict)
    """Station -> highest accepted entry number."""
    levels: dict[tuple[int, int], int] = field(default_factory=dict)
    """(level, station) -> highest reported entry number, over all boots."""
    boot_levels: dict[tuple[int, int], int] = field(default_factory=dict)
    """The same for the current boot."""
    base: dict[int, int] = field(default_factory=dict)
    """Station -> highest entry number that a joining element received from its sponsor."""


class ClusterChecker:
    """Receives all events of a run and raises Violation at the first incorrect one."""

    def __init__(self) -> None:
        self.entered: dict[int, list[Entry]] = {}
        self.places: dict[Place, ElementProgress] = {}
        self.stations: dict[int, Place] = {}
        """Living stations. Their entries must reach level 3, and all entries must reach them."""
        self.ever_stations: set[int] = set()
        """All current and former stations."""
        self.removed: set[int] = set()
        self.accepted = 0
        self.reports = {2: 0, 3: 0}

    # ---- events ----

    def joins(self, element: int, cluster: int, is_station: bool, sponsor: Place | None = None) -> None:
        """Record a new element. A joining station starts with the entries of its sponsor."""
        seen = ElementProgress()
        if sponsor is not None:
            seen.base = dict(self.places[sponsor].accepted)
            seen.accepted = dict(seen.base)
        self.places[element, cluster] = seen
        if is_station:
            self.stations[element] = element, cluster
            self.ever_stations.add(element)

    def ends(self, element: int) -> None:
        """Record the removal of an element."""
        self.stations.pop(element, None)
        self.removed.add(element)

    def starts(self, place: Place) -> None:
        """Record a restart, after which the element learns the levels again."""
        self.places[place].boot_levels.clear()

    def enter(self, station: int) -> Entry:
        """Create and return the next entry of `station`."""
        rows = self.entered.setdefault(station, [])
        rows.append(Entry(station, len(rows) + 1, f"{station}/{len(rows) + 1}"))
        return rows[-1]

    def accepted_entry(self, place: Place, entry: Entry) -> None:
        """Check that an accepted entry exists and is the next one of its station."""
        if self._is_removed_gateway(place):
            return
        seen = self.places[place]
        rows = self.entered.get(entry.slot, [])
        before = seen.accepted.get(entry.slot, 0)
        if entry.n > len(rows) or rows[entry.n - 1] != entry:
            raise Violation("unknown entry", [f"{place} accepts {entry}, which no station has sent"])
        if entry.n != before + 1:
            raise Violation("fifo order", [f"{place} accepts ({entry.slot}, {entry.n}) after {before}"])
        seen.accepted[entry.slot] = entry.n
        self.accepted += 1

    def reported_level(self, place: Place, level: int, station: int, number: int) -> None:
        """Check a report that the entries of `station` up to `number` have reached `level`."""
        if self._is_removed_gateway(place):
            return
        seen = self.places[place]
        if number > seen.accepted.get(station, 0):
            raise Violation(
                f"level {level} ahead",
                [f"{place} reports level {level} of ({station}, {number}), which it does not have"],
            )
        if level == 3 and number > max(seen.levels.get((2, station), 0), seen.base.get(station, 0)):
            raise Violation("level 3 ahead", [f"{place} reports level 3 of ({station}, {number}) before level 2"])
        if number < seen.boot_levels.get((level, station), 0):
            raise Violation(
                "level regressed", [f"{place} reports level {level} of ({station}, {number}) after a higher one"]
            )
        seen.boot_levels[level, station] = number
        if number <= seen.levels.get((level, station), 0):
            return
        seen.levels[level, station] = number
        self.reports[level] += 1
        for other in self.stations.values():
            there = self.places[other]
            has = there.accepted.get(station, 0)
            if level == 3:
                has = max(there.levels.get((2, station), 0), there.base.get(station, 0))
            if has < number:
                what = "has it" if level == 2 else "knows that all have it"
                witness = f"{place} reports level {level} of ({station}, {number}); {other} {what} up to {has}"
                raise Violation(f"level {level} early", [witness])

    def _is_removed_gateway(self, place: Place) -> bool:
        """Return whether `place` belongs to a gateway that was removed but may not know it yet."""
        return place[0] in self.removed and place[0] not in self.ever_stations

    # ---- end of the run ----

    def is_done(self) -> bool:
        """Return whether all entries have reached level 3 at all living stations."""
        return not self._open()

    def _open(self) -> list[str]:
        lacks = []
        for place in self.stations.values():
            seen = self.places[place]
            for station, rows in self.entered.items():
                number = len(rows) if station not in self.removed else seen.accepted.get(station, 0)
                for level in (2, 3):
                    has = max(seen.levels.get((level, station), 0), seen.base.get(station, 0))
                    if has < number:
                        lacks.append(f"{place}: level {level} of station {station} at {has} of {number}")
        return lacks

    def finish(self) -> None:
        """Check that all entries reached level 3, and that survivors have the same prefix of a removed station."""
        if lacks := self._open():
            raise Violation("unfinished", lacks[:5])
        for station in self.removed:
            ends = {place: self.places[place].accepted.get(station, 0) for place in self.stations.values()}
            if len(set(ends.values())) > 1:
                raise Violation("prefixes differ", [f"for the removed station {station}, the survivors have {ends}"])
