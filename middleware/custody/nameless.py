"""The host numbers that have no name, or have lost it to a concurrent enrolment.

Every host of a failed station causes a search among them, so a search must not visit the whole fleet.
"""

from __future__ import annotations

from roamcast.middleware.state.station import StationState


class NamelessHosts:
    """An index of the nameless numbers, which the first search builds."""

    def __init__(self, station: StationState) -> None:
        self._station = station
        self._candidates: dict[int, None] | None = None

    def note(self, number: int) -> None:
        """Note that a number has been bound to an incarnation, or that its name has gone to another number."""
        if self._candidates is not None and self._station.is_nameless(number):
            self._candidates[number] = None

    def has_incarnation(self, incarnation: int) -> bool:
        """Return whether this is the current incarnation of a nameless number."""
        hosts = self._station.hosts
        candidates = hosts if self._candidates is None else self._candidates
        self._candidates = dict.fromkeys(filter(self._station.is_nameless, candidates))
        return any(number in hosts and hosts[number].incarnation == incarnation for number in self._candidates)
