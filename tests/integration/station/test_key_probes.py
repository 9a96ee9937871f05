"""Probing which peers accept a new key, over real sockets."""

from __future__ import annotations

from collections.abc import Callable, Iterator

import pytest
import zmq

from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.services.key_rotation import PAUSE, KeyProbes
from roamcast.transport.identity import curve
from roamcast.transport.sockets.context import new_context
from roamcast.transport.sockets.station import bind_stations
from roamcast.transport.sockets.zap import TRY_LATER, ZapResponder


class Peers:
    """Two peers behind one ZAP handler, and the probes of a third station."""

    def __init__(self, context: zmq.Context[zmq.Socket[bytes]]) -> None:
        self.new = curve.generate()
        self.zap_answer: str | None = None
        """The ZAP answer to the new key."""
        self.asked = 0
        self._zap = ZapResponder(context, self._allow, lambda *report: None)
        self._keys = [curve.generate(), curve.generate()]
        self._routers = [bind_stations(context, "tcp://127.0.0.1:*", keys) for keys in self._keys]
        self.probes = KeyProbes(context, self.new)
        self.now = 0
        self.addresses = {name: self.address(index) for index, name in enumerate(("dale", "glen"))}

    def address(self, index: int) -> tuple[str, str]:
        return self._routers[index].getsockopt_string(zmq.LAST_ENDPOINT), self._keys[index].public

    def _allow(self, domain: str, key: str, address: str) -> str | None:
        assert (domain, key) == ("stations", self.new.public)
        self.asked += 1
        return self.zap_answer

    def poll(self) -> list[str]:
        return self.probes.poll(self.addresses, self.now)

    def turn(self, done: Callable[[], object], waiting: list[str], passing: int = 0) -> None:
        """Poll until `done` holds and exactly these peers are missing. Each poll advances time by `passing`."""
        for _ in range(2_000):
            self._zap.socket.poll(5)
            self._zap.answer()
            self.now += passing
            left = self.poll()
            if done() and left == waiting:
                return
        raise AssertionError(f"asked {self.asked} times, still waiting for {left}")


@pytest.fixture
def peers() -> Iterator[Peers]:
    context = new_context()
    peers = Peers(context)
    yield peers
    peers.probes.close()
    context.destroy(0)


def test_all_peers_are_waited_for_until_they_accept_the_key(peers: Peers) -> None:
    peers.turn(lambda: peers.asked == 2, ["dale", "glen"])
    peers.zap_answer = "station:hill"
    peers.turn(lambda: True, [], PAUSE)
    asked = peers.asked
    peers.now += 10 * PAUSE
    assert peers.poll() == [] and peers.asked == asked, "a peer that has accepted is not probed again"


@pytest.mark.parametrize("zap_answer", [None, TRY_LATER])
def test_a_peer_that_refuses_is_asked_again_after_a_pause(peers: Peers, zap_answer: str | None) -> None:
    peers.zap_answer = zap_answer
    del peers.addresses["glen"]
    for times in range(1, 4):
        before = peers.now
        peers.turn(lambda times=times: peers.asked == times, ["dale"], SECOND)
        assert times == 1 or peers.now - before >= PAUSE


def test_a_peer_that_is_not_there_is_waited_for(peers: Peers, closed_endpoint: str) -> None:
    peers.zap_answer = "station:hill"
    there, peers.addresses["dale"] = peers.addresses["dale"], (closed_endpoint, curve.generate().public)
    peers.turn(lambda: True, ["dale"])
    peers.addresses["dale"] = there
    peers.turn(lambda: True, [], PAUSE)


def test_members_come_and_go_while_it_waits(peers: Peers) -> None:
    glen = peers.addresses.pop("glen")
    peers.poll()
    peers.addresses = {"glen": glen}
    peers.zap_answer = "station:hill"
    peers.turn(lambda: True, [])
    peers.addresses["dale"] = peers.address(0)
    assert peers.poll() == ["dale"]
    peers.turn(lambda: True, [], PAUSE)


def test_a_station_without_peers_waits_for_nobody(peers: Peers) -> None:
    assert peers.probes.poll({}, 0) == []
