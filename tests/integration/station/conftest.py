"""Stations in threads of the test process, and scripted hosts that send exactly the frames a test wants."""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import pytest
import zmq

from roamcast.mh_agent import Agent
from roamcast.middleware.model.fragments import Fragment, Reassembly
from roamcast.middleware.model.host_frames import (
    PROTOCOL_VERSION,
    Ack,
    Data,
    DownFrame,
    Hello,
    Msg,
    ResumeToken,
    UpFrame,
    Welcome,
)
from roamcast.middleware.model.rows import Item
from roamcast.middleware.model.settings import MS
from roamcast.mss_station import Admin, Station
from roamcast.mss_station.config.stored import read_configuration
from roamcast.mss_station.runtime.engine import Engine
from roamcast.mss_station.system.control import ask
from roamcast.mss_station.system.files import StationInfo
from roamcast.mss_station.testing import LocalGroup
from roamcast.mss_station.testing.group import wait_attached
from roamcast.transport.identity.credential import read_credential
from roamcast.transport.sockets.agent import connect_host
from roamcast.transport.sockets.context import new_context
from roamcast.transport.wire.host import decode_down, encode_up
from tests.support import waiting

PATIENCE_S = waiting.TIMEOUT_S
PING_S = 3_600
"""The ping interval that a `RawHost` announces. It never pings, and must not be dropped as silent during a test."""


class RawHost:
    """One connection of a host to one station: sends frames, waits for frames."""

    def __init__(self, credential: Path, slot: int, where: StationInfo | None = None) -> None:
        """`where` describes the station if the credential does not list it."""
        card = read_credential(credential)
        known = {station.slot: (station.endpoint, station.key) for station in card.stations}
        endpoint, key = known[slot] if where is None else (where.hosts, where.key)
        self.name, self._enrolled_at = card.name, card.last
        self._reassembly = Reassembly()
        self.at = 0
        """The position at which the latest session began. DATA may always name it, but 0 only once a join is over."""
        self._context = new_context()
        self._socket, self.monitor = connect_host(self._context, endpoint, card.keys, key)

    def send(self, frame: UpFrame) -> None:
        """Send one frame, as soon as the handshake is done."""
        self.send_bytes(encode_up(frame))

    def send_bytes(self, data: bytes) -> None:
        self._socket.setsockopt(zmq.SNDTIMEO, int(1_000 * PATIENCE_S))
        self._socket.send(data)

    def send_parts(self, parts: list[bytes]) -> None:
        self._socket.setsockopt(zmq.SNDTIMEO, int(1_000 * PATIENCE_S))
        self._socket.send_multipart(parts, copy=False)

    def hello(
        self,
        e: int = 1,
        name: str | None = None,
        last_epoch: int = 0,
        c: int = 0,
        last: int | None = None,
        version: tuple[int, int] = PROTOCOL_VERSION,
        token: ResumeToken | None = None,
    ) -> None:
        last = self._enrolled_at if last is None else last
        self.send(Hello(version, name or self.name, 77, False, e, last, last_epoch, c, 1, PING_S, token))

    def receive[F](self, kind: type[F], timeout_s: float = PATIENCE_S) -> F:
        """Return the next frame of this kind, skipping others."""
        end = time.monotonic() + timeout_s
        received: list[DownFrame] = []
        while self._socket.poll(max(0, int(1_000 * (end - time.monotonic())))):
            frame = decode_down(self._socket.recv())
            if isinstance(frame, Fragment):
                if (whole := self._reassembly.add(frame)) is None:
                    continue
                frame = decode_down(whole)
            if isinstance(frame, kind):
                return frame
            received.append(frame)
        raise AssertionError(f"no {kind.__name__} within {timeout_s:g} s; received {received}")

    def next_entries(self) -> tuple[tuple[int, Item], ...]:
        """Return the entries of the next non-empty MSG."""
        while not (entries := self.receive(Msg).entries):
            pass
        return entries

    def greet(self, e: int = 1, **fields: Any) -> Welcome:
        """Open a session without confirming it, so that the next HELLO need not name it."""
        self.hello(e, **fields)
        welcome = self.receive(Welcome)
        self.at = welcome.at
        return welcome

    def attach(self, e: int = 1, **fields: Any) -> Welcome:
        """Open a session and confirm it, as an agent does. A join gets no messages until it is confirmed."""
        welcome = self.greet(e, **fields)
        self.send(Ack(e, welcome.at))
        return welcome

    def broadcast(self, number: int, body: bytes, e: int = 1) -> None:
        self.send(Data(e, number, self.at, None, body))

    def close(self) -> None:
        self.monitor.close()
        self._context.destroy(0)


class GroupNamedG(LocalGroup):
    name = "g"


class Group:
    """A `LocalGroup` whose stations s1, s2, ... run in threads, so that a test can reach into them."""

    def __init__(self, home: Path, stations: int, stack: ExitStack) -> None:
        self._home = home
        self._stack = stack
        self.names = [f"s{slot}" for slot in range(1, stations + 1)]
        if stations:  # with none, the test creates the directories itself
            stack.enter_context(closing(GroupNamedG(stations, directory=home, proxies=False)))
        self.running: dict[str, Running] = {}

    def path(self, name: str) -> Path:
        return self._home / name

    def enrol(self, name: str, at: str = "s1") -> Path:
        """Enrol a host as `hosts enrol` does, and return its credential."""
        credential = self._home / f"{name}.toml"
        Admin(self.path(at)).hosts.enrol(name, out=credential, auto_trust=True)
        return credential

    def configure(self, setting: str, value: str, at: str = "s1") -> None:
        """Change a setting of the group."""
        Admin(self.path(at)).settings.set(setting, value)

    def knows(self, name: str, host: str) -> bool:
        """Whether the station `name` knows a host."""
        return read_configuration(self.path(name))[2].named(host) is not None

    def start(self, name: str, **options: Any) -> Running:
        self.running[name] = Running(self.path(name), **options)
        self._stack.callback(self.running[name].stop)
        return self.running[name]

    def host(self, credential: Path, slot: int, where: StationInfo | None = None) -> RawHost:
        host = RawHost(credential, slot, where)
        self._stack.callback(host.close)
        return host


class Running:
    """A station in a thread."""

    def __init__(self, path: Path, **options: Any) -> None:
        self.path = path
        self.station = Station(path, **options)
        self.error: BaseException | None = None
        self._thread = threading.Thread(target=self._run)
        self._thread.start()
        until(lambda: self.station.ready.is_set() or self.error)
        assert self.station.ready.is_set(), f"the station of {path} ended before it served: {self.error!r}"

    def _run(self) -> None:
        try:
            self.station.run()
        except BaseException as error:
            self.error = error
            # Without this line, a test that waits for the station would fail without showing the cause.
            logging.getLogger(__name__).exception("the station of %s has ended", self.path)
        finally:
            self.station.close()

    def status(self) -> dict[str, Any]:
        answer: dict[str, Any] = ask(self.path, {"command": "status"})["status"]
        return answer

    def has_joined(self, host: str) -> bool:
        """Return whether the host is attached, and its join has replaced the record of its enrolment."""
        return [record["attached"] for record in self.status()["records"] if record["host"] == host] == [True]

    def link(self, peer: str) -> dict[str, Any]:
        """Return the status of the link to `peer`."""
        return next(link for link in self.status()["links"] if link["id"] == peer)

    def call[F](self, function: Callable[[Engine], F]) -> F:
        """Run `function` with the engine in the station's thread, and return its result."""
        engine, result = self.station._engine, Future()

        def once() -> None:
            if not result.done():
                result.set_result(function(engine))

        engine.loop.after_poll(once)
        engine.loop.wake()
        return result.result(PATIENCE_S)

    def execute(self, statement: str) -> int:
        """Run SQL on the station's own connection, and return the first value."""
        return self.call(lambda engine: engine._store._connection.execute(statement).fetchone()[0])

    def join(self) -> BaseException | None:
        """Wait for the station to stop, and return its error, if any."""
        self._thread.join(PATIENCE_S)
        assert not self._thread.is_alive()
        return self.error

    def stop(self) -> None:
        self.station.stop()
        self.join()


def until(condition: Callable[[], Any], timeout_s: float = PATIENCE_S) -> Any:
    """Poll `condition`, and return its first true value."""
    return waiting.until(condition, "the condition comes true", timeout_s)


def move(agent: Agent, station: str) -> None:
    """Move an agent, and wait until it is attached to `station`."""
    wait_attached(agent, station)


@pytest.fixture(name="until")
def until_fixture() -> Callable[..., Any]:
    return until


@pytest.fixture
def short_timers(monkeypatch: pytest.MonkeyPatch) -> None:
    """Speed up the stations' once-a-second work and their pauses between attempts."""
    for name, value in {
        "system.loop.TIMER_INTERVAL": 200 * MS,
        "net.dialer.PAUSE": 400 * MS,
        "net.live.INTERVAL": 400 * MS,
        "services.key_rotation.PAUSE": 400 * MS,
    }.items():
        monkeypatch.setattr(f"roamcast.mss_station.{name}", value)


@pytest.fixture
def make_group(tmp_path: Path) -> Iterator[Callable[[int], Group]]:
    with ExitStack() as stack:
        yield lambda stations: Group(tmp_path, stations, stack)
