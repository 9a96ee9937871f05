"""Options of the scenario `lan`."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from roamcast.middleware.lan_update.settings import LanSettings
from roamcast.middleware.simulator.engine.result import RunOptions
from roamcast.middleware.simulator.scenarios.runner import Draw

STORIES = ("plain", "clocks", "many", "partition", "backup", "night", "join", "mixed")
"""The kinds of fault on which a run can concentrate. "mixed" can include all of them."""
PACKETS_PER_HOP = 4
"""Number of packets that an update needs to cross a link: digests, versions, requests and entries."""
NEVER = 1 << 60


@dataclass(frozen=True, slots=True, kw_only=True)
class LanOptions(RunOptions):
    """The options of one seed. Times are microseconds; probabilities range from 0 to 1."""

    story: str
    kind: str
    """The kind of uptime schedule; see `draw_schedule`."""
    nodes: int
    joiners: int
    """Number of nodes that join later, each through a sponsor."""
    sponsor_writes: bool
    """Whether the sponsor writes a joining node's membership entry. Otherwise the node does, at its first start."""
    removals: int
    timeout: int
    """The send timeout Tw."""
    share: float
    """Overlap of neighbours in a chain, as a fraction of the bound of theorem 1. The checker takes it as sufficient."""
    days: int
    keys: int
    entries_max: int
    kept_max: int
    versions_max: int
    updates: int
    deletes: float
    doubles: float
    """Probability that an update has a concurrent one, at the same or another node."""
    crashes: int
    crash_per_effect: float
    slow: bool
    """Every send takes Tw."""
    unsure: float
    """Probability that a packet is reported as failed although it arrived."""
    skew: int
    """Maximum clock error until the end of the schedule."""
    guarded: bool
    """Whether nodes with a wrong clock refuse updates."""
    steps: int
    """Number of clock steps within `skew`."""
    partitions: int
    old_backups: int
    """Number of backups that are restored after the tombstones that they lack have been purged."""
    young_backups: int
    clock_back: bool
    """Whether a young backup is restored with its clock. Never with `night`: a node could not detect its absence."""
    night: bool
    """Whether all nodes are off once for longer than `stale_after`."""
    bursts: int
    """Number of ticks in which a node rewrites many keys, which it then sends as a batch."""
    purges: bool
    """Whether tombstones are purged."""

    @property
    def population(self) -> int:
        """The number of nodes, including those that join later."""
        return self.nodes + self.joiners

    @property
    def bound(self) -> int:
        """A value just above the bound k Tw of theorem 1. Computing and storing take no time here."""
        packets = -(-(self.keys + self.population) // self.entries_max)
        return (2 * (PACKETS_PER_HOP + packets) + 1) * self.timeout + 1

    @property
    def window(self) -> int:
        """The time for which two nodes run together so that an update can pass between them."""
        return int(self.share * self.bound)

    @property
    def is_theorem(self) -> bool:
        """Whether theorem 1 applies: no node is partitioned, restored, stale, added or removed."""
        disturbed = self.partitions or self.old_backups or self.young_backups or self.night
        is_paced = self.kept_max < self.keys or self.versions_max < self.keys + self.population
        return not (disturbed or self.joiners or self.removals or self.guarded or is_paced)

    def settings(self, day: int) -> LanSettings:
        """Return the nodes' settings. `day` is the time for one pass of the schedule."""
        stale_after = 3 * day + 20 * self.timeout if self.purges or self.night else NEVER
        return LanSettings(
            packet_timeout=self.timeout + 1,
            exchange_interval=10 * self.timeout,
            silent_after=8 * self.timeout,
            entries_max=self.entries_max,
            kept_max=self.kept_max,
            versions_max=self.versions_max,
            stale_after=stale_after,
            purge_after=2 * stale_after if self.purges else NEVER,
            skew_max=2 * self.timeout if self.guarded else NEVER,
        )


def draw_lan(seed: int, overrides: Mapping[str, Any] | None = None) -> LanOptions:
    """Return the options of a seed. Raises ValueError for an unknown option or story."""
    draw = Draw(LanOptions, seed, overrides)
    pick = draw.pick
    between = draw.between
    story = draw.word("story", "plain", "plain", *STORIES)

    def about(name: str, *choices: Any, idle: Any) -> Any:
        """Draw from `choices` if the run involves the story `name`; otherwise return `idle`."""
        return draw.choice(name, *choices) if draw.involves(story, name, 0.3) else idle

    timeout = 1_000
    keys = about("many", 20, 40, 60, idle=between("keys", 1, 8))
    backup = about("backup", "old", "young", "young", idle="")
    night = about("night", True, idle=False)
    joiners = about("join", 0, 1, 2, idle=0)
    skew = 0 if night or backup else about("clocks", timeout, 1_000_000, idle=0)
    drawn = {
        "kind": pick("kind", "chain", "chain", "random", "always"),
        "nodes": between("nodes", 3 if story in ("backup", "join", "mixed") else 2, 6),
        "joiners": joiners,
        "sponsor_writes": pick("sponsor_writes", True, False),
        "removals": 1 if story == "join" and not joiners else about("join", 0, 1, idle=0),
        "timeout": timeout,
        "share": 1.0,
        "days": between("days", 3, 5),
        "entries_max": about("many", 1, 3, 10, idle=pick("entries_max", 3, 100)),
        "kept_max": pick("kept_max", 10_000, 10_000, 10_000, 1, 5),
        "updates": between("updates", 5, 30) * (2 if keys > 8 else 1),
        "deletes": pick("deletes", 0.25, 0.5) if backup else pick("deletes", 0.0, 0.25, 0.5),
        "doubles": pick("doubles", 0.0, 0.2),
        "bursts": pick("bursts", 0, 3, 8),
        "crashes": pick("crashes", 0, 0, 2, 6),
        "crash_per_effect": pick("crash_per_effect", 0.0, 0.0, 0.002, 0.02),
        "slow": pick("slow", False, False, False, True),
        "unsure": pick("unsure", 0.0, 0.1, 0.5),
        "guarded": bool(skew) and pick("guarded", False, False, True),
        "steps": pick("steps", 0, 2) if skew else 0,
        "partitions": about("partition", 1, 2, 3, idle=0),
        "old_backups": pick("old_backups", 1, 1, 2) if backup == "old" else 0,
        "young_backups": pick("young_backups", 1, 2) if backup == "young" else 0,
        "clock_back": not night and pick("clock_back", True, False),
        "night": night,
        "purges": skew == 0 and (backup == "old" or pick("purges", True, False)),
    }
    is_beyond_theorem = joiners or backup or night or drawn["partitions"] or drawn["kept_max"] < keys
    drawn["versions_max"] = pick("versions_max", 1_000, 1, 4) if is_beyond_theorem else 1_000
    return draw.build({**drawn, "story": story, "keys": keys, "skew": skew})
