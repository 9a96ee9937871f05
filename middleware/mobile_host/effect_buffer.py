"""Collect the facts and effects of a tick, so that one `Save` precedes every effect that depends on it."""

from __future__ import annotations

from typing import Any

from roamcast.middleware.mobile_host.effects import AgentEffect, Report, Save, SendLive, SendUp
from roamcast.middleware.mobile_host.state import AgentImage, Epoch, Fact
from roamcast.middleware.model.host_frames import LiveData, UpFrame


class EffectBuffer:
    """Facts and effects of the current tick."""

    def __init__(self, image: AgentImage) -> None:
        self._epoch = image.epoch
        self._facts: list[Fact] = []
        self._lazy: dict[type, Fact] = {}
        self._effects: list[AgentEffect] = []

    def save(self, *facts: Fact) -> None:
        """Make the facts durable before any effect of this tick."""
        self._facts += facts

    def save_lazily(self, fact: Fact) -> None:
        """Save a fact with the next `Save`, ahead of that tick's facts, without causing a `Save` itself.

        It replaces a waiting fact of the same type.
        """
        self._lazy[type(fact)] = fact

    def save_lazy_facts(self) -> None:
        """Save the facts that wait for the next `Save` in this tick."""
        self._facts[:0] = self._lazy.values()
        self._lazy = {}

    def emit(self, effect: AgentEffect) -> None:
        """Append an effect."""
        self._effects.append(effect)

    def send(self, frame: UpFrame) -> None:
        """Send a frame to the station."""
        self._effects.append(SendUp(frame))

    def send_live(self, frame: LiveData, since: int) -> None:
        """Send a live frame, whose deadline counts from `since`, promptly or not at all."""
        self._effects.append(SendLive(frame, since))

    def report(self, event: str, **fields: Any) -> None:
        """Report an event for the driver to log."""
        self._effects.append(Report(event, fields))

    def flush(self, epoch: int) -> list[AgentEffect]:
        """Return and clear the tick's effects. A changed `epoch` is saved, so that it is durable before its HELLO."""
        effects, self._effects = self._effects, []
        # A new epoch causes a Save even in a tick without other facts. Suppose that HELLO 5 left unsaved, and the
        # process crashed. The next run would send another HELLO 5, and a station could take the delayed first one for
        # the current attempt.
        if epoch != self._epoch:
            self._epoch = epoch
            self._facts.append(Epoch(epoch))
        if not self._facts:
            return effects
        facts = (*self._lazy.values(), *self._facts)
        self._lazy = {}
        self._facts = []
        # The Save comes first, because the process can crash between any two effects:
        # - If DATA 7 left first, the next run could give the number 7 to another message, although the station has one
        #   already.
        # - If an ACK of position 10 left first, the next HELLO could ask to resume from position 8, although the
        #   station need not have kept 9 and 10.
        # - If the ACK of a WELCOME left first, the next HELLO could name the previous session, although the station
        #   knows that the host has left it.
        return [Save(facts), *effects]
