"""The choices of a seed: the first size of the group, the episodes, and the faults."""

from __future__ import annotations

import random
from dataclasses import dataclass, replace

ABSENCES = ("stop", "kill", "partition", "silence")
"""The ways in which a station misses changes."""
INTERRUPTIONS = ("none", "kill", "hold", "kill-peer", "kill-all")
"""The faults in the middle of a transfer."""
FAULTS = {
    "none": "no fault",
    "slow": "syncs of {:g} s in step",
    "slow-return": "syncs of {:g} s out of step",
    "narrow": "links of {:g} kbit/s",
    "backlog": "a backlog on one link",
    "clock": "a clock error of {:+g} s",
    "bulk": "a bulk change",
    "bulk-stop": "a stop in a bulk change",
    "bulk-kill": "a kill in a bulk change",
    "stop": "a stop",
    "kill": "a kill",
}
SYNCS_S = (0.3, 1.2, 2.2, 5, 10)
"""At 2.2 s a station's packets are overdue, while its heartbeats still arrive in time."""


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
class Fault:
    """One of three stations has a fault, and the other two must serve meanwhile."""

    kind: str
    """A key of `FAULTS`."""
    size: float = 0

    def __str__(self) -> str:
        return FAULTS[self.kind].format(self.size)


def _draw_faults(seed: int) -> tuple[Fault, ...]:
    """Return each kind of fault, between two controls. Consecutive seeds alternate the variants."""
    rng = random.Random(f"{seed} faults")
    in_bulk, at_rest = ("stop", "kill") if seed % 2 else ("kill", "stop")
    faults = [
        Fault("slow", SYNCS_S[seed % len(SYNCS_S)]),
        Fault("slow", SYNCS_S[(seed + 2) % len(SYNCS_S)]),
        Fault("slow-return", SYNCS_S[(seed + 3) % len(SYNCS_S)]),
        Fault("narrow", rng.choice((32, 64))),
        Fault("clock", rng.choice((900, 3_600, 86_400)) * (-1) ** (seed // 2)),
        Fault("bulk"),
        Fault(f"bulk-{in_bulk}"),
        Fault(at_rest),
    ]
    return Fault("none"), *rng.sample(faults, len(faults)), Fault("backlog"), Fault("none")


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
    faults: tuple[Fault, ...] = ()
    """They come before the last episode, when the group has three stations."""

    @classmethod
    def of(cls, seed: int) -> Scenario:
        """Every third seed begins with a lone station, which moves and then grows into a group of three.

        Only every fifth seed forgets hosts, which takes over a minute.
        """
        rng = random.Random(seed)
        if is_lone := seed % 3 == 0:
            causes = ["replace", "join", "join", rng.choice(ABSENCES)]
        else:
            causes = rng.sample(["replace", *rng.sample(ABSENCES, 3)], 4)
        interruptions = rng.sample(("none", *INTERRUPTIONS), len(causes))
        *episodes, last = map(Episode, causes, interruptions, strict=False)
        last = replace(last, succeeds_a_peer=last.cause in ABSENCES and rng.random() < 0.6)
        return cls(seed, 1 if is_lone else 3, (*episodes, last), forgets=seed % 5 == 0, faults=_draw_faults(seed))

    def __str__(self) -> str:
        return f"{self.stations} station{'s' * (self.stations > 1)}; {', '.join(map(str, self.episodes + self.faults))}"
