"""A fleet of nats-py clients that publish to JetStream: `python -m benchmarks.peers.nats_fleet DIR PORT HOSTS`.

The hosts have no consumers, so unlike Roamcast's they could not receive anything.
"""

from __future__ import annotations

import asyncio
import sys
import time
from collections.abc import Sequence
from itertools import count
from pathlib import Path

from nats.aio.client import Client as Nats

from benchmarks.peers.fleet import Fleet, main
from benchmarks.peers.load import TIMEOUT_S, schedule
from benchmarks.servers.nats_api import connect
from roamcast.transport.sockets.file_limit import raise_file_limit
from tests.support.loopback import tls_context


class NatsFleet(Fleet):
    """Connections that share an event loop, which runs only during a command."""

    def __init__(self, workdir: Path, port: int, hosts: int) -> None:
        raise_file_limit()
        self._runner = asyncio.Runner()
        self._tls = tls_context(workdir)
        self._port = port
        self._hosts = hosts
        self._connections: list[Nats] = []
        self._turns = count()

    def attach(self) -> None:
        self._connections = [self._runner.run(connect(self._port, self._tls)) for _ in range(self._hosts)]

    def send_in_turn(self, to: str, bodies: Sequence[bytes], rate: float) -> list[float]:
        async def publish(connection: Nats, body: bytes) -> float:
            began = time.monotonic()
            await connection.jetstream().publish(to, body, TIMEOUT_S)
            return time.monotonic() - began

        async def run() -> list[float]:
            sent = []
            for wait_s, body in schedule(bodies, rate):
                await asyncio.sleep(wait_s)
                sent.append(asyncio.create_task(publish(self._connections[next(self._turns) % self._hosts], body)))
            return await asyncio.gather(*sent)

        return self._runner.run(run())

    def close(self) -> None:
        for connection in self._connections:
            self._runner.run(connection.close())
        self._runner.close()


if __name__ == "__main__":
    main(NatsFleet(Path(sys.argv[1]), int(sys.argv[2]), int(sys.argv[3])))
