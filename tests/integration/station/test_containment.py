"""Permissions and quotas with real agents: from `config set` to receipts, log and status."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from roamcast.mh_agent import Agent, Message
from roamcast.middleware.model.settings import MS
from roamcast.mss_station.cli import main
from tests.integration.station.conftest import PATIENCE_S

Until = Callable[..., Any]


def test_a_flood_is_refused_and_destroys_no_other_mail(
    make_group: Callable[[int], Any], until: Until, caplog: pytest.LogCaptureFixture
) -> None:
    group = make_group(1)
    ada, bob, faulty = map(group.enrol, ("ada", "bob", "faulty"))
    group.configure("sender-backlog-max", "350 kB")
    group.configure("sender-byte-rate", "2MB")
    group.configure("quota-exempt", "nobody")
    running = group.start("s1")

    def collect_often(engine: Any) -> None:
        engine.open_tick()
        engine.configure(replace(engine.settings, collect_interval=50 * MS, spool_grace=MS))

    running.call(collect_often)
    with Agent(ada) as sender, Agent(faulty) as flooder:
        first = sender.send("bob", b"before")
        until(lambda: first.state == "stored")
        flood = [flooder.send("bob", bytes(100_000)) for _ in range(30)]
        until(lambda: flood[-1].state == "refused")
        last = sender.send("bob", b"after")
        until(lambda: last.state == "stored" and Counter(each.state for each in flood) == {"stored": 3, "refused": 27})
    assert "settings/sender-backlog-max" in flood[-1].reason
    assert "sender-refused: host=faulty setting=sender-backlog-max" in caplog.text
    assert running.status()["counters"]["notice.sender-refused"] == 27
    with Agent(bob) as reader:
        events = [reader.receive(PATIENCE_S) for _ in range(5)]
    bodies = [event.body for event in events if isinstance(event, Message)]
    assert bodies == [b"before", *[bytes(100_000)] * 3, b"after"]


def test_permissions_follow_their_groups(make_group: Callable[[int], Any], until: Until) -> None:
    group = make_group(1)
    ada, _ = map(group.enrol, ("ada", "bob"))
    assert main(["host-groups", "set", str(group.path("s1")), "staff", "bob"]) == 0
    group.configure("may-broadcast", "@staff")
    group.configure("may-send-direct", "Nobody")
    group.configure("open-recipients", "nobody")
    group.start("s1")
    with Agent(ada) as agent:
        refused = [agent.broadcast(b"all"), agent.send("bob", b"one")]
        until(lambda: all(receipt.state == "refused" for receipt in refused))
        assert [receipt.reason for receipt in refused] == [
            "no right to broadcast (settings/may-broadcast)",
            "no right to send direct messages to this host (settings/may-send-direct)",
        ]
        assert main(["host-groups", "add", str(group.path("s1")), "staff", "ada"]) == 0
        group.configure("open-recipients", "ada, bob")
        agent.broadcast(b"all")
        agent.send("ada", b"one")
        events = [agent.receive(PATIENCE_S) for _ in range(2)]
    assert [event.body for event in events if isinstance(event, Message)] == [b"all", b"one"]
