"""Hosts complete their handshakes no faster than the station reads their frames, and peers do not wait for them."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
import zmq
from zmq.utils import z85

from roamcast.mss_station.net.listeners import ADMISSIONS, ADMISSIONS_WHEN_BEHIND, admit_hosts
from roamcast.transport.sockets.context import HANDSHAKE_MS
from roamcast.transport.sockets.station import HOSTS, STATIONS
from roamcast.transport.sockets.zap import ENDPOINT, ZapResponder

KNOWN, STRANGE = bytes(32), b"\1" * 32


class Rig:
    """A ZAP handler that paces hosts, and the two ends of the hosts' socket."""

    def __init__(self, context: zmq.Context[zmq.Socket[bytes]]) -> None:
        self.now = 0.0
        users = {z85.encode(KNOWN).decode(): "somebody"}
        self.zap = ZapResponder(context, lambda _, key, __: users.get(key), lambda *_: None, lambda: self.now, HOSTS)
        self._asker, self.hosts, self.host = (context.socket(zmq.DEALER) for _ in range(3))
        self._asker.connect(ENDPOINT)
        self.hosts.bind("inproc://hosts")
        self.host.connect("inproc://hosts")
        self._asked = 0

    def ask(self, domain: str, count: int, key: bytes = KNOWN) -> None:
        for _ in range(count):
            self._asker.send_multipart([b"", b"1.0", b"%d" % self._asked, domain.encode(), b"::1", b"", b"CURVE", key])
            self._asked += 1
        assert self.zap.socket.poll(0) and self.zap.answer() == count

    def turn(self) -> list[int]:
        """Return the numbers of the requests that have been answered by the end of one turn of the loop."""
        admit_hosts(self.zap, self.hosts)
        answered = []
        while self._asker.poll(0):
            answered.append(int(self._asker.recv_multipart()[2]))
        return answered


@pytest.fixture
def rig() -> Iterator[Rig]:
    context = zmq.Context()
    yield Rig(context)
    context.destroy(0)


def test_a_fleet_is_admitted_in_order_and_a_peer_before_it(rig: Rig) -> None:
    rig.ask(HOSTS, 100)
    rig.ask(STATIONS, 1)
    assert rig.turn() == [100, *range(ADMISSIONS)]
    assert rig.turn() == list(range(ADMISSIONS, 2 * ADMISSIONS))


def test_unread_frames_slow_admission_but_do_not_stop_it(rig: Rig) -> None:
    rig.ask(HOSTS, 100)
    rig.host.send(b"hello")
    assert 0 < len(rig.turn()) == ADMISSIONS_WHEN_BEHIND < ADMISSIONS
    rig.hosts.recv()
    assert len(rig.turn()) == ADMISSIONS


def test_refused_keys_take_no_turn_from_hosts(rig: Rig) -> None:
    rig.ask(HOSTS, 100, STRANGE)
    rig.ask(HOSTS, 1)
    assert rig.turn() == list(range(101))


def test_a_handshake_that_has_timed_out_is_not_answered(rig: Rig) -> None:
    rig.ask(HOSTS, 100)
    rig.now += HANDSHAKE_MS / 1_000
    rig.ask(HOSTS, 1)
    assert rig.turn() == [100] and not rig.zap.waiting
