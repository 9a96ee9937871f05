"""A test's view of two scripted stations and one host. The host's credential lists only `s1`."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from contextlib import ExitStack, closing
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import zmq.asyncio

from roamcast.middleware.model import host_frames as frames
from roamcast.middleware.model import packs
from roamcast.middleware.model.rows import Item, Kind, Vector
from roamcast.mss_station.admin.credentials import Issued
from roamcast.mss_station.relay.process import in_thread
from roamcast.mss_station.system.ports import ReservedPort
from roamcast.transport.identity.curve import generate
from tests.conformance.host import Host, Launcher
from tests.conformance.scene import fresh
from tests.conformance.scripted.station import Connection, Station, station_clock
from tests.support.waiting import TIMEOUT_S

NAME = "ada"
with_and_without_a_token = pytest.mark.parametrize("has_token", [False, True], ids=["cursor", "token"])


def mail(n: int, body: str, slot: int = 1, **fields: Any) -> Item:
    """Return a direct message from another host, with the id (slot, n)."""
    return replace(Item(slot, n, f"peer{slot}", 7, n, Kind.MAIL, body.encode()), **fields)


def pack(n: int, bodies: Sequence[str], slot: int = 1, **fields: Any) -> Item:
    """Return a pack of direct messages from `bob`, with the id (slot, n). Its last sequence number is 100 * n."""
    body = packs.pack([body.encode() for body in bodies])
    return replace(Item(slot, n, "bob", 7, 100 * n, Kind.MAIL, body, count=len(bodies)), **fields)


def grant(base: Vector = (0,), past: Vector = (), clock: int = 0) -> frames.Grant:
    return frames.Grant(base, past or base, clock)


class Session:
    """An attempt to attach, and the session that `Script.accept` makes of it."""

    def __init__(self, script: Script, connection: Connection, hello: frames.Hello) -> None:
        self.connection, self.hello, self.epoch = connection, hello, hello.epoch
        self.send = connection.send
        self.position = 0
        self.is_answered = False
        self._script = script

    def welcome(self, at: int = -1, **fields: Any) -> None:
        """Send WELCOME. Its grant continues the token in HELLO; pass `grant=None` to withhold it."""
        token = self.hello.token
        usual = frames.Welcome(
            version=frames.PROTOCOL_VERSION,
            epoch=self.epoch,
            last_number=self.hello.first_unacked - 1,
            gap=False,
            at=at,
            message_bytes_max=256 << 10,
            window_entries=100,
            reading=station_clock(),
            grant=grant(token.given, token.past) if token else grant(),
            lifetimes=True,
        )
        self.send(frames.LinkOptions(1 << 20, runs=True, properties=True))
        self.advance(at)
        self.welcomed = replace(usual, **fields)
        self.send(self.welcomed)

    def deliver(self, *items: Item) -> None:
        """Send one MSG with these items at the next positions."""
        self.deliver_at(*enumerate(items, self.position + 1))

    def deliver_at(self, *entries: tuple[int, Item], last: int | None = None, **fields: Any) -> None:
        last = entries[-1][0] if last is None else last
        self.send(frames.Msg(self.position, last, entries, **fields))
        self.advance(last)

    def advance(self, position: int) -> None:
        """Count everything up to `position` as sent."""
        self.position = position
        self.connection.advance(position)

    def own(self, n: int, number: int, kind: Kind, body: str = "", topic: str = "") -> Item:
        """Return the host's own message `number`, with the id (1, n)."""
        return Item(1, n, NAME, self.hello.incarnation & 0xFFFFFFFF, number, kind, body.encode(), topic)

    def confirm(self, number: int, **fields: Any) -> None:
        self.send(frames.Uack(self.epoch, number, 1, number, **fields))

    def received(self, kind: Any, /, **fields: Any) -> list[Any]:
        """Return the agent's frames of this class, or union of classes, that have these values."""
        wanted = {"epoch": self.epoch, **fields}.items()
        of_kind = [frame for frame in list(self.connection.frames) if isinstance(frame, kind)]
        return [frame for frame in of_kind if all(getattr(frame, name) == value for name, value in wanted)]

    def expect(self, kind: Any, /, **fields: Any) -> Any:
        name = getattr(kind, "__name__", "Ack or Ping")
        return self._script.wait(lambda: self.received(kind, **fields), f"a frame {name} with {fields}")[0]

    def end(self) -> None:
        """Make the agent attach again, once it has processed the earlier frames."""
        self.send(frames.NoSession())

    @property
    def is_abandoned(self) -> bool:
        return self._script.attempts[-1] is not self


class Script(ExitStack):
    """Leaving it ends the host, the stations and their relay."""

    host: Host

    def __init__(self, launcher: Launcher, directory: Path) -> None:
        super().__init__()
        self.attempts: list[Session] = []
        """By ascending epoch."""
        self._faults: list[str] = []
        self._launcher, self._state = launcher, directory / fresh("state")
        self.s1, self.s2 = (Station(slot, self._on_hello, self._faults.append) for slot in (1, 2))
        ready, stop = Future(), Future()
        thread = threading.Thread(target=asyncio.run, args=[self._serve(ready, stop)], daemon=True)
        thread.start()
        self.callback(thread.join)
        self.callback(stop.set_result, None)
        ready.result(TIMEOUT_S)

        port, keys = self.enter_context(closing(ReservedPort())), generate()
        endpoints = {station.address.id: station.address.endpoint for station in (self.s1, self.s2)}
        self.enter_context(in_thread(lambda path: endpoints.get(path.strip("/")), port.endpoint, "another port"))
        relays = (port.endpoint.replace("tcp://", "ws://"),)
        self._credential = Issued("demo", NAME, keys.public, keys.secret, 1, (self.s1.address,), relays=relays).text()

    async def _serve(self, ready: Future[None], stop: Future[None]) -> None:
        with zmq.asyncio.Context() as context:
            async with self.s1.serving(context), self.s2.serving(context):
                ready.set_result(None)
                await asyncio.wrap_future(stop)

    def _on_hello(self, connection: Connection, hello: frames.Hello) -> None:
        if any(earlier.epoch == hello.epoch for earlier in self.attempts):
            self._faults.append(f"two HELLOs have the epoch {hello.epoch}; save a higher epoch before each attempt")
        self.attempts = sorted([*self.attempts, Session(self, connection, hello)], key=lambda each: each.epoch)

    def start(self) -> Host:
        """Start an adapter on the host's state, without opening its agent."""
        self.host = Host(self._launcher, self._state, NAME, self._credential)
        self.callback(self.host.kill)
        return self.host

    def open(self, acknowledge: str = "manual") -> Host:
        """Open the host's agent. By default, the test must acknowledge its events."""
        self.start().call("open", credential=self._credential, acknowledge=acknowledge)
        return self.host

    def crash(self) -> Host:
        """Kill the host's process, and return the next one."""
        self.host.kill()
        return self.open()

    def wait(self, condition: Callable[[], Any], what: str) -> Any:
        try:
            value = self.host.wait(lambda: self._faults or condition(), what)
            assert not self._faults, self._faults[0]
        except AssertionError as error:
            error.add_note(f"the agent's last frames: {[each.connection.frames[-5:] for each in self.attempts[-2:]]}")
            raise
        return value

    def answer(self, how: Callable[[Session], object], until: Callable[[Session], object], what: str) -> Session:
        """Answer each new attempt until one has the wanted result. An agent on a busy machine may give some up."""
        answered: list[Session] = []

        def succeeded() -> Session | None:
            if answered and until(answered[-1]):
                return answered[-1]
            if self.attempts and not (newest := self.attempts[-1]).is_answered:
                newest.is_answered = True
                answered.append(newest)
                how(newest)
            return None

        return self.wait(succeeded, what)

    def accept(self, **fields: Any) -> Session:
        """Answer HELLO with a WELCOME that has these fields, and return the session once the agent has confirmed it."""
        return self.answer(lambda new: new.welcome(**fields), lambda new: new.received(frames.Ack), "a new session")
