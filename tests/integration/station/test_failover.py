"""The station's part in failover: the setting, a stop that sends hosts away, and peers that go and return."""

from __future__ import annotations

import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from roamcast.middleware.model.host_frames import Move, NoSession, ResumeToken, Uack, Wait
from roamcast.middleware.model.settings import DAY
from roamcast.middleware.station.core import StationCore
from roamcast.mss_station import Admin
from roamcast.mss_station.cli import main
from roamcast.mss_station.config import schema
from roamcast.mss_station.errors import UsageError
from roamcast.mss_station.monitoring.health import ProblemKind
from roamcast.mss_station.runtime import engine
from roamcast.mss_station.runtime.bootstrap import open_store
from roamcast.mss_station.setup.init import entry_writes, signed_entry
from roamcast.mss_station.system.clock import Clock
from roamcast.mss_station.system.files import read_station
from tests.integration.station.failover_groups import MakeGroup, Until, attach, failover_group


def test_init_accepts_failover_and_leaves_the_defaults(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = str(tmp_path / "s1")
    assert (
        main(["init", path, "--id", "s1", "--group", "g", "--hosts", "s1:1", "--stations", "s1:2", "--failover"]) == 0
    )
    capsys.readouterr()
    for name in ("failover", "copies", "down-after"):
        assert main(["config", "get", path, f"settings/{name}"]) == 0
    assert capsys.readouterr().out.splitlines() == ["on (default)", "auto (default)", "3s (default)"]
    assert main(["config", "set", path, "settings/failover", "on"]) == 0


def test_stored_settings_of_withdrawn_modes_are_replicated_and_have_no_effect(
    make_group: MakeGroup, until: Until, caplog: pytest.LogCaptureFixture, capsys: pytest.CaptureFixture[str]
) -> None:
    group = make_group(2)
    path, stored = group.path("s1"), {"failover": "off", "lean-bodies": 1_000, "publish-peers": 1}
    config, wall = read_station(path), Clock().wall()
    values = {schema.setting_key(name): schema.setting_value(value) for name, value in stored.items()}
    with open_store(path, config) as opened:
        entries = tuple(signed_entry(path, config.info, key, value, wall) for key, value in values.items())
        opened.store.commit(entry_writes(entries, wall))
        founded = opened.registry.settings()
    running = [group.start(name) for name in group.names]
    second = Admin(group.path("s2"))
    until(lambda: {entry.key for entry in second.config.list("settings/")} >= set(values))
    for each in running:
        assert each.call(lambda driver: driver.settings) == founded
        assert each.status()["configuration"]["faults"] == [] and each.status()["failover"]["enabled"]
    assert second.settings.get("failover").text == "on" and "configuration_fault" not in caplog.text
    assert [second.config.get(key).text for key in values] == [f"{value} (no effect)" for value in stored.values()]
    assert main(["config", "get", str(second.path), "settings/failover"]) == 0
    assert capsys.readouterr().out == "on (default)\n"
    second.config.delete("settings/lean-bodies")
    for name in ("lean-bodies", "presence"):
        with pytest.raises(UsageError, match="is not set: nothing to delete"):
            second.config.delete(f"settings/{name}")


def test_a_pair_reports_one_copy_and_stays_ready_until_its_peer_is_back(
    make_group: MakeGroup, until: Until, capsys: pytest.CaptureFixture[str], caplog: pytest.LogCaptureFixture
) -> None:
    group, ann = failover_group(make_group, until, 2)
    first, admin = group.running["s1"], Admin(group.path("s1"))
    host, _ = attach(group, ann)

    def has_one_copy() -> bool:
        health = admin.health()
        assert health.ready
        return any(problem.kind is ProblemKind.ONE_COPY for problem in health.problems)

    until(lambda: admin.health().ready)
    assert not has_one_copy() and first.status()["failover"]["copies"] == 2
    group.running["s2"].stop()
    host.broadcast(1, b"alone")
    until(has_one_copy)
    assert host.receive(Uack).last_number == 1
    assert first.status()["failover"]["one_copy"] and "one-copy: slot=2" in caplog.text
    assert main(["status", str(first.path)]) == 0 and "one copy: s2 is down" in capsys.readouterr().out
    assert main(["health", str(first.path)]) == 0 and "problem (one_copy): s2 is down" in capsys.readouterr().out
    assert admin.settings.set("presence", True).single_copy
    group.start("s2")
    until(lambda: not has_one_copy())
    assert first.status()["failover"]["copies"] == 2


def test_a_stopping_station_sends_its_hosts_away_and_leaves_its_entries_with_a_peer(
    make_group: MakeGroup, until: Until, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(engine, "FLUSH_MAX", DAY)
    group, ann = failover_group(make_group, until, 2)
    host, welcome = attach(group, ann)
    assert welcome.grant is not None
    host.broadcast(1, b"last words")
    assert host.receive(Uack).last_number == 1
    stored = group.running["s1"].status()["streams"][0]["stored"]
    with monkeypatch.context() as patch:  # a host's socket discards unread frames when its connection closes
        patch.setattr(StationCore, "has_flushed", False)
        group.running["s1"].station.stop()
        assert "s2" in [name for name, *_ in host.receive(Move).stations]
    assert group.running["s1"].join() is None
    assert group.running["s2"].status()["streams"][0]["stored"] >= stored


@pytest.mark.parametrize("ended_by", ["timeout", "second stop"])
def test_a_flush_that_cannot_finish_is_ended(
    make_group: MakeGroup, until: Until, monkeypatch: pytest.MonkeyPatch, ended_by: str
) -> None:
    monkeypatch.setattr(StationCore, "has_flushed", False)
    monkeypatch.setattr(engine, "FLUSH_MAX", 100_000 if ended_by == "timeout" else DAY)
    group, ann = failover_group(make_group, until, 2)
    first = group.running["s1"]
    try:
        host, _ = attach(group, ann)
        first.station.stop()
        assert host.receive(Move)
        if ended_by == "second stop":
            assert first.status()["attached"] == [], "the station still runs"
            first.station.stop(flush=False)
        assert first.join() is None
    finally:
        for running in group.running.values():
            running.station.stop(flush=False)


def test_a_closed_connection_counts_at_once_and_a_returning_peer_is_redialled(
    make_group: MakeGroup, until: Until, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The timeouts are longer than the test, so only the connection's events can have these effects."""
    monkeypatch.setattr("roamcast.middleware.peer_link.core.SETTLE", DAY)
    group, _ = failover_group(make_group, until, 3, down_after="1h")
    first = group.running["s1"]
    monkeypatch.setattr("roamcast.transport.sockets.station.RECONNECT_MS", 3_600_000)
    monkeypatch.setattr("roamcast.transport.sockets.station.RECONNECT_MAX_MS", 0)
    first.stop()
    until(lambda: not group.running["s2"].status()["peers"][0]["live"])
    group.running["s3"].stop()
    first = group.start("s1")
    until(lambda: first.status()["uplinks"] == "open")
    group.start("s3")
    until(lambda: first.link("s3")["linked"])


def test_a_station_with_a_closed_store_sends_hosts_with_a_token_to_a_peer(make_group: MakeGroup, until: Until) -> None:
    group, ann = failover_group(make_group, until, 2)
    host, welcome = attach(group, ann)
    host.broadcast(1, b"stored")
    assert host.receive(Uack).last_number == 1
    first, second = group.running["s1"], group.running["s2"]
    until(lambda: second.status()["streams"][0]["stored"] == first.status()["streams"][0]["stored"])
    token = ResumeToken(welcome.grant.base, welcome.grant.base, welcome.grant.past)
    again = {"last_epoch": 1, "c": welcome.at}
    with closing(sqlite3.connect(group.path("s1") / "station.db", isolation_level=None)) as other:
        other.execute("BEGIN IMMEDIATE")
        host.broadcast(2, b"not stored")
        assert host.receive(NoSession)
        host.broadcast(2, b"not stored")
        assert host.receive(NoSession), "a host that has missed the end of its session is not held"
        without_token = group.host(ann, 1)
        without_token.hello(2, **again)
        assert "lock" in without_token.receive(Wait).reason
        host.hello(2, token=token, **again)
        assert "s2" in [name for name, *_ in host.receive(Move).stations]
        assert group.host(ann, 2).attach(3, token=token, **again).last_number == 1
        assert first.status()["store"]["state"] == "closed"
