"""The link and the load that a seed of the scenario `networks` draws."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from roamcast.middleware.model.settings import MS, SECOND, Settings
from roamcast.middleware.simulator.engine.radio import LinkShape
from roamcast.middleware.simulator.scenarios.runner import Draw


@dataclass(frozen=True, slots=True)
class NetworkOptions(LinkShape):
    """The shape of the phone's link, and the load."""

    large_bytes: int
    """Body size of the large message."""
    backlog: int
    """Number of messages in a backlog."""
    small_bytes: int
    """Body size of each of them."""


def draw_networks(seed: int, overrides: Mapping[str, Any] | None = None) -> NetworkOptions:
    """Return the options of a seed. Raises ValueError for an unknown option or an impossible value."""
    rates = (10_000, 10_000, 20_000, 64_000, 400_000, 10_000_000)
    largest = Settings().message_bytes_max
    choices: dict[str, tuple[Any, ...]] = {
        "round_trip": (2 * MS, 80 * MS, 500 * MS, 1_200 * MS, 3 * SECOND),
        "jitter": (0, 20 * MS, 200 * MS),
        "up_rate": rates,
        "down_rate": rates,
        "stall": (0, 0, 3 * SECOND, 6 * SECOND),
        "stall_every": (15 * SECOND, 40 * SECOND),
        "large_bytes": (30_000, 200_000, largest),
        "backlog": (60, 60, 200, 700),
        "small_bytes": (20, 1_000, 5_000),
    }
    draw = Draw(NetworkOptions, seed, overrides)
    drawn = {name: type(values[0])(draw.pick(name, *values)) for name, values in choices.items()}
    for name in ("up_rate", "down_rate", "stall_every"):
        if drawn[name] < 1:
            raise ValueError(f"{name} is {drawn[name]}; it must be at least 1")
    for name in ("large_bytes", "small_bytes"):
        if drawn[name] > largest:
            raise ValueError(f"{name} is {drawn[name]}; the largest message has {largest} bytes")
    return NetworkOptions(**drawn)
