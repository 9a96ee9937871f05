"""The cost model with which `mss-station plan` decides whether clusters relieve the busiest station.

It extends the evaluation of Takamura et al., section 5. Cost is counted in *cells*: a frame (PDU) costs F cells, plus
one for each station in the cluster. In one round, each of the n stations sends one entry and R control frames. A member
of a cluster of size c receives n entries and R * c control frames. A gateway between two clusters receives twice that,
and passes the entries from one cluster to the other.

The proposed layout has h = sqrt(n) clusters, with a gateway and a standby for each pair. These are among the n
stations, so a cluster has c = n / h + h - 1 = 2 * sqrt(n) - 1 members.
"""

from __future__ import annotations

from dataclasses import dataclass
from itertools import combinations
from math import isqrt

from roamcast.middleware.fifo_broadcast.announcing import ACKNOWLEDGEMENTS_PER_WINDOW
from roamcast.middleware.fifo_broadcast.layout import Layout
from roamcast.middleware.model.settings import Settings


@dataclass(frozen=True, slots=True)
class Load:
    """The average load on one station for each entry that the group sends."""

    pdus: float
    """The frames received."""
    cells: float
    """The cells processed."""


def load(stations: int, size: float, joined: int, controls: float, fixed: float) -> Load:
    """Return the load on a station that belongs to `joined` clusters of `size` members. See `gain` for the rest."""
    pdus = joined * (1 + controls * size / stations)
    return Load(pdus, pdus * (fixed + size) + (joined if joined > 1 else 0))


def controls_under_load(stations: int) -> float:
    """Return R for a busy group with default settings, whose stations acknowledge a part of the window at a time."""
    return stations * ACKNOWLEDGEMENTS_PER_WINDOW / Settings().send_window


def size_of(stations: int) -> float:
    """Return c, the average cluster size in the layout from `pairs`."""
    clusters = isqrt(stations)
    return stations / clusters + clusters - 1


def gain(stations: int, controls: float, fixed: float) -> float:
    """Return the busiest station's load without clusters, divided by its load with the layout from `pairs`.

    Args:
        stations: n, the size of the group.
        controls: R, the control frames that each station sends per round.
        fixed: F, the cost of a frame apart from its vector, in cells.
    """
    flat = load(stations, stations, 1, controls, fixed)
    return flat.cells / load(stations, size_of(stations), 2, controls, fixed).cells


def pairs(stations: int) -> Layout:
    """Return slots 1 to n (at least 4) in sqrt(n) nearly equal clusters, with a gateway and a standby for each pair."""
    number = isqrt(stations)
    slots = iter(range(1, stations + 1))
    plain = stations - number * (number - 1)
    clusters = [[next(slots) for _ in range(plain // number + (i < plain % number))] for i in range(number)]
    standbys = []
    for one, other in combinations(clusters, 2):
        gateway, standby = next(slots), next(slots)
        standbys.append(standby)
        for cluster in (one, other):
            cluster += [gateway, standby]
    return Layout(tuple(map(tuple, clusters)), frozenset(standbys))
