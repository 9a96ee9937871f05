"""The baseline for live messages: pyzmq relays connected by PUB/SUB. Run as `python -m benchmarks.live.bare`.

A relay forwards each message to its other hosts and publishes it to all other relays, which forward it to theirs. It
uses CURVE and a station's queue limits. It has no ordering, deadlines or key checks, and drops messages when a queue is
full.
"""

from __future__ import annotations

from collections.abc import Callable

import zmq

from benchmarks.rig.child import Json
from benchmarks.rig.relay import DRAIN_MAX, HELLO, SNDMORE_NOBLOCK, Relay
from roamcast.transport.identity.curve import generate
from roamcast.transport.sockets.context import set_client
from roamcast.transport.sockets.station import HOST_QUEUE_FRAMES, LIVE_QUEUE_FRAMES, PEER_QUEUE_FRAMES, UNLIMITED


class PubSubRelay(Relay):
    """A ROUTER for hosts, a PUB, and a SUB to all peers."""

    def __init__(self) -> None:
        keys = generate()
        super().__init__(keys)
        host_queues = (zmq.SNDHWM, HOST_QUEUE_FRAMES), (zmq.RCVHWM, UNLIMITED)
        self._hosts, self.hosts_endpoint = self._bind(zmq.ROUTER, *host_queues)
        self._pub, self.stations_endpoint = self._bind(zmq.PUB, (zmq.SNDHWM, LIVE_QUEUE_FRAMES), (zmq.RCVHWM, 0))
        self._sub = self._context.socket(zmq.SUB)
        set_client(self._sub, generate(), keys.public)
        self._sub.setsockopt(zmq.RCVHWM, PEER_QUEUE_FRAMES)
        self._sub.setsockopt(zmq.SUBSCRIBE, b"")

    def connect(self, endpoint: str, key: str) -> Json:
        """Subscribe to a peer."""
        self._sub.curve_serverkey = key.encode()
        self._sub.connect(endpoint)
        return {}

    def _readers(self) -> dict[zmq.Socket[bytes], Callable[[], None]]:
        return {self._hosts: self._drain_hosts, self._sub: self._drain_peers}

    def _drain_hosts(self) -> None:
        recv = self._hosts.recv
        for _ in range(DRAIN_MAX):
            try:
                source = recv(zmq.NOBLOCK)
            except zmq.Again:
                return
            body = recv()
            if body == HELLO:
                self._channels.append(source)
                self._hosts.send(source, zmq.SNDMORE)
                self._hosts.send(HELLO)
                continue
            shared = zmq.Frame(body)
            self._pub.send(shared, zmq.NOBLOCK, False)
            self._forward(shared, source)

    def _drain_peers(self) -> None:
        for _ in range(DRAIN_MAX):
            try:
                shared = self._sub.recv(zmq.NOBLOCK, False)
            except zmq.Again:
                return
            self._forward(shared, b"")

    def _forward(self, shared: zmq.Frame, source: bytes) -> None:
        send = self._hosts.send
        for channel in self._channels:
            if channel != source:
                send(channel, SNDMORE_NOBLOCK)
                send(shared, 0, False)


if __name__ == "__main__":
    PubSubRelay().serve()
