"""A station with a backlog: a disk that runs low, an expiry by the operator, and a backlog that cannot be read."""

from __future__ import annotations

import shutil
import weakref
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from roamcast.middleware.model.host_frames import Ack, Data, NoSession, Uack, Wait
from roamcast.middleware.model.settings import MIB, MS
from roamcast.mss_station.cli import main
from roamcast.mss_station.errors import StoreBusy
from roamcast.mss_station.runtime.disk_guard import DISK_LOW, DiskGuard
from roamcast.mss_station.store.backlog import StoredBacklog

Until = Callable[..., Any]
BODY = b"x" * 2_000


class Fleet:
    """One station that collects often, its attached host ann, and a mail to the absent host bob in the backlog."""

    def __init__(self, group: Any, until: Until) -> None:
        self.group = group
        credential = group.enrol("ann")
        self.bob: Path = group.enrol("bob")
        self.running = group.start("s1")
        self.configure(collect_interval=50 * MS, spool_grace=MS)
        self.ann = group.host(credential, 1)
        self.ann.attach()
        self.mail(1)
        assert self.ann.receive(Uack).last_number == 1
        until(lambda: self.running.status()["backlog"]["bytes"] >= len(BODY))

    def configure(self, **changes: int) -> None:
        def apply(engine: Any) -> None:
            engine.open_tick()
            engine.configure(replace(engine.settings, **changes))

        self.running.call(apply)

    def mail(self, number: int) -> None:
        self.ann.send(Data(1, number, self.ann.at, "bob", BODY))

    def fetch(self, epoch: int = 1) -> Any:
        """Attach bob, and return it once it has received and acknowledged the mail."""
        bob = self.group.host(self.bob, 1)
        bob.attach(epoch)
        ((position, item),) = bob.next_entries()
        assert item.body == BODY
        bob.send(Ack(epoch, position, (0, item.n)))
        return bob


@pytest.fixture
def fleet(make_group: Callable[[int], Any], until: Until, short_timers: None) -> Fleet:
    return Fleet(make_group(1), until)


def test_on_a_low_disk_senders_wait_and_the_backlog_can_be_fetched(
    fleet: Fleet, until: Until, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    usage = SimpleNamespace(total=1_000 * MIB, free=90 * MIB)
    monkeypatch.setattr(shutil, "disk_usage", lambda path: usage)
    until(lambda: fleet.running.status()["uplinks"] == DISK_LOW)
    fleet.mail(2)
    assert fleet.ann.receive(Wait).reason == DISK_LOW
    assert main(["status", str(fleet.running.path)]) == 0
    assert f"not accepted: {DISK_LOW}" in capsys.readouterr().out
    bob = fleet.fetch()
    until(lambda: fleet.running.status()["backlog"]["bytes"] == 0)
    usage.free = 200 * MIB
    until(lambda: fleet.running.status()["uplinks"] == "open")
    fleet.mail(2)
    assert [item.number for _, item in bob.next_entries()] == [2]


def test_the_backlog_cannot_outgrow_the_disk_between_two_measurements(
    fleet: Fleet, until: Until, monkeypatch: pytest.MonkeyPatch
) -> None:
    def measure_for_the_last_time(engine: Any) -> None:
        monkeypatch.setattr(DiskGuard, "_room", lambda *_: (5 * len(BODY), 1))
        engine._disk.measure(0, engine.core.backlog_bytes)
        monkeypatch.setattr(DiskGuard, "measure", lambda *_: None)

    def has_moved() -> bool:
        return fleet.running.call(lambda engine: engine.core.stored_bytes < len(BODY))

    until(has_moved)
    fleet.running.call(measure_for_the_last_time)
    for number in (2, 3, 4, 5):
        fleet.mail(number)
        until(lambda number=number: fleet.running.status()["backlog"]["bytes"] >= number * len(BODY))
        until(has_moved)
        if fleet.running.status()["uplinks"] == DISK_LOW:
            break
    assert number >= 4 and fleet.running.status()["uplinks"] == DISK_LOW


def test_the_disk_is_measured_only_between_ticks(fleet: Fleet, until: Until, monkeypatch: pytest.MonkeyPatch) -> None:
    """The free space does not reflect the messages of an open tick, so their room would be given out twice."""
    ticks_open: list[bool] = []

    def check_in_a_tick(engine: Any) -> None:
        monkeypatch.setattr(DiskGuard, "measure", lambda *_: ticks_open.append(engine.has_open_tick))
        engine.open_tick()
        engine._check_disk()

    fleet.running.call(check_in_a_tick)
    until(lambda: ticks_open)
    assert not any(ticks_open)


def test_a_discarded_backlog_is_logged_with_its_host(
    fleet: Fleet, until: Until, caplog: pytest.LogCaptureFixture
) -> None:
    bob = fleet.group.host(fleet.bob, 1)
    bob.attach()
    bob.next_entries()
    assert main(["hosts", "expire", str(fleet.running.path), "bob"]) == 0
    until(lambda: fleet.running.status()["backlog"]["bytes"] == 0)
    (warning,) = [record for record in caplog.records if record.getMessage().startswith("backlog-discarded")]
    assert warning.levelname == "WARNING" and "host=bob" in warning.getMessage()


@pytest.mark.parametrize(
    ("arguments", "error"),
    [
        ([], "give either the names of hosts, or --topic, or --broadcasts"),
        (["bob", "--broadcasts"], "give either the names of hosts, or --topic, or --broadcasts"),
        (["bob", "stranger"], "stranger"),
        (["--topic", "unknown"], "no host holds a full queue of the topic 'unknown'"),
        (["--broadcasts"], "no host holds a full queue of the broadcasts"),
    ],
)
def test_a_mistaken_expiry_discards_nothing(
    fleet: Fleet, capsys: pytest.CaptureFixture[str], arguments: list[str], error: str
) -> None:
    assert main(["hosts", "expire", str(fleet.running.path), *arguments]) != 0
    assert error in capsys.readouterr().err
    fleet.fetch()


def test_status_lists_an_expired_host_until_it_returns_or_is_revoked(
    fleet: Fleet, until: Until, capsys: pytest.CaptureFixture[str]
) -> None:
    path = str(fleet.running.path)
    fleet.group.enrol("eve")
    assert fleet.running.status()["expired_hosts"] == []
    fleet.ann.send(Data(1, 2, fleet.ann.at, "eve", BODY))
    assert main(["hosts", "expire", path, "bob", "eve"]) == 0
    until(lambda: {"bob", "eve"} <= set(fleet.running.status()["expired_hosts"]))
    assert main(["status", path]) == 0
    assert "discarded until they return: bob, eve\n" in capsys.readouterr().out
    bob = fleet.group.host(fleet.bob, 1)
    bob.attach()
    until(lambda: fleet.running.status()["expired_hosts"] == ["eve"])
    assert main(["hosts", "revoke", path, "eve"]) == 0
    until(lambda: fleet.running.status()["expired_hosts"] == [])


def test_a_failed_read_of_the_backlog_discards_the_tick(
    fleet: Fleet, until: Until, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*arguments: object) -> None:
        raise StoreBusy("the store is locked")

    former_state = fleet.running.call(lambda engine: weakref.ref(engine.core.station))
    with monkeypatch.context() as patch:
        patch.setattr(StoredBacklog, "messages", fail)
        bob = fleet.group.host(fleet.bob, 1)
        bob.hello()
        bob.send(Ack(1, 0))
        assert fleet.ann.receive(NoSession), "the core was rebuilt"
    until(lambda: fleet.running.status()["store"]["state"] == "open")
    assert fleet.running.status()["counters"]["commits_failed"] >= 1
    assert former_state() is None, "the discarded core stays in memory"
    fleet.fetch(epoch=2)
