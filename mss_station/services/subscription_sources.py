"""Fetching the configuration of the peers that have accepted subscriptions which are denied here.

See `middleware/delivery/unexplained.py`. Nearly every missing permission is already on its way, so a source is asked
at most once a second, and never again before it has answered.
"""

from __future__ import annotations

from typing import NamedTuple

from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.runtime.engine import Engine


class _Ask(NamedTuple):
    slot: int
    ticket: int
    serial: int
    """The newest of the core's records that the answer covers."""


class SubscriptionSources:
    """The service that tells the core when the source of an unexplained subscription has sent all its entries."""

    def __init__(self, *, registry: ConfigRegistry, engine: Engine) -> None:
        self._registry = registry
        self._engine = engine
        self._asks: dict[str, _Ask] = {}
        """The unanswered asks, by peer id."""
        engine.on_first_tick(self._start)
        engine.every_second(self._ask)
        engine.replicator.after_changes(self._pass_on_answers)

    def _start(self) -> None:
        self._asks.clear()  # tickets and serial numbers do not survive a reload

    def _sources(self) -> dict[str, int]:
        """Return the slots of the awaited peers, by id."""
        slots = self._engine.core.awaited_sources()
        return {peer.id: peer.slot for peer in self._registry.stations() if peer.slot in slots}

    def _ask(self) -> None:
        engine = self._engine
        if not engine.core.has_unexplained:
            self._asks.clear()
            return
        engine.open_tick()
        expected = engine.replicator.catch_up.expected()
        serial = engine.core.review_unexplained([p.slot for p in self._registry.stations() if p.id not in expected])
        for id, slot in self._sources().items():
            if id not in self._asks:
                self._asks[id] = _Ask(slot, engine.replicator.fetch(), serial)

    def _pass_on_answers(self) -> None:
        for id, ask in list(self._asks.items()):
            if self._engine.replicator.catch_up.caught_up_at(id) > ask.ticket:
                del self._asks[id]
                self._engine.core.source_answered(ask.slot, ask.serial)
