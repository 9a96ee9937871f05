"""A HostPort on a fake socket, with two enrolled hosts."""

from __future__ import annotations

from typing import Any

from roamcast.middleware.model.host_frames import PROTOCOL_VERSION, DownFrame, Hello, UpFrame
from roamcast.middleware.model.settings import Settings
from roamcast.mss_station.net.hosts import HostPort
from roamcast.mss_station.net.live_budget import LiveBudget
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.wire.host import decode_down, encode_up

A, B, C = b"\0aaaa", b"\0bbbb", b"\0cccc"


class Port:
    """A HostPort with records of its bans and of the frames that it feeds."""

    def __init__(self, router: Any, **settings: int) -> None:
        self.router = router
        self.metrics = Metrics()
        self.budget = LiveBudget(lambda: 0)
        self.hosts: dict[str, int] = {"ann": 11, "bob": 12}
        self.bans: list[tuple[str, int]] = []
        self.fed: list[tuple[bytes, int, UpFrame]] = []
        self.port = HostPort(
            self.router,
            Settings(**settings),
            self.metrics,
            self.hosts.get,
            lambda name, until: self.bans.append((name, until)),
            self.budget,
        )

    def drain(self, now: int = 0, limit: int = 1_000) -> list[tuple[bytes, int, UpFrame]]:
        self.fed.clear()
        self.port.drain(limit, now, lambda *fed: self.fed.append(fed))
        return list(self.fed)

    def live(self, now: int = 0) -> list[tuple[bytes, int, UpFrame]]:
        """Return the live messages that one slice feeds."""
        self.fed.clear()
        self.budget.grant_slice(now)
        while self.budget.left > 0 and self.port.live_input.size:
            self.port.feed_live(now, lambda *fed: self.fed.append(fed))
        return list(self.fed)

    def sent_frames(self) -> list[tuple[bytes, DownFrame]]:
        return [(channel, decode_down(data)) for channel, data in self.router.sent]


def hello(name: str, e: int = 1, version: tuple[int, int] = PROTOCOL_VERSION) -> bytes:
    return encode_up(Hello(version, name, 5, False, e, 1, 0, 0, 1, 5))
