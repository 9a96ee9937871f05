"""JetStream's bulk sender: `python -m benchmarks.deployment.mailboxes.nats_bulk DIR PORT`.

It has a process and a connection of its own, so that the backend's other messages do not wait for it in the client. It
publishes asynchronously, as the documentation advises for throughput.
"""

from __future__ import annotations

import asyncio
import sys
from contextlib import suppress
from pathlib import Path

from benchmarks.deployment.mailboxes.nats_setup import message_headers, subject
from benchmarks.deployment.mailboxes.system import CONFIRM_S_MAX
from benchmarks.peers.cases import WINDOW
from benchmarks.rig.child import Json, serve
from benchmarks.servers.nats_api import connect
from tests.support.loopback import tls_context


async def send(workdir: Path, port: int, names: list[str], texts: list[str]) -> Json:
    """Publish each text to all mailboxes, and return the number of messages that the stream has `stored`."""
    connection = await connect(port, tls_context(workdir))
    jetstream = connection.jetstream(publish_async_max_pending=WINDOW)
    answers = [
        await jetstream.publish_async(subject(name), body, CONFIRM_S_MAX, headers=message_headers(name, body))
        for body in map(str.encode, texts)
        for name in names
    ]
    with suppress(TimeoutError):
        await asyncio.wait_for(jetstream.publish_async_completed(), CONFIRM_S_MAX)
    await connection.close()
    confirmed = [each.result() for each in answers if each.done() and not each.cancelled() and not each.exception()]
    return {"stored": sum(not confirmation.duplicate for confirmation in confirmed)}


if __name__ == "__main__":
    server = Path(sys.argv[1]), int(sys.argv[2])
    serve({"hello": dict, "send": lambda names, texts: asyncio.run(send(*server, names, texts))})
