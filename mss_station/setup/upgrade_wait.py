"""The wait of a starting station whose store must not be migrated yet (see `runtime.upgrade`).

The station asks its peers in rounds, and goes on after a whole round that finds no obstacle. Meanwhile its control
socket answers `health`, and refuses all other requests with the reason.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Final

from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.errors import NotNow
from roamcast.mss_station.monitoring.health import Health, Reason
from roamcast.mss_station.net.version_probe import VersionProbe
from roamcast.mss_station.requests.answers import refusal
from roamcast.mss_station.runtime.upgrade import POLL, obstacle_of, peers_to_ask
from roamcast.mss_station.system.clock import Clock
from roamcast.mss_station.system.control import Json
from roamcast.mss_station.system.control_server import Client, ControlServer
from roamcast.mss_station.system.files import StationConfig
from roamcast.mss_station.system.loop import EventLoop
from roamcast.transport.plain_text import printable
from roamcast.transport.sockets.context import new_context

PAUSE: Final = SECOND
"""The time between two rounds. A peer limits the rate of handshakes."""
LOG_INTERVAL: Final = 60 * SECOND

_log = logging.getLogger("roamcast.station")


class UpgradeWait:
    """The wait of the station in `path`, whose directory the caller has locked.

    Args:
        alone: Whether a peer that does not answer counts as stopped.
        is_stopping: Returns whether to give up.
        report: Called about once a second with the station's health, while there is an obstacle.
    """

    def __init__(
        self,
        path: Path,
        config: StationConfig,
        *,
        alone: bool,
        is_stopping: Callable[[], bool],
        report: Callable[[Health], object],
    ) -> None:
        self._path = path
        self._config = config
        self._alone = alone
        self._is_stopping = is_stopping
        self._report = report
        self._clock = Clock()
        self._health: Health | None = None
        self._logged_at = 0

    def run(self) -> bool:
        """Return True once the store may be opened, or False if the station is stopped first.

        Raises:
            ControlError: The control socket cannot be created.
            NotNow: No socket can be opened.
        """
        if not (peers := peers_to_ask(self._path)):
            return True
        with ExitStack() as stack:
            context = stack.enter_context(new_context())
            loop = stack.enter_context(closing(EventLoop(self._clock)))
            loop.add_deadline(lambda: self._clock.now() + POLL)
            loop.every_second(lambda: self._health and self._report(self._health))
            while not self._is_stopping():
                with closing(VersionProbe(context, self._config, peers, self._clock.now())) as probe:
                    if self._is_clear(probe, loop, stack):
                        if self._health is not None:
                            _log.info("upgrade_complete: no peer runs an older release, so the store is migrated")
                        return True
                resume_at = self._clock.now() + PAUSE
                while self._clock.now() < resume_at and not self._is_stopping():
                    loop.run_once()
        return False

    def _is_clear(self, probe: VersionProbe, loop: EventLoop, stack: ExitStack) -> bool:
        """Run one round, and return whether it has ended without an obstacle."""
        while loop.run_once() and not self._is_stopping():
            probe.poll(self._clock.now())
            obstacle = obstacle_of(probe, alone=self._alone)
            is_over = probe.is_answered(except_silent=self._alone)
            if obstacle is not None and (is_over or probe.silent):
                if self._health is None:
                    stack.enter_context(closing(ControlServer(self._path, loop, self._answer)))
                self._note(obstacle)
            if is_over:
                return obstacle is None
        return False

    def _note(self, obstacle: str) -> None:
        health, now = Health(Reason.AWAITING_UPGRADE, obstacle), self._clock.now()
        if health != self._health or now >= self._logged_at + LOG_INTERVAL:
            self._health, self._logged_at = health, now
            self._report(health)
            _log.warning("awaiting_upgrade: %s", printable(obstacle))

    def _answer(self, client: Client, request: Json) -> None:
        health = self._health or Health(Reason.STARTING, "the station is asking its peers for their release")
        if request.get("command") == "health":
            client.answer({"ok": True, "health": health.to_json()})
        else:
            client.answer(refusal(NotNow(f"the station is waiting: {health.text}")))
