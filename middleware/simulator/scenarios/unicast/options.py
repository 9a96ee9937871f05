"""Options of the scenario `cmd`."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from roamcast.middleware.causal_unicast.settings import MailSettings
from roamcast.middleware.model.settings import MS
from roamcast.middleware.simulator.engine.result import RunOptions
from roamcast.middleware.simulator.scenarios.runner import Draw
from roamcast.middleware.simulator.scenarios.unicast.patterns import PATTERNS

STORIES = ("plain", "crashes", "down", "limits", "join", "lost", "backup", "mixed")
"""The kinds of fault on which a run can concentrate. "mixed" can include all of them."""


@dataclass(frozen=True, slots=True, kw_only=True)
class UnicastOptions(RunOptions):
    """The options of one seed. Times are microseconds; probabilities range from 0 to 1."""

    story: str
    stations: int
    pattern: str
    messages: int
    """Number of send events in the fault phase, not counting replies."""
    duration: int
    """Length of the fault phase."""
    reply: float
    """Probability that reading a mail causes another."""
    own: float
    """Probability that a station sends to itself."""
    delay: int
    """Maximum delay of a frame. The minimum is a tenth of it."""
    slow: float
    """Probability that the maximum delay is ten times as long."""
    loss: float
    repeat: float
    crashes: int
    crash_per_effect: float
    down: bool
    """Whether one station is down from early in the fault phase until its end."""
    lazy: float
    """Probability that a station's application reads slowly."""
    padding: int
    """Maximum number of extra bytes in a body."""
    joiners: int
    lost: int
    """Number of stations that are destroyed."""
    hearsay: int
    """Maximum delay until a station learns of a membership change."""
    backup: str
    """The store from which one station is restored: "empty", "older", or "" for no restore."""
    outbox_bytes_max: int
    held_bytes_max: int
    inbox_bytes_max: int
    window_mails: int
    window_bytes: int

    def settings(self) -> MailSettings:
        """Return the stations' settings."""
        return MailSettings(
            body_bytes_max=4_096,
            outbox_bytes_max=self.outbox_bytes_max,
            held_bytes_max=self.held_bytes_max,
            inbox_bytes_max=self.inbox_bytes_max,
            window_mails=self.window_mails,
            window_bytes=self.window_bytes,
        )


def draw_unicast(seed: int, overrides: Mapping[str, Any] | None = None) -> UnicastOptions:
    """Return the options of a seed. Raises ValueError for an unknown option, story or pattern."""
    draw = Draw(UnicastOptions, seed, overrides)
    pick = draw.pick
    between = draw.between
    story = draw.word("story", "plain", *STORIES)
    pattern = draw.word("pattern", *PATTERNS)

    def about(name: str, option: str, *choices: Any, idle: Any) -> Any:
        """Draw `option` if the run involves the story `name`; otherwise return `idle`."""
        return draw.choice(option, *choices) if draw.involves(story, name, 0.35) else idle

    plenty = 1 << 26
    lost = about("lost", "lost", 1, 1, 2, idle=0)
    drawn = {
        "stations": between("stations", 4 if lost else 2, 8),
        "messages": between("messages", 10, 80),
        "duration": between("duration", 200, 3_000) * MS,
        "reply": pick("reply", 0.0, 0.0, 0.3, 0.7),
        "own": pick("own", 0.0, 0.0, 0.1),
        "delay": pick("delay", 20, 50, 200) * MS,
        "slow": pick("slow", 0.0, 0.1, 0.3),
        "loss": pick("loss", 0.0, 0.0, 0.1, 0.3),
        "repeat": pick("repeat", 0.0, 0.1, 0.3),
        "crashes": about("crashes", "crashes", 3, 6, 12, idle=0),
        "crash_per_effect": about("crashes", "crash_per_effect", 0.0, 0.005, 0.03, idle=0.0),
        "down": about("down", "down", True, idle=False),
        "lazy": about("limits", "lazy", 0.0, 0.5, 1.0, idle=pick("lazy", 0.0, 0.0, 0.3)),
        "padding": pick("padding", 0, 0, 100, 1_000),
        "joiners": about("join", "joiners", 1, 2, idle=0),
        "hearsay": pick("hearsay", 5, 50, 500) * MS,
        "backup": "" if lost else about("backup", "backup", "empty", "older", "older", idle=""),
        "outbox_bytes_max": about("limits", "outbox_bytes_max", 2_000, 10_000, plenty, idle=plenty),
        "held_bytes_max": about("limits", "held_bytes_max", 0, 1_000, 5_000, plenty, idle=plenty),
        "inbox_bytes_max": about("limits", "inbox_bytes_max", 100, 1_000, 5_000, plenty, idle=plenty),
        "window_mails": about("limits", "window_mails", 1, 3, 64, idle=pick("window_mails", 4, 64)),
        "window_bytes": about("limits", "window_bytes", 1, 2_000, 1 << 20, idle=1 << 20),
    }
    return draw.build({**drawn, "story": story, "pattern": pattern, "lost": lost})
