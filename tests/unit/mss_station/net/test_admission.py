"""Hosts complete their handshakes no faster than the station reads their frames, and peers do not wait for them."""

from __future__ import annotations

import os
import socket
import struct
from collections.abc import Iterator
from contextlib import ExitStack, closing

import pytest
import zmq
from zmq.utils import z85

from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.net.listeners import (
    ADMISSIONS,
    ADMISSIONS_PER_S_MIN,
    ADMISSIONS_WHEN_BEHIND,
    OVERLOADED_S,
    AdmissionPacer,
    limit_connections,
)
from roamcast.transport.descriptors import borrowed_socket
from roamcast.transport.sockets.accept_queue import BACKLOG_MIN, AcceptQueue
from roamcast.transport.sockets.context import HANDSHAKE_MS
from roamcast.transport.sockets.station import BACKLOG, HOSTS, STATIONS, HandshakeMonitor
from roamcast.transport.sockets.zap import ENDPOINT, IN_ORDER_S, ZapResponder
from tests.support.kernels import needs_byte_counts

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
        self.pacer = AdmissionPacer(self.zap, self.hosts)

    def ask(self, domain: str, count: int, key: bytes = KNOWN) -> None:
        for _ in range(count):
            self._asker.send_multipart([b"", b"1.0", b"%d" % self._asked, domain.encode(), b"::1", b"", b"CURVE", key])
            self._asked += 1
        assert self.zap.socket.poll(0) and self.zap.answer() == count

    def turn(self) -> list[int]:
        """Return the numbers of the requests that have been answered by the end of one turn of the loop."""
        self.pacer.admit()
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


@pytest.mark.parametrize(("turns", "seconds", "admitted"), [(1, 4, 4 * ADMISSIONS_PER_S_MIN), (50, 1, 50)])
def test_slow_commits_leave_a_least_rate_of_admission(rig: Rig, turns: int, seconds: int, admitted: int) -> None:
    rig.pacer.top_up(0)
    rig.ask(HOSTS, 300)
    rig.host.send(b"hello")
    for _ in range(turns):
        rig.turn()
    rig.pacer.top_up(seconds * SECOND)
    assert len(rig.zap.waiting) == 300 - admitted


def test_refused_keys_take_no_turn_from_hosts(rig: Rig) -> None:
    rig.ask(HOSTS, 100, STRANGE)
    rig.ask(HOSTS, 1)
    assert rig.turn() == list(range(101))


def test_a_handshake_that_has_timed_out_is_not_answered(rig: Rig) -> None:
    rig.ask(HOSTS, 100)
    rig.now += HANDSHAKE_MS / 1_000
    rig.ask(HOSTS, 1)
    assert rig.turn() == [100] and not rig.zap.waiting


def test_after_a_long_wait_the_newest_go_first_and_the_others_follow(rig: Rig) -> None:
    rig.ask(HOSTS, ADMISSIONS)
    rig.now += IN_ORDER_S
    rig.ask(HOSTS, ADMISSIONS)
    assert rig.turn() + rig.turn() == list(reversed(range(2 * ADMISSIONS)))


def backlog_of(descriptor: int) -> int:
    """Return the kernel's limit on the queue of a listening socket."""
    with borrowed_socket(descriptor) as listener:
        return struct.unpack("=28xI", listener.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 32))[0]


@needs_byte_counts
def test_the_listen_queue_closes_while_hosts_wait_for_admission_and_then_grows_back(rig: Rig) -> None:
    with closing(HandshakeMonitor(rig.hosts)) as monitor:
        rig.hosts.backlog = BACKLOG
        rig.hosts.bind("tcp://127.0.0.1:*")
        assert monitor.socket.poll(10_000) and monitor.count() == 0
        (descriptor,) = monitor.accept_queue._identities
        largest = backlog_of(descriptor)

        def adjusted() -> int:
            limit_connections(rig.zap, monitor)
            return backlog_of(descriptor)

        rig.ask(HOSTS, 1)
        assert adjusted() == largest
        rig.now += OVERLOADED_S
        assert adjusted() == 0
        rig.turn()
        assert [adjusted() for _ in range(9)] == [min(BACKLOG_MIN << i, largest) for i in range(9)]


@needs_byte_counts
@pytest.mark.parametrize(("accepted", "backlog"), [(0, BACKLOG_MIN), (20, 20), (40, 100)])
def test_the_listen_queue_shrinks_only_if_a_connection_stays_in_it(accepted: int, backlog: int) -> None:
    with socket.create_server(("127.0.0.1", 0), backlog=100) as listener, ExitStack() as clients:
        queue = AcceptQueue(100)
        queue.add(listener.fileno())
        for _ in range(40):
            clients.enter_context(socket.create_connection(listener.getsockname()))
        queue.adjust(is_overloaded=False)
        assert backlog_of(listener.fileno()) == 100
        queue.accepted = accepted
        queue.adjust(is_overloaded=False)
        assert backlog_of(listener.fileno()) == backlog


@needs_byte_counts
def test_a_descriptor_that_has_passed_to_another_socket_is_left_alone() -> None:
    with socket.create_server(("127.0.0.1", 0)) as first, socket.create_server(("127.0.0.1", 0), backlog=7) as other:
        queue = AcceptQueue(100)
        queue.add(first.fileno())
        os.dup2(other.fileno(), first.fileno())
        queue.adjust(is_overloaded=True)
        assert backlog_of(other.fileno()) == 7
