"""A rollback is noticed by a host or peer that returns late, and nothing else is taken for one."""

from __future__ import annotations

import shutil
import signal
import time

import pytest

from examples.support.commands import station_command
from roamcast.mh_agent import Discontinuity, Message, StateLost
from roamcast.mss_station.runtime.pauses import FREEZE_MIN
from roamcast.mss_station.store import STORE_NAME
from roamcast.mss_station.testing import LocalGroup
from tests.support.waiting import TIMEOUT_S, until
from tests.unit.mss_station.store.older_stores import query

REFILL = [b"refill %d" % number for number in range(20)]


def send(group, sender, to, bodies, station=None):
    """Attach a host, have its messages stored, and close the agent."""
    with group.agent(sender, station) as agent:
        for body in bodies:
            assert agent.send(to, body).wait(TIMEOUT_S) == "stored"


def receive_through(agent, last):
    """Return the bodies of the messages up to `last`, and the types of other events."""
    received = []
    while last not in received:
        event = agent.receive(timeout=TIMEOUT_S)
        assert event is not None, f"only {received} arrived"
        event.ack()
        received.append(event.body if isinstance(event, Message) else type(event))
    return received


def snapshot(station):
    """Return the content of the running station's store."""
    station.signal(signal.SIGSTOP)
    files = {file: file.read_bytes() for file in station.directory.glob(f"{STORE_NAME}*")}
    station.signal(signal.SIGCONT)
    return files


def revert(station, files):
    """Kill the station, and overwrite its store in place."""
    station.kill()
    for file, content in files.items():
        file.write_bytes(content)


def assert_stops(station):
    assert station.wait_end() == 3
    assert "store-went-back" in station.output()


@pytest.fixture
def lone(tmp_path):
    with LocalGroup(hosts=["ada", "bob", "cy"], directory=tmp_path) as group:
        for name in ("ada", "bob", "cy"):
            group.agent(name).close()
        yield group


def test_after_the_recovery_a_witness_gets_the_messages_that_have_the_ids_which_it_knows(lone):
    station = lone.station("s1")
    files = snapshot(station)
    station.restart()
    send(lone, "ada", "bob", [b"lost"] * 7 + [b"last"])
    with lone.agent("bob") as bob:
        receive_through(bob, b"last")
    revert(station, files)
    station.start()
    send(lone, "cy", "bob", REFILL)
    with lone.agent("ada", wait=False):
        assert_stops(station)
    station_command("recover", station.directory)
    station.start()
    assert receive_through(lone.agent("bob"), REFILL[-1]) == [StateLost, Discontinuity, *REFILL]


def test_a_proof_from_after_a_rotation_of_the_key_for_hosts_counts_after_a_restart(lone):
    station = lone.station("s1")
    station_command("keys", "rotate", station.directory, "--hosts")

    def is_refreshed(name):
        before = lone.credential(name).read_text()
        station_command("hosts", "refresh", station.directory, lone.credential(name))
        return lone.credential(name).read_text() != before

    until(lambda: is_refreshed("ada"), "the new key is announced")
    files = snapshot(station)
    send(lone, "ada", "bob", [b"lost"])
    revert(station, files)
    station.start()
    lone.agent("ada", wait=False)
    assert_stops(station)


@pytest.mark.parametrize("witness", ["ada", pytest.param("bob", marks=pytest.mark.long)])
def test_a_host_stops_a_lone_station_that_has_refilled_its_log_and_restarted(lone, witness):
    station = lone.station("s1")
    files = snapshot(station)
    send(lone, "ada", "bob", [b"lost"])
    if witness == "bob":
        with lone.agent("bob") as bob:
            receive_through(bob, b"lost")
    revert(station, files)
    station.start()
    send(lone, "cy", "cy", REFILL)
    station.restart()

    lone.agent(witness, wait=False)
    assert_stops(station)
    station.spawn()
    assert station.wait_end() == 3

    station_command("recover", station.directory)
    station.start()
    send(lone, "cy", "ada", [b"new"])
    send(lone, "cy", "bob", [b"new"])
    other = "bob" if witness == "ada" else "ada"
    assert receive_through(lone.agent(other), b"new") == [Discontinuity, b"new"]


@pytest.mark.long
def test_enrolments_at_a_stopped_station_do_not_hide_a_rollback(lone):
    station = lone.station("s1")
    files = snapshot(station)
    send(lone, "ada", "bob", [b"lost"])
    with lone.agent("bob") as bob:
        receive_through(bob, b"lost")
    revert(station, files)
    station.admin.hosts.enrol_many([f"h{number}" for number in range(20)], lone.directory / "more")
    station.start()
    lone.agent("bob", wait=False)
    assert_stops(station)


def test_kills_restarts_freezes_and_moves_raise_no_alarm(lone, tmp_path):
    station = lone.station("s1")

    def runs():
        return len(query(station.directory, "SELECT id FROM run"))

    def freeze():
        before = runs()
        station.signal(signal.SIGSTOP)
        time.sleep(FREEZE_MIN / 1e6)
        station.signal(signal.SIGCONT)
        lone.agent("cy").close()
        assert runs() > before, "a snapshot with memory may have been resumed"

    def move():
        station.stop()
        station.directory.rename(tmp_path / "before")
        shutil.copytree(tmp_path / "before", station.directory)

    steps = (station.kill, station.stop, freeze, move)
    for step in steps:
        send(lone, "ada", "bob", [step.__name__.encode()])
        step()
        station.start()
    send(lone, "ada", "bob", [b"last"])
    assert receive_through(lone.agent("bob"), b"last") == [b"kill", b"stop", b"freeze", b"move", b"last"]


def test_a_peer_that_was_down_stops_a_station_that_has_reused_its_ids(tmp_path):
    with LocalGroup(3, hosts=["ada", "bob", "cy"], directory=tmp_path) as group:
        first, witness, third = group.stations
        for name, station in (("ada", "s1"), ("bob", "s3"), ("cy", "s1")):
            group.agent(name, station).close()
        third.stop()
        first.stop()
        files = snapshot(first) | dict.fromkeys([first.directory / f"{STORE_NAME}-wal"], b"")
        first.start()
        send(group, "ada", "bob", [b"lost"], "s1")
        witness.kill()
        revert(first, files)
        third.start()
        first.start()
        send(group, "cy", "bob", REFILL, "s1")
        first.restart()
        first.restart()  # the count of starts no longer shows the rollback

        witness.spawn()
        assert_stops(first)
        witness.wait_ready()
        until(lambda: all("s1" not in peer.linked_peers() for peer in (witness, third)), "the links are lost")
        station_command("recover", first.directory)
        first.start()
        send(group, "ada", "bob", [b"new"], "s3")
        assert Discontinuity in receive_through(group.agent("bob", "s3"), b"new")
