"""A host whose bytes a test writes to the station itself, so that it can withhold, damage or pile up frames."""

from __future__ import annotations

import socket
import struct
from collections.abc import Iterable
from contextlib import ExitStack, suppress
from multiprocessing.connection import wait
from pathlib import Path

import zmq

from roamcast.transport.identity.credential import read_credential
from roamcast.transport.sockets.accepted import wire_bytes
from roamcast.transport.sockets.context import set_client
from tests.support.waiting import TIMEOUT_S

MORE, COMMAND = 1, 4
"""Flags of a ZMTP frame. They lie outside the encryption, and libzmq adds them to those inside."""
HEARTBEAT = b"\x04PING\0\0"
METADATA = 95
"""A socket option that pyzmq names only in builds with the draft API."""


class WireHost:
    """One connection to the credential's first station, or to `endpoint`. A stock DEALER does its cryptography.

    Raises:
        ConnectionError: The station has refused the handshake.
    """

    def __init__(self, credential: Path, endpoint: str = "", properties: Iterable[bytes] = ()) -> None:
        parsed = read_credential(credential)
        port = int((endpoint or parsed.stations[0].endpoint).rpartition(":")[2])
        with ExitStack() as stack, socket.create_server(("127.0.0.1", 0)) as server:
            context = stack.enter_context(zmq.Context())
            self._dealer = stack.enter_context(context.socket(zmq.DEALER))
            set_client(self._dealer, parsed.keys, parsed.stations[0].key)
            self._dealer.sndhwm, self._dealer.reconnect_ivl = 0, -1
            for each in properties:
                self._dealer.set(METADATA, each)
            self._dealer.connect(f"tcp://127.0.0.1:{server.getsockname()[1]}")
            self._local = stack.enter_context(server.accept()[0])
            self.tcp = stack.enter_context(socket.create_connection(("127.0.0.1", port), TIMEOUT_S))
            self._shake_hands()
            self._stack = stack.pop_all()

    def _shake_hands(self) -> None:
        answers = b""
        while b"\x05READY" not in answers:
            source, *_ = wait([self._local, self.tcp], TIMEOUT_S)
            if not (data := source.recv(1 << 16)):
                raise ConnectionRefusedError
            (self._local if source is self.tcp else self.tcp).sendall(data)
            answers += data if source is self.tcp else b""

    def seal(self, data: bytes, count: int = 1, flags: int = 0) -> bytearray:
        """Return the connection's next `count` frames, each with `data`, as they appear on the wire."""
        for _ in range(count):
            self._dealer.send(data)
        size = wire_bytes(len(data))
        sealed = bytearray(self._local.recv(count * size, socket.MSG_WAITALL))
        sealed[::size] = [sealed[0] | flags] * count
        return sealed

    def send(self, data: bytes, count: int = 1, flags: int = 0) -> None:
        self.tcp.sendall(self.seal(data, count, flags))

    def wait_closed(self) -> None:
        """Read until the station has closed the connection."""
        with suppress(ConnectionError):
            while self.tcp.recv(1 << 16):
                pass

    def reset(self) -> None:
        self.tcp.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.close()

    def close(self) -> None:
        self._stack.close()
