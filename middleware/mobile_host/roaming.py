"""Choose the next station to try, and the pause between rounds of attempts.

A round tries the station of the last session first, then the others in random order. The list is the newest one that a
station sent, or else the credential's. After a failed round, the credential's stations that differ from the list are
appended, so that a list of unreachable addresses cannot strand the host. Stations that redirected the host with MOVE
come last, until a session has lasted for `settled`.

After a round without a WELCOME the agent pauses for up to 0.5 s, doubling to 8 s. The pause is fully random, so that
agents that lost the same station spread out. A short session counts as a failed round, the first without a pause.

A host with a resume token does not pause when stations fail or restart one after another. It still backs off when one
station keeps ending its sessions, or when the stations redirect it in a loop.
"""

from __future__ import annotations

import random
from collections import deque
from collections.abc import Sequence

from roamcast.middleware.errors import LocalProtocolError
from roamcast.middleware.mobile_host.settings import AgentSettings
from roamcast.middleware.mobile_host.state import Station
from roamcast.middleware.model.settings import MS

REDIRECT_LOOP_AGE = 250 * MS
"""With a resume token, a MOVE counts towards a redirect loop only if it ends a session younger than this."""


class Roaming:
    """The order of one round of attempts, and the length of the pause after it.

    Args:
        enrolled: the stations of the credential.
        reported: the newest list from a station; empty if there is none.
    """

    def __init__(
        self, enrolled: Sequence[Station], reported: Sequence[Station], settings: AgentSettings, rng: random.Random
    ) -> None:
        self.stations = tuple(reported or enrolled)
        self._enrolled = tuple(enrolled)
        self._settings = settings
        self._rng = rng
        self._round: deque[Station] = deque()
        self._failures = 0
        self._redirected_by: set[int] = set()
        self._lost_at: int | None = None
        """The slot at which a short session was lost, until the host has a stable one or attaches elsewhere."""

    def begin_round(self, *first: int, avoid: int | None = None) -> None:
        """Start a round: the known slots in `first`, the others in random order, and the slot `avoid` last."""
        head = [station for slot in dict.fromkeys(first) for station in self.stations if station[1] == slot]
        rest = [station for station in self.stations if station not in head]
        self._rng.shuffle(rest)
        if self._failures:
            rest += [station for station in self._enrolled if station not in self.stations]
        last = self._redirected_by | {avoid}
        self._round = deque(sorted(head + rest, key=lambda station: station[1] in last))

    def next_station(self) -> Station | None:
        """Return the round's next station, or None when the round is over."""
        return self._round.popleft() if self._round else None

    def name_of(self, slot: int) -> str | None:
        """Return the id of the station with this slot, or None if it is unknown."""
        return next((name for name, known, _, _ in (*self.stations, *self._enrolled) if known == slot), None)

    def select(self, station: int | str) -> int:
        """Return the slot of the station that the application asks for, and forget any MOVE from it.

        Raises:
            LocalProtocolError: no station in the list has this slot or id.
        """
        for name, slot, _, _ in self.stations:
            if station in (name, slot):
                self._redirected_by.discard(slot)
                return slot
        known = ", ".join(name for name, *_ in self.stations)
        raise LocalProtocolError(f"unknown station {station!r}; the known stations are {known}")

    def redirected(self, slot: int, age: int, has_token: bool = False) -> bool:
        """Record a MOVE that ended a session of this age (microseconds; 0 for an attempt).

        Returns:
            Whether to try another station at once. Each station allows that once, so a redirect loop ends.
        """
        self._reset_if_stable(self._settings.settled if has_token and age >= REDIRECT_LOOP_AGE else age)
        is_first = slot not in self._redirected_by
        self._redirected_by.add(slot)
        return is_first and any(other not in self._redirected_by for _, other, _, _ in self.stations)

    def pause_after_round(self) -> int:
        """Count a failed round or a refusal, and return the pause in microseconds."""
        self._failures += 1
        return self._jitter()

    def pause_after_session(self, age: int) -> int:
        """Return the pause in microseconds after losing a session of this age; 0 means to attach at once."""
        if self._reset_if_stable(age):
            return 0
        pause = self._jitter() if self._failures else 0
        self._failures += 1
        return pause

    def pause_after_failure(self, slot: int, age: int) -> int:
        """Return `pause_after_session` for a host with a token whose station has failed. The first failure is free."""
        if self._lost_at is None:
            self._failures = 0
        self._lost_at = slot
        return self.pause_after_session(age)

    def attached(self, slot: int) -> None:
        """Record the start of a session."""
        if slot != self._lost_at:
            self._lost_at = None

    def forget_failures(self) -> None:
        """Reset the back-off, because the host is on another network."""
        self._failures = 0

    def pause_after_replacement(self) -> int:
        """Return the pause in microseconds after another process has attached with this identity."""
        return self._rng.randint(self._settings.hold_min, self._settings.hold_max)

    def _reset_if_stable(self, age: int) -> bool:
        """Forget earlier failures if a session of this age counts as stable. Return whether it does."""
        if age < self._settings.settled:
            return False
        self._failures = 0
        self._lost_at = None
        self._redirected_by.clear()
        return True

    def _jitter(self) -> int:
        window = min(self._settings.backoff << min(self._failures - 1, 16), self._settings.backoff_max)
        return self._rng.randint(0, window)
