"""Keeping the file `withdrawals` and the configuration in step, so that an older store revives no key."""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from pathlib import Path

from roamcast.middleware.lan_update.errors import LanRefused
from roamcast.middleware.model.effects import Notice
from roamcast.mss_station.config import schema, withdrawals
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.runtime.engine import Engine
from roamcast.mss_station.system.metrics import Metrics


class Reinstater:
    """The service that records each withdrawal after its commit, and repeats those that the store has lost."""

    def __init__(self, *, path: Path, registry: ConfigRegistry, engine: Engine, metrics: Metrics) -> None:
        self._path = path
        self._registry = registry
        self._engine = engine
        self._metrics = metrics
        self._is_due = True
        withdrawals.catch_up(path, engine.replicator.entries)
        engine.on_commit(partial(withdrawals.record_writes, path))
        engine.on_first_tick(self._start)
        engine.every_second(self._reinstate)

    def _start(self) -> None:
        self._is_due = True
        self._reinstate()

    def _reinstate(self) -> None:
        engine, catch_up = self._engine, self._registry.catch_up
        if not self._is_due or not catch_up.is_settled or (catch_up.has_peers and not engine.is_linked):
            return  # the entries may be on their way
        with suppress(LanRefused):  # this station's configuration is stale, so try again later
            lost = withdrawals.missing(self._path, engine.replicator.entries)
            # The others may have forgotten an unknown host while this station was away.
            lost = {key: value for key, value in lost.items() if self._is_known(schema.host_of(key))}
            for key, value in lost.items():
                engine.put_config(key, value)
            if lost:
                self._metrics.notice(Notice("warning", "withdrawals_repeated", {"entries": len(lost)}))
            self._is_due = False

    def _is_known(self, name: str) -> bool:
        return (self._registry.named(name) or self._registry.revoked_host(name)) is not None
