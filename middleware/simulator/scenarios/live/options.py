"""Options of the scenario `live`."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from roamcast.middleware.delta_causal.settings import LiveSettings, Rule
from roamcast.middleware.simulator.engine.result import RunOptions
from roamcast.middleware.simulator.scenarios.runner import Draw

STORIES = ("plain", "loss", "skew", "leaps", "restarts", "timers", "delta", "mixed")
"""The kinds of fault on which a run can concentrate. "mixed" can include all of them."""
UNBOUNDED = -1
DAY = 86_400_000_000


@dataclass(frozen=True, slots=True, kw_only=True)
class LiveOptions(RunOptions):
    """The options of one seed. Times are clock ticks, and delta may be only a few; probabilities range from 0 to 1."""

    story: str
    stations: int
    rule: str
    entries_max: int
    """Maximum length of a list in a tag; -1 means no limit."""
    differ: bool
    """Whether half of the stations allow one more entry."""
    delta: int
    messages: int
    """Number of messages, not counting replies."""
    duration: int
    reply: float
    """Probability that a delivery causes another message."""
    broadcast: float
    """Probability that a message goes to all other stations instead of a subset."""
    delay: int
    """Maximum delay of a message."""
    tail: float
    """Probability that the maximum delay is two delta instead."""
    loss: float
    repeat: float
    spread: int
    """Maximum lead of a clock over the true time."""
    allowance: int
    """The amount by which the setting `skew` exceeds `spread`, so that timestamps may run ahead of clocks."""
    wander: int
    """Number of clock steps within `spread`."""
    leaps: int
    """Number of times that a clock jumps by up to three delta in either direction, and later jumps back."""
    mad: bool
    """Whether one clock is a day ahead for a while."""
    restarts: int
    late: int
    """Maximum lateness of a timer."""
    changes: int
    """Number of changes of delta. Each reaches the stations within two delta."""

    def settings(self, slot: int, delta: int) -> LiveSettings:
        """Return the settings of one station."""
        bound = None if self.entries_max == UNBOUNDED else self.entries_max + (self.differ and slot % 2)
        return LiveSettings(delta=delta, skew=self.spread + self.allowance, entries_max=bound, rule=Rule(self.rule))


def draw_live(seed: int, overrides: Mapping[str, Any] | None = None) -> LiveOptions:
    """Return the options of a seed. Raises ValueError for an unknown option, story or rule."""
    draw = Draw(LiveOptions, seed, overrides)
    pick = draw.pick
    story = draw.word("story", "plain", *STORIES)
    rule = draw.word("rule", "horizon", "horizon", "horizon", "paper")

    def about(stories: str, option: str, *choices: Any, idle: Any) -> Any:
        """Pick `option` if the run involves one of `stories`; otherwise its default is `idle`."""
        return pick(option, *choices) if draw.involves(story, stories, 0.5) else draw.overrides.get(option, idle)

    least = int(rule == Rule.PAPER.value)
    delta = pick("delta", 8, 30, 30, 100, 1_000)
    messages = draw.between("messages", 10, 80)
    restarts = about("restarts", "restarts", 2, 4, 8, idle=0)
    steady = not restarts  # a restarted station trusts its clock, so restarts exclude large clock errors
    changes = about("delta", "changes", 1, 2, 3, idle=0)
    drawn = {
        "stations": draw.between("stations", 2, 7),
        "entries_max": pick("entries_max", least, 1, 2, 4, 8, UNBOUNDED),
        "differ": not least and pick("differ", False, True),
        "delta": delta,
        "messages": messages,
        "duration": pick("duration", *(delta * times for times in (2, 4, 8, 16))),
        "reply": pick("reply", 0.0, 0.3, 0.6),
        "broadcast": pick("broadcast", 0.0, 0.3, 0.8, 1.0),
        "delay": pick("delay", 2, max(2, delta // 5), delta, delta),
        "tail": pick("tail", 0.0, 0.1, 0.3),
        "loss": about("loss", "loss", 0.1, 0.2, 0.4, idle=pick("loss", 0.0, 0.0, 0.05)),
        "repeat": about("loss", "repeat", 0.1, 0.3, idle=pick("repeat", 0.0, 0.05)),
        "spread": about("skew restarts leaps", "spread", 1, delta // 8, delta // 2, idle=pick("spread", 0, 0, 3)),
        "allowance": pick("allowance", 0, 3, 100_000 if steady and not changes else delta),
        "wander": about("skew restarts", "wander", 5, 20, idle=0),
        "leaps": about("leaps", "leaps", 1, 3, 6, idle=0) if steady else 0,
        "mad": bool(about("leaps", "mad", False, True, idle=False) and steady),
        "late": about("timers", "late", 2, delta // 2, 2 * delta, idle=0),
    }
    return draw.build({**drawn, "story": story, "rule": rule, "restarts": restarts, "changes": changes})
