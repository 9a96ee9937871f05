"""The JetStream streams and consumers of a case."""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

import nats
from nats.aio.client import Client as Nats

from benchmarks.child import Json
from benchmarks.loopback import HOST, READY_S_MAX, tls_context

RETRY_S = 0.1
ANSWER_S = 2.0


async def connect(workdir: Path, port: int) -> Nats:
    """Connect to one server, and stay with it."""
    logging.getLogger("asyncio").setLevel(logging.ERROR)  # nats-py provokes a harmless warning when it closes TLS
    return await nats.connect(f"tls://{HOST}:{port}", tls=tls_context(workdir), allow_reconnect=False)


def delivery_subject(name: str) -> str:
    """Return the subject to which the consumer `name` pushes."""
    return f"deliver.{name}"


async def create(
    workdir: Path,
    port: int,
    streams: Mapping[str, Mapping[str, str]],
    servers: Mapping[str, str],
    leader: str,
    replicas: int,
) -> None:
    """Create streams on disk, and a durable push consumer for each client. Raises TimeoutError if that fails.

    In a cluster, every leader is moved to the best place: that of a consumer to its client's server, and that of a
    stream to `leader`.

    Args:
        workdir: The directory of the certificates.
        port: The port of any server.
        streams: For each stream, its clients with the subject that each receives.
        servers: The name of each client's server.
        leader: The name of the senders' server.
        replicas: The number of copies of each stream and consumer.
    """
    connection = await connect(workdir, port)
    call = partial(_call, connection)
    try:
        async with asyncio.timeout(READY_S_MAX):
            for stream, clients in streams.items():
                subjects = sorted(set(clients.values()))
                config = {"name": stream, "subjects": subjects, "storage": "file", "num_replicas": replicas}
                await call(f"STREAM.CREATE.{stream}", config)
                if replicas > 1:
                    await _move_leader(connection, "STREAM", stream, leader)
                for name, subject in clients.items():
                    consumer = _consumer(name, subject, subjects)
                    await call(f"CONSUMER.DURABLE.CREATE.{stream}.{name}", {"stream_name": stream, "config": consumer})
                    if replicas > 1:
                        await _move_leader(connection, "CONSUMER", f"{stream}.{name}", servers[name])
    finally:
        await connection.close()


def _consumer(name: str, subject: str, subjects: Sequence[str]) -> Json:
    config = {"durable_name": name, "deliver_subject": delivery_subject(name), "ack_policy": "all"}
    return config | ({"filter_subject": subject} if len(subjects) > 1 else {})


async def _call(connection: Nats, api: str, body: Json | None = None) -> Json:
    """Call the JetStream API until it succeeds. A cluster refuses calls during an election."""
    while True:
        with suppress(nats.errors.NoRespondersError, nats.errors.TimeoutError):
            reply = await connection.request(f"$JS.API.{api}", json.dumps(body).encode() if body else b"", ANSWER_S)
            answer: Json = json.loads(reply.data)
            if "error" not in answer:
                return answer
        await asyncio.sleep(RETRY_S)


async def _move_leader(connection: Nats, kind: str, name: str, server: str) -> None:
    """Make leaders step down until `server` leads. Version 2.10 cannot name the successor."""
    while True:
        cluster = (await _call(connection, f"{kind}.INFO.{name}")).get("cluster", {})
        if cluster.get("leader") and all(replica["current"] for replica in cluster["replicas"]):
            if cluster["leader"] == server:
                return
            await _call(connection, f"{kind}.LEADER.STEPDOWN.{name}")
        await asyncio.sleep(RETRY_S)
