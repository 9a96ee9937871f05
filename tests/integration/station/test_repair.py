"""The repair of damaged stores with `recover`, on real station processes."""

from __future__ import annotations

import itertools
import json
import os
import re
import shlex
import shutil
import signal
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial

import pyarrow.parquet as pq
import pytest

from examples.demo.auditing import audit
from examples.support.cluster import Cluster, invite
from examples.support.commands import CommandFailed, run_command, station_command
from roamcast.mh_agent import Discontinuity, Message
from roamcast.mss_station.cli import main
from roamcast.mss_station.config.known_peers import read_peers, write_peers
from roamcast.mss_station.config.stored import read_group
from roamcast.mss_station.setup import recovery, repair
from roamcast.mss_station.system.files import read_station
from roamcast.mss_station.testing.local_station import fork_command
from roamcast.transport.segment import read_segment
from roamcast.transport.segment.format import key_id
from roamcast.transport.segment.keys import publics, read_keys
from tests.support.damaged_backups import write_damaged_backup
from tests.support.dying import interrupt_at, run_until_step
from tests.support.waiting import until
from tests.unit.mss_station.store.tampering import edit

PATIENCE_S = 60
GAP = "<gap>"


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    """Start a group in a folder whose name needs quoting."""
    monkeypatch.setattr(recovery, "REACH_S", PATIENCE_S)
    with ExitStack() as stack:
        yield lambda count, proxies=False: stack.enter_context(Cluster(tmp_path / "the group", count, proxies=proxies))


def flip(offset, file):
    content = bytearray(file.read_bytes())
    content[offset] ^= 0x20
    file.write_bytes(content)


def flip_all(part, file):
    """Flip a bit in `part`, and in its stale copies in unused space."""
    for match in re.finditer(re.escape(part), file.read_bytes()):
        flip(match.start(), file)


DAMAGE = {
    "halved": lambda file: os.truncate(file, file.stat().st_size // 2),
    "missing": lambda file: file.unlink(),
    "empty": lambda file: os.truncate(file, 0),
    "magic": partial(flip, 3),
    "schema-format": partial(flip, 47),
    "version": partial(flip, 63),
    "application": partial(flip, 70),
    "identity": lambda file: flip_all(read_station(file.parent).info.generation.to_bytes(8)[2:], file),
}


def damage(station, kind="halved"):
    station.stop()
    DAMAGE[kind](station.directory / "station.db")


def files(station):
    """Return the station's files, without those that a reader of the store may create."""
    found = (path for path in station.directory.rglob("*") if path.is_file() and path.stat().st_size)
    return {path: path.read_bytes() for path in found if path.name not in ("lock", "reserve", "station.db-shm")}


def failure(*arguments):
    """Return the output of a command that must exit with code 3."""
    with pytest.raises(CommandFailed, match=": exit 3\n") as caught:
        station_command(*arguments)
    return str(caught.value).partition("\n")[2]


def failed_start(station):
    """Return the output of a start that must fail."""
    before = len(station.output())
    station.spawn()
    assert station.wait_end() == 3
    return station.output()[before:]


def commands_in(text):
    return [shlex.split(each) for each in re.findall(r"mss-station ((?:recover|restore|run|join|stations) .*)", text)]


def recover(station, *options):
    result = json.loads(station_command("recover", station.directory, "--json", *options))
    station.id = result["station"]
    return result


def spawn(station, command, *options, **launch):
    with station.log.open("ab") as log:
        return fork_command([command, str(station.directory), *options], log, os.environ, **launch)


def start(*stations):
    for station in stations:
        station.start()
    until(lambda: all(station.admin.health().ready for station in stations), "the stations are ready")


def states(station):
    return {record.id: record.state for record in read_group(station.directory)[1].members()}


def store(sender, to, body):
    receipt = sender.send(to, body)
    until(lambda: receipt.state == "stored", "the message is stored")


def read(receiver, last):
    """Return the bodies and gaps up to and including the body `last`."""
    found = []
    while last not in found[-1:]:
        event = receiver.receive(PATIENCE_S)
        assert event is not None, found
        event.ack()
        if isinstance(event, Message | Discontinuity):
            found.append(event.body if isinstance(event, Message) else GAP)
    return found


@pytest.mark.long
@pytest.mark.full("halved")
@pytest.mark.parametrize("kind", DAMAGE)
def test_every_error_names_the_command_that_repairs_the_station_twice(cluster, tmp_path, kind):
    group = cluster(2)
    station = group.stations[1]
    directory = station.directory
    group.agent("bob", "s2").close()
    store(group.agent("ada", "s1"), "bob", b"kept")
    for id in ("s2.2", "s2.3"):
        damage(station, kind)
        texts = [failed_start(station), failure("health", directory), failure("status", directory)]
        texts += [json.loads(failure("status", directory, "--json"))["damage"]]
        texts += [failure("backup", directory, tmp_path / "backup")]
        assert [commands_in(text) for text in texts] == [[["recover", str(directory)]]] * len(texts)
        before = files(station)
        assert "Restore an intact backup" in failure("recover", directory, "--alone")
        assert files(station) == before

        result = recover(station)
        assert result["station"] == id
        assert files(station).get(directory / result["old_store"] / "station.db") == before.get(
            directory / "station.db"
        )
        assert recover(station) == result, "a kill may have hidden the first result"
        assert "start it with" in failure("health", directory)
        start(station)
    assert read(group.agent("bob"), b"kept") == [GAP, b"kept"], "two stations keep one copy"


@pytest.mark.parametrize("is_audited", [False, pytest.param(True, marks=pytest.mark.long)])
def test_a_repair_under_traffic_loses_nothing_and_the_old_log_is_uploaded(cluster, tmp_path, is_audited):
    group = cluster(3)
    station, logs = group.stations[2], tmp_path / "logs"
    group.agent("sleeper", "s3").close()
    ada, bob = group.agent("ada", "s3"), group.agent("bob", "s3")
    sent, done = [], threading.Event()

    def send():
        while not done.is_set():
            body = b"%d" % len(sent)
            ada.send("sleeper", body)
            store(ada, "bob", body)
            sent.append(body)

    def wait_for_traffic():
        wanted = len(sent) + 10
        until(lambda: len(sent) >= wanted, "messages flow")

    with ThreadPoolExecutor(1) as pool:
        sending = pool.submit(send)
        try:
            wait_for_traffic()
            station.kill()
            damage(station, "application")
            wait_for_traffic()
            recover(station)
            with (station.directory / "station.toml").open("a") as file:
                file.write(f"\n[log]\nupload = {json.dumps(str(logs), ensure_ascii=False)}\n")
            start(station)
            wait_for_traffic()
        finally:
            done.set()
        sending.result()
    assert read(bob, sent[-1]) == sent
    with group.agent("sleeper") as sleeper:
        assert read(sleeper, sent[-1]) == sent

    until(lambda: list(logs.glob("demo/s3-*/keys.json")), "the running station has uploaded the old log")
    kept = sorted(station.directory.glob("store.old-*/logs/*.rclog"))
    assert [file.read_bytes() for file in sorted(logs.glob("demo/s3-*/*.rclog"))] == [
        file.read_bytes() for file in kept
    ]
    if is_audited:
        check_audit(group, logs, tmp_path / "audit")


def check_audit(group, logs, out):
    for each in group.stations:
        each.stop()
        station_command("logs", "upload", each.directory, logs)
    audit(logs, out, "local", print)
    findings = pq.read_table(out / "all" / "tables" / "findings.parquet").to_pylist()
    found = [each for each in findings if each["severity"] in ("violation", "undecided")]
    # No segment or entry is missing, but nothing proves where a lost log ends.
    assert sorted((each["severity"], each["kind"], each["host"] or each["station"]) for each in found) == [
        *(("undecided", "evidence", host) for host in ("ada", "bob", "sleeper")),
        ("undecided", "log_lost", 3),
    ]


@pytest.mark.parametrize("kind", ["application", pytest.param("magic", marks=pytest.mark.long)])
def test_mail_is_reported_and_the_logs_tail_is_uploaded(cluster, tmp_path, monkeypatch, kind):
    one, other = cluster(2).stations
    station_command("mail", "send", one.directory, "s2", "unread")
    until(lambda: other.status()["mail"]["inbox"]["mails"], "the mail has arrived")
    one.stop()
    station_command("mail", "send", other.directory, "s1", "unsent")
    other.stop()
    monkeypatch.setattr("roamcast.mss_station.requests.offline.StoppedStation._check_may_enrol", lambda station: None)
    other.admin.hosts.enrol("late")  # at a stopped station, the event stays in the store's tail, as after a crash
    damage(other, kind)
    one.start()

    text = station_command("recover", other.directory)
    assert "Unread station mail from s1 is lost: 1 message, number 1." in text
    assert "Station mail to s1 may be lost: 1 message" in text
    assert recover(other)["lost_mail"] == {"unread": {"s1": [1]}, "unconfirmed": {"s1": [1]}}
    rows = json.loads(station_command("logs", "upload", other.directory, tmp_path / "logs", "--json"))
    assert {(row["station"], row["state"]) for row in rows} == {("s2", "copied")}
    last = read_segment(max(tmp_path.glob("logs/demo/s2-*/*.rclog")).read_bytes())
    assert "late" in last.columns("host")["name"]


def refusal(station, monkeypatch, wanted):
    """Return the refusal of a repair that contains `wanted`. A busy peer may miss the short time for an answer."""
    before = files(station)
    with monkeypatch.context() as patch:
        patch.setattr(recovery, "REACH_S", 0.5)
        text = until(lambda: wanted in (text := failure("recover", station.directory)) and text, wanted)
    marker = station.directory / "damaged"
    if (station.directory / "station.db").exists():  # a missing store needs no marker
        before.setdefault(marker, marker.read_bytes())
    assert files(station) == before
    return text


@pytest.fixture
def two_damaged(cluster):
    """A group in which only the damaged s2 and s3 have a message for bob, and an intact copy of the store of s3."""
    group = cluster(3)
    s1, s2, s3 = group.stations
    group.agent("bob", "s1").close()
    with group.agent("ada", "s2") as ada:
        s1.stop()
        store(ada, "bob", b"rare")
        store(ada, "ada", b"last")  # an agent may resend its last message
    s3.stop()
    shutil.copy(s3.directory / "station.db", group.directory / "intact")
    damage(s2)
    damage(s3)
    s1.start()
    return group


def test_two_damaged_stations_are_not_given_up_unasked(two_damaged, monkeypatch):
    s1, s2, s3 = two_damaged.stations
    (s2.directory / "station.db").unlink()
    write_peers(s2.directory, read_peers(s2.directory)[:1])  # so it must learn of s3 from s1
    for station, silent in ((s2, s3), (s3, s2)):
        text = refusal(station, monkeypatch, "To accept that loss")
        assert "has returned, been repaired or been declared lost" in text
        assert f"{silent.id} at {silent.stations} has not answered" in text
        assert "could be lost" in text
        assert commands_in(text) == [["recover", str(station.directory), "--force"]]
    assert set(states(s1).values()) == {"active"}

    failed_start(s3)
    shutil.copy(two_damaged.directory / "intact", s3.directory / "station.db")
    start(s3)
    assert not (s3.directory / "damaged").exists()
    recover(s2)
    start(s2)
    assert read(two_damaged.agent("bob", "s1"), b"rare") == [b"rare"]


def attempt(station, monkeypatch, *options):
    """Run a repair that waits only briefly, and return its error or "repaired"."""
    with monkeypatch.context() as patch:
        patch.setattr(recovery, "REACH_S", 0.5)
        patch.setattr(recovery, "CONFIRM_S", 1)
        try:
            recover(station, *options)
        except CommandFailed as error:
            return str(error).splitlines()[-1]
    return "repaired"


def test_two_forced_repairs_can_run_one_after_the_other(two_damaged, monkeypatch):
    _, s2, s3 = two_damaged.stations
    wanted = "not finished: waiting for s3 (not linked)"
    text = until(lambda: wanted in (text := attempt(s2, monkeypatch, "--force")) and text, wanted)
    assert shlex.split(text.rpartition("mss-station ")[2]) == ["recover", str(s2.directory), "--force"]
    waiting = [s3, s2]

    def follow_the_advice():
        station = waiting.pop(0)
        if attempt(station, monkeypatch, "--force") == "repaired":
            station.start()
        else:
            waiting.append(station)
        return not waiting

    until(follow_the_advice, "both stations are repaired")
    start(s2, s3)
    bob = two_damaged.agent("bob", "s1")
    store(bob, "bob", b"new")
    assert read(bob, b"new") == [GAP, b"new"]


@pytest.mark.long
def test_a_repair_through_a_peer_that_is_behind_and_cut_off_loses_nothing(cluster, monkeypatch):
    group = cluster(3, proxies=True)
    station = group.stations[1]
    group.agent("bob", "s1").close()
    sent = [b"%d" % number for number in range(20)]
    with group.agent("ada", "s2") as ada:
        group.cut("s1", "s2")
        group.cut("s1", "s3")
        for body in sent:
            store(ada, "bob", body)
    damage(station)
    group.restore("s1", "s2")
    until(lambda: "not finished: waiting for s3" in attempt(station, monkeypatch), "the repair names the obstacle")
    group.restore("s1", "s3")
    recover(station)
    start(station)
    assert read(group.agent("bob", "s1"), sent[-1]) == sent


def run_patiently(arguments):
    recovery.CONFIRM_S = 10 * PATIENCE_S
    return main(arguments)


@pytest.mark.long
def test_two_forced_repairs_tell_the_hosts_of_the_loss(two_damaged, monkeypatch):
    s1, s2, s3 = two_damaged.stations
    repairs = {s2: spawn(s2, "recover", "--force", program=run_patiently)}
    until(lambda: states(s1)["s2"] == "lost", "s2 is declared lost")
    refusal(s3, monkeypatch, "s1 has not finished collecting the messages of s2")
    repairs[s3] = spawn(s3, "recover", "--force", program=run_patiently)
    while repairs:
        station = until(lambda: next((each for each in repairs if repairs[each].poll() is not None), None), "a repair")
        assert repairs.pop(station).wait() == 0, station.output()
        station.start()
    start(s2, s3)
    bob = two_damaged.agent("bob", "s1")
    store(bob, "bob", b"new")
    assert read(bob, b"new") == [GAP, b"new"]


def test_a_peer_that_is_being_rebuilt_does_not_count(cluster, monkeypatch):
    one, other = cluster(2).stations
    damage(other)
    recover(other)
    damage(one)
    refusal(one, monkeypatch, "Even --force needs one peer")
    other.start()
    assert "--force" in refusal(one, monkeypatch, "s2.2 has not caught up")
    assert states(other)["s1"] == "active"


@pytest.mark.long
def test_each_station_is_repaired_in_turn_through_its_routes(cluster):
    group = cluster(3, proxies=True)
    group.agent("bob", "s1").close()
    store(group.agent("ada", "s1"), "bob", b"kept")
    for station in group.stations:
        damage(station, "missing")
        until(lambda s=station: run_command("mss-station", "recover", s.directory).returncode == 0, "the repair")
        start(station)
    assert read(group.agent("bob"), b"kept")[-1] == b"kept"


@pytest.mark.long
def test_a_damaged_copy_does_not_replace_a_running_station(cluster, tmp_path, monkeypatch):
    one, other = cluster(2).stations
    shutil.copytree(other.directory, tmp_path / "copy", ignore=shutil.ignore_patterns("control", "station.db*"))
    monkeypatch.setattr(recovery, "REACH_S", 1)
    until(lambda: "s2 is still running" in failure("recover", tmp_path / "copy", "--force"), "the refusal")
    assert states(one)["s2"] == "active"


@pytest.mark.long
def test_a_station_that_was_declared_lost_needs_an_invitation(cluster):
    one, other = cluster(2).stations
    damage(other)
    station_command("stations", "retire", one.directory, "s2", "--lost", "--force")
    assert "add --token" in failure("recover", other.directory)
    assert recover(other, "--token", invite(one))["station"] == "s2.2"
    start(other)


@pytest.mark.long
def test_an_invitation_replaces_a_store_of_a_newer_format(cluster):
    one, other = cluster(2).stations
    other.stop()
    edit(other.directory, "PRAGMA user_version = 12")
    assert "Run the release that wrote it" in failure("recover", other.directory, "--force")
    assert states(one)["s2"] == "active"
    station_command("stations", "retire", one.directory, "s2", "--lost", "--force")
    assert recover(other, "--token", invite(one))["station"] == "s2.2"
    start(other)


def test_a_lone_station_stays_stopped_after_damage_in_a_message_and_is_restored(cluster, tmp_path):
    group = cluster(1)
    (station,) = group.stations
    directory = station.directory
    group.agent("bob").close()
    store(group.agent("ada"), "bob", b"a waiting message")
    station_command("backup", directory, tmp_path / "backup")
    station.stop()
    flip_all(b"a waiting message", directory / "station.db")
    station.spawn()
    with group.agent("bob", wait=False):
        assert station.wait_end() == 3

    before = files(station)
    texts = [failed_start(station), *(failure(command, directory) for command in ("health", "status", "recover"))]
    assert [commands_in(text) for text in texts] == [[["restore", "FILE", str(directory)]]] * len(texts)
    assert files(station)[directory / "station.db"] == before[directory / "station.db"]
    station_command("restore", tmp_path / "backup", directory)
    start(station)
    assert read(group.agent("bob"), b"a waiting message") == [GAP, b"a waiting message"]
    rows = json.loads(station_command("logs", "upload", directory, tmp_path / "logs", "--json"))
    assert {row["state"] for row in rows if row.get("station") == "s1"} == {"copied"}


def test_damage_that_a_backup_finds_stops_the_next_start(cluster, tmp_path, monkeypatch):
    group = cluster(1)
    (station,) = group.stations
    group.agent("bob").close()
    with group.agent("ada") as ada:
        store(ada, "bob", b"a waiting message")
    station.stop()
    flip_all(b"a waiting message", station.directory / "station.db")
    start(station)
    failure("backup", station.directory, tmp_path / "backup")
    assert station.admin.health().ready
    monkeypatch.setattr(repair, "LOCK_WAIT_S", float("inf"))
    assert "but only if it runs on" in failure("recover", station.directory)
    station.stop()
    assert "mss-station restore" in failure("status", station.directory)
    assert "mss-station restore" in failed_start(station)
    (station.directory / "damaged").unlink()
    start(station)


def test_every_log_is_uploaded_after_two_restores_of_one_backup(cluster, tmp_path):
    group = cluster(1)
    (station,) = group.stations
    group.agent("bob").close()  # a log without events has no segment
    station_command("backup", station.directory, tmp_path / "backup")
    for kind in ("missing", "halved"):
        damage(station, kind)
        station_command("restore", tmp_path / "backup", station.directory)
        start(station)
    rows = json.loads(station_command("logs", "upload", station.directory, tmp_path / "logs", "--json", "--repair"))
    assert {(row["station"], row["state"]) for row in rows if "station" in row} == {
        ("s1", "copied"),
        ("s1.2", "copied"),
    }
    (folder,) = tmp_path.glob("logs/demo/s1.2-*")
    keys = {each.id: each.keys for each in read_keys((folder / "keys.json").read_bytes()).stations}
    assert read_segment(min(folder.glob("*.rclog")).read_bytes()).header.key in map(key_id, publics(keys["s1.2"]))


def test_a_restore_into_a_group_needs_only_the_configuration_of_the_backup(cluster, tmp_path):
    station = cluster(2).stations[1]
    station.stop()
    write_damaged_backup(station.directory, tmp_path / "backup")
    result = json.loads(station_command("restore", tmp_path / "backup", station.directory, "--json"))
    assert result == {"group": "demo", "station": "s2.2", "slot": 3, "alone": False}


def test_an_interrupted_repair_advises_only_finishing_it(cluster):
    station = cluster(2).stations[1]
    damage(station, "missing")
    for step in (("open", "peers.json"), ("os.mkdir", "store.old")):
        assert spawn(station, "recover", program=partial(interrupt_at, *step)).wait(PATIENCE_S) == 3
        last = station.output().splitlines()[-1]
        assert commands_in(last) == [["recover", str(station.directory)]]
        assert "token" not in last
    for text in (failure("health", station.directory), failed_start(station)):
        assert "its repair has begun; finish" in text
    assert recover(station)["station"] == "s2.2"


@pytest.mark.parametrize("is_put_back", [False, True])
def test_up_waits_for_the_repair_and_then_runs(cluster, tmp_path, is_put_back):
    station = cluster(2).stations[1]
    station.stop()
    intact = shutil.copy(station.directory / "station.db", tmp_path)
    damage(station)
    options = ["--id", "s2", "--group", "demo", "--hosts", station.hosts, "--stations", station.stations]
    options += ["--peers", "http://127.0.0.1:1", "--token-file", str(tmp_path / "unused")]  # a member asks no API
    assert spawn(station, "up", *options).wait(PATIENCE_S) == 3
    station.process = spawn(station, "up", *options)
    until(lambda: re.search("waiting: .*mss-station recover", station.output()), "`up` names the remedy")
    if is_put_back:
        shutil.copy(intact, station.directory)
    else:
        recover(station)
    until(lambda: station.admin.health().ready, "`up` runs the new station")


@pytest.mark.long
def test_a_supervisor_that_keeps_restarting_the_station_does_not_prevent_the_repair(cluster):
    station = cluster(2).stations[1]
    damage(station)
    failed_start(station)
    repairing = spawn(station, "recover")

    def supervise():
        if not station.running:
            station.spawn()
        return station.serves()

    until(supervise, "the new station serves")
    assert repairing.wait(PATIENCE_S) == 0


def repair_with_a_kill(station, kind, name, count):
    """Damage the station, kill its repair at one step, and repeat the command. Return whether it was killed."""
    directory, old = station.directory, read_station(station.directory).info
    station.kill()
    damage(station, kind)
    before = {path.name: data for path, data in files(station).items() if path.parent == directory}
    code = spawn(station, "recover", program=partial(run_until_step, name, count)).wait(PATIENCE_S)
    assert code in (0, -signal.SIGKILL), station.output()
    if read_station(directory).info.slot == old.slot:
        assert commands_in(failed_start(station)) == [["recover", str(directory)]]
    result = recover(station)
    assert result["slot"] == old.slot + 1
    for file in ("station.db", "station.db-wal"):
        assert files(station).get(directory / result["old_store"] / file) == before.get(file)
    start(station)
    return code != 0


def test_a_repair_is_repeated_after_a_kill(cluster):
    station = cluster(2).stations[1]
    assert repair_with_a_kill(station, "missing", "station.toml", 1), "the new store exists"
    assert repair_with_a_kill(station, "application", "station.db-shm", 1), "only the write-ahead log has moved"
    assert repair_with_a_kill(station, "application", "store.old", 1), "the group has admitted the new station"


@pytest.mark.long
@pytest.mark.parametrize("kind", ["missing", "application"])
def test_a_repair_is_repeated_after_a_kill_at_every_step(cluster, kind):
    group = cluster(3)
    station = group.stations[2]
    group.agent("bob", "s1").close()
    store(group.agent("ada", "s1"), "bob", b"kept")
    steps = next(count for count in itertools.count(1) if not repair_with_a_kill(station, kind, "/s3/", count))
    assert steps > 25
    assert read(group.agent("bob"), b"kept")[-1] == b"kept"
