"""The random workload of one host: sending, publishing, changing subscriptions and roaming."""

from __future__ import annotations

import math
import random
import time
from typing import Any


class Load:
    """The schedule of a `load` command (see worker.py). Each kind of action is a Poisson process."""

    def __init__(self, command: dict[str, Any], rng: random.Random) -> None:
        self.stations = command["stations"]
        self.kept: list[str] = command.get("kept", [])
        self._answered = command.get("answered", 0)
        self._batched = command.get("batched", 0)
        self._rng = rng
        self._rate = command["rate"]
        self._direct = command["direct"]
        self._recipients = command["to"]
        self._topics = command.get("topics", [])
        self._on_topics = command.get("on_topics", 0)
        self._toggled = command.get("toggled", [])
        now = time.monotonic()
        self._end = now + command["duration_s"]
        self._mean_interval_s = {"move": command["roam_s"], "toggle": command.get("toggle_s", 0)}
        self._next_at = {action: now + self._draw_interval(action) for action in self._mean_interval_s}
        self._send_at = now + rng.expovariate(self._rate) if self._rate else self._end

    def pop_due(self, now: float) -> tuple[str, str | None] | None:
        """Return the next action that is due, or None.

        An action is ("send", recipient or None), ("publish", topic), ("toggle", topic) or ("move", None).
        """
        if now >= self._end:
            return None
        for action, due in self._next_at.items():
            if now >= due:
                self._next_at[action] = now + self._draw_interval(action)
                return action, self._rng.choice(self._toggled) if action == "toggle" else None
        if now < self._send_at:
            return None
        self._send_at += self._rng.expovariate(self._rate)
        draw = self._rng.random()
        if draw < self._direct:
            return "send", self._rng.choice(self._recipients)
        if draw < self._direct + self._on_topics:
            return "publish", self._rng.choice(self._topics)
        return "send", None

    def draw_count(self) -> int:
        """Return the number of messages in the next call."""
        return self._rng.randint(2, 6) if self._batched and self._rng.random() < self._batched else 1

    def draw_answer(self) -> str | None:
        """Return how to answer a message of another host: "reply", "broadcast", or None for not at all."""
        if not self._answered or self._rng.random() >= self._answered:
            return None
        return self._rng.choice(("reply", "broadcast"))

    def idle_s(self, now: float) -> float:
        """Return the seconds until the next action is due."""
        if now >= self._end:
            return math.inf
        return max(0.0, min(self._send_at, *self._next_at.values()) - now)

    def _draw_interval(self, action: str) -> float:
        mean_s: float = self._mean_interval_s[action]
        return self._rng.expovariate(1 / mean_s) if mean_s else math.inf
