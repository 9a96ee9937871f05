"""Outages of the stream leader among three JetStream nodes. Each node has one client.

The stream and each client's durable pull consumer have three replicas on disk. The clients' timeouts are shorter than
those of the agent, so that the figures show the servers' recovery.
"""

from __future__ import annotations

import asyncio
import json
import signal
import threading
import time
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing, suppress
from functools import partial
from pathlib import Path

from nats.aio.client import Client as Nats
from nats.aio.msg import Msg

from benchmarks.failover import outage_load
from benchmarks.rig.child import Json
from benchmarks.servers import nats_api
from benchmarks.servers.nats_server import Node, start_with_retries
from examples.support.commands import CommandFailed
from roamcast.mss_station.testing.waiting import poll, wait_for

FAULTS = ("kill", "freeze")
STREAM = "bench"
"""The name of the stream and of its only subject."""
RETRY_S = 0.25
"""The interval at which an unconfirmed message is sent again, and the lifetime of a pull request."""
ACK_WAIT_S = 2
"""The time after which a consumer delivers an unacknowledged message again. JetStream's default is 30 s."""
PING_S = 0.5
SILENCE_S = 2.0
"""The silence after which a server counts as failed. nats-py's own pings take minutes by default."""
TURN_S = 0.005
POLL_S = 0.05
NANOSECONDS = 1_000_000_000


class JetStreamClient(outage_load.Client):
    """A client that connects to the next node when its own fails. It keeps its order by sending one at a time."""

    def __init__(self, index: int, ports: Sequence[int]) -> None:
        super().__init__(index)
        self._ports = deque(ports)
        self._ports.rotate(-index)
        self._outbox: deque[bytes] = deque()
        self._running = True
        self._heard_at = self._send_at = 0.0
        self._thread = threading.Thread(target=asyncio.run, args=(self._run(),), daemon=True)
        self._thread.start()

    def submit(self, body: bytes) -> None:
        """See `Client.submit`."""
        self._outbox.append(body)

    async def _run(self) -> None:
        while self._running:
            with suppress(*nats_api.FAILURES):
                connection = await nats_api.connect(self._ports[0])
                try:
                    await self._serve(connection)
                finally:
                    await connection.close()
            self._ports.rotate(-1)
            await asyncio.sleep(POLL_S)

    async def _serve(self, connection: Nats) -> None:
        """Publish and pull until the node fails. The library's `publish` and `fetch` cannot overlap their retries."""
        inbox = connection.new_inbox()
        await connection.subscribe(f"{inbox}.*", cb=self._on_message)
        pull = json.dumps({"batch": 256, "expires": int(RETRY_S * NANOSECONDS)}).encode()
        self._heard_at = time.monotonic()
        self._send_at = pull_at = ping_at = 0.0
        while self._running and not connection.is_closed and (now := time.monotonic()) < self._heard_at + SILENCE_S:
            if self._outbox and now >= self._send_at:
                self._send_at = now + RETRY_S
                number = len(self.confirmed)
                headers = {"Nats-Msg-Id": f"{self.index}-{number}"}
                await connection.publish(STREAM, self._outbox[0], f"{inbox}.{number}", headers)
            if now >= pull_at:
                pull_at = now + RETRY_S / 2
                api = f"$JS.API.CONSUMER.MSG.NEXT.{STREAM}.client{self.index}"
                await connection.publish(api, pull, f"{inbox}.pull")
            if now >= ping_at:  # the node echoes this, also while JetStream has no leader
                ping_at = now + PING_S
                await connection.publish(f"{inbox}.ping")
            await asyncio.sleep(TURN_S)

    async def _on_message(self, message: Msg) -> None:
        self._heard_at = time.monotonic()
        if message.subject == STREAM:
            self.note_received(message.data)
            with suppress(*nats_api.FAILURES):
                await message.ack()
        elif message.subject.endswith(f".{len(self.confirmed)}") and _is_stored(message):
            self._outbox.popleft()
            self.note_confirmed()
            self._send_at = 0.0

    def close(self) -> None:
        """See `Client.close`."""
        self._running = False
        self._thread.join()


def _is_stored(answer: Msg) -> bool:
    """Return whether the answer to a publication confirms it. A status, such as "no responders", has no body."""
    return bool(answer.data) and "error" not in json.loads(answer.data)


def measure(workdir: Path, fault: str, program: str) -> Json:
    """Run one of `FAULTS` and its repair in a new cluster of `program`. Return the result of `outage_load.verdict`."""
    with ExitStack() as stack:
        nodes = start_with_retries(stack, workdir, partial(_start, workdir, program))
        ports = [node.port for node in nodes]
        clients = [stack.enter_context(closing(JetStreamClient(index, ports))) for index in range(len(nodes))]
        return outage_load.run(clients, _steps(nodes, fault))


def _request(port: int, api: str, body: Json | None = None) -> Json | None:
    """Call `nats_api.request` on a new connection. Return None also if the node is unreachable."""

    async def call() -> Json | None:
        connection = await nats_api.connect(port)
        try:
            return await nats_api.request(connection, api, body)
        finally:
            await connection.close()

    try:
        return asyncio.run(call())
    except nats_api.FAILURES:
        return None


def _start(workdir: Path, program: str, stack: ExitStack) -> list[Node]:
    """Start a cluster with the stream and the consumers. Raises TimeoutError if the cluster does not form."""
    nodes = [Node(workdir, f"n{number}", program) for number in (1, 2, 3)]
    for node in nodes:
        stack.callback(node.kill)
        node.start(nodes)
    calls: dict[str, Json] = {f"STREAM.CREATE.{STREAM}": {"name": STREAM, "storage": "file", "num_replicas": 3}}
    for index in range(len(nodes)):
        config = {"durable_name": f"client{index}", "ack_policy": "explicit", "ack_wait": ACK_WAIT_S * NANOSECONDS}
        calls[f"CONSUMER.DURABLE.CREATE.{STREAM}.client{index}"] = {"stream_name": STREAM, "config": config}
    is_created = all(poll(partial(_request, nodes[0].port, api, body)) for api, body in calls.items())
    if not (is_created and poll(partial(_leader, nodes))):
        raise TimeoutError
    return nodes


def _leader(nodes: Sequence[Node]) -> Node | None:
    """Return the stream's leader if all replicas are up to date, and otherwise None."""
    cluster = (_request(nodes[0].port, f"STREAM.INFO.{STREAM}") or {}).get("cluster", {})
    current = [replica for replica in cluster.get("replicas", []) if replica["current"]]
    leaders = [node for node in nodes if node.name == cluster.get("leader")]
    return leaders[0] if leaders and len(current) == len(nodes) - 1 else None


def _steps(nodes: Sequence[Node], fault: str) -> list[Callable[[], object]]:
    """Return the steps that cause and repair `fault`."""
    victim = _leader(nodes)
    if victim is None:
        raise CommandFailed("the JetStream stream lost its leader before the fault; try a less busy machine")

    def rejoin(repair: Callable[[], object]) -> None:
        repair()
        wait_for(partial(_leader, nodes), f"{victim.name} to catch up")

    if fault == "kill":
        return [victim.kill, partial(rejoin, partial(victim.start, nodes))]
    return [partial(victim.signal, signal.SIGSTOP), partial(rejoin, partial(victim.signal, signal.SIGCONT))]
