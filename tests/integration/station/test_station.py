"""A whole station over real sockets with CURVE: sessions, enrolment, a failing store, and links."""

from __future__ import annotations

import json
import socket
import sqlite3
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from roamcast.middleware.model.host_frames import Leave, Left, NoSession, Ping, Pong, Refused, Uack, Wait, Welcome
from roamcast.middleware.model.settings import DAY
from roamcast.middleware.model.station_frames import Link, Refusal
from roamcast.mss_station.cli import main
from roamcast.mss_station.net.live import ClockOffset
from roamcast.mss_station.runtime import commit
from roamcast.mss_station.runtime.engine import Engine
from roamcast.mss_station.system.control import ask
from roamcast.mss_station.system.files import read_station
from roamcast.transport.sockets.context import new_context
from roamcast.transport.sockets.station import connect_peer
from roamcast.transport.wire.peer import decode_peer, encode_peer

MakeGroup = Callable[[int], Any]
Until = Callable[..., Any]


def test_a_message_reaches_hosts_at_both_stations(make_group: MakeGroup, until: Until) -> None:
    group = make_group(2)
    ann, bob = group.enrol("ann", "s1"), group.enrol("bob", "s2")
    group.start("s1")
    group.start("s2")
    until(lambda: group.knows("s2", "ann") and group.knows("s1", "bob"))
    first, second = group.host(ann, 1), group.host(bob, 2)
    for host in (first, second):
        host.attach()
    first.broadcast(1, b"hello")
    assert first.receive(Uack).last_number == 1
    for host in (first, second):
        ((_, item),) = host.next_entries()
        assert (item.sender, item.number, item.body) == ("ann", 1, b"hello")


def test_a_single_station_accepts_messages_after_a_restart(make_group: MakeGroup) -> None:
    group = make_group(1)
    ann = group.enrol("ann")
    group.start("s1")
    host = group.host(ann, 1)
    at = host.attach().at
    host.broadcast(1, b"one")
    ((position, _),) = host.next_entries()
    group.running["s1"].stop()
    group.start("s1")
    again = group.host(ann, 1)
    welcome = again.attach(2, last_epoch=1, c=at)
    assert welcome.last_number == 1, "acknowledged messages are durable"
    assert [item.body for _, item in again.next_entries()] == [b"one"]
    assert position == 3, "after the rows of the enrolment and of the binding"
    again.send(Ping(2, welcome.at + 1))
    assert again.receive(Pong)
    again.send(Leave(2))
    assert again.receive(Left)


def test_without_a_peers_answer_no_message_is_accepted_unless_alone(make_group: MakeGroup, until: Until) -> None:
    group = make_group(2)
    ann = group.enrol("ann")
    running = group.start("s1")
    host = group.host(ann, 1)
    host.hello()
    assert "no peer" in host.receive(Wait).reason
    assert main(["hosts", "enrol", str(group.path("s1")), "eve", "--out", str(group.path("eve.toml"))]) == 3
    assert not group.path("eve.toml").exists()
    running.stop()
    group.start("s1", alone=True)
    host = group.host(ann, 1)
    assert host.attach(2).epoch == 2


def test_membership_changes_while_the_station_runs(make_group: MakeGroup, until: Until) -> None:
    group = make_group(1)
    running = group.start("s1")
    ann = group.enrol("ann")
    host = group.host(ann, 1)
    host.attach()
    until(lambda: running.status()["attached"] == ["ann"])
    assert main(["hosts", "enrol", str(group.path("s1")), "ann", "--out", str(group.path("x.toml"))]) == 2
    assert not group.path("x.toml").exists()
    assert main(["hosts", "revoke", str(group.path("s1")), "ann"]) == 0
    assert host.receive(Refused).code == "revoked"
    assert running.status()["attached"] == []
    group.host(ann, 1)
    until(lambda: running.status()["refused_keys"].get("hosts"))
    assert main(["hosts", "revoke", str(group.path("s1")), "nobody"]) == 2


def test_a_host_enrolled_at_another_station_may_come_at_once(make_group: MakeGroup, until: Until) -> None:
    group = make_group(2)
    first = group.start("s1")
    group.start("s2")
    until(lambda: first.status()["uplinks"] == "open")
    ann = group.enrol("ann", "s1")
    until(lambda: group.knows("s2", "ann"))
    assert group.host(ann, 2).attach().epoch == 1, "its custody comes from the station that enrolled it"


def test_another_hosts_name_and_unknown_keys_are_refused_and_seen(make_group: MakeGroup) -> None:
    group = make_group(1)
    ann, _ = group.enrol("ann"), group.enrol("bob")
    running = group.start("s1")
    host = group.host(ann, 1)
    host.hello(name="bob")
    assert host.receive(Refused).code == "name"
    assert running.status()["counters"]["reject.name"] == 1
    assert running.status()["attached"] == []


def test_hostile_frames_end_in_a_ban_and_others_are_served(make_group: MakeGroup, until: Until) -> None:
    group = make_group(1)
    ann, bob = group.enrol("ann"), group.enrol("bob")
    running = group.start("s1")
    hostile = group.host(ann, 1)
    for _ in range(20):
        hostile.send_bytes(b"\x9b" + b"\xff" * 8)
    until(lambda: running.status()["counters"].get("channels_closed_for_bad_frames"))
    banned = group.host(ann, 1)
    until(lambda: running.status()["counters"].get("refused.banned"))
    assert banned.monitor.changes() != ["up"]
    assert group.host(bob, 1).attach().epoch == 1


def test_a_full_store_refuses_messages_with_the_reason_and_recovers(
    make_group: MakeGroup, until: Until, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(commit, "PROBE_INTERVAL", DAY)  # a probe is small enough to succeed, and reopens the store
    group = make_group(1)
    ann = group.enrol("ann")
    running = group.start("s1")
    host = group.host(ann, 1)
    host.attach()
    running.execute(f"PRAGMA max_page_count = {running.execute('PRAGMA page_count')}")
    host.broadcast(1, b"x" * 200_000)
    assert host.receive(NoSession), "the core was rebuilt, and the message was not acknowledged"
    until(lambda: running.status()["store"]["state"] != "open")
    assert "full" in running.status()["store"]["reason"]
    running.execute("PRAGMA max_page_count = 1000000")
    monkeypatch.undo()
    running.call(lambda engine: setattr(engine.committer, "_probe_at", 0))
    until(lambda: running.status()["store"]["state"] == "open")
    again = group.host(ann, 1)
    welcome = again.attach(2, last_epoch=1, c=0)
    assert welcome.last_number == 0
    again.broadcast(1, b"x" * 200_000, e=2)
    assert again.receive(Uack).last_number == 1


def test_a_store_locked_by_others_makes_hosts_wait(make_group: MakeGroup, until: Until) -> None:
    group = make_group(1)
    ann = group.enrol("ann")
    running = group.start("s1")
    host = group.host(ann, 1)
    host.attach()
    healthy = running.status()
    other = sqlite3.connect(group.path("s1") / "station.db", isolation_level=None)
    other.execute("BEGIN IMMEDIATE")
    host.broadcast(1, b"one")
    until(lambda: running.status()["store"]["state"] == "closed")
    closed = running.status()
    assert closed.keys() == healthy.keys() and closed["station"] == healthy["station"]
    assert closed["health"]["reason"] == "store_failed" and "lock" in closed["uplinks"]
    for key in ("host_totals", "records", "attached", "backlog", "topics", "configuration", "catch_up", "group"):
        assert closed[key] is None and healthy[key] is not None, key
    assert main(["status", str(running.path)]) == main(["stations", "list", str(running.path)]) == 0
    waiting = group.host(ann, 1)
    waiting.hello(2, last_epoch=1)
    assert "lock" in waiting.receive(Wait).reason
    other.execute("ROLLBACK")
    other.close()
    assert waiting.receive(NoSession), "the host is released as soon as the store works"
    waiting.hello(2, last_epoch=1)
    assert waiting.receive(Welcome).last_number == 0


def test_a_station_with_a_closed_store_sleeps_between_probes(
    make_group: MakeGroup, until: Until, short_timers: None
) -> None:
    """A peer's clock reading is discarded. A tick that is open anyway cannot close, and must not cause a busy loop."""
    group = make_group(1)
    running = group.start("s1")
    polls, timers = [], []

    def begin_counting(engine: Engine) -> bool:
        engine.feed_peer(2, ClockOffset(0))
        opened = engine._tick_open
        engine.open_tick()
        engine.loop.before_poll(lambda: polls.append(True))
        engine.loop.every_second(lambda: timers.append(True))
        return opened

    with closing(sqlite3.connect(group.path("s1") / "station.db", isolation_level=None)) as other:
        other.execute("BEGIN IMMEDIATE")
        update = {"command": "config set", "key": "settings/window-entries", "text": "7"}
        assert not ask(running.path, update)["ok"]
        assert running.status()["store"]["state"] == "closed"
        assert not running.call(begin_counting)
        until(lambda: len(timers) >= 3)
        assert len(polls) < 10 * len(timers)
    until(lambda: running.status()["store"]["state"] == "open")
    assert ask(running.path, update)["ok"]


NASTY = [
    b"[" * 60_000,
    b'{"command":' + b"[" * 30_000,
    b'{"command": "invite", "valid": Infinity}',
    b'{"command": "invite", "valid": 1e400}',
    b'{"command": "invite"}',
    b'{"command": "hosts enrol-many", "hosts": [{"name": "\\ud800", "key": "x"}]}',
    b'{"command": "config set", "key": "stations/s1", "text": "' + b"[" * 4_000 + b'"}',
    b'{"command": "stations retire", "id": null, "lost": true}',
    b"\xff\xfe",
]


@pytest.mark.parametrize("line", NASTY, ids=range(len(NASTY)))
def test_a_malformed_request_does_not_stop_the_station(make_group: MakeGroup, line: bytes) -> None:
    group = make_group(1)
    station = group.start("s1")
    with socket.socket(socket.AF_UNIX) as client:
        client.connect(str(group.path("s1") / "control"))
        client.sendall(line + b"\n")
        assert not json.loads(client.makefile("rb").readline())["ok"]
    assert station.status()["uplinks"] == "open"


def test_a_peer_of_another_major_version_is_refused(make_group: MakeGroup) -> None:
    group = make_group(2)
    running = group.start("s1")
    keys = read_station(group.path("s2")).keys
    card = read_station(group.path("s1")).info
    context = new_context()
    dealer, monitor = connect_peer(context, card.stations, keys, card.key)
    dealer.setsockopt(28, 10_000)
    dealer.send(encode_peer(Link((2, 4), "g", "s2", 2, 1, 1, 1, 0, 0, 0, 0)))
    assert dealer.poll(10_000)
    refusal = decode_peer(dealer.recv())
    assert isinstance(refusal, Refusal) and refusal.code == "version"
    assert "2.4" in refusal.text and "3.0" in refusal.text
    assert not running.status()["links"][0]["linked"]
    assert "version" in running.status()["links"][0]["refusal"]
    monitor.close()
    context.destroy(0)


def test_status_is_available_as_json_and_as_a_table(make_group: MakeGroup, capsys: pytest.CaptureFixture[str]) -> None:
    group = make_group(2)
    ann = group.enrol("ann")
    assert main(["status", str(group.path("s1"))]) == 3
    assert main(["status", str(group.path("s1")), "--json"]) == 3
    assert '{"running": false}' in capsys.readouterr().out
    group.start("s1", alone=True)
    group.host(ann, 1).attach()
    assert main(["status", str(group.path("s1")), "--json"]) == 0
    printed = capsys.readouterr().out
    for word in ('"attached": [', '"records": [', '"streams": [', '"oldest_undelivered"', '"collection_held_by"'):
        assert word in printed
    secret = read_station(group.path("s1")).keys.secret
    assert secret not in printed
    assert main(["status", str(group.path("s1"))]) == 0
    shown = capsys.readouterr().out
    assert "station s1 (slot 1) of group g" in shown and "ann" in shown and "s2 (2)" in shown


def test_unknown_requests_are_refused(make_group: MakeGroup) -> None:
    group = make_group(1)
    group.start("s1")
    for request in ({"command": "dance"}, {}, {"command": "hosts enrol-many"}, {"command": "config set", "key": "x"}):
        assert ask(group.path("s1"), request)["ok"] is False
    assert ask(group.path("s1"), {"command": "status"})["ok"]


def test_a_second_station_on_a_directory_is_refused(make_group: MakeGroup, caplog: pytest.LogCaptureFixture) -> None:
    group = make_group(1)
    group.start("s1")
    assert main(["run", str(group.path("s1"))]) == 3
    assert "is in use by process" in caplog.text


@pytest.mark.parametrize(
    "arguments",
    [
        ["hosts", "enrol", "DIR", "no/slash", "--out", "OUT"],
        ["hosts", "enrol", "DIR", "ann", "--out", "OUT", "--public-key", "short"],
        ["hosts", "revoke", "DIR", "nobody"],
        ["config", "set", "DIR", "settings/awaymax", "30d"],
        ["config", "get", "DIR", "logs/s1"],
        ["init", "DIR", "--id", "s1", "--slot", "1", "--group", "g", "--hosts", "tcp://x:1", "--stations", "tcp://x:2"],
    ],
)
def test_a_usage_error_is_reported_without_a_traceback(
    arguments: list[str], make_group: MakeGroup, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    group = make_group(1)
    capsys.readouterr()
    fields = {"DIR": str(group.path("s1")), "OUT": str(tmp_path / "out.toml")}
    text = [word.replace("DIR", fields["DIR"]) if word != "OUT" else fields["OUT"] for word in arguments]
    assert main(text) == 2
    error = capsys.readouterr().err
    assert error.startswith("mss-station: ") and error.count("\n") == 1
    assert not (tmp_path / "out.toml").exists()


def test_a_host_with_its_own_pair_gets_a_credential_without_secret(make_group: MakeGroup, tmp_path: Path) -> None:
    group = make_group(1)
    out = tmp_path / "ann.toml"
    key = read_station(group.path("s1")).info.key
    assert main(["hosts", "enrol", str(group.path("s1")), "ann", "--out", str(out), "--public-key", key]) == 0
    assert "secret" not in out.read_text() and key in out.read_text()


def test_an_operator_error_at_the_start_exits_with_3(make_group: MakeGroup, tmp_path: Path) -> None:
    group = make_group(1)
    assert main(["run", str(tmp_path / "nowhere")]) == 3
    (group.path("s1") / "curve.key").chmod(0o644)
    assert main(["run", str(group.path("s1"))]) == 3
