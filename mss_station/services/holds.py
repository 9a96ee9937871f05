"""Holds on senders: write them, apply them to the core, and delete those that have expired.

Each station times a hold on its monotonic clock, from the moment at which it learns of the entry or starts.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from roamcast.middleware.lan_update.errors import LanRefused
from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.config.holds import HoldChanged, hold_key, hold_value
from roamcast.mss_station.config.registry import Change, ConfigRegistry
from roamcast.mss_station.runtime.engine import Engine
from roamcast.mss_station.system.control import Json

DELETED_PER_TICK: Final = 50
NAMES_MAX: Final = 100


class Holds:
    """The service that keeps the core's holds equal to the configuration's."""

    def __init__(self, *, own: str, registry: ConfigRegistry, engine: Engine) -> None:
        self._own = own
        self._registry = registry
        self._engine = engine
        self._ends: dict[int, int] = {}
        """The monotonic time at which each hold ends, by host number."""
        for number in registry.holds:
            self._time(number)
        engine.on_first_tick(self._update_core)
        engine.replicator.subscribe(self._apply)
        engine.every_second(self._delete_expired)

    def change(self, request: Json) -> Json:
        """Hold the request's `hosts` for its `seconds`, or release them with 0. Raises SchemaError, LanRefused."""
        registry, engine = self._registry, self._engine
        value = hold_value(request["seconds"], engine.clock.wall()) if request["seconds"] else None
        for host in filter(None, map(registry.named, request["hosts"])):
            entry = engine.replicator.entries.get(key := hold_key(host.number))
            wanted = None if registry.topics().senders.is_exempt(host.number) else value
            if wanted != (entry.value if entry else None):
                engine.put_config(key, wanted)
        return {}

    def status(self) -> Json:
        """Return the number of held hosts in the group, and the names of the first ones."""
        now = self._engine.clock.now()
        hosts = (self._registry.numbered(number) for number, end in self._ends.items() if end > now)
        names = sorted(host.name for host in hosts if host is not None)
        return {"count": len(names), "hosts": names[:NAMES_MAX]}

    def _apply(self, changes: list[Change], rolled_back: bool) -> None:
        numbers = [change.number for change in changes if isinstance(change, HoldChanged)]
        for number in numbers:
            self._time(number)
        if numbers and not rolled_back:
            self._update_core()

    def _time(self, number: int) -> None:
        if (seconds := self._registry.holds.get(number)) is None:
            self._ends.pop(number, None)
        else:
            self._ends[number] = self._engine.clock.now() + seconds * SECOND

    def _update_core(self) -> None:
        self._engine.core.set_holds(self._ends)

    def _delete_expired(self) -> None:
        engine, now = self._engine, self._engine.clock.now()
        if not self._ends or engine.core.view.retiring or self._registry.catch_up.is_behind:
            return
        due = [number for number, end in self._ends.items() if end <= now and self._may_delete(number, now - end)]
        with suppress(LanRefused):  # the holds have ended all the same
            for number in due[:DELETED_PER_TICK]:
                engine.put_config(hold_key(number), None)

    def _may_delete(self, number: int, overdue: int) -> bool:
        """Return whether this station may delete an expired hold.

        Its author deletes it at once. Any other station waits for the hold's length again. A hold that the open tick
        has changed stays.
        """
        entry = self._engine.replicator.entries.get(hold_key(number))
        if entry is None or not self._registry.has_applied(entry):
            return False
        return entry.version.node == self._own or overdue >= self._registry.holds[number] * SECOND
