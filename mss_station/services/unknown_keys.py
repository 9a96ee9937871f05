"""The handshakes of hosts whose keys this station does not know.

Another station may have just enrolled such a host, and an agent takes the refusal of its key seriously. The handshake
therefore waits for a quick check.
"""

from __future__ import annotations

from typing import Final

from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.runtime.engine import Engine
from roamcast.mss_station.services.peer_checks import Marks, PeerChecks
from roamcast.transport.sockets.zap import Resume

WAITING_MAX: Final = 256
"""The most handshakes that wait for the next check. Anybody can present a key, so further ones are told to retry."""


class UnknownKeys:
    """The service that postpones these handshakes. It makes one check at a time."""

    def __init__(self, *, registry: ConfigRegistry, engine: Engine, checks: PeerChecks) -> None:
        self._registry = registry
        self._engine = engine
        self._checks = checks
        self._unchecked: list[Resume] = []
        self._checking: list[Resume] = []

    def postpones(self, key: str, resume: Resume) -> bool:
        """Return whether the handshake with `key` needs a check. If so, `resume` is called when it is over."""
        registry, state = self._registry, self._registry.catch_up
        # A station that is not settled tells the host to try again anyway.
        if not (state.may_lag and state.is_settled) or registry.host(key) is not None or registry.is_withdrawn(key):
            return False
        if len(self._unchecked) < WAITING_MAX:
            self._unchecked.append(resume)
            self._begin_check()
        else:
            resume(False)
        return True

    def _begin_check(self) -> None:
        if self._unchecked and not self._checking:
            self._checking, self._unchecked = self._unchecked, []
            self._checks.after(Marks(self._engine.replicator), self._end_check)

    def _end_check(self, unanswered: list[str]) -> None:
        checked, self._checking = self._checking, []
        for resume in checked:
            resume(not unanswered)
        self._begin_check()
