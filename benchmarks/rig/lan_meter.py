"""Instrumentation of a station process: commit times of changed settings, and LAN update traffic."""

from __future__ import annotations

import time

from benchmarks.rig.child import Json
from benchmarks.rig.cpu_breakdown import ENCODE_PEER, PeerFrames
from roamcast.middleware.model.effects import Notice
from roamcast.mss_station.config import replicator
from roamcast.mss_station.config.replicator import ConfigReplicator
from roamcast.mss_station.system.metrics import Metrics


class LanMeter:
    """Hooks into the station on the first call of `take`, so other benchmarks run without the overhead."""

    def __init__(self, metrics: Metrics) -> None:
        self._metrics = metrics
        self._frames = PeerFrames(ENCODE_PEER, replicator)
        self._held_at: dict[str, int] | None = None
        self._uncommitted: list[str] = []
        """Settings changed in the current, uncommitted tick."""

    def take(self) -> Json:
        """Return the commit time (monotonic ns) of each "name value", and the frames sent since the last call."""
        if self._held_at is None:
            self._held_at = {}
            self._watch(self._held_at)
        return {"held_at": dict(self._held_at), "frames": self._frames.take()}

    def _watch(self, held_at: dict[str, int]) -> None:
        notice = self._metrics.notice
        committed = ConfigReplicator.committed

        def noticed(effect: Notice, grant: str | None = None) -> None:
            if effect.event == "setting_changed":
                self._uncommitted.append(f"{effect.fields['name']} {effect.fields['value']}")
            notice(effect, grant)

        def sent(port: ConfigReplicator, peers: replicator.PeerSender) -> None:
            now = time.monotonic_ns()
            while self._uncommitted:
                held_at[self._uncommitted.pop()] = now
            committed(port, peers)

        self._metrics.notice = noticed  # type: ignore[method-assign]
        ConfigReplicator.committed = sent  # type: ignore[method-assign, assignment]
