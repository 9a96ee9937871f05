"""An in-memory network of `LanNode` objects. Packets arrive at once unless a test delays or drops them."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from roamcast.middleware.lan_update.effects import Acknowledge, LanPersist, SendLan
from roamcast.middleware.lan_update.node import LanNode
from roamcast.middleware.lan_update.settings import LanSettings
from roamcast.middleware.model.config_records import LanImage, LanPacket, Version
from roamcast.middleware.model.effects import Notice
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.simulator.nodes.lan import (
    apply_writes,
    copy_image,
    membership,
    membership_key,
    role,
    sign_as,
    verify,
)
from tests.mutation.harness import use_mutants

WALL = 1_800_000_000 * SECOND

Flight = tuple[str, str, LanPacket]
"""(sender, receiver, packet)."""


class Lan:
    """Nodes that start as equal members who know each other. A test can drop packets and acknowledgements."""

    def __init__(self, *names: str, mutants: frozenset[str] = frozenset(), **settings: Any) -> None:
        use_mutants(mutants)
        self.settings = LanSettings(**settings)
        self.now = 1_000_000_000
        self.images: dict[str, LanImage] = {}
        """The durable state of each node."""
        self.permanent: set[str] = set()
        self.up: dict[str, LanNode] = {}
        self.skew: dict[str, int] = {}
        """The lead of each node's clock."""
        self.starts = 0
        self.delay = 0
        """The delay of every packet. Acknowledgements take no time."""
        self.wire: list[tuple[int, Flight]] = []
        """The packets in transit, with their arrival times."""
        self.sent: list[Flight] = []
        """Every packet sent, lost or not. Tests may clear it."""
        self.reported: dict[str, list[Any]] = {}
        """The `Changed`, `Dropped`, `Notice` and `Reject` effects of each node."""
        self.lose: Callable[[str, str, LanPacket], bool] = lambda source, target, packet: False
        self.lose_ack: Callable[[str, str], bool] = lambda source, target: False
        for name in names:
            self.start(name)
            self.put(name, membership_key(name), membership(name))
            self.stop(name)
        for name in names:
            for other in names:
                self.introduce(name, to=other)
        self.start(*names)
        self.deliver()
        self.forget()

    def forget(self) -> None:
        """Clear the recorded packets and effects."""
        self.sent.clear()
        for reported in self.reported.values():
            reported.clear()

    def introduce(self, name: str, to: str) -> None:
        """Copy the membership entry of `name` to the store of `to`."""
        key = membership_key(name)
        self.images[to].entries[key] = self.images[name].entries[key]

    # ---- starts and stops ----

    def start(self, *names: str) -> None:
        for name in names:
            self.starts += 1
            image = copy_image(self.images.setdefault(name, LanImage()))
            self.reported.setdefault(name, [])
            boot = 1_000_003 * self.starts
            self.up[name] = LanNode(
                name,
                image,
                boot,
                self.settings,
                role,
                sign_as(name),
                verify,
                is_permanent=lambda key: key in self.permanent,
            )
            self.act(name, LanNode.start)

    def stop(self, *names: str) -> None:
        for name in names:
            del self.up[name]

    def restart(self, *names: str) -> None:
        """Stop these nodes, start them again, and deliver all packets."""
        self.stop(*(name for name in names if name in self.up))
        self.start(*names)
        self.deliver()

    def wall(self, name: str) -> int:
        return WALL + self.now + self.skew.get(name, 0)

    # ---- inputs ----

    def act(self, name: str, method: Callable[..., Any], *arguments: Any) -> Any:
        """Run one tick with one input."""
        node = self.up[name]
        node.begin(self.now, self.wall(name))
        try:
            return method(node, *arguments)
        finally:
            node.expire()
            self.perform(name, node)

    def perform(self, name: str, node: LanNode) -> None:
        for effect in node.flush():
            match effect:
                case LanPersist(writes):
                    apply_writes(self.images[name], writes)
                case SendLan(peer, packet):
                    self.sent.append((name, peer, packet))
                    if not self.lose(name, peer, packet):
                        self.wire.append((self.now + self.delay, (name, peer, packet)))
                case Acknowledge(peer, number):
                    if peer in self.up and not self.lose_ack(name, peer):
                        self.act(peer, LanNode.acked, name, number)
                case _:
                    self.reported[name].append(effect)

    def put(self, name: str, key: str, value: bytes | None) -> Version:
        version: Version = self.act(name, LanNode.put, key, value)
        return version

    def deliver(self) -> None:
        """Deliver all packets that are due, including those that they cause."""
        while self.wire and self.wire[0][0] <= self.now:
            self.deliver_packet(*self.wire.pop(0)[1])

    def deliver_packet(self, source: str, target: str, packet: LanPacket) -> None:
        """Deliver one packet."""
        if target in self.up:
            self.act(target, LanNode.receive, source, packet)

    def run(self, duration: int) -> None:
        """Advance the time, delivering packets and running timers when they are due."""
        end = self.now + duration
        while True:
            self.deliver()
            due = [deadline for node in self.up.values() if (deadline := node.next_deadline()) is not None]
            following = min((*due, *(time for time, _ in self.wire[:1])), default=end + 1)
            if following > end:
                break
            self.now = max(self.now, following)
            self.deliver()
            for name in list(self.up):
                self.act(name, LanNode.expire)
        self.now = end

    def leap(self, duration: int) -> None:
        """Skip `duration` without any events, then run every timer once."""
        self.now += duration
        self.run(self.settings.exchange_interval)

    def purge(self) -> None:
        """Advance the time until every tombstone that all members hold is purged."""
        self.run(self.settings.exchange_interval)
        self.leap(self.settings.purge_after)
        self.run(self.settings.exchange_interval)

    def cut(self, *side: str) -> None:
        """Partition the nodes of `side` from all others. Without arguments, heal the network."""
        self.lose = lambda source, target, packet: (source in side) != (target in side)

    def status(self, name: str) -> dict[str, Any]:
        return self.up[name].status()

    # ---- queries ----

    def get(self, name: str, key: str) -> bytes | None:
        """Return the stored value at the node `name`; None if the key is deleted or missing."""
        entry = self.images[name].entries.get(key)
        return entry.value if entry else None

    def all_get(self, key: str) -> list[bytes | None]:
        return [self.get(name, key) for name in self.up]

    def is_equal(self, *names: str) -> bool:
        """Return whether the named nodes (default: all that are up) have equal entries, including the holders."""
        stores = [self.images[name].entries for name in names or self.up]
        return all(store == stores[0] for store in stores)

    def of(self, name: str, kind: type) -> list[Any]:
        """Return the recorded effects of one type at the node `name`."""
        return [effect for effect in self.reported[name] if isinstance(effect, kind)]

    def events(self, name: str) -> list[str]:
        return [notice.event for notice in self.of(name, Notice)]

    def packets(self, source: str, target: str | None = None) -> list[LanPacket]:
        """Return the packets sent by `source`, optionally only those to `target`."""
        return [packet for one, other, packet in self.sent if one == source and target in (None, other)]


@pytest.fixture
def make_lan() -> type[Lan]:
    return Lan


@pytest.fixture
def lan() -> Lan:
    return Lan("a", "b", "c")
