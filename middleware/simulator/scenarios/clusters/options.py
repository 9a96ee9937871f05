"""Options of the scenario `clusters`."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from roamcast.middleware.model.settings import MS
from roamcast.middleware.simulator.engine.randomness import stream
from roamcast.middleware.simulator.engine.result import RunOptions
from roamcast.middleware.simulator.reference.lop.settings import ClusterSettings
from roamcast.middleware.simulator.scenarios.clusters.layouts import SHAPES, Layout, layout
from roamcast.middleware.simulator.scenarios.runner import Draw

STORIES = ("plain", "loss", "overrun", "restarts", "removal", "takeover", "addition", "stopped", "mixed")
"""The kinds of fault on which a run can concentrate. "mixed" can include all of them."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterOptions(RunOptions):
    """The options of one seed. Times are microseconds; probabilities range from 0 to 1."""

    story: str
    shape: str
    size: int
    """Mean number of stations in a cluster."""
    unequal: bool
    rows: int
    """Total number of log entries that stations try to send."""
    duration: int
    delay: int
    """Maximum delay of a frame. The minimum is 500."""
    slow: float
    """Probability that the maximum delay is ten times as long, so that other frames overtake the frame."""
    loss: float
    repeat: float
    service: int
    """Time that an element needs to process a frame."""
    queue: int
    """Capacity of an element's input queue. Further frames are lost."""
    window: int
    relay_window: int
    tick: int
    restarts: int
    """Number of station restarts."""
    removals: int
    """Number of stations that are removed."""
    takeovers: int
    """Number of active gateways that are removed. If not 0, all gateways have standbys."""
    additions: int
    suspicion: bool
    """Whether removed elements keep running, because they were wrongly suspected."""
    stopped: bool
    """Whether one station is down for most of the run."""

    def settings(self) -> ClusterSettings:
        """Return the settings of every element."""
        return ClusterSettings(
            claims_tick=self.tick,
            nack_timeout=3 * self.tick,
            poll_timeout=12 * self.tick,
            send_window=self.window,
            relay_window=self.relay_window,
            out_of_order_max=32,
            rows_max=8,
            heartbeat=1_000 * MS,
            down_after=3_000 * MS,
        )

    def layout(self, seed: int) -> Layout:
        """Return the layout, with cluster sizes drawn from `seed`."""
        clusters, lines = SHAPES[self.shape]
        rng = stream(seed, "sizes")
        size = self.size
        sizes = [rng.randint(1, 2 * size - 1) if self.unequal else size for _ in range(clusters)]
        if clusters == 1:
            sizes = [max(2, sizes[0])]
        return layout(clusters, lines, sizes, bool(self.takeovers))


def draw_clusters(seed: int, overrides: Mapping[str, Any] | None = None) -> ClusterOptions:
    """Return the options of a seed. Raises ValueError for an unknown option, story or shape."""
    draw = Draw(ClusterOptions, seed, overrides)
    pick = draw.pick
    story = draw.word("story", *STORIES)
    shape = draw.word("shape", *SHAPES, "two", "three-3", "four-4")

    def about(stories: str, option: str, *choices: Any, idle: Any) -> Any:
        """Pick `option` if the run involves `stories`; otherwise its default is `idle`."""
        return pick(option, *choices) if draw.involves(story, stories, 0.35) else draw.overrides.get(option, idle)

    clusters = SHAPES[shape][0]
    removals = about("removal", "removals", 1, 1, 2, idle=0)
    removes_station_too = story == "takeover" and draw.chance("both", 0.5)
    removals = max(removals, draw.overrides.get("removals", int(removes_station_too)))
    drawn = {
        "size": pick("size", *((3, 5, 7) if clusters == 1 else (1, 2, 3, 4) if clusters < 7 else (1, 2))),
        "unequal": pick("unequal", False, True),
        "rows": draw.between("rows", 5, 60 if clusters < 7 else 25),
        "duration": pick("duration", 50 * MS, 300 * MS, 1_000 * MS),
        "delay": pick("delay", 1 * MS, 3 * MS, 20 * MS),
        "slow": pick("slow", 0.0, 0.05, 0.3),
        "loss": about("loss", "loss", 0.1, 0.2, 0.4, idle=pick("loss", 0.0, 0.05, 0.2)),
        "repeat": about("loss", "repeat", 0.1, 0.3, idle=pick("repeat", 0.0, 0.1)),
        "service": about("overrun", "service", 200, 400, idle=0),
        "queue": pick("queue", 5, 10, 30),
        "window": pick("window", 1, 2, 8, 32),
        "relay_window": pick("relay_window", 1, 4, 64),
        "tick": pick("tick", 2 * MS, 5 * MS, 10 * MS),
        "restarts": about("restarts", "restarts", 1, 2, 5, idle=0),
        "removals": removals,
        "takeovers": about("takeover", "takeovers", 1, 1, 2, idle=0) if 1 < clusters < 7 else 0,
        "additions": about("addition", "additions", 1, 2, idle=0) if not removals else 0,
        "suspicion": pick("suspicion", False, True),
        "stopped": bool(about("stopped", "stopped", True, idle=False)),
    }
    return draw.build({**drawn, "story": story, "shape": shape})
