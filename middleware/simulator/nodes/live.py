"""A driver for `LiveStation`, the delta-causal core, with an inaccurate clock, late timers and restarts."""

from __future__ import annotations

from collections.abc import Iterable
from random import Random
from typing import Protocol

from roamcast.middleware.delta_causal.errors import LiveRefused
from roamcast.middleware.delta_causal.messages import Deliver, Drop, LiveEffect, LiveMessage
from roamcast.middleware.delta_causal.settings import LiveSettings
from roamcast.middleware.delta_causal.station import LiveStation
from roamcast.middleware.model.effects import Reject
from roamcast.middleware.model.live_past import Id
from roamcast.middleware.simulator.engine.result import Violation
from roamcast.middleware.simulator.engine.world import Alarm, World

BASE = 10_000_000
"""The reading of a correct clock at virtual time 0."""


class Observer(Protocol):
    """The checker, as far as a station reports to it. `reading` is the station's clock and `time` the true time."""

    def started(self, slot: int, reading: int, delta: int, pause_from: int | None = None) -> None:
        """Record a start, or a change of delta from `pause_from`."""

    def sent(self, slot: int, reading: int, time: int, name: Id, to: frozenset[int], is_broadcast: bool) -> None:
        """Check a message that is sent."""

    def check_tag(self, slot: int, name: Id, entries: Iterable[Id], horizon: int, bound: int | None) -> None:
        """Check the list for `slot` in the tag of that message."""

    def arrived(self, slot: int, reading: int, time: int, name: Id, dropped: str) -> None:
        """Check that an arriving copy is accepted, or dropped for the reason `dropped`."""

    def delivered(self, slot: int, reading: int, name: Id, is_flush: bool) -> None:
        """Check a delivery."""

    def step_ended(self, slot: int, reading: int, due: int | None) -> None:
        """Check the waiting messages and the timer at the end of a step."""


class Environment(Protocol):
    """The network, the application and the checker of a run."""

    @property
    def checker(self) -> Observer:
        """The checker."""

    def transmit(self, message: LiveMessage) -> None:
        """Send a message to its destinations."""

    def deliver(self, node: LiveNode, message: LiveMessage) -> None:
        """Deliver a message to the application, which may send others in response."""


class LiveNode:
    """One station across restarts. Its timers fire up to `late` ticks late."""

    def __init__(
        self,
        world: World,
        environment: Environment,
        slot: int,
        settings: LiveSettings,
        late: int,
        rng: Random,
    ) -> None:
        self.slot = slot
        self.settings = settings
        self.offset = 0
        """Offset of the station's clock from the true time."""
        self.peers: tuple[int, ...] = ()
        self.refusals: dict[str, int] = {}
        self.restarts = -1
        self._world = world
        self._environment = environment
        self._late = late
        self._rng = rng
        self._alarm = Alarm(world, self._expire)

    @property
    def reading(self) -> int:
        """The current reading of the station's clock."""
        return BASE + self._world.now + self.offset

    def start(self) -> None:
        """Start a new core. Nothing is durable."""
        self.restarts += 1
        self._alarm.clear()
        self._environment.checker.started(self.slot, self.reading, self.settings.delta)
        self.core = LiveStation(self.slot, self.peers, self.settings, self.reading)

    def set_offset(self, offset: int) -> None:
        """Step the clock and reschedule the timer."""
        self.offset = offset
        self._alarm.clear()
        self._expire()

    def send(self, to: list[int] | None) -> None:
        """Send a message to the stations `to`, or to all. A refusal is counted."""
        try:
            message = self.core.send(to, b"", self.reading)
        except LiveRefused as refused:
            self.refusals[refused.code] = self.refusals.get(refused.code, 0) + 1
            return
        checker = self._environment.checker
        name = message.id
        goes_to = frozenset(self.peers if to is None else to)
        checker.sent(self.slot, self.reading, self._world.now, name, goes_to, to is None)
        for slot in (*self.peers, self.slot):
            past = message.past.of(slot)
            checker.check_tag(slot, name, past.entries, past.horizon, self.settings.entries_max)
        self._environment.transmit(message)

    def receive(self, message: LiveMessage) -> None:
        """Process an arriving copy of a message."""
        effects = self.core.receive(message.src, message, self.reading)
        refused = [effect for effect in effects if isinstance(effect, Reject)]
        if refused:
            raise Violation("refused", [f"station {self.slot} refuses {message.id}: {refused[0].text}"])
        dropped = [effect.why.value for effect in effects if isinstance(effect, Drop)]
        self._environment.checker.arrived(self.slot, self.reading, self._world.now, message.id, "".join(dropped))
        self._perform(effects)

    def configure(self, settings: LiveSettings) -> None:
        """Apply settings with a different delta."""
        before, self.settings = self.settings, settings
        effects = self.core.configure(settings, self.reading)
        for effect in effects:
            if isinstance(effect, Deliver):
                self._deliver(effect.message, is_flush=True)
        self._environment.checker.started(self.slot, self.reading, settings.delta, before.delta)
        self._perform([])

    def _expire(self) -> None:
        self._perform(self.core.expire(self.reading))

    def _perform(self, effects: list[LiveEffect]) -> None:
        for effect in effects:
            if isinstance(effect, Deliver):
                self._deliver(effect.message)
        due = self.core.next_deadline()
        self._environment.checker.step_ended(self.slot, self.reading, due)
        if due is not None:
            self._alarm.set(due - BASE - self.offset + self._rng.randint(0, self._late))

    def _deliver(self, message: LiveMessage, is_flush: bool = False) -> None:
        self._environment.checker.delivered(self.slot, self.reading, message.id, is_flush)
        self._environment.deliver(self, message)
