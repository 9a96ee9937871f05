"""Joining a group over real sockets: interruptions, absent members, and misuse of tokens."""

from __future__ import annotations

import json
import shutil
import sqlite3
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from roamcast.middleware.model.host_frames import NoSession, Uack
from roamcast.middleware.model.rows import Kind
from roamcast.mss_station.cli import main
from roamcast.mss_station.config.stored import read_configuration
from roamcast.mss_station.errors import StationRetired
from roamcast.mss_station.store import STORE_NAME, loading
from roamcast.mss_station.store.loaded_hosts import LoadedHosts
from roamcast.mss_station.system.clock import Clock
from roamcast.mss_station.system.control import ask
from roamcast.transport.segment.reader import read_segment
from tests.support.joining import MINUTE_US, JoiningStation, invite

MakeGroup = Callable[[int], Any]
Until = Callable[..., Any]
STAGES = ("keys", "generation", "asked", "answered", "store", "filled", "station.toml")


def serving(running: Any) -> bool:
    return bool(running.status()["group"]["serving"])


def members(group: Any, at: str) -> dict[str, int]:
    return {record.id: record.slot for record in read_configuration(group.path(at))[2].members()}


# ---- admission ----


def test_a_new_station_has_the_groups_messages_and_serves_hosts(make_group: MakeGroup, until: Until) -> None:
    """A message sent before the join reaches a host at the new station, whose own messages reach everyone."""
    group = make_group(1)
    ann, bob = group.enrol("ann"), group.enrol("bob")
    first = group.start("s1")
    asleep = group.host(bob, 1)
    at = asleep.attach().at
    until(lambda: first.status()["attached"] == ["bob"])
    asleep.close()
    host = group.host(ann, 1)
    began = host.attach().at
    host.broadcast(1, b"before")
    assert host.receive(Uack).last_number == 1
    joiner = JoiningStation(group, "s2").join(invite(group))
    assert host.receive(NoSession), "a lone station ends its sessions before it gets a peer"
    host = group.host(ann, 1)
    host.attach(2, last_epoch=1, c=began)
    assert joiner.done().info.slot == 2
    assert joiner.progress == ["connected to s1, asking to join"]
    second = group.start("s2")
    until(lambda: serving(second))
    status = second.status()
    assert status["rows"] + status["backlog"]["entries"] >= 1 and status["group"]["joining"] is None
    there = group.host(bob, 2, joiner.done().info)
    there.attach(2, last_epoch=1, c=at)
    assert [item.body for _, item in there.next_entries()] == [b"before"]
    there.broadcast(1, b"after", e=2)
    assert [item.body for _, item in [*host.next_entries(), *host.next_entries()]] == [b"before", b"after"]
    second.stop()
    logs = [read_segment(file.read_bytes()) for file in sorted((joiner.path / "logs").glob("*.rclog"))]
    orders = [log.columns("order") for log in logs]
    kinds = [(slot, kind) for order in orders for slot, kind in zip(order["slot"], order["kind"], strict=True)]
    origins = [slot for slot, kind in kinds if kind == Kind.BROADCAST]
    assert origins == [1, 2], "its log begins with the contents of the snapshot"


def test_a_new_station_loads_the_configuration_only_at_its_start(make_group, until, monkeypatch) -> None:
    """With a large fleet, loading it again after the snapshot would be a long pause."""
    group = make_group(1)
    group.start("s1")
    JoiningStation(group, "s2").join(invite(group)).done()
    loads, load_lan = [], loading.load_lan
    monkeypatch.setattr(loading, "load_lan", lambda connection: loads.append(connection) or load_lan(connection))
    second = group.start("s2")
    until(lambda: serving(second))
    assert len(loads) == 1


def test_a_new_station_decodes_the_hosts_of_one_part_at_a_time(make_group, until, monkeypatch) -> None:
    monkeypatch.setattr("roamcast.middleware.membership.snapshot.PART_HOSTS", 2)
    group = make_group(1)
    for number in range(10):
        group.enrol(f"h{number}")
    group.start("s1")
    JoiningStation(group, "s2").join(invite(group)).done()
    steps, refresh = [], LoadedHosts.refresh
    monkeypatch.setattr(LoadedHosts, "refresh", lambda hosts: steps.append(len(hosts._stale)) or refresh(hosts))
    second = group.start("s2")
    until(lambda: serving(second))
    assert max(steps) == 2


def test_a_new_station_serves_hosts_only_when_all_members_count_it(make_group, until, monkeypatch) -> None:
    monkeypatch.setattr("roamcast.mss_station.admin.client.START_WAIT_S", 0)
    group = make_group(2)
    for name in group.names:
        group.start(name)
    joiner = JoiningStation(group, "s3").join(invite(group))
    assert joiner.done().info.slot == 3
    out = group.path("ann.toml")
    assert main(["hosts", "enrol", str(joiner.path), "ann", "--out", str(out)]) == 3, "it has not started yet"
    group.running["s2"].stop()
    third = group.start("s3")
    until(lambda: third.status()["group"]["joining"] is None)
    assert not serving(third)
    assert main(["hosts", "enrol", str(joiner.path), "ann", "--out", str(out)]) == 3
    assert main(["invite", str(joiner.path)]) == 3
    group.start("s2")
    until(lambda: serving(third) and third.status()["uplinks"] == "open")
    assert main(["hosts", "enrol", str(joiner.path), "ann", "--out", str(out)]) == 0
    assert members(group, "s2") == {"s1": 1, "s2": 2, "s3": 3}
    JoiningStation(group, "s4").join(invite(group, "s3")).done()


def test_a_join_waits_for_a_member_that_is_down_names_it_and_ends_when_it_is_back(
    make_group: MakeGroup, until: Until
) -> None:
    group = make_group(3)
    group.start("s1")
    group.start("s2")
    joiner = JoiningStation(group, "s4").begin(invite(group))
    until(lambda: any("s3 (not linked)" in text for text in joiner.progress))
    assert "--lost" not in next(text for text in joiner.progress if "s3 (not linked)" in text)
    until(lambda: "stations retire DIR ID --lost" in joiner.progress[-1])
    until(lambda: group.running["s1"].status()["newcomers"] == [{"id": "s4", "waits_for": ["s3"]}])
    assert members(group, "s1").keys() == {"s1", "s2", "s3"}
    group.start("s3")
    assert joiner.done().info.slot == 4
    fourth = group.start("s4")
    until(lambda: serving(fourth))


def test_two_that_join_at_once_at_two_stations_get_two_slots(make_group: MakeGroup, until: Until) -> None:
    group = make_group(2)
    for name in group.names:
        group.start(name)
    until(lambda: all(link["linked"] for running in group.running.values() for link in running.status()["links"]))
    tokens = {name: invite(group, at) for name, at in (("s3", "s1"), ("s4", "s2"))}
    joiners = [JoiningStation(group, name).begin(token) for name, token in tokens.items()]
    for _ in joiners:  # the station admitted first must confirm the slot of the other
        ready = until(lambda: [one for one in joiners if one.config and one.name not in group.running])
        group.start(ready[0].name)
    slots = [joiner.done().info.slot for joiner in joiners]
    assert len(set(slots)) == 2 and min(slots) >= 3
    until(lambda: all(serving(running) for running in group.running.values()))
    until(lambda: all(len(members(group, name)) == 4 for name in group.running))


def test_a_station_that_never_starts_is_named_and_can_be_declared_lost(make_group: MakeGroup, until: Until) -> None:
    """Its directory is deleted before its first start. It is a member, so it blocks joins until it is retired."""
    group = make_group(2)
    for name in group.names:
        group.start(name)
    gone = JoiningStation(group, "s3").join(invite(group))
    gone.done()
    shutil.rmtree(gone.path)
    joiner = JoiningStation(group, "s4").begin(invite(group))
    until(lambda: any("s3 (not linked)" in text for text in joiner.progress))
    assert main(["stations", "retire", str(group.path("s1")), "s3", "--lost"]) == 0
    assert joiner.done().info.slot == 4
    third = group.start("s4")
    until(lambda: serving(third))
    again = JoiningStation(group, "s3", "again").join(invite(group))
    assert again.error is not None and "s3 is lost in this group, and no id is used twice" in str(again.error)


# ---- interrupted ----


@pytest.mark.full("asked", "filled")
@pytest.mark.long
@pytest.mark.parametrize("stage", STAGES)
def test_the_command_resumes_after_being_killed_at_any_stage(make_group: MakeGroup, until: Until, stage: str) -> None:
    group = make_group(2)
    for name in group.names:
        group.start(name)
    token = invite(group)
    joiner = JoiningStation(group, "s3")
    joiner.die(token, stage)
    config = joiner.join(token).done()
    assert config.info.slot == 3 and members(group, "s1") == {"s1": 1, "s2": 2, "s3": 3}
    third = group.start("s3")
    until(lambda: serving(third))
    assert read_configuration(joiner.path)[2].faults == []


def test_the_sponsor_may_be_down_in_between(make_group: MakeGroup, until: Until) -> None:
    group = make_group(3)
    group.start("s1")
    group.start("s2")
    joiner = JoiningStation(group, "s4").begin(invite(group))
    until(lambda: any("s3" in text for text in joiner.progress))
    group.running["s1"].stop()
    until(lambda: "s1 at" in joiner.progress[-1])
    group.start("s3")
    group.start("s1")
    assert joiner.done().info.slot == 4


def test_a_sponsor_with_a_failing_store_admits_once_it_recovers(make_group: MakeGroup, until: Until) -> None:
    """A rolled-back tick is forgotten completely, including the use of the invitation."""
    group = make_group(1)
    running = group.start("s1")
    token = invite(group)
    other = sqlite3.connect(group.path("s1") / STORE_NAME, isolation_level=None)
    other.execute("BEGIN IMMEDIATE")
    joiner = JoiningStation(group, "s2").begin(token)
    until(lambda: any("s1 cannot write its store" in text for text in joiner.progress))
    assert [one["used"] for one in running.status()["invitations"]] == [False]
    other.execute("ROLLBACK")
    assert joiner.done().info.slot == 2
    assert members(group, "s1") == {"s1": 1, "s2": 2}
    other.close()


# ---- tokens ----


def text(capsys: pytest.CaptureFixture[str], arguments: list[str]) -> tuple[int, str, str]:
    capsys.readouterr()
    code = main(arguments)
    output = capsys.readouterr()
    return code, output.out, output.err


def test_the_commands_report_their_progress(
    make_group: MakeGroup, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    group = make_group(1)
    path = str(group.path("s1"))
    code, out, err = text(capsys, ["invite", path])
    assert (code, out) == (3, "") and "no station runs" in err
    running = group.start("s1")
    code, token, err = text(capsys, ["invite", path, "--valid", "90min"])
    assert (code, err) == (0, "") and token.count("\n") == 1 and token.startswith("rci1.")
    output = json.loads(text(capsys, ["invite", path, "--json"])[1])
    assert output["token"].startswith("rci1.") and output["until"].endswith("UTC")
    for wrong in ("7", "59s", "8d", "soon"):
        assert text(capsys, ["invite", path, "--valid", wrong])[0] == 2
    assert len(running.status()["invitations"]) == 2
    table = text(capsys, ["status", path])[1]
    assert table.count("invitation open, until ") == 2
    joiner = JoiningStation(group, "s2")
    code, out, err = text(capsys, ["join", str(joiner.path), token, *joiner.options()])
    assert (code, err) == (0, "connected to s1, asking to join\n") and "joined group g in slot 2" in out
    for arguments in (["--rejoin", "--hosts", joiner.hosts], ["--id", "s3"], []):
        assert text(capsys, ["join", str(joiner.path), token, *arguments])[0] == 2


def test_a_token_is_valid_once_unexpired_and_unaltered(
    make_group: MakeGroup, until: Until, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    group = make_group(1)
    running = group.start("s1")
    token = invite(group)
    first, other = JoiningStation(group, "s2"), JoiningStation(group, "s3")
    command = ["join", str(other.path), "TOKEN", *other.options()]
    code, _, err = text(capsys, [token[:-7] if word == "TOKEN" else word for word in command])
    assert code == 2 and "cut off" in err
    code, _, err = text(capsys, [token.replace("r", "R") if word == "TOKEN" else word for word in command])
    assert code == 2 and token[5:20] not in err
    first.join(token).done()
    code, _, err = text(capsys, [token if word == "TOKEN" else word for word in command])
    assert code == 3 and "another station has used this token" in err
    group.start("s2")
    until(lambda: running.status()["invitations"] == [])
    code, _, err = text(capsys, [token if word == "TOKEN" else word for word in command])
    assert code == 3 and "rejects this token" in err
    short = invite(group, valid_us=MINUTE_US)
    now = Clock.wall
    monkeypatch.setattr(Clock, "wall", lambda self: now(self) + 2 * MINUTE_US)
    until(lambda: running.status()["invitations"] == [])
    shutil.rmtree(other.path)  # once a join has begun, only the sponsor checks the expiry
    code, _, err = text(capsys, [short if word == "TOKEN" else word for word in command])
    assert code == 2 and "the token expired at" in err


def test_a_retirement_counts_the_hosts_that_know_no_remaining_station(
    make_group: MakeGroup, until: Until, capsys: pytest.CaptureFixture[str]
) -> None:
    group = make_group(1)
    group.enrol("sleeper")
    awake = group.enrol("awake")
    first = group.start("s1")
    JoiningStation(group, "s2").join(invite(group)).done()
    second = group.start("s2")
    until(lambda: serving(second))
    group.enrol("new")
    group.host(awake, 1).attach()
    until(lambda: first.has_joined("awake"))
    capsys.readouterr()
    assert main(["stations", "retire", str(group.path("s1")), "s1", "--heir", "s2"]) == 0
    assert "1 host may know too few of the remaining stations: sleeper.\n" in capsys.readouterr().out


def test_the_address_of_a_running_station_is_refused_without_advice_to_remove_it(
    make_group: MakeGroup, capsys: pytest.CaptureFixture[str]
) -> None:
    group = make_group(1)
    group.start("s1")
    joiner, taken = JoiningStation(group, "s2"), read_configuration(group.path("s1"))[2].members()[0].hosts
    options = joiner.options()
    at = options.index("--hosts") + 1
    own, options[at] = options[at], taken
    assert main(["join", str(joiner.path), invite(group), *options, "--bind-hosts", own]) != 0
    error = capsys.readouterr().err
    assert "s1 is running" in error and "own addresses" in error and "--lost" not in error


def test_a_retiring_station_admits_nobody(make_group: MakeGroup, until: Until) -> None:
    group = make_group(2)
    for name in group.names:
        group.start(name)
    until(lambda: all(link["linked"] for link in group.running["s2"].status()["links"]))
    token = invite(group, "s2")
    group.running["s2"].station.send("s2", b"unread mail keeps the retirement from finishing")
    assert main(["stations", "retire", str(group.path("s1")), "s2"]) == 0
    until(lambda: group.running["s2"].status()["group"]["retiring"])
    assert "being retired" in ask(group.path("s2"), {"command": "invite", "valid": MINUTE_US})["error"]
    refused = JoiningStation(group, "s4").join(token)
    assert refused.error is not None and "it is being retired; ask another station" in str(refused.error)


# ---- rejoining after a loss ----


def test_a_station_with_a_rolled_back_store_rejoins_under_another_id(
    make_group: MakeGroup, until: Until, tmp_path: Path
) -> None:
    """Until the station is declared lost, no other can replace it."""
    group = make_group(2)
    for name in group.names:
        group.start(name)
    until(lambda: all(link["linked"] for link in group.running["s1"].status()["links"]))
    group.running["s2"].stop()
    shutil.copy(group.path("s2") / STORE_NAME, tmp_path / "old")
    starts = group.start("s2").status()["station"]["starts"]
    until(lambda: group.running["s1"].link("s2")["starts"] == starts)
    group.running["s2"].stop()
    shutil.copy(tmp_path / "old", group.path("s2") / STORE_NAME)
    error = group.start("s2").join()
    assert "mss-station recover DIR" in str(error)
    until(lambda: not group.running["s1"].link("s2")["linked"])
    again = JoiningStation(group, "s2")
    token = invite(group)
    again.join(token, rejoin=True)
    assert again.error is not None and "stations retire DIR s2 --lost" in str(again.error)
    assert main(["stations", "retire", str(group.path("s1")), "s2", "--lost"]) == 0
    again.error = None
    card = again.join(token, rejoin=True).done().info
    assert (card.id, card.slot) == ("s2.2", 3)
    second = group.start("s2")
    until(lambda: serving(second))
    states = {record.id: record.state for record in read_configuration(group.path("s1"))[2].members()}
    assert states == {"s1": "active", "s2": "lost", "s2.2": "active"}


def test_a_wiped_station_is_a_new_one_and_the_old_directory_stays_out(make_group: MakeGroup, until: Until) -> None:
    """Its peers send it everything again, whatever the old station had acknowledged."""
    group = make_group(2)
    ann = group.enrol("ann")
    for name in group.names:
        group.start(name)
    host = group.host(ann, 1)
    host.attach()
    for number in range(1, 6):
        host.broadcast(number, b"%d" % number)
    assert until(lambda: host.receive(Uack).last_number == 5)
    group.running["s2"].stop()
    former = group.path("former")
    group.path("s2").rename(former)
    until(lambda: not group.running["s1"].link("s2")["linked"])
    assert main(["stations", "retire", str(group.path("s1")), "s2", "--lost"]) == 0
    joiner = JoiningStation(group, "s3").join(invite(group))
    joiner.done()
    third = group.start("s3")
    until(lambda: serving(third))
    until(lambda: third.status()["position"] == group.running["s1"].status()["position"])
    group.running["former"] = group.start("former")
    error = group.running["former"].join()
    assert isinstance(error, StationRetired), error
