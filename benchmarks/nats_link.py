"""One connection of the NATS client protocol: the few operations that the outage benchmark needs."""

from __future__ import annotations

import json
import socket
import time
import uuid
from contextlib import closing
from typing import NamedTuple

from benchmarks.child import Json
from benchmarks.loopback import HOST

PING_S = 0.5
SILENCE_S = 2.0
"""The silence after which a server counts as failed. NATS client libraries wait for minutes by default."""
READ_S = 0.005


class Incoming(NamedTuple):
    """A received message. A status message, such as "no responders", has an empty body."""

    subject: str
    reply: str
    body: bytes


class NatsLink:
    """A connection that is subscribed to all subjects below `inbox`. Every method raises OSError if it has failed."""

    def __init__(self, port: int) -> None:
        self.inbox = f"_INBOX.{uuid.uuid4().hex}"
        self._socket = socket.create_connection((HOST, port), SILENCE_S)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._socket.settimeout(READ_S)
        self._buffer = b""
        self._heard_at = self._pinged_at = time.monotonic()
        options = json.dumps({"verbose": False, "headers": True, "no_responders": True})
        self._socket.sendall(f"CONNECT {options}\r\nSUB {self.inbox}.> 1\r\n".encode())

    def publish(self, subject: str, body: bytes = b"", reply: str = "", message_id: str = "") -> None:
        """Send a message. JetStream stores only the first of several with the same `message_id`."""
        headers = f"NATS/1.0\r\nNats-Msg-Id: {message_id}\r\n\r\n".encode() if message_id else b""
        sizes = f"{len(headers)} {len(headers) + len(body)}" if headers else len(body)
        line = f"{'HPUB' if headers else 'PUB'} {subject} {reply} {sizes}\r\n"
        self._socket.sendall(line.encode() + headers + body + b"\r\n")

    def read(self) -> list[Incoming]:
        """Wait briefly for input, exchange pings, and return the complete messages."""
        now = time.monotonic()
        if now > self._pinged_at + PING_S:
            self._pinged_at = now
            self._socket.sendall(b"PING\r\n")
        try:
            data = self._socket.recv(1 << 16)
        except TimeoutError:
            if now > self._heard_at + SILENCE_S:
                raise
            return []
        if not data:
            raise ConnectionResetError("the server has closed the connection")
        self._heard_at = now
        self._buffer += data
        return self._parse()

    def _parse(self) -> list[Incoming]:
        messages = []
        while b"\r\n" in self._buffer:
            line, _, rest = self._buffer.partition(b"\r\n")
            operation, *words = line.decode().split()
            if operation in ("MSG", "HMSG"):
                size = int(words.pop())
                headers = int(words.pop()) if operation == "HMSG" else 0
                if len(rest) < size + 2:
                    break
                messages.append(Incoming(words[0], "".join(words[2:]), rest[headers:size]))
                rest = rest[size + 2 :]
            elif operation == "PING":
                self._socket.sendall(b"PONG\r\n")
            self._buffer = rest
        return messages

    def close(self) -> None:
        """Close the connection."""
        self._socket.close()


def request(port: int, api: str, body: Json | None = None) -> Json | None:
    """Call the JetStream API `api`. Return its answer, or None after an error or `SILENCE_S` without one."""
    end = time.monotonic() + SILENCE_S
    try:
        with closing(NatsLink(port)) as link:
            link.publish(f"$JS.API.{api}", json.dumps(body).encode() if body else b"", f"{link.inbox}.answer")
            while time.monotonic() < end:
                for message in link.read():
                    answer: Json = json.loads(message.body or b"{}")
                    return answer if answer and "error" not in answer else None
    except OSError:
        return None
    return None
