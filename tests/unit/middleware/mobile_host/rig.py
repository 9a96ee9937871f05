"""A rig that drives one AgentCore: it applies Saves to an image, records the effects, and can crash the core."""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import Any

import pytest

from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.effects import Connect, Delivered, Ended, Receipt, Report, Save, SendUp
from roamcast.middleware.mobile_host.settings import AgentSettings
from roamcast.middleware.mobile_host.state import (
    AgentImage,
    Station,
)
from roamcast.middleware.model.host_frames import (
    PROTOCOL_VERSION,
    Grant,
    Hello,
    LinkOptions,
    Msg,
    Welcome,
)
from roamcast.middleware.model.rows import Item, Kind
from tests.mutation.harness import use_mutants

HOME = 1
KEY = b"k" * 40
without_token = pytest.mark.usefixtures("withheld_grant")
"""Marks a test of a host whose token is not valid yet: replay by id, SEEN, and the slower timers."""


def station(slot: int, name: str | None = None, key: bytes = KEY) -> Station:
    """Return an entry of a station list. The default id is `s` and the slot."""
    name = name or f"s{slot}"
    return name, slot, f"tcp://{name}:7001", key


def item(slot, n, sender="other", incarnation32=7, number=1, kind=Kind.BROADCAST) -> Item:
    """Return a message whose body is its id."""
    return Item(slot, n, sender, incarnation32, number, kind, b"%d.%d" % (slot, n))


class Rig:
    """One host `me`, stations s1, s2, s3 with the slots 1, 2, 3, enrolled at 1.

    The stations grant a resume token. With `grants` off they withhold it, as from a stored host that is still reading
    an inherited spool.
    """

    def __init__(
        self, mutants: frozenset[str] = frozenset(), grants: bool = True, boot: str = "", **settings: int
    ) -> None:
        self.grants = grants
        self.boot = boot
        self.settings = AgentSettings(**settings)
        use_mutants(mutants)
        self.disk = AgentImage()
        self.credential = (station(1), station(2), station(3))
        self.now = 1_000_000_000
        self.seed = 0
        self.effects: list[Any] = []
        self._last_hello: Hello | None = None
        self.core = self.start_core()

    def start_core(self) -> AgentCore:
        self.seed += 1
        return AgentCore(
            name="me",
            stations=self.credential,
            enrolled_at=HOME,
            image=self.disk,
            settings=self.settings,
            rng=random.Random(self.seed),
            boot=self.boot,
        )

    def tick(self, *calls: Callable[[AgentCore], Any], after: int = 0, crash_at: int | None = None) -> list[Any]:
        """Run a tick `after` microseconds later. With `crash_at`, only that many effects are performed."""
        self.now += after
        self.core.begin(self.now)
        for call in calls:
            call(self.core)
        self.core.expire()
        self.effects = self.core.flush()
        if crash_at is not None:
            self.effects = self.effects[:crash_at]
        for effect in self.effects:
            if isinstance(effect, Save):
                for fact in effect.facts:
                    self.disk.apply(fact)
            elif isinstance(effect, SendUp) and isinstance(effect.frame, Hello):
                self._last_hello = effect.frame
        return self.effects

    def receive(self, *frames: Any, after: int = 0) -> list[Any]:
        return self.tick(*[lambda core, frame=frame: core.receive(frame) for frame in frames], after=after)

    def crash(self) -> None:
        """Restart the core from the saved state."""
        self.core = self.start_core()
        self.tick(AgentCore.start)

    # ---- the last tick ----

    def of(self, kind: type) -> list[Any]:
        return [effect for effect in self.effects if isinstance(effect, kind)]

    def sent(self, kind: type | None = None) -> list[Any]:
        frames = [effect.frame for effect in self.of(SendUp)]
        return frames if kind is None else [frame for frame in frames if isinstance(frame, kind)]

    @property
    def hello(self) -> Hello:
        return self.sent(Hello)[-1]

    @property
    def connects(self) -> list[int]:
        return [effect.slot for effect in self.of(Connect)]

    @property
    def reports(self) -> list[str]:
        return [effect.event for effect in self.of(Report)]

    @property
    def receipts(self) -> list[tuple[int, str]]:
        return [(number, effect.state) for effect in self.of(Receipt) for number in effect.numbers]

    # ---- shortcuts ----

    @property
    def epoch(self) -> int:
        return self.core.status()["epoch"]

    def welcome(
        self, at: int | None = None, last_number: int = 0, gap: bool = False, window: int = 512, **more: Any
    ) -> Welcome:
        """Return a WELCOME for the current attempt. Its grant continues the token that the host has presented."""
        if self.grants:
            token = self._last_hello.token if self._last_hello else None
            more.setdefault("grant", Grant(token.given, token.past, 0) if token else Grant((0,), (0,), 0))
        if at is None:
            at = -1 if more.get("grant") else 0
        more.setdefault("lifetimes", True)
        return Welcome(PROTOCOL_VERSION, self.epoch, last_number, gap, at, 256 << 10, window, **more)

    def attach(self, window_bytes: int = 1 << 20, **fields: Any) -> list[Any]:
        """Start the core if necessary and open a session. Return the effects of that tick.

        Unless `at` is given, the stream then stands at position 0.
        """
        if self.core.status()["state"] == "off":
            self.tick(AgentCore.start)
        welcome = self.welcome(**fields)
        skip = [Msg(-1, 0, ())] if "at" not in fields and welcome.at == -1 else []
        return self.receive(LinkOptions(window_bytes, True, True), welcome, *skip)

    def reattach(self, **fields: Any) -> list[Any]:
        """Break the link of a settled session, and welcome the next attempt."""
        self.tick(lambda core: core.link_lost("cut"), after=self.settings.settled)
        return self.attach(**fields)

    def msg(self, prev: int, last: int, *entries: tuple[int, Item]) -> list[Any]:
        return self.receive(Msg(prev, last, entries))

    def take(self) -> Any:
        return self.core.take()

    def take_all(self) -> list[Any]:
        taken = []
        while (delivered := self.core.take()) is not None and not isinstance(delivered, Ended):
            taken.append(delivered)
        return taken

    def bodies(self) -> list[bytes]:
        return [delivered.body for delivered in self.take_all() if isinstance(delivered, Delivered)]

    def ack(self, delivered: Any, after: int = 0) -> list[Any]:
        return self.tick(lambda core: core.ack(delivered.token), after=after)

    def submit(self, body: bytes = b"x", to: str | None = None) -> int:
        numbers: list[int] = []
        self.tick(lambda core: numbers.append(core.submit(body, to)))
        return numbers[0]

    # ---- topics ----

    def on(self, slot, n, kind, sender="other", number=1, topic="t", body=None, hlc=0) -> Item:
        """Return an item on a topic. The sender `me` is this host."""
        low = self.disk.incarnation & 0xFFFFFFFF if sender == "me" else 7
        return Item(slot, n, sender, low, number, kind, b"%d.%d" % (slot, n) if body is None else body, topic, hlc)

    def sub(self, slot=1, n=5, number=1, kind=Kind.SUB, topic="t", body=b"") -> Item:
        """Return a change of this host's subscription, as it appears in the stream."""
        return self.on(slot, n, kind, "me", number, topic, body)

    def submit_on(self, kind: Kind, topic="t", body=b"") -> int:
        numbers: list[int] = []
        self.tick(lambda core: numbers.append(core.submit(body, topic, kind)))
        return numbers[0]

    def saved(self, kind: type) -> list[Any]:
        """Return the facts of this type that the last tick saved."""
        return [fact for save in self.of(Save) for fact in save.facts if isinstance(fact, kind)]


def own_item(rig, make_item, slot: int, n: int, number: int, kind: Kind = Kind.BROADCAST):
    """Return a message of the rig's own host, as it appears in the stream."""
    return make_item(slot, n, "me", rig.disk.incarnation & 0xFFFFFFFF, number, kind)


def facts(rig) -> list:
    """Return all facts that the last tick saved."""
    return [fact for save in rig.of(Save) for fact in save.facts]
