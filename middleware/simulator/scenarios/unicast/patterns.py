"""Traffic patterns for the scenario `cmd` and the study `s-records`."""

from __future__ import annotations

from collections.abc import Sequence
from random import Random

PATTERNS = ("uniform", "fanout", "groups", "star", "ring", "pairs", "chain")
GROUP = 4
OUTSIDE = 0.1
"""Probability that mail leaves its group in the pattern "groups"."""


def targets(pattern: str, sender: int, stations: Sequence[int], rng: Random) -> list[int]:
    """Return the destinations of one send event of `sender`, in order. `stations` includes the sender.

    - uniform: any other station.
    - fanout: half of the other stations.
    - groups: mostly a station in the sender's group of four.
    - star: the first station; from the first station, any other.
    - ring: the next station.
    - pairs: the sender's partner, if it has one.
    - chain: the previous or the next station.
    """
    here = stations.index(sender)
    count = len(stations)
    others = [station for station in stations if station != sender]
    if not others:
        return []
    match pattern:
        case "fanout":
            return rng.sample(others, -(-len(others) // 2))
        case "groups":
            start = here - here % GROUP
            group = [station for station in stations[start : start + GROUP] if station != sender]
            return [rng.choice(others if rng.random() < OUTSIDE or not group else group)]
        case "star":
            return [rng.choice(others) if here == 0 else stations[0]]
        case "ring":
            return [stations[(here + 1) % count]]
        case "pairs":
            partner = here ^ 1
            return [stations[partner]] if partner < count else []
        case "chain":
            return [stations[rng.choice([place for place in (here - 1, here + 1) if 0 <= place < count])]]
        case _:
            return [rng.choice(others)]
