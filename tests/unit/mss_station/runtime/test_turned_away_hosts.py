"""Hosts while the store is closed: WAIT in time and at a limited rate, then NO_SESSION."""

from __future__ import annotations

from typing import Any

import pytest

from roamcast.middleware.model.host_frames import NoSession, Wait
from roamcast.middleware.model.settings import SECOND, Settings
from roamcast.mss_station.net.hosts import Failure, HostPort
from roamcast.mss_station.net.live_budget import LiveBudget
from roamcast.mss_station.runtime.commit import TurnedAwayHosts
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.wire.host import decode_down

A, B = b"\0aaaa", b"\0bbbb"
INTERVAL = 5 * SECOND


class Rig:
    """The waiting hosts of slot 3, whose store is closed because the disk is full."""

    def __init__(self, router: Any) -> None:
        self.router = router
        metrics = Metrics()
        self.port = HostPort(router, Settings(), metrics, {}.get, lambda name, until: None, LiveBudget(lambda: 0))
        self.waiting = TurnedAwayHosts(self.port, 3, lambda: ("no room", 77))

    def sent_frames(self) -> list[tuple[bytes, Any]]:
        reported = [(channel, decode_down(data)) for channel, data in self.router.sent]
        self.router.sent.clear()
        return reported


@pytest.fixture
def rig(router: Any) -> Rig:
    return Rig(router)


def test_a_host_gets_wait_with_the_reason_once_per_interval(rig: Rig) -> None:
    for now in (0, 1, INTERVAL - 1):
        rig.waiting.add(A, now, INTERVAL)
    assert rig.sent_frames() == [(A, Wait("no room", 3, 77))]
    rig.waiting.repeat(INTERVAL - 1, INTERVAL)
    assert rig.sent_frames() == []
    rig.waiting.repeat(INTERVAL, INTERVAL)
    assert rig.sent_frames() == [(A, Wait("no room", 3, 77))]


def test_all_hosts_are_released_once_when_the_store_recovers(rig: Rig) -> None:
    rig.waiting.add(A, 0, INTERVAL)
    rig.waiting.add(B, 0, INTERVAL)
    rig.sent_frames()
    rig.waiting.release()
    assert rig.sent_frames() == [(A, NoSession()), (B, NoSession())]
    rig.waiting.release()
    assert rig.sent_frames() == []


def test_a_disconnected_host_gets_no_more_wait_frames(rig: Rig) -> None:
    rig.waiting.add(A, 0, INTERVAL)
    rig.sent_frames()
    rig.port.failed[A] = Failure(True, None)
    rig.waiting.repeat(INTERVAL, INTERVAL)
    rig.waiting.repeat(2 * INTERVAL, INTERVAL)
    assert rig.sent_frames() == []
