"""The interface of a client process, and the timed commands that it serves in the same way for every system."""

from __future__ import annotations

import json
import sys
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass

from benchmarks.clients import Client
from benchmarks.peers.bodies import faults, numbered, total
from benchmarks.rig.child import Json, serve
from benchmarks.rig.figures import latency_figures

TOPIC = "news"
TIMEOUT_S = 30.0
"""The silence after which a durable message counts as lost."""
LIVE_DEADLINE_S = 0.5
LIVE_TIMEOUT_S = 1.0


@dataclass(frozen=True, slots=True)
class Setup:
    """The command-line argument of a client process."""

    system: str
    workdir: str
    """The directory of the credentials or certificates."""
    server: str
    """A station's id, or a broker's port."""
    name: str
    subscribes: bool
    """Whether the client receives `TOPIC` instead of the messages to its name."""
    live: bool
    batch: int
    window: int
    """As in `Case`."""

    @property
    def timeout_s(self) -> float:
        """The silence after which a receiver gives up."""
        return LIVE_TIMEOUT_S if self.live else TIMEOUT_S


class Load(ABC):
    """The work of one process on its connection. It is ready to send and receive when the constructor returns."""

    @abstractmethod
    def send(self, to: str, bodies: Sequence[bytes]) -> None:
        """Send to a name or to `TOPIC` as fast as the window allows, and wait until the server has confirmed all."""

    @abstractmethod
    def offer(self, to: str, bodies: Sequence[bytes], rate: float) -> None:
        """Send single messages at `rate` per second, or back to back if that is 0."""

    @abstractmethod
    def receive(self, last: bytes, reply_to: str | None) -> list[bytes]:
        """Return the bodies that arrive up to `last` or a long silence, and echo to `reply_to`."""

    @abstractmethod
    def ping(self, to: str, bodies: Sequence[bytes]) -> list[tuple[bytes, float]]:
        """Send each body after the reply to the previous one. Return the replies with their round trips in seconds."""

    @abstractmethod
    def suspend(self) -> None:
        """Disconnect. The server keeps the messages that arrive meanwhile."""

    @abstractmethod
    def resume(self) -> None:
        """Connect again."""

    @abstractmethod
    def close(self) -> None:
        """Disconnect for good."""


class ClientLoad(Load):
    """A load on one of the shared `Client` classes."""

    _client: Client

    def suspend(self) -> None:
        self._client.suspend()

    def resume(self) -> None:
        self._client.resume()

    def close(self) -> None:
        self._client.close()


def schedule(bodies: Sequence[bytes], rate: float) -> Iterator[tuple[float, bytes]]:
    """Yield each body with the seconds until it is due, which are not positive for a sender that is behind."""
    began = time.monotonic()
    for index, body in enumerate(bodies):
        yield (began + index / rate - time.monotonic() if rate else 0.0), body


def paced(bodies: Sequence[bytes], rate: float) -> Iterator[bytes]:
    """Yield each body when it is due."""
    for wait_s, body in schedule(bodies, rate):
        if wait_s > 0:
            time.sleep(wait_s)
        yield body


@contextmanager
def _timed() -> Iterator[Json]:
    """Record the start and the end. All processes share the monotonic clock."""
    result = {"began": time.monotonic()}
    yield result
    result["ended"] = time.monotonic()


class Commands:
    """The benchmark's requests to a client. Bodies are built before the timed part, and checked after it."""

    def __init__(self, load: Load) -> None:
        self._load = load
        self._bodies: list[bytes] = []
        self._received: list[bytes] | None = None

    def prepare(self, first: int, count: int, size: int) -> Json:
        """Build the bodies of the next round."""
        self._bodies = numbered(first, count, size)
        self._received = None
        return {}

    def send(self, to: str) -> Json:
        """See `Load.send`."""
        with _timed() as result:
            self._load.send(to, self._bodies)
        return result

    def offer(self, to: str, rate: float) -> Json:
        """See `Load.offer`."""
        with _timed() as result:
            self._load.offer(to, self._bodies, rate)
        return result

    def receive(self, reply_to: str | None = None, resume: bool = False) -> Json:
        """See `Load.receive`. With `resume`, the time includes connecting."""
        with _timed() as result:
            if resume:
                self._load.resume()
            self._received = self._load.receive(self._bodies[-1], reply_to)
        return result

    def ping(self, to: str) -> Json:
        """See `Load.ping`."""
        with _timed() as result:
            replies = self._load.ping(to, self._bodies)
        self._received = [body for body, _ in replies]
        trips_ms = [1_000 * seconds for _, seconds in replies]
        return {**result, "trips": latency_figures(trips_ms)}

    def suspend(self) -> Json:
        """See `Load.suspend`."""
        self._load.suspend()
        return {}

    def check(self) -> Json:
        """Return the faults in what this process received in the round."""
        return total([] if self._received is None else [faults(self._bodies, self._received)])


def main(connect: Callable[[Setup], Load]) -> None:
    """Serve until stdin ends."""
    with closing(connect(Setup(**json.loads(sys.argv[1])))) as load:
        commands = Commands(load)
        names = ("prepare", "send", "offer", "receive", "ping", "suspend", "check")
        serve({"hello": dict, **{name: getattr(commands, name) for name in names}})
