"""The link and the load that a seed of the scenario `networks` draws."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import asdict, dataclass
from typing import Any

from roamcast.middleware.model.settings import MS, SECOND, Settings
from roamcast.middleware.simulator.scenarios.stations.options import stream


@dataclass(frozen=True, slots=True)
class NetworkOptions:
    """Times are microseconds; rates are bits per second."""

    round_trip: int
    jitter: int
    """Each frame is delayed by up to this much more."""
    up_rate: int
    down_rate: int
    stall: int
    """The link carries nothing for this long ..."""
    stall_every: int
    """... after working for this long."""
    large_bytes: int
    """Body of the large message."""
    backlog: int
    """Messages in a backlog."""
    small_bytes: int
    """Body of each of them."""
    fixed_timeouts: bool
    """The host behaves as under host link 1.1: one handshake at a time, no fragments, no allowance for delay."""

    def banner(self) -> str:
        """Return all options on one line."""
        return " ".join(f"{name}={value}" for name, value in asdict(self).items())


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
        "fixed_timeouts": (False,),
    }
    drawn = {name: stream(seed, name).choice(values) for name, values in choices.items()}
    for name, value in (overrides or {}).items():
        if name not in drawn:
            raise ValueError(f"no option {name!r}; there are {', '.join(drawn)}")
        drawn[name] = type(drawn[name])(value)
    for name in ("up_rate", "down_rate", "stall_every"):
        if drawn[name] < 1:
            raise ValueError(f"{name} is {drawn[name]}; it must be at least 1")
    for name in ("large_bytes", "small_bytes"):
        if drawn[name] > largest:
            raise ValueError(f"{name} is {drawn[name]}; the largest message has {largest} bytes")
    return NetworkOptions(**drawn)
