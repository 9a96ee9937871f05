"""The schedule of the delivery log's restatements: one after each start, and one whenever the UTC day changes."""

from __future__ import annotations

from typing import Final

from roamcast.middleware.model.settings import DAY, MS, SECOND
from roamcast.middleware.state.restatement import Restatement
from roamcast.mss_station.log.writer import DeliveryLog
from roamcast.mss_station.mail.service import MailService
from roamcast.mss_station.runtime.engine import Engine

STEP_EVENTS: Final = 256
STEP_PAUSE: Final = 10 * MS


class RestatementWriter:
    """Writes restatements in steps between ticks. Nothing about them is stored: a start always begins a new one."""

    def __init__(self, *, engine: Engine, log: DeliveryLog, mail: MailService) -> None:
        self._engine = engine
        self._clock = engine.clock
        self._log = log
        self._mail = mail
        self._day: int | None = None
        """The UTC day of the last restatement that was begun."""
        self._current: Restatement | None = None
        self._step_at = 0
        engine.loop.before_poll(self._run)
        engine.loop.add_deadline(lambda: self._step_at if self._current and self._may_step else None)

    @property
    def _may_step(self) -> bool:
        """Whether the core's state is durable, its store is known not to be an old copy, and the disk has room."""
        engine = self._engine
        if engine.has_open_tick or not engine.is_linked or engine.core.is_joining:
            return False
        return engine.backpressure_reason() is None and self._log.is_writing_today

    def _run(self) -> None:
        if (day := self._clock.wall() // DAY) != self._day:
            self._day = day
            self._current = None if self._log.is_new else Restatement()
        if self._current is None or self._clock.now() < self._step_at or not self._may_step:
            return
        core = self._engine.core
        events = core.restate(self._current, STEP_EVENTS)
        if self._current.is_complete:
            self._mail.log.restate()
            self._current = None
        if events:
            self._log.write(events, core.host_name)
        self._step_at = self._clock.now() + (STEP_PAUSE if events else SECOND)
