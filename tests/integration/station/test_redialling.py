"""A station replaces the connections to a peer that libzmq would never repair."""

from __future__ import annotations

import pytest
import zmq

from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.net.dialer import PeerSockets
from roamcast.mss_station.system.files import read_station
from roamcast.transport.identity.curve import generate
from roamcast.transport.limits import PEER_FRAME_BYTES_MAX
from roamcast.transport.sockets.station import connect_live
from tests.support.waiting import TIMEOUT_S, until


@pytest.fixture(autouse=True)
def short_silence(short_timers, monkeypatch):
    monkeypatch.setattr("roamcast.mss_station.net.dialer.SILENCE_MAX", 2 * SECOND)


@pytest.mark.parametrize("libzmq_gives_up", [False, True])
def test_a_connection_without_an_answer_is_replaced(make_group, caplog, libzmq_gives_up):
    """The peer's socket completes the CURVE handshake. It then stays silent, or sends a frame that is too large."""
    group = make_group(2)
    peer = read_station(group.path("s2"))
    with zmq.Context() as context, context.socket(zmq.ROUTER) as router:
        router.curve_server = True
        router.curve_secretkey = peer.keys.secret.encode()
        router.rcvtimeo = int(1_000 * TIMEOUT_S)
        router.linger = 0
        router.bind(peer.bind_stations)
        s1 = group.start("s1")
        first, _ = router.recv_multipart()
        if libzmq_gives_up:
            router.send_multipart([first, bytes(2 * PEER_FRAME_BYTES_MAX)])
        until(lambda: router.recv_multipart()[0] != first, "LINK arrives on a new connection")
    assert "no_connection: slot=2 reason=no answer" in caplog.text
    group.start("s2")
    until(lambda: s1.link("s2")["linked"], "s1 links with the real peer")


def test_a_refused_live_connection_is_replaced(make_group, monkeypatch):
    """At first, s1 opens its live connection with a key that s2 does not know."""
    group = make_group(2)
    s2 = group.start("s2")
    port = read_station(s2.path).info.stations
    real = PeerSockets.connect_live

    def connect(sockets, address, key):
        if address == port:
            return connect_live(sockets._context, address, generate(), key)
        return real(sockets, address, key)

    with monkeypatch.context() as patch:
        patch.setattr(PeerSockets, "connect_live", connect)
        s1 = group.start("s1")
        until(lambda: s1.link("s2")["linked"] and s2.link("s1")["linked"], "the stations are linked")
    until(lambda: s2.station._engine.peers.live._clocks._peers, "a clock of s1 arrives on the live connection")
