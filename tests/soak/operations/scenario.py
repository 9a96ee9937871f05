"""The choices of a seed: the first size of the group, and the episodes."""

from __future__ import annotations

import random
from dataclasses import dataclass, replace

ABSENCES = ("stop", "kill", "partition", "silence")
"""The ways in which a station misses changes."""
INTERRUPTIONS = ("none", "kill", "hold", "kill-peer", "kill-all")
"""The faults in the middle of a transfer."""


@dataclass(frozen=True)
class Episode:
    """One station catches up."""

    cause: str
    """One of `ABSENCES`, `join`, or `replace` for a join and a retirement with the new station as the successor."""
    interruption: str = "none"
    succeeds_a_peer: bool = False
    """Whether a returning station is made the successor of a peer at once, which leaves two stations."""

    def __str__(self) -> str:
        return (
            self.cause
            + " and succession" * self.succeeds_a_peer
            + f" with {self.interruption}" * (self.interruption != "none")
        )


@dataclass(frozen=True)
class Scenario:
    seed: int
    stations: int
    episodes: tuple[Episode, ...]
    crowd: int = 3_000
    """The hosts without an agent that are enrolled at the start."""
    phones: int = 24
    """The hosts with an agent at the start, besides the backends. Each absence adds some."""
    burst: int = 400
    """The hosts that sign up during each absence."""
    forgets: bool = False
    """Whether two months pass at the end, in which the stations forget the erased hosts."""

    @classmethod
    def of(cls, seed: int) -> Scenario:
        """Every third seed begins with a lone station, which moves and then grows into a group of three."""
        rng = random.Random(seed)
        if is_lone := seed % 3 == 0:
            causes = ["replace", "join", "join", rng.choice(ABSENCES)]
        else:
            causes = rng.sample(["replace", *rng.sample(ABSENCES, 3)], 4)
        interruptions = rng.sample(("none", *INTERRUPTIONS), len(causes))
        *episodes, last = map(Episode, causes, interruptions)
        last = replace(last, succeeds_a_peer=last.cause in ABSENCES and rng.random() < 0.6)
        return cls(seed, 1 if is_lone else 3, (*episodes, last), forgets=True)

    def __str__(self) -> str:
        return f"{self.stations} station{'s' * (self.stations > 1)}; {', '.join(map(str, self.episodes))}"
