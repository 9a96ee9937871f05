"""Topics at running stations: permissions set at one station apply at all of them, to attached hosts too."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from roamcast.middleware.model.host_frames import Detach, Msg, TopicData, Unsubscribed, Welcome
from roamcast.middleware.model.rows import Item, Kind
from roamcast.mss_station.cli import main
from roamcast.mss_station.config.stored import read_configuration
from roamcast.mss_station.store import read_lan


class Talker:
    """An attached host that sends on topics and keeps the messages that it receives."""

    def __init__(self, host: Any, e: int = 1, **fields: Any) -> None:
        self.host, self.epoch = host, e
        self.welcome: Welcome = host.attach(e, **fields)
        self.number = self.welcome.last_number

    def send(self, kind: Kind, topic: str, body: bytes = b"") -> None:
        self.number += 1
        self.host.send(TopicData(self.epoch, self.number, self.host.at, kind, topic, body))

    def broadcast(self, body: bytes) -> None:
        self.number += 1
        self.host.broadcast(self.number, body, self.epoch)

    def next(self, *kinds: Kind) -> Item:
        """Return the next item of one of these kinds, skipping others."""
        while True:
            for _, item in self.host.receive(Msg).entries:
                if item.kind in kinds:
                    return item


@pytest.fixture
def command(capsys: pytest.CaptureFixture[str]) -> Callable[..., str]:
    """Return a function that runs a command on a station directory and returns its output."""

    def give(path: Path, line: str) -> str:
        fields = line.split()
        capsys.readouterr()
        assert main([*fields[:2], str(path), *fields[2:]]) == 0, capsys.readouterr().err
        return capsys.readouterr().out

    return give


def test_a_permission_revoked_at_one_station_ends_the_subscription_at_another(
    make_group: Callable[[int], Any], command: Callable[..., str], until: Callable[..., Any]
) -> None:
    group = make_group(2)
    ann_file, bob_file = group.enrol("ann"), group.enrol("bob", "s2")
    for name in group.names:
        group.start(name)
    one, two = (group.path(name) for name in group.names)
    command(one, "host-groups set crew bob")
    command(one, "topics add weather --send ann --receive @crew,ann")
    until(lambda: read_lan(one).entries == read_lan(two).entries)  # the entries may arrive in any order
    assert group.knows("s1", "bob") and "weather" in read_configuration(two)[2].topic_registry.names()
    ann, bob = Talker(group.host(ann_file, 1)), Talker(group.host(bob_file, 2))
    ann.send(Kind.RETAINED, "weather", b"sun")
    until(lambda: json.loads(command(two, "topics list --json"))[0]["last_value"])
    bob.send(Kind.SUB, "weather")
    assert bob.next(Kind.SUB).topic == "weather"
    bob.send(Kind.TOPIC, "weather", b"rain")
    assert b"no right to send on 'weather'" in bob.next(Kind.REFUSED).body
    ann.send(Kind.TOPIC, "weather", b"wind")
    assert bob.next(Kind.TOPIC).body == b"wind"
    (listed,) = json.loads(command(two, "topics list --json"))
    assert listed["subscribers"] == 1 and listed["receive"] == ["@crew", "ann"]
    topics_status = group.running["s2"].status()["topics"]
    assert topics_status == {"topics": 1, "last_values": 1, "subscriptions": 1, "presence": False}
    assert "1 retained message, 1 subscription of attached hosts" in command(two, "status")

    command(one, "host-groups drop crew bob")
    ended = bob.host.receive(Unsubscribed).ended
    assert [topic for _, _, topic in ended] == ["weather"]
    ann.send(Kind.TOPIC, "weather", b"hail")
    ann.broadcast(b"after that")
    assert bob.next(Kind.BROADCAST, Kind.TOPIC, Kind.RETAINED).body == b"after that"
    bob.send(Kind.SUB, "weather")
    assert bob.next(Kind.SUB, Kind.NOSUB).kind is Kind.NOSUB
    assert json.loads(command(two, "topics list --json"))[0]["subscribers"] == 0
    command(one, "topics remove weather")
    until(lambda: group.running["s2"].status()["topics"]["topics"] == 0)
    until(lambda: group.running["s2"].status()["topics"]["last_values"] == 0)


def test_permissions_apply_from_the_first_tick(make_group: Callable[[int], Any], command: Callable[..., str]) -> None:
    group = make_group(1)
    file, path = group.enrol("ann"), group.path("s1")
    command(path, "topics add weather")
    running = group.start("s1", alone=True)
    ann = Talker(group.host(file, 1))
    ann.send(Kind.SUB, "weather")
    sub = ann.next(Kind.SUB)
    running.stop()
    command(path, "topics grant weather receive bob --only")
    group.start("s1", alone=True)
    again = Talker(group.host(file, 1), e=2, last_epoch=1, c=0)
    assert again.welcome.ended == ((sub.slot, sub.n, "weather"),)
    again.send(Kind.TOPIC, "weather", b"not to me")
    again.broadcast(b"after that")
    assert again.next(Kind.BROADCAST, Kind.TOPIC).body == b"after that"


def test_presence_is_published_as_soon_as_it_is_enabled(
    make_group: Callable[[int], Any], command: Callable[..., str], until: Callable[..., Any]
) -> None:
    group = make_group(1)
    ann_file, bob_file = group.enrol("ann"), group.enrol("bob")
    path = group.path("s1")
    running = group.start("s1", alone=True)
    ann, bob = Talker(group.host(ann_file, 1)), Talker(group.host(bob_file, 1))
    ann.send(Kind.SUB, "$presence/bob")
    assert ann.next(Kind.SUB, Kind.NOSUB).kind is Kind.NOSUB
    command(path, "config set settings/presence-grace 100ms")
    command(path, "config set settings/presence on")
    until(lambda: running.status()["topics"]["presence"])
    ann.send(Kind.SUB, "$presence/bob")
    assert ann.next(Kind.ONLINE).topic == "$presence/bob"
    bob.host.send(Detach(bob.epoch))
    assert ann.next(Kind.OFFLINE).sender == "bob"


def test_all_requests_of_topics_are_answered_by_a_running_station(
    make_group: Callable[[int], Any], command: Callable[..., str]
) -> None:
    group = make_group(1)
    path = group.path("s1")
    group.start("s1", alone=True)
    for line, text in (
        ("topics add news --send x", "topic news is created"),
        ("topics grant news send y", "may send on news: x, y"),
        ("topics revoke news send x", "may send on news: y"),
        ("host-groups set crew x", "hosts of group crew: x"),
        ("host-groups add crew y", "hosts of group crew: x, y"),
        ("host-groups drop crew x", "hosts of group crew: y"),
        ("config set topics/news/receive @crew", "topics/news/receive is @crew"),
        ("host-groups delete crew", "is deleted"),
        ("topics list", "news y @crew"),
        ("topics remove news", "topic news is deleted"),
    ):
        assert text in " ".join(command(path, line).split())
    assert main(["topics", "remove", str(path), "news"]) == 2
