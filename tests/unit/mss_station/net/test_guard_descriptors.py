"""Unread frames of a connection that has ended do not count for the next connection with its descriptor."""

from __future__ import annotations

from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from roamcast.mss_station.net import guard
from roamcast.mss_station.net.auth import AuthState

DESCRIPTOR = 9


class Part(bytes):
    """A message part whose contents are its User-Id."""

    more = False

    def get(self, option: int | str) -> int | str:
        return DESCRIPTOR if option == guard.SRCFD else self.decode()


@pytest.fixture
def rig(monkeypatch: pytest.MonkeyPatch):
    tcp, clock, revoked = MagicMock(descriptor=DESCRIPTOR), SimpleNamespace(now=0), set()
    monkeypatch.setattr(guard, "HandshakeMonitor", MagicMock())
    monkeypatch.setattr(guard.Accepted, "find", lambda *_: tcp)
    port = guard.PortGuard(
        MagicMock(),
        "hosts",
        lambda user: AuthState.INVALID if user in revoked else AuthState.LIMITED,
        MagicMock(),
        lambda: clock.now,
    )
    return port, tcp, clock, revoked


def test_the_last_frames_of_a_revoked_host_end_no_other_connection(rig) -> None:
    port, tcp, clock, revoked = rig
    port._accepted(DESCRIPTOR)
    port.received(b"eve", Part(b"host:eve/key"))
    revoked.add("host:eve/key")
    port._ended(DESCRIPTOR)
    port._accepted(DESCRIPTOR)
    port.received(b"ann", Part(b"host:ann/key"))
    port.received(b"eve", Part(b"host:eve/key"))
    clock.now += guard.CLOSE_GRACE
    port.expire()
    tcp.shut_down.assert_not_called()


def test_a_late_first_frame_costs_the_next_connection_no_frames_and_no_count(rig) -> None:
    port, *_ = rig
    port._accepted(DESCRIPTOR)
    port._ended(DESCRIPTOR)
    port._accepted(DESCRIPTOR)
    port.received(b"ann", ann := Part(b"host:ann/key"))
    port.received(b"eve", Part(b"host:eve/key"))
    assert all(port.received(b"ann", ann) for _ in range(5_000))
    assert port._open[DESCRIPTOR].read == 5_001 * guard.wire_bytes(len(ann))
