"""Fake ROUTER and DEALER sockets for the ports: queued input, and sends that can meet full or closed channels."""

from __future__ import annotations

import errno
from collections import deque
from collections.abc import Callable
from typing import Any

import pytest
import zmq

from roamcast.transport.sockets.monitor import UNREACHABLE
from tests.support.memory_volume import tmp_path  # noqa: F401 (a fixture)


class Part:
    """A received message part with the properties of its connection."""

    def __init__(self, data: bytes, user: str | None, more: bool, identity: str = "") -> None:
        self.bytes, self.more = data, more
        self._properties = {"User-Id": user, "Identity": identity}

    def get(self, name: str) -> str:
        value = self._properties[name]
        if value is None:
            raise zmq.ZMQError(errno.EINVAL)
        return value


class Router:
    """A fake ROUTER. Sends to the channels in `full` and `gone` fail."""

    def __init__(self) -> None:
        self.waiting: deque[Part] = deque()
        self.sent: list[tuple[bytes, bytes]] = []
        self.full: set[bytes] = set()
        self.gone: set[bytes] = set()
        self._to = b""

    def arrive(self, channel: bytes, user: str | None, *parts: bytes, identity: str = "") -> None:
        """Queue a message. `identity` is the routing id that ZAP assigned to its connection."""
        everything = (channel, *parts)
        for i, data in enumerate(everything):
            self.waiting.append(Part(data, user, i + 1 < len(everything), identity))

    def recv(self, flags: int = 0, copy: bool = True) -> Any:
        if not self.waiting:
            raise zmq.Again
        part = self.waiting.popleft()
        return part.bytes if copy else part

    def send(self, data: Any, flags: int = 0, copy: bool = True) -> None:
        if not flags & zmq.SNDMORE:
            self.sent.append((self._to, bytes(data)))
        elif data in self.gone:
            raise zmq.ZMQError(errno.EHOSTUNREACH)
        elif data in self.full:
            raise zmq.Again
        else:
            self._to = data


class Dealer:
    """A fake DEALER. Sends fail while `full` is set."""

    def __init__(self) -> None:
        self.waiting: deque[Part] = deque()
        self.sent: list[bytes] = []
        self.full = False
        self.closed = False

    def arrive(self, *parts: bytes) -> None:
        self.waiting.extend(Part(data, None, i + 1 < len(parts)) for i, data in enumerate(parts))

    def recv(self, flags: int = 0, copy: bool = True) -> Part:
        if not self.waiting:
            raise zmq.Again
        return self.waiting.popleft()

    def send(self, data: bytes, flags: int = 0) -> None:
        if self.full:
            raise zmq.Again
        self.sent.append(data)

    def close(self, linger: int) -> None:
        self.closed = True


class Monitor:
    """A fake connection monitor that reports the events set by the test."""

    def __init__(self) -> None:
        self.events: list[str] = []
        self.closed = False
        self.socket = object()
        self.reason = UNREACHABLE

    def changes(self) -> list[str]:
        events, self.events = self.events, []
        return events

    def close(self) -> None:
        self.closed = True


@pytest.fixture
def router() -> Router:
    return Router()


@pytest.fixture
def make_connection() -> Callable[[], tuple[Dealer, Monitor]]:
    return lambda: (Dealer(), Monitor())
