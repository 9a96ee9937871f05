"""Backup, restore and rolled-back stores, with real stations and agents."""

from __future__ import annotations

import json
import os
import shutil
import stat
import subprocess
import time
import zipfile
from contextlib import ExitStack

import pytest

from examples.support.commands import program
from examples.support.ports import free_port
from roamcast.mh_agent import Agent, Discontinuity, Error, Message, Subscription
from roamcast.middleware.model.join_frames import Join, JoinRefused
from roamcast.middleware.model.station_frames import LINK_VERSION
from roamcast.mss_station import MailLoss, Station
from roamcast.mss_station.cli import main
from roamcast.mss_station.config.stored import read_configuration
from roamcast.mss_station.errors import StoreWentBack
from roamcast.mss_station.setup import join_files, recovery
from roamcast.mss_station.setup.join import own_token
from roamcast.mss_station.system.files import read_station
from roamcast.transport.sockets.context import new_context
from roamcast.transport.sockets.station import connect_peer
from roamcast.transport.wire.join import decode_join_answer, encode_join
from tests.integration.station.conftest import move
from tests.support.waiting import until

PATIENCE_S = 60
GAP = "<gap>"


@pytest.fixture(autouse=True)
def patient_recovery(monkeypatch):
    """Keep a peer on a busy machine from looking unreachable."""
    monkeypatch.setattr(recovery, "REACH_S", PATIENCE_S)


@pytest.fixture
def command(capsys):
    def run(*arguments, code=0):
        capsys.readouterr()
        found = main([str(each) for each in arguments])
        output = capsys.readouterr()
        assert found == code, output
        return output.err if code else output.out

    return run


@pytest.fixture
def agent(tmp_path):
    """Open the agent of an enrolled host, with its state file. `close` takes it offline."""
    with ExitStack() as stack:
        yield lambda name: stack.enter_context(Agent(tmp_path / f"{name}.toml"))


def store(sender, to, *bodies):
    """Send direct messages, and return their ids once they are stored."""
    receipts = [sender.send(to, body) for body in bodies]
    until(lambda: all(receipt.state == "stored" for receipt in receipts), "the messages are stored")
    return [receipt.id for receipt in receipts]


def read(receiver, last):
    """Return the bodies and gaps up to and including the body `last`."""
    found = []
    while last not in found:
        event = receiver.receive(PATIENCE_S)
        assert event is not None, found
        event.ack()
        if not isinstance(event, Subscription):
            found.append(
                GAP if isinstance(event, Discontinuity) else event.body if isinstance(event, Message) else event
            )
    return found


def visit(agent, name):
    """Let a host attach and leave."""
    with agent(name) as host:
        until(lambda: host.status["state"] == "open", f"{name} is attached")


def refusal_to_run(directory):
    with pytest.raises(Error) as error, Station(directory) as station:
        station.stop()
        station.run()
    return str(error.value)


def join(group, command, name):
    ports = ["--hosts", f"tcp://127.0.0.1:{free_port()}", "--stations", f"tcp://127.0.0.1:{free_port()}"]
    command("join", group.path(name), command("invite", group.path("s1")).strip(), "--id", name, *ports)


def wipe(group, name="s1"):
    group.running[name].stop()
    shutil.rmtree(group.path(name))


@pytest.fixture
def lone(make_group):
    group = make_group(1)
    for name in ("ada", "bob", "cy"):
        group.enrol(name)
    return group


def test_a_lone_station_continues_from_its_backup_and_tells_every_host(lone, agent, command, tmp_path):
    lone.start("s1")
    visit(agent, "bob")
    with agent("ada") as ada:
        ids = store(ada, "bob", b"seen", b"kept") + store(ada, "cy", b"waiting")
        command("backup", lone.path("s1"), tmp_path / "s1.backup")
        ids += store(ada, "bob", b"lost") + store(ada, "cy", b"lost")
        store(ada, "bob", b"last")  # an agent may resend its last message after a restart
    with agent("bob") as bob:
        assert read(bob, b"seen") == [b"seen"]
    signing_key = read_station(lone.path("s1")).info.signing_key
    wipe(lone)

    result = json.loads(command("restore", tmp_path / "s1.backup", lone.path("s1"), "--json"))
    assert result == {"group": "g", "station": "s1.2", "slot": 2, "alone": True}
    assert read_station(lone.path("s1")).info.signing_key == signing_key, "the audit trusts no other key"
    lone.start("s1")
    with agent("ada") as ada:
        new_ids = store(ada, "bob", b"new") + store(ada, "cy", b"new") + store(ada, "ada", b"new")
        assert read(ada, b"new") == [GAP, b"new"]
        assert ada.status["station"] == "s1.2"
    assert not set(ids) & set(new_ids)
    with agent("bob") as bob, agent("cy") as cy:
        assert [body for body in read(bob, b"new") if body != b"last"] == [GAP, b"kept", b"new"]
        assert read(cy, b"new") == [GAP, b"waiting", b"new"]

    lone.running["s1"].stop()
    lone.start("s1")
    with agent("bob") as bob, agent("cy") as cy:
        store(cy, "bob", b"later")
        assert read(bob, b"later") == [b"later"]


def test_two_restores_of_one_backup_assign_different_ids(lone, agent, command, tmp_path):
    command("backup", lone.path("s1"), tmp_path / "s1.backup")
    ids = []
    for sender in ("ada", "bob"):
        shutil.rmtree(lone.path("s1"))
        command("restore", tmp_path / "s1.backup", lone.path("s1"))
        running = lone.start("s1")
        ids += store(agent(sender), "cy", b"m")
        running.stop()
    assert ids[0][0] == ids[1][0] == 2
    assert ids[0] < ids[1]


def test_a_restore_over_a_station_keeps_its_files_and_skips_its_slot(lone, agent, command, tmp_path):
    directory, file = lone.path("s1"), tmp_path / "s1.backup"
    command("backup", directory, file)
    command("restore", file, directory)
    running = lone.start("s1")
    assert "in use" in command("restore", file, directory, code=3)
    with agent("ada") as ada:
        assert store(ada, "ada", b"first")[0][0] == 2
        assert read(ada, b"first") == [GAP, b"first"]
    running.stop()

    command("restore", file, directory)
    assert sorted(read_station(folder).info.id for folder in directory.glob("replaced-*")) == ["s1", "s1.2"]
    assert read_station(directory).info.id == "s1.3"
    lone.start("s1")
    ada = agent("ada")
    assert store(ada, "ada", b"second")[0][0] == 3
    assert read(ada, b"second") == [GAP, b"second"]


@pytest.mark.parametrize("attached_before", [False, True])
def test_a_rolled_back_lone_station_stops_and_is_recovered(lone, agent, command, tmp_path, capsys, attached_before):
    directory = lone.path("s1")
    lone.start("s1")
    if attached_before:
        visit(agent, "ada")
        visit(agent, "bob")
    lone.running["s1"].stop()
    shutil.copytree(directory, tmp_path / "copy")
    lone.start("s1")
    visit(agent, "bob")
    with agent("ada") as ada:
        ids = store(ada, "bob", b"lost")
    wipe(lone)
    shutil.copytree(tmp_path / "copy", directory)

    running = lone.start("s1")
    ada = agent("ada")
    receipt = ada.send("bob", b"new")
    error = running.join()
    assert isinstance(error, StoreWentBack)
    assert "host ada has proof of a run" in str(error) and "mss-station recover DIR" in str(error)
    assert "marked as rolled back" in refusal_to_run(directory)
    assert main(["health", str(directory)]) == main(["status", str(directory)]) == 3
    assert capsys.readouterr().out.count("mss-station recover DIR") == 2

    command("recover", directory)
    lone.start("s1")
    assert read(agent("bob"), b"new") == [GAP, b"new"]
    until(lambda: receipt.state == "stored", "the message is stored")
    assert receipt.id not in ids


def test_the_state_file_of_an_earlier_enrolment_does_not_stop_a_station(lone, agent, tmp_path):
    lone.start("s1")
    visit(agent, "ada")
    lone.running["s1"].stop()
    os.replace(tmp_path / "bob.toml", tmp_path / "ada.toml")
    running = lone.start("s1")
    bob = agent("ada")
    store(agent("cy"), "bob", b"m")
    assert read(bob, b"m")[-1] == b"m"
    assert running.error is None


@pytest.fixture
def pair(make_group, agent, command, tmp_path):
    """Two stations and a backup of s2. A message for the absent bob has been stored since."""
    group = make_group(2)
    group.enrol("ada")
    group.enrol("bob")
    for name in group.names:
        group.start(name)
    until(lambda: group.knows("s2", "bob"), "s2 knows the hosts")
    for running in group.running.values():
        until(lambda r=running: r.status()["group"]["told_to_hosts"] == group.names, "both stations are listed")
    command("backup", group.path("s2"), tmp_path / "s2.backup")
    with agent("ada") as ada:
        move(ada, "s1")
        store(ada, "bob", b"after the backup")
    return group


def lose(group):
    wipe(group, "s2")
    until(lambda: not group.running["s1"].link("s2")["linked"], "s1 has lost its link")


def check_bob_is_served_by_the_new_station(group, agent):
    def is_serving(engine):
        view = engine.core.peer_views.get(3)
        return view is not None and view.serving

    group.start("s2")
    until(lambda: group.running["s1"].call(is_serving), "s1 knows that s2.2 serves")
    until(lambda: group.running["s1"].status()["group"]["told_to_hosts"] == ["s1", "s2.2"], "s2.2 is listed")
    bob = agent("bob")
    assert read(bob, b"after the backup") == [GAP, b"after the backup"], "one copy was in force"
    move(bob, "s2.2")
    assert store(bob, "bob", b"m")[0][0] == 3
    assert read(bob, b"m") == [b"m"]


def test_in_a_group_the_restored_station_replaces_the_old_one(pair, agent, command, tmp_path):
    file = tmp_path / "s2.backup"
    until(lambda: pair.running["s1"].link("s2")["linked"], "the stations are linked")
    assert "s2 is still running" in command("restore", file, tmp_path / "drill", code=3)
    assert pair.running["s1"].status()["group"]["ended"] == []
    lose(pair)
    result = json.loads(command("restore", file, pair.path("s2"), "--json"))
    assert result == {"group": "g", "station": "s2.2", "slot": 3, "alone": False}
    assert "s1 refuses" in command("restore", file, tmp_path / "second", code=3)
    check_bob_is_served_by_the_new_station(pair, agent)


def test_the_backup_of_a_station_that_was_declared_lost_needs_an_invitation(pair, agent, command, tmp_path):
    lose(pair)
    command("stations", "retire", pair.path("s1"), "s2", "--lost")
    assert "add --token" in command("restore", tmp_path / "s2.backup", pair.path("s2"), code=3)
    assert "finish the restore" in refusal_to_run(pair.path("s2"))
    command("recover", pair.path("s2"), "--token", command("invite", pair.path("s1")).strip())
    check_bob_is_served_by_the_new_station(pair, agent)


def test_the_key_of_a_lost_station_cannot_fetch_the_station_records(pair, command):
    old = read_station(pair.path("s2")).info
    pair.running["s2"].stop()
    command("stations", "retire", pair.path("s1"), "s2", "--lost")
    token = own_token(read_station(pair.path("s2")).keys, read_station(pair.path("s1")).info, time.time_ns() // 1_000)
    own = Join(LINK_VERSION, old.id, old.generation, old.hosts, old.stations, old.key, old.key, old.signing_key)
    context = new_context()
    try:
        dealer, _ = connect_peer(context, token.endpoint, token.keys, token.key)
        dealer.send(encode_join(own))
        assert dealer.poll(30_000)
        answer = decode_join_answer(dealer.recv())
    finally:
        context.destroy(0)
    assert isinstance(answer, JoinRefused) and "s2 is lost" in answer.text


def test_a_second_replacement_from_one_backup_takes_a_free_id(pair, command, tmp_path):
    file = tmp_path / "s2.backup"
    lose(pair)
    command("restore", file, pair.path("s2"))
    shutil.rmtree(pair.path("s2"))
    command("stations", "retire", pair.path("s1"), "s2.2", "--lost")
    token = command("invite", pair.path("s1"))
    assert json.loads(command("restore", file, pair.path("s2"), "--token", token, "--json"))["station"] == "s2.3"


def test_a_whole_group_is_restored_from_one_backup(pair, agent, command, tmp_path, monkeypatch):
    file = tmp_path / "s1.backup"
    lose(pair)
    number = pair.running["s1"].station.send("s2", b"never delivered", PATIENCE_S)
    command("backup", pair.path("s1"), file)
    wipe(pair)
    monkeypatch.setattr(recovery, "REACH_S", 0.2)
    assert "add --alone" in command("restore", file, pair.path("s1"), code=3)
    command("recover", pair.path("s1"), "--alone")
    station = pair.start("s1").station
    loss = station.receive(PATIENCE_S)
    assert isinstance(loss, MailLoss) and (loss.station, loss.numbers) == ("s2", (number,))

    members = read_configuration(pair.path("s1"))[2].members()
    assert [(each.id, each.state) for each in members] == [("s1", "lost"), ("s2", "lost"), ("s1.2", "active")]
    join(pair, command, "s4")
    joined = pair.start("s4")
    until(lambda: joined.status()["group"]["serving"], "s4 serves")
    assert joined.call(lambda engine: engine.core.view.restored) == 3
    assert read(agent("bob"), b"after the backup") == [GAP, b"after the backup"]


@pytest.mark.parametrize(("answer", "code", "id_after"), [("", 2, "s1"), ("y", 0, "s1.2")])
def test_recover_asks_at_a_terminal_before_it_replaces_a_healthy_station(lone, answer, code, id_after):
    directory = lone.path("s1")
    lone.start("s1").stop()
    keyboard, terminal = os.openpty()
    with open(keyboard, "r+b", buffering=0) as user, open(terminal, "rb"):
        user.write(f"{answer}\n".encode())
        done = subprocess.run(
            [program("mss-station"), "recover", directory], stdin=terminal, stderr=terminal, timeout=60
        )
        assert done.returncode == code and read_station(directory).info.id == id_after


@pytest.mark.parametrize("step", ["_set_aside", "_change_keys", "_update_identity", "_forget"])
def test_an_interrupted_restore_cannot_run_and_is_finished_by_recover(
    lone, agent, command, tmp_path, monkeypatch, step
):
    directory = lone.path("s1")
    running = lone.start("s1")
    with agent("ada") as ada:
        store(ada, "bob", b"kept")
    command("backup", directory, tmp_path / "s1.backup")
    running.stop()

    def crash(*_):
        raise OSError("power loss")

    with monkeypatch.context() as patch:
        patch.setattr(join_files, step, crash)
        command("restore", tmp_path / "s1.backup", directory, code=3)
    if step != "_forget":
        refusal_to_run(directory)
    command("recover", directory)
    assert read_station(directory).info.id == "s1.2"
    lone.start("s1")
    assert read(agent("bob"), b"kept") == [GAP, b"kept"]


def test_a_backup_is_private_and_replaces_only_a_backup(lone, command, tmp_path):
    file = tmp_path / "s1.backup"
    for _ in range(2):
        command("backup", lone.path("s1"), file)
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    assert not list(tmp_path.glob(".s1.backup*"))
    credential = tmp_path / "ada.toml"
    before = credential.read_bytes()
    assert "is not a backup" in command("backup", lone.path("s1"), credential, code=2)
    assert credential.read_bytes() == before
    assert "does not exist" in command("backup", lone.path("s1"), tmp_path / "missing" / "file", code=2)


def test_a_backup_does_not_replace_that_of_another_station(make_group, command, tmp_path):
    group = make_group(2)
    command("backup", group.path("s1"), tmp_path / "nightly")
    assert "is the backup of s1 of group g" in command("backup", group.path("s2"), tmp_path / "nightly", code=2)
    command("restore", tmp_path / "nightly", group.path("s1"), "--alone")
    assert "s1.2" in command("backup", group.path("s1"), tmp_path / "nightly")


def test_a_backup_from_before_the_group_grew_does_not_continue_alone_by_itself(lone, command, tmp_path):
    command("backup", lone.path("s1"), tmp_path / "s1.backup")
    running = lone.start("s1")
    join(lone, command, "s2")
    running.stop()
    assert "from before s2 joined" in command("restore", tmp_path / "s1.backup", lone.path("s1"), code=2)
    refusal_to_run(lone.path("s1"))
    assert json.loads(command("recover", lone.path("s1"), "--alone", "--json"))["slot"] == 3


def test_a_damaged_store_does_not_replace_the_last_backup(lone, command, tmp_path):
    file = tmp_path / "s1.backup"
    command("backup", lone.path("s1"), file)
    before = file.read_bytes()
    with open(lone.path("s1") / "station.db", "r+b") as database:
        database.seek(3 * 4096)
        database.write(b"\xff" * 4096)
    assert "damaged" in command("backup", lone.path("s1"), file, code=3)
    assert file.read_bytes() == before


def test_a_bad_backup_changes_nothing(lone, command, tmp_path):
    directory, file = lone.path("s1"), tmp_path / "s1.backup"
    command("backup", directory, file)
    content = file.read_bytes()
    middle = len(content) // 2
    with zipfile.ZipFile(tmp_path / "other.zip", "w") as other:
        other.writestr("../station.db", "x")
    before = sorted(os.listdir(directory))
    flipped = content[:middle] + bytes([content[middle] ^ 1]) + content[middle + 1 :]
    method = content.rindex(b"PK\x01\x02") + 10
    wrong_directory = [
        content[:-3] + b"\x7f" + content[-2:],  # its offset
        *(content[:method] + bytes([number]) + content[method + 1 :] for number in (12, 14)),
    ]
    for bad in (b"", content[:middle], flipped, *wrong_directory, (tmp_path / "other.zip").read_bytes()):
        file.write_bytes(bad)
        for target in (directory, tmp_path / "new"):
            assert "incomplete or damaged" in command("restore", file, target, code=2)
    assert sorted(os.listdir(directory)) == before
    assert not (tmp_path / "new").exists()
    assert "restore FILE DIR" in command("restore", directory, file, code=2)
    assert "mss-station recover" in command("restore", directory, tmp_path / "new", code=2)
