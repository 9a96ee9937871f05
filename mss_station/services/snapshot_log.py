"""The last step of a join: listing the snapshot's entries in the new delivery log, one page between two polls.

The joining core stays in place until then, so that hosts are sent elsewhere and the entries do not change. A station
that is restarted meanwhile finishes the pages before it builds a core.
"""

from __future__ import annotations

from collections.abc import Sequence

from roamcast.middleware.model.writes import PutView
from roamcast.mss_station.log.beginning import LogBeginning
from roamcast.mss_station.log.writer import DeliveryLog
from roamcast.mss_station.runtime.bootstrap import CurrentCore
from roamcast.mss_station.runtime.commit import CLOSED
from roamcast.mss_station.runtime.engine import Engine
from roamcast.mss_station.store import Store, StoreWrite, TailWrite


class SnapshotLogWriter:
    """The service that begins the delivery log of a joining station, and then has its core rebuilt."""

    def __init__(self, *, engine: Engine, current: CurrentCore, store: Store, log: DeliveryLog) -> None:
        self._engine = engine
        self._current = current
        self._store = store
        self._log = log
        self._beginning: LogBeginning | None = None
        if engine.core.is_joining:
            engine.on_commit(self._notice_last_part)
            engine.loop.after_poll(self._step)
            engine.loop.add_deadline(lambda: 0 if self._may_step else None)

    def _notice_last_part(self, writes: Sequence[StoreWrite]) -> None:
        if self._engine.core.is_joining and any(type(each) is PutView and not each.view.sponsor for each in writes):
            self._current.is_kept = True

    @property
    def _may_step(self) -> bool:
        engine = self._engine
        if not self._current.is_kept or engine.has_open_tick:
            return False
        return engine.committer.state != CLOSED and self._log.stall_reason is None

    def _step(self) -> None:
        if not self._may_step:
            return
        current = self._current
        if self._beginning is None:
            self._beginning = LogBeginning(self._log, self._store.load_backlog(), current.slot, current.core.host_name)
        if not self._beginning.step(self._commit):
            self._beginning, current.is_kept = None, False
            self._engine.renew_core()

    def _commit(self, writes: Sequence[TailWrite]) -> bool:
        return self._engine.committer.commit(writes, self._engine.clock.now())
