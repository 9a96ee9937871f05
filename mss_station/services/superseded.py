"""The notice to a device whose name was enrolled twice, on both sides of a partition.

The losing host number is revoked, and its waiting messages are discarded. A station that has such messages says so in
the configuration, because the device's station may never have known that number. The device then gets a gap.
"""

from __future__ import annotations

from contextlib import suppress

from roamcast.middleware.lan_update.errors import LanRefused
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.hosts import HostRevoked
from roamcast.mss_station.config.registry import Change, ConfigRegistry, EnrolmentSuperseded
from roamcast.mss_station.runtime.engine import Engine


class SupersededEnrolments:
    """The service that writes and applies these entries. Build it before the reconciler, which revokes the number."""

    def __init__(self, *, registry: ConfigRegistry, engine: Engine) -> None:
        self._registry = registry
        self._engine = engine
        self._unwritten: list[str] = []
        engine.on_first_tick(self._start)
        engine.replicator.subscribe(self._apply)
        engine.every_second(self._write)

    def _start(self) -> None:
        for name, number in sorted(self._registry.superseded):
            if not self._registry.is_revoked(name):
                self._engine.core.note_superseded(name, number)

    def _apply(self, changes: list[Change], rolled_back: bool) -> None:
        if rolled_back:
            return
        core = self._engine.core
        for change in changes:
            match change:
                case HostRevoked(loser) if self._registry.named(loser.name) and core.may_have_backlog(loser.number):
                    self._unwritten.append(schema.superseded_key(loser.name, loser.number))
                case EnrolmentSuperseded(name, number) if not self._registry.is_revoked(name):
                    core.note_superseded(name, number)
        self._write()

    def _write(self) -> None:
        with suppress(LanRefused):  # this station's configuration is stale, so try again later
            while self._unwritten:
                if (key := self._unwritten[-1]) not in self._engine.replicator.entries:
                    self._engine.put_config(key, schema.revocation_value())
                self._unwritten.pop()
