"""Bare connections to a station's ports, and checks of which connections it serves or closes."""

from __future__ import annotations

import socket

from roamcast.middleware.model.host_frames import Ping, Pong
from tests.integration.station.conftest import PATIENCE_S, RawHost, Running

GREETING = b"\xff" + bytes(8) + b"\x7f\x03\x01CURVE" + bytes(47)
PART = bytes(256 << 10)


def closed(station: Running) -> dict[str, int]:
    counters = station.status()["counters"]
    return {name.partition(".")[2]: n for name, n in counters.items() if name.startswith("connections_closed.")}


def assert_served(host: RawHost, epoch: int = 1) -> None:
    host.send(Ping(epoch, 0))
    host.receive(Pong)


def dial(endpoint: str) -> socket.socket:
    return socket.create_connection(("127.0.0.1", int(endpoint.rpartition(":")[2])), timeout=PATIENCE_S)
