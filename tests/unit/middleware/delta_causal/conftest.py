"""In-memory `LiveStation` objects. A test chooses the clock value of every send, arrival and timer."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from roamcast.middleware.delta_causal.messages import Deliver, Drop, LiveEffect, LiveMessage
from roamcast.middleware.delta_causal.settings import LiveSettings
from roamcast.middleware.delta_causal.station import LiveStation
from roamcast.middleware.model.effects import Reject
from tests.mutation.harness import use_mutants

DELTA, SKEW = 100, 20
START = 1_000
"""The clock value at which every station's quiet period is over."""


class Group:
    """Stations 0, 1, 2, ... Messages are identified by their bodies."""

    def __init__(self, stations: int, mutants: frozenset[str] = frozenset(), **settings: Any) -> None:
        self.slots = range(stations)
        use_mutants(mutants)
        self.settings = LiveSettings(**{"delta": DELTA, "skew": SKEW, "entries_max": None, **settings})
        self.up = {slot: self.fresh(slot, START - self.settings.quiet - 1) for slot in self.slots}
        self.delivered: dict[int, list[str]] = {slot: [] for slot in self.slots}

    def fresh(self, slot: int, now: int) -> LiveStation:
        """Return a station that has just started."""
        return LiveStation(slot, [other for other in self.slots if other != slot], self.settings, now)

    def restart(self, slot: int, now: int) -> None:
        self.up[slot] = self.fresh(slot, now)

    def send(self, src: int, body: str, to: int | list[int] | None, now: int) -> LiveMessage:
        return self.up[src].send([to] if isinstance(to, int) else to, body.encode(), now)

    def arrive(self, slot: int, message: LiveMessage, now: int) -> list[str]:
        """Pass `message` to `slot`. Return the delivered bodies, "-reason" for a drop, and the code for a rejection."""
        return self.outcomes(slot, self.up[slot].receive(message.src, message, now))

    def timer(self, slot: int, now: int) -> list[str]:
        return self.outcomes(slot, self.up[slot].expire(now))

    def outcomes(self, slot: int, effects: list[LiveEffect]) -> list[str]:
        results = []
        for effect in effects:
            match effect:
                case Deliver(message):
                    results.append(message.body.decode())
                    self.delivered[slot].append(results[-1])
                case Drop(_, _, why):
                    results.append(f"-{why.value}")
                case Reject(_, code, _):
                    results.append(code)
        return results


@pytest.fixture
def group() -> Callable[..., Group]:
    return Group
