"""Station mail without a station: a real store, service, request handler and mailbox; a fake engine and sockets."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from roamcast.middleware.model.delivery_log import Logged
from roamcast.middleware.model.station_frames import StationFrame
from roamcast.middleware.model.view import Ending, View
from roamcast.middleware.model.writes import DurableState
from roamcast.mss_station.config.settings import SETTINGS
from roamcast.mss_station.mail.api import Mailbox, Offer
from roamcast.mss_station.mail.requests import MailRequestHandler
from roamcast.mss_station.mail.service import MailService
from roamcast.mss_station.store import StationIdentity, Store
from roamcast.mss_station.system.files import StationInfo
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.wire.peer import decode_peer


class Directory:
    """A fake registry of members and settings."""

    def __init__(self, slots: int) -> None:
        self.states = {f"s{slot}": "active" for slot in range(1, slots + 1)}
        self.values: dict[str, int] = {}

    def value(self, name: str) -> int | None:
        return self.values.get(name)

    def default(self, name: str) -> int | str:
        return SETTINGS[name].default

    def record(self, id: str) -> Any:
        return next((record for record in self.members() if record.id == id), None)

    def members(self) -> list[Any]:
        return [SimpleNamespace(id=id, slot=int(id[1:]), state=state) for id, state in self.states.items()]

    def peer(self, id: str) -> Any:
        record = self.record(id)
        return record if record is not None and record.state in ("active", "retiring") else None


class Peers:
    """A fake peer port. Frames pass through the codec."""

    def __init__(self) -> None:
        self.sent: list[tuple[int, StationFrame]] = []
        self.unlinked: set[int] = set()
        self.links = SimpleNamespace(is_linked=lambda slot: slot not in self.unlinked)

    def without_copies(self, slot: int, frame: StationFrame) -> StationFrame:
        return frame  # nothing stays in transit here

    def send(self, slot: int, data: bytes, keys: Any = ()) -> bool:
        self.sent.append((slot, decode_peer(data)))
        return True

    def take(self) -> list[tuple[int, StationFrame]]:
        sent, self.sent = self.sent, []
        return sent


class Loop:
    """A fake of the engine, its event loop and its current core. `tick` closes a tick."""

    def __init__(self, own: int, slots: int, store: Store) -> None:
        self.now = 0
        self.store = store
        self.clock = SimpleNamespace(now=lambda: self.now, wall=lambda: 1_000_000 + self.now)
        self.committer = SimpleNamespace(state="open", reason=None)
        self.is_linked = True
        self.peers = Peers()
        self.obstacles: tuple[str, ...] = ()
        self.core = SimpleNamespace(
            view=View(tuple(range(1, slots + 1))),
            peer_slots=[slot for slot in range(1, slots + 1) if slot != own],
            is_joining=False,
            set_external_obstacles=lambda obstacles: setattr(self, "obstacles", obstacles),
        )
        self.loop = Mock()
        self.ended: list[Exception] = []
        self.logged: list[Logged] = []
        self.is_open = False
        self._then: list[Callable[[bool], None]] = []
        self.mail: MailService
        self.handler: MailRequestHandler

    def open_tick(self) -> None:
        if not self.is_open:
            self.is_open = True
            self.mail.begin(self.now, self.clock.wall())

    def after_commit(self, action: Callable[[bool], None]) -> None:
        self._then.append(action)

    def fail(self, error: Exception) -> None:
        self.ended.append(error)

    def tick(self, fails: bool = False) -> None:
        """Serve requests and close a tick in the engine's order, with a commit or a rollback."""
        self.handler.serve()
        self.open_tick()
        self.mail.before_timers()
        writes, logged = self.mail.flush()
        self.is_open = False
        then, self._then = self._then, []
        if not fails:
            self.store.commit(writes)
            self.logged += logged
            self.mail.committed(self.peers)
        for action in then:
            action(not fails)
        if fails:
            self.mail.reload(DurableState(), rolled_back=True)


class Station:
    """The mail parts of station `own` in a group s1, s2, ..., on a real store."""

    def __init__(self, home: Path, own: int = 1, slots: int = 3) -> None:
        self.own, self.slots = own, slots
        self.info = StationInfo(f"s{own}", own, "g", 7, "tcp://h:1", "tcp://h:2", "k" * 40, "0" * 64)
        self.identity = StationIdentity(f"s{own}", own, 7)
        self.home = home
        home.mkdir()
        Store.create(home, self.identity)
        self.directory = Directory(slots)
        self.view = View(tuple(range(1, slots + 1)))
        self.store: Store | None = None
        self.start()

    def start(self) -> None:
        """Start the station. A running one stops as if it had crashed."""
        if self.store is not None:
            self.store.close()
        self.store = Store.open(self.home, self.identity, durability="process")
        self.loop, self.mailbox, self.metrics = Loop(self.own, self.slots, self.store), Mailbox(), Metrics()
        self.loop.core.view = self.view
        self.mail = MailService(
            own=self.info,
            registry=self.directory,
            store=self.store,
            current=self.loop,
            loop=self.loop,
            mailbox=self.mailbox,
            metrics=self.metrics,
        )
        self.handler = MailRequestHandler(mail=self.mail, engine=self.loop, mailbox=self.mailbox)
        self.loop.mail, self.loop.handler = self.mail, self.handler
        self.mailbox.open(lambda: None)
        self.mailbox._thread = None  # the test is the program's thread and the station's
        self.loop.tick()

    def send(self, to: str, body: bytes) -> None:
        self.loop.open_tick()
        self.mail.send(to, body)
        self.loop.tick()

    def receive(self, slot: int, frame: Any) -> None:
        self.loop.open_tick()
        self.mail.receive(slot, frame)

    def sent(self, kind: type) -> list[tuple[int, Any]]:
        """Return the frames of this kind sent since the last call, and discard all others."""
        return [(slot, frame) for slot, frame in self.loop.peers.take() if isinstance(frame, kind)]

    def offered(self) -> list[Offer]:
        return list(self.mailbox._offers)

    def close_station(self, slot: int, final: bool = False) -> None:
        """End the membership of `slot` in the view."""
        view = self.loop.core.view
        view = replace(view, closed={**view.closed, slot: (0, ())})
        if final:
            view = replace(view, final={**view.final, slot: Ending(0, 0, ())})
        self.view = self.loop.core.view = view

    def logged(self, event: str) -> list[tuple[Any, ...]]:
        return [tuple(each.values) for each in self.loop.logged if each.event == event]

    def close(self) -> None:
        assert self.store is not None
        self.store.close()


@pytest.fixture
def make_station(tmp_path: Path) -> Any:
    made: list[Station] = []

    def make(own: int = 1, slots: int = 3) -> Station:
        made.append(Station(tmp_path / f"s{own}", own, slots))
        return made[-1]

    yield make
    for station in made:
        station.close()


@pytest.fixture
def station(make_station: Any) -> Station:
    made: Station = make_station()
    return made
