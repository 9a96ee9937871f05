"""Clusters that lose their only gateway: an alarm, and one flat cluster until the setting is replaced."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any

import pytest

from roamcast.middleware.model.host_frames import NoSession
from roamcast.mss_station.cli import main
from roamcast.mss_station.config.stored import read_configuration
from roamcast.mss_station.system.control import ask

MakeGroup = Callable[[int], Any]
NO_STANDBY = "north: s1 s2 / south: s2 s3"


def configure(group: Any, **values: str) -> None:
    for name, value in values.items():
        key = f"settings/{name.replace('_', '-')}"
        answer = ask(group.path("s1"), {"command": "config set", "key": key, "text": value})
        assert answer["ok"], answer


def test_clusters_that_lose_their_only_gateway(
    make_group: MakeGroup, until: Callable[..., Any], capsys: pytest.CaptureFixture[str]
) -> None:
    group = make_group(3)
    ann, bob = group.enrol("ann", "s1"), group.enrol("bob", "s3")
    one, two, three = (group.start(name) for name in group.names)
    configure(group, copies="1", heartbeat="200ms", down_after="1s", clusters=NO_STANDBY)
    until(lambda: all(each.status()["clusters"] for each in (one, two, three)))
    assert [each.status()["clusters"]["role"] for each in (one, two, three)] == ["station", "gateway", "station"]
    sender, reader = group.host(ann, 1), group.host(bob, 3)
    sender.attach()
    reader.attach()
    sender.broadcast(1, b"by the gateway")
    assert [item.body for _, item in reader.next_entries()] == [b"by the gateway"]

    two.stop()
    until(lambda: one.status()["clusters"]["joints"][0]["forwards"] is None)
    sender.broadcast(2, b"past it")
    ((position, item),) = reader.next_entries()
    assert item.body == b"past it"
    capsys.readouterr()
    assert main(["stations", "retire", str(group.path("s1")), "s2", "--lost"]) == 0
    assert "s2 is the last gateway between two clusters" in capsys.readouterr().out
    until(lambda: all(each.status()["clusters"]["parted"] == [["north", "south"]] for each in (one, three)))
    capsys.readouterr()
    assert main(["status", str(group.path("s3"))]) == 0
    shown = capsys.readouterr().out
    assert "alarm: north and south have no gateway left" in shown
    assert re.search(r"notice\.clusters-parted +1", shown)
    assert sender.receive(NoSession) and reader.receive(NoSession), "one copy was in force, so hosts are told of a gap"
    sender, reader = group.host(ann, 1), group.host(bob, 3)
    assert sender.attach(2, last_epoch=1).gap and reader.attach(2, last_epoch=1, c=position).gap
    sender.broadcast(3, b"flat", e=2)
    assert [item.body for _, item in reader.next_entries()] == [b"flat"]

    until(lambda: read_configuration(three.path)[2].record("s2").state == "lost")
    assert main(["config", "set", str(group.path("s3")), "settings/clusters", NO_STANDBY]) == 2
    assert "s2 is lost and not a member; remove it from the setting" in capsys.readouterr().err
    configure(group, clusters="north: s1 s3 / south: s3")
    until(lambda: [each.status()["clusters"]["parted"] for each in (one, three)] == [[], []])
    sender.broadcast(4, b"other clusters", e=2)
    assert [item.body for _, item in reader.next_entries()] == [b"other clusters"]
