"""The scenario of a seed: the group, and the order of its faults."""

from __future__ import annotations

import random
from dataclasses import dataclass

STATIONS_MAX = 4
EPISODES = 4
MIDNIGHT_S = (8, 35)

OUTAGES = ("kill", "restart", "freeze", "isolate", "one-link", "one-way")
"""The faults that end with the same stations and stores."""
CHANGES = ("destroy", "restore", "rollback", "disaster", "join", "retire", "rekey", "rotate")
"""The faults that need an operator."""
OF_HOSTS = ("sleep", "crash", "tunnel")
"""The side faults that can accompany any fault."""
OF_STATIONS = ("clock", "configure", "slow")
"""The side faults that accompany only outages."""
NEED_A_PEER = ("isolate", "one-link", "one-way", "destroy", "disaster", "retire")
FREQUENT = ("destroy", "restore", "rollback")


@dataclass(frozen=True)
class Episode:
    """A fault, and the side faults that last as long as it does."""

    fault: str
    sides: tuple[str, ...] = ()

    def __str__(self) -> str:
        return "+".join((self.fault, *self.sides))


@dataclass(frozen=True, kw_only=True)
class Scenario:
    """The parameters of a run. The seed also chooses each fault's targets and times, and the hosts' actions."""

    seed: int
    stations: int
    copies: str
    """The setting: 1, 2 or auto."""
    episodes: tuple[Episode, ...]
    fault_s: tuple[float, float] = (0.3, 5.0)
    """The range of a fault's duration. It includes the 3 s after which stations and agents give up on a station."""
    midnight_s: float | None = None
    """The time from the start of the run to midnight on its clocks. None leaves the clocks as they are."""

    @classmethod
    def of(cls, seed: int) -> Scenario:
        rng = random.Random(seed)
        size = stations = rng.choice((1, 2, 2, 3, 3, 3, 4))
        copies = rng.choice(("1", "auto", "auto") if stations == 1 else ("1", "2", "auto", "auto", "auto"))
        episodes = []
        for _ in range(EPISODES):
            fault = rng.choice([each for each in (*OUTAGES, *CHANGES, *FREQUENT) if _applies(each, size, copies)])
            sides = [side for side in OF_HOSTS if rng.random() < 0.2 and fault != "rekey"]
            sides += [side for side in OF_STATIONS if rng.random() < 0.4 and fault in OUTAGES]
            episodes.append(Episode(fault, tuple(sides)))
            size = {"join": size + 1, "retire": size - 1, "disaster": 2}.get(fault, size)
        night = round(rng.uniform(*MIDNIGHT_S), 1) if rng.random() < 0.5 else None
        return cls(seed=seed, stations=stations, copies=copies, episodes=tuple(episodes), midnight_s=night)

    def copies_with(self, stations: int) -> int:
        """Return the number of copies that the manual promises in a healthy group of this size."""
        return int(self.copies) if self.copies != "auto" else min(stations, 2)

    def __str__(self) -> str:
        group = f"stations {self.stations}, copies {self.copies}"
        midnight = "" if self.midnight_s is None else f"; midnight after {self.midnight_s} s"
        return f"{group}; {', '.join(map(str, self.episodes))}{midnight}"


def _applies(fault: str, stations: int, copies: str) -> bool:
    if fault == "join":
        return stations < STATIONS_MAX
    if fault == "retire" and copies == "2":
        return stations > 2
    return stations > 1 or fault not in NEED_A_PEER
