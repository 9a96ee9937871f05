"""A load model for live messages: waiting time after arrival, and tag size, under steady traffic.

The model runs the real cores with correct clocks and exact timers, without checkers. Delta is 100 ms and 1 % of the
messages are lost. Most delays are short; a tenth come from a heavy tail.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from functools import partial
from random import Random

from roamcast.middleware.delta_causal.messages import Deliver, LiveEffect, LiveMessage
from roamcast.middleware.delta_causal.settings import LiveSettings
from roamcast.middleware.delta_causal.station import LiveStation
from roamcast.middleware.model.live_past import Id
from roamcast.middleware.model.settings import MS
from roamcast.middleware.simulator.engine.world import Alarm, World

DELTA = 100 * MS
LOSS = 0.01
TAIL = 0.1
"""Probability that a delay comes from the tail."""
MEAN = 14 * MS
TAIL_MEAN = 80 * MS
"""Means of the exponentially distributed ordinary delays (`MEAN`) and tail delays."""


@dataclass(frozen=True, slots=True)
class Load:
    """A load in which each station sends every `gap` microseconds on average, to one random station or to all."""

    stations: int
    gap: int
    is_broadcast: bool = False


@dataclass(slots=True)
class Measured:
    """Totals over the messages of several runs. Times are microseconds."""

    messages: int = 0
    entries: int = 0
    """Number of entries in their tags."""
    deliveries: int = 0
    waited: int = 0
    until_deadline: int = 0
    """The time they would have waited with timestamp-only tags, that is, until timestamp + delta."""

    def add(self, other: Measured) -> None:
        """Add the totals of another run."""
        self.messages += other.messages
        self.entries += other.entries
        self.deliveries += other.deliveries
        self.waited += other.waited
        self.until_deadline += other.until_deadline

    @property
    def wait_ms(self) -> float:
        """Mean waiting time after arrival."""
        return self.waited / self.deliveries / MS

    @property
    def deadline_ms(self) -> float:
        """Mean waiting time with timestamp-only tags."""
        return self.until_deadline / self.deliveries / MS

    @property
    def mean_entries(self) -> float:
        """Mean number of entries in a tag."""
        return self.entries / self.messages


class LoadModel:
    """One run. Equally seeded `rng`s give the same traffic and delays under all settings."""

    def __init__(self, load: Load, settings: LiveSettings, rng: Random) -> None:
        self._load = load
        self._rng = rng
        self._world = World()
        self._measured = Measured()
        self._arrived_at: dict[tuple[int, Id], int] = {}
        settings = replace(settings, delta=DELTA, skew=MS)
        slots = range(load.stations)
        self._start = settings.quiet + 1
        self._stations = [LiveStation(slot, set(slots) - {slot}, settings, 0) for slot in slots]
        self._alarms = [Alarm(self._world, partial(self._expire, slot)) for slot in slots]

    def run(self, messages: int) -> Measured:
        """Send about `messages` measured messages, after a warm-up of two delta."""
        load = self._load
        rng = self._rng
        world = self._world
        warm = self._start + 2 * DELTA
        end = warm + messages * load.gap // load.stations
        for slot in range(load.stations):
            time = self._start + rng.randrange(load.gap)
            while time < end:
                to = rng.randrange(load.stations - 1)
                goes_to = None if load.is_broadcast else [to + (to >= slot)]
                delays = [self._delay() for _ in range(load.stations if goes_to is None else 1)]
                world.at(time, self._send, slot, goes_to, delays, time >= warm)
                time += 1 + int(rng.expovariate(1 / load.gap))
        world.run_until(end + 10 * DELTA, 1 << 40)
        return self._measured

    def _delay(self) -> int | None:
        """Return the delay of one message, or None if it is lost."""
        rng = self._rng
        if rng.random() < LOSS:
            return None
        return int(rng.expovariate(1 / (TAIL_MEAN if rng.random() < TAIL else MEAN)))

    def _send(self, slot: int, to: list[int] | None, delays: list[int | None], is_measured: bool) -> None:
        message = self._stations[slot].send(to, b"", self._world.now)
        if is_measured:
            self._measured.messages += 1
            self._measured.entries += message.past.size
        others = to or [other for other in range(self._load.stations) if other != slot]
        for other, delay in zip(others, delays, strict=False):
            if delay is not None:
                self._world.after(delay, self._arrive, other, message, is_measured)

    def _arrive(self, slot: int, message: LiveMessage, is_measured: bool) -> None:
        now = self._world.now
        if is_measured and now <= message.stamp + DELTA:
            self._arrived_at[slot, message.id] = now
        self._perform(slot, self._stations[slot].receive(message.src, message, now))

    def _expire(self, slot: int) -> None:
        self._perform(slot, self._stations[slot].expire(self._world.now))

    def _perform(self, slot: int, effects: list[LiveEffect]) -> None:
        measured = self._measured
        for effect in effects:
            if isinstance(effect, Deliver):
                came = self._arrived_at.pop((slot, effect.message.id), None)
                if came is not None:
                    measured.deliveries += 1
                    measured.waited += self._world.now - came
                    measured.until_deadline += effect.message.stamp + DELTA - came
        self._alarms[slot].set(self._stations[slot].next_deadline())
