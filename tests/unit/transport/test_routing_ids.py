"""The station chooses routing ids regardless of what a client presents, and libzmq's own ids start at random."""

from __future__ import annotations

import subprocess
import sys
import time
from collections.abc import Callable, Iterator

import pytest
import zmq

from roamcast.transport.identity.curve import generate
from roamcast.transport.sockets.context import new_context, set_client
from roamcast.transport.sockets.station import bind_hosts
from roamcast.transport.sockets.zap import ZapResponder

CLIENTS = 20
CHOSEN_LEAST = 15
"""The client's id wins if the ZAP reply arrives too early, which takes a very busy machine (see `zap`)."""

FIRST_ID = """
import zmq
from roamcast.transport.sockets.station import seed_ids
seed_ids()
context = zmq.Context()
router, dealer = context.socket(zmq.ROUTER), context.socket(zmq.DEALER)
router.bind("inproc://here")
dealer.connect("inproc://here")
dealer.send(b"")
print(router.recv().hex())
"""
Socket = zmq.Socket[bytes]


class HostSocket:
    """A station's socket for hosts, and one accepted key."""

    def __init__(self, context: zmq.Context[Socket]) -> None:
        self._context = context
        self._keys, self._host = generate(), generate()
        self._zap = ZapResponder(context, lambda domain, key, address: "host:ann", lambda *report: None)
        self.router = bind_hosts(context, "tcp://127.0.0.1:*", self._keys)

    def client(self, routing_id: bytes) -> Socket:
        """Connect a client that presents `routing_id`, and wait until it is accepted."""
        link = self._context.socket(zmq.DEALER)
        set_client(link, self._host, self._keys.public)
        if routing_id:
            link.setsockopt(zmq.ROUTING_ID, routing_id)
        link.connect(self.router.getsockopt_string(zmq.LAST_ENDPOINT))
        self._turn(lambda: bool(link.poll(0, zmq.POLLOUT)))
        return link

    def receive(self) -> tuple[bytes, zmq.Frame]:
        """Return the channel and frame of the next message."""
        self._turn(lambda: bool(self.router.poll(0)))
        channel, part = self.router.recv_multipart(copy=False)
        return channel.bytes, part

    def _turn(self, done: Callable[[], bool]) -> None:
        end = time.monotonic() + 10
        while not done():
            assert time.monotonic() < end
            self._zap.socket.poll(5)
            self._zap.answer()


@pytest.fixture
def host_socket(monkeypatch: pytest.MonkeyPatch) -> Iterator[HostSocket]:
    # On a busy machine libzmq's I/O thread can miss the real delay. Two clients then keep the same id, and the ROUTER
    # ignores the second one.
    monkeypatch.setattr("roamcast.transport.sockets.zap.REPLY_DELAY_S", 0.05)
    context = new_context()
    yield HostSocket(context)
    context.destroy(0)


@pytest.mark.long
@pytest.mark.full("mine")
@pytest.mark.parametrize("brought", [b"", b"mine", b"\0abcd"])
def test_the_station_chooses_the_id(host_socket: HostSocket, brought: bytes) -> None:
    """Successive clients present the same id."""
    channels: set[bytes] = set()
    for _ in range(CLIENTS):
        client = host_socket.client(brought)
        client.send(b"x")
        channel, part = host_socket.receive()
        client.close()
        if channel == str(part.get("Identity")).encode():
            channels.add(channel)
    assert len(channels) >= CHOSEN_LEAST and brought not in channels


def test_two_processes_count_their_own_ids_from_different_starts() -> None:
    first, second = (subprocess.check_output([sys.executable, "-c", FIRST_ID], text=True) for _ in range(2))
    assert len(first.strip()) == 10 and first != second
