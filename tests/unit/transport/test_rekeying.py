"""Rekeying a bound socket ends its old connections, accepts new ones and keeps its endpoint."""

from __future__ import annotations

from collections.abc import Callable, Iterator

import pytest
import zmq

from roamcast.transport.errors import CannotBind
from roamcast.transport.identity import curve
from roamcast.transport.sockets.context import new_context
from roamcast.transport.sockets.monitor import UP, WRONG_KEY
from roamcast.transport.sockets.station import bind_stations, connect_peer, rekey_router
from roamcast.transport.sockets.zap import ZapResponder

Context = zmq.Context[zmq.Socket[bytes]]


class Pair:
    """A station's ROUTER, and a peer's DEALER to it."""

    def __init__(self, context: Context) -> None:
        self.old, self.new = curve.generate(), curve.generate()
        self.peer = curve.generate()
        self.allowed = {self.peer.public}
        self._zap = ZapResponder(
            context, lambda _, key, __: "station:dale" if key in self.allowed else None, lambda *report: None
        )
        self.router = bind_stations(context, "tcp://127.0.0.1:*", self.old)
        self.endpoint = self.router.getsockopt_string(zmq.LAST_ENDPOINT)
        self.dealer, self.monitor = connect_peer(context, self.endpoint, self.peer, self.old.public)

    def until(self, change: str) -> None:
        seen: list[str] = []
        self._turn(lambda: seen.extend(self.monitor.changes()) or change in seen)

    def passes(self, data: bytes) -> None:
        """Assert that a frame from the DEALER arrives."""
        self.dealer.send(data, zmq.NOBLOCK)
        self._turn(lambda: self.router.poll(0))
        _, part = self.router.recv_multipart(copy=False)
        assert part.bytes == data and part.get("User-Id") == "station:dale"

    def _turn(self, done: Callable[[], object]) -> None:
        for _ in range(2_000):
            if done():
                return
            self._zap.socket.poll(5)
            self._zap.answer()
            self.router.poll(0)  # libzmq ends old connections when their socket is used
            self.dealer.poll(0)
        raise AssertionError("nothing came")


@pytest.fixture
def pair() -> Iterator[Pair]:
    context = new_context()
    pair = Pair(context)
    pair.until(UP)
    yield pair
    pair.monitor.close()
    context.destroy(0)


def test_a_rekeyed_router_accepts_only_clients_with_the_new_key(pair: Pair) -> None:
    pair.passes(b"before")
    rekey_router(pair.router, pair.new)
    pair.until(WRONG_KEY)
    pair.monitor.close()
    pair.dealer.close()
    pair.dealer, pair.monitor = connect_peer(pair.router.context, pair.endpoint, pair.peer, pair.new.public)
    pair.until(UP)
    pair.passes(b"after")


def test_losing_the_endpoint_while_rekeying_raises_cannot_bind(pair: Pair, monkeypatch: pytest.MonkeyPatch) -> None:
    """Another program can bind the address between the old listener and the new one."""
    monkeypatch.setattr("roamcast.transport.sockets.station.BIND_TRIES", 3)
    context = new_context()
    taken = context.socket(zmq.ROUTER)
    first = type(pair.router).unbind

    def unbind_slowly(socket: zmq.Socket[bytes], endpoint: str) -> None:
        first(socket, endpoint)
        for _ in range(10_000):
            try:
                taken.bind(endpoint)
            except zmq.ZMQError:
                taken.poll(1)
            else:
                return

    monkeypatch.setattr(type(pair.router), "unbind", unbind_slowly)
    with pytest.raises(CannotBind, match="does not become free"):
        rekey_router(pair.router, pair.new)
    context.destroy(0)
