"""Options for runs of the single-item algorithm, and the bounds of Saitoh et al. that follow from them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from math import floor
from typing import Any

from roamcast.middleware.simulator.engine.result import RunOptions
from roamcast.middleware.simulator.scenarios.runner import Draw


@dataclass(frozen=True, slots=True, kw_only=True)
class SingleItemOptions(RunOptions):
    """The options of one seed. Times are microseconds; probabilities range from 0 to 1."""

    kind: str
    """The kind of uptime schedule; see `draw_schedule`."""
    nodes: int
    timeout: int
    """Tw, the timeout of a send."""
    computing: int
    """Tc, the time to process a queue entry."""
    storing: int
    """Tf, the time to store the item."""
    share: float
    """Overlap of neighbours in a chain, as a fraction of the bound of theorem 1. The checker takes it as sufficient."""
    days: int
    updates: int
    crashes: int
    """Number of crashes that are part of the schedule."""
    crash_per_step: float
    """Probability of a crash before each step of a node, including the first."""
    slow: bool
    """Every send takes Tw."""
    unsure: float
    """Probability that a packet is reported as failed although it arrived."""
    skew: int
    """Maximum clock error."""
    old: bool
    """Whether every node starts with a different version of the item."""

    @property
    def pass_time(self) -> float:
        """K_B of lemma 5: the longest time for one pass over all nodes, in units of Tw."""
        others = self.nodes - 1
        return others + (2 * self.nodes - 1) * others * self.computing / (self.timeout - others * self.computing)

    @property
    def bound(self) -> int:
        """Just above the bound k Tw of theorem 1, plus one Tw in which the receiver may be blocked in a send."""
        queue = self.queue_bound(self.nodes) * self.computing
        return floor((3 * self.pass_time + 1) * self.timeout + queue + self.storing) + 1

    @property
    def window(self) -> int:
        """The time for which two nodes run together so that an update can pass between them."""
        return floor(self.share * self.bound)

    @staticmethod
    def queue_bound(nodes: int) -> int:
        """Return the maximum queue length by corollary 4. It does not apply just after an update."""
        return (nodes + 1) * (nodes - 1)

    @property
    def quiescence_bound(self) -> int:
        """The corrected bound of theorem 2: the rest of a pass, a pass of answers, and the entries queued by then."""
        others = self.nodes - 1
        return 2 * others * self.timeout + (self.nodes + 3) * others * self.computing


def draw_single_item(seed: int, overrides: Mapping[str, Any] | None = None) -> SingleItemOptions:
    """Return the options of a seed. Raises ValueError for an unknown option."""
    draw = Draw(SingleItemOptions, seed, overrides)
    pick = draw.pick
    nodes = draw.between("nodes", 2, 7)
    timeout = draw.overrides.get("timeout", 1_000)
    drawn = {
        "kind": pick("kind", "chain", "chain", "random", "always"),
        "nodes": nodes,
        "timeout": timeout,
        "computing": draw.integer("computing", 0, timeout // (2 * nodes)),
        "storing": draw.integer("storing", 0, timeout // 2),
        "share": 1.0,
        "days": nodes + 1,
        "updates": pick("updates", 1, 1, 2, 4),
        "crashes": pick("crashes", 0, 0, 2, 8),
        "crash_per_step": pick("crash_per_step", 0.0, 0.0, 0.001, 0.01),
        "slow": pick("slow", False, False, False, True),
        "unsure": pick("unsure", 0.0, 0.1, 0.5),
        "skew": pick("skew", 0, 0, timeout, 1_000_000),
        "old": pick("old", False, False, True),
    }
    return draw.build(drawn)
