"""Positions, their message format, and a simulated ride for devices without a location."""

from __future__ import annotations

import json
import math
import random
import time
from dataclasses import dataclass


@dataclass(frozen=True)
class Position:
    """A place in degrees."""

    latitude: float
    longitude: float
    simulated: bool = False

    def __str__(self) -> str:
        return f"{self.latitude:.5f}, {self.longitude:.5f} ({'simulated' if self.simulated else 'GPS'})"

    def encode(self) -> str:
        """Return the body of a message."""
        return json.dumps([self.latitude, self.longitude, self.simulated])

    @classmethod
    def decode(cls, body: bytes) -> Position | None:
        """Return the position in a message's body, or None if there is none."""
        try:
            latitude, longitude, simulated = json.loads(body[:100])
            is_on_earth = abs(latitude) <= 90 and abs(longitude) <= 180
        except ValueError, TypeError:
            return None
        return cls(latitude, longitude, bool(simulated)) if is_on_earth else None


class SimulatedRide:
    """A bicycle that circles central Helsinki."""

    def __init__(self) -> None:
        self._start = random.uniform(0, math.tau)

    async def locate(self) -> Position:
        """Return the present position."""
        angle = self._start + time.time() / 120
        return Position(60.17 + 0.005 * math.sin(angle), 24.94 + 0.01 * math.cos(angle), simulated=True)
