"""The model of audit_world.py, with topics and subscriptions."""

from __future__ import annotations

from typing import Any

import pytest

from roamcast.middleware.model.host_frames import JOINED_AT
from roamcast.middleware.model.rows import FAMILIES_FROM, PRESENCE, Kind
from tests.unit.analytics.audit_world import INCARNATION, NOON, A, B, C, World

TOPIC, OTHER = 7, 9
FAMILY = 3 * FAMILIES_FROM
DAY = 86_400_000_000


class TopicWorld(World):
    """A host receives a topic message if it is subscribed at that position of its station's order."""

    def is_meant(self, host: int, position: int, facts: list[Any]) -> bool:
        kind = Kind(facts[2])
        if kind in (Kind.SUB, Kind.UNSUB, Kind.NOSUB):
            return bool(facts[3] == host)
        if kind in (Kind.TOPIC, Kind.RETAINED, Kind.CLEAR, Kind.ONLINE, Kind.OFFLINE):
            covering = {facts[9], facts[9] - facts[9] % FAMILIES_FROM}
            return any(self.is_subscribed(host, topic, position) for topic in covering)
        return super().is_meant(host, position, facts)

    def is_subscribed(self, host: int, topic: int, position: int) -> bool:
        order = self.order[self.at[host]]
        changes = [
            facts
            for message, facts in self.rows.items()
            if facts[2] in (Kind.SUB, Kind.UNSUB, Kind.NOSUB) and facts[3] == host and facts[9] == topic
            if message[1] <= self.base[host][message[0]] or (message in order and order.index(message) + 1 < position)
        ]
        return bool(changes) and max(changes, key=lambda facts: int(facts[5]))[2] == Kind.SUB

    def send_on(self, host: int, kind: Kind, topic: int = TOPIC) -> tuple[int, int]:
        """Let the host publish on a topic or change its subscription. Its station orders that at once."""
        self.number[host] += 1
        taken = (self.e[host], self.acked[host])
        self.journal[host].append([self.now, "sent", [self.number[host], *taken, f"#{topic}"]])
        self._make(self.at[host], kind, host, INCARNATION[host], self.number[host], taken, topic)
        return next(reversed(self.rows))

    def announce_presence(self, host: int, there: bool = True) -> tuple[int, int]:
        """Let the host's station publish that the host is online or, without `there`, offline."""
        kind = Kind.ONLINE if there else Kind.OFFLINE
        joined = 1_800_000_000_000_000  # far beyond any session
        self._make(self.at[host], kind, host, INCARNATION[host], self.e[host], (joined, 0), PRESENCE | host)
        return next(reversed(self.rows))

    def deliver_all(self) -> None:
        """Let all stations order everything, and all hosts acknowledge it."""
        self.replicate()
        for host in (A, B, C):
            self.ack(host)

    def ended(self, host: int, sub: tuple[int, int], e: int, c: int, last: int, topic: int = TOPIC) -> None:
        """Log the end of a subscription, as after the loss of a permission. The id (0, 0) ends all of them."""
        self.log(self.at[host], "ended", host, INCARNATION[host], topic, *sub, e, c, last)


def topics() -> TopicWorld:
    """Return a correct history in which ann subscribes to a topic with 1:3, and unsubscribes with 2:5.

    Bob publishes 2:2, 2:3, 2:4 and 2:6 on it, and cid publishes 1:4. Ann receives 2:3 at station 1, moves to station
    2, and receives 1:4 and 2:4 there. Bob subscribes to her presence with 2:7, and 2:8 reports her as online. Finally
    cid broadcasts 1:5. Every host acknowledges everything.
    """
    world = attached_world()
    world.send_on(B, Kind.TOPIC)
    world.deliver_all()
    assert world.send_on(A, Kind.SUB) == (1, 3)
    world.deliver_all()
    assert world.send_on(B, Kind.TOPIC) == (2, 3)
    world.deliver_all()
    assert world.send_on(C, Kind.RETAINED) == (1, 4)
    world.replicate()
    world.attach(A, 2)
    world.deliver_all()
    world.send_on(B, Kind.CLEAR)
    world.deliver_all()
    assert world.send_on(A, Kind.UNSUB) == (2, 5)
    world.deliver_all()
    assert world.send_on(B, Kind.TOPIC) == (2, 6)
    world.deliver_all()
    assert world.send_on(B, Kind.SUB, PRESENCE | A) == (2, 7)
    world.deliver_all()
    assert world.announce_presence(A) == (2, 8)
    world.deliver_all()
    assert world.send(C) == (1, 5)
    world.deliver_all()
    return world


def families() -> TopicWorld:
    """Ann subscribes to a wildcard by 1:3, and also to bob's member by 1:5. She ends the wildcard by 2:5.

    She is due 2:2 and 1:4 by the wildcard, 2:3 and 2:4 by both, and 2:6 by the member, but not cid's 1:6. She moves
    to station 2 after 2:3. At last cid broadcasts 1:7. Everybody acknowledges everything.
    """
    world = attached_world()
    steps = [(A, Kind.SUB, FAMILY), (B, Kind.TOPIC, FAMILY | B), (C, Kind.RETAINED, FAMILY | C)]
    steps += [(A, Kind.SUB, FAMILY | B), (B, Kind.TOPIC, FAMILY | B), (B, Kind.TOPIC, FAMILY | B)]
    steps += [(A, Kind.UNSUB, FAMILY), (C, Kind.TOPIC, FAMILY | C), (B, Kind.TOPIC, FAMILY | B)]
    for step in steps:
        said = world.send_on(*step)
        world.deliver_all()
        if said == (2, 3):
            world.attach(A, 2)
    assert (said, world.send(C)) == ((2, 6), (1, 7))
    world.deliver_all()
    return world


def attached_world(kind=TopicWorld) -> TopicWorld:
    """Return a world without messages, in which ann and cid are attached to station 1, and bob to station 2."""
    world = kind()
    for host in (A, C, B):
        world.enrol(host)
    world.replicate()
    for host, station in ((A, 1), (C, 1), (B, 2)):
        world.attach(host, station)
    return world


def attach_with_spool(world: TopicWorld, host: int, *pairs: int) -> None:
    """Begin another session of the host at its station, with a spool of these (slot, n) pairs."""
    world.attach(host, world.at[host])
    world.change(
        world.at[host], "session", {"host": host, "e": world.e[host]}, spool=list(pairs), at=-len(pairs) // 2 - 1
    )


def broadcast_at_noon(world: TopicWorld, number: int, *hosts: int) -> tuple[int, int]:
    """At noon of a day, cid broadcasts and the hosts acknowledge."""
    world.now = max(world.now, NOON + number * DAY)
    message = world.send(C)
    world.replicate()
    for host in hosts:
        world.ack(host)
    return message


def skip_ahead(world: TopicWorld, host: int, station: int) -> None:
    """Begin a session that skips everything that the host awaits."""
    world.base[host] = list(world.vector[station])
    world.attach(host, station)


def replace_device(world: TopicWorld, monkeypatch: pytest.MonkeyPatch, rank: int) -> None:
    """Bob joins with a new incarnation. With `rank` 0 he never gets the WELCOME, so there is no JOIN entry."""
    monkeypatch.setitem(INCARNATION, B, INCARNATION[B] + 1)
    world.e[B], world.acked[B], world.base[B] = 1, JOINED_AT, list(world.vector[2])
    world.log_session(B, station=2, epoch=1, at=JOINED_AT, gap=True, base=list(world.base[B]))
    if rank:
        world.log_ack(B, station=2, epoch=1, cursor=JOINED_AT)
        world._make(2, Kind.JOIN, B, INCARNATION[B], rank, (1, JOINED_AT), 0)
        world.deliver_all()


def reinstall(world: TopicWorld, monkeypatch: pytest.MonkeyPatch, floor: list[int], rank: int = 1) -> None:
    """Bob joins at station 2 with a new incarnation, which inherits `floor`."""
    monkeypatch.setitem(INCARNATION, B, INCARNATION[B] + 1)
    world.at[B], world.e[B], world.acked[B], world.base[B] = 2, 1, JOINED_AT, list(floor)
    world.log_session(B, station=2, epoch=1, at=JOINED_AT, base=list(floor))
    world.log_ack(B, station=2, epoch=1, cursor=JOINED_AT)
    world._make(2, Kind.JOIN, B, INCARNATION[B], rank, (1, JOINED_AT), 0)
    world.replicate()
