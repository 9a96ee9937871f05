"""Limits and timing of the delta-causal core."""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum

from roamcast.middleware.model.settings import MIB, MS


class Rule(Enum):
    """The way in which a tag is bounded; see `model.live_past`."""

    HORIZON = "horizon"
    """One entry per sender, plus the newest timestamp that was cut. Stations use this rule."""
    PAPER = "paper"
    """The published rule, for comparison: after a full list, wait until its newest entry has expired."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LiveSettings:
    """The settings of a `LiveStation`. Durations are in microseconds, and sizes in bytes.

    `delta` must be the same at all stations; messages with another value are dropped and counted. Under `Rule.HORIZON`
    everything else may differ between stations. `Rule.PAPER` also needs the same `entries_max` everywhere.

    Raises:
        ValueError: a value is out of range.
    """

    delta: int = 500 * MS
    """The lifetime of a message. An older one is not accepted."""
    skew: int = 50 * MS
    """The largest difference between two stations' clocks, including the lead of a timestamp over its clock."""
    entries_max: int | None = 4
    """The most entries in each list of a tag (MAX_CB); None for no limit, 0 for only a horizon. With 4, messages wait
    little longer than without a limit (docs/internals/delta-causal.md)."""
    rule: Rule = Rule.HORIZON
    body_bytes_max: int = 64 << 10
    """The largest body."""
    kept_max: int = 50_000
    """The most messages per sender that are waiting or were delivered within delta. More are dropped."""
    waiting_max: int = 512
    """The most waiting messages. With one more, the station gives up their predecessors and delivers them all."""
    waiting_bytes_max: int = 16 * MIB
    """The most bytes of waiting messages. Beyond it, a message that would have to wait is dropped."""
    tag_entries_max: int = 1 << 14
    """The most entries in all lists of a received tag."""

    def __post_init__(self) -> None:
        least = 1 if self.rule is Rule.PAPER else 0
        if self.delta < 1 or self.skew < 0 or self.kept_max < 1:
            raise ValueError("delta and kept_max are at least 1, skew is at least 0")
        if self.entries_max is not None and self.entries_max < least:
            raise ValueError(f"entries_max is at least {least} under the rule {self.rule.value}, or None")

    @property
    def quiet(self) -> int:
        """The quiet period after a start, by the end of which everything that the previous process knew has expired.

        A timestamp can lead its clock by `skew`, and the clock may have been set back by `skew` during the restart.
        """
        return self.delta + 2 * self.skew + 1
