"""A flipped bit in the write-ahead log of a killed station is a rollback.

SQLite takes the damaged frame for a torn write, and drops its transaction and all later ones without an error.
"""

from __future__ import annotations

import random
import sqlite3
import struct
from contextlib import closing

import pytest

from examples.support.commands import CommandFailed, station_command
from roamcast.mh_agent import Discontinuity, Message
from roamcast.mss_station.monitoring.health import ask_health
from roamcast.mss_station.store import STORE_NAME
from roamcast.mss_station.system.markers import DOUBT_MARKER
from roamcast.mss_station.testing import LocalGroup
from roamcast.mss_station.testing.local_station import fork_command
from tests.support.waiting import TIMEOUT_S, until

EARLIER, DAMAGED, LATER, NEW = b"an earlier commit", b"the damaged commit", b"a later commit", b"after the restart"
STORED = [EARLIER, DAMAGED, LATER]
FRAME = 24 + 4096
"""The bytes of a frame's header and page. The frames follow the 32 bytes of the log's header."""


def kill_and_damage(station, content=DAMAGED):
    """Flip a bit in the first frame that has `content`."""
    station.kill()
    flip(station, wal_of(station).read_bytes().index(content))


def wal_of(station):
    return station.directory / f"{STORE_NAME}-wal"


def flip(station, offset, bit=0):
    data = bytearray(wal_of(station).read_bytes())
    data[offset] ^= 1 << bit
    wal_of(station).write_bytes(data)


def append_torn_commit(station):
    """Add the header of a commit frame without its page."""
    data = wal_of(station).read_bytes()
    torn_commit = (struct.pack(">II", 1, 1) + data[16:24]).ljust(FRAME, b"\0")  # page, size and the log's salts
    wal_of(station).write_bytes(data[: len(data) - (len(data) - 32) % FRAME] + torn_commit)


def broadcast(group, host, station, bodies):
    """Attach a host, have each message stored in a commit of its own, and close the agent."""
    with group.agent(host, station) as agent:
        for body in bodies:
            assert agent.broadcast(body).wait(TIMEOUT_S) == "stored"


def receive_through(agent, last):
    """Return the bodies of the messages up to `last`, and the types of other events."""
    received = []
    while last not in received:
        event = agent.receive(timeout=TIMEOUT_S)
        assert event is not None, f"only {received} arrived"
        event.ack()
        received.append(event.body if isinstance(event, Message) else type(event))
    return received


def assert_stops_as_rolled_back(station):
    assert station.wait_end() == 3
    assert "store-went-back" in station.output()


@pytest.mark.long
@pytest.mark.full("origin-auto")
@pytest.mark.parametrize("copies", [1, "auto"])
@pytest.mark.parametrize("origin", ["s1", "s2"], ids=["origin", "replica"])
def test_in_a_group_the_station_stops_and_its_host_gets_everything(tmp_path, origin, copies):
    with LocalGroup(3, hosts=["bob", "ada", "cy"], settings={"copies": copies}, directory=tmp_path) as group:
        first, *peers = group.stations
        group.agent("bob", "s1").close()
        broadcast(group, "ada", origin, [EARLIER, DAMAGED])
        broadcast(group, "ada", "s1", [LATER])
        assert receive_through(group.agent("cy", "s3"), LATER) == STORED
        kill_and_damage(first)

        first.spawn()
        assert_stops_as_rolled_back(first)

        until(lambda: all("s1" not in peer.linked_peers() for peer in peers), "the peers have lost their links")
        station_command("recover", first.directory)
        first.start()
        broadcast(group, "ada", "s2", [NEW])
        warning = [Discontinuity] if copies == 1 else []  # with one copy, the peers cannot rule out a loss
        assert receive_through(group.agent("bob", "s3"), NEW) == [*warning, *STORED, NEW]


@pytest.fixture
def witnessed(tmp_path):
    """A group with two copies in which only s3 runs. It lacks ada's last two messages, and s1 has been killed."""
    with LocalGroup(3, hosts=["ada", "bob", "cy"], directory=tmp_path) as group:
        first, witness, third = group.stations
        group.agent("bob", "s3").close()
        group.agent("cy", "s3").close()
        broadcast(group, "ada", "s1", [EARLIER])
        third.stop()
        broadcast(group, "ada", "s1", [DAMAGED, LATER])
        first.kill()
        witness.kill()
        third.start()
        yield group


def start_and_assert_waits_for_s2(station):
    def has_judged_the_answer_of_s3():
        health = ask_health(station.directory)
        assert not health.ready, "it would reuse the ids of the dropped messages"
        return "start or reconnect s2, or" in health.text

    station.start()
    until(has_judged_the_answer_of_s3, "the station waits for s2 only")


def assert_witness_saves_everything(group):
    first, *peers = group.stations
    group.station("s2").start()
    assert_stops_as_rolled_back(first)
    until(lambda: all("s1" not in peer.linked_peers() for peer in peers), "the peers have lost their links")
    station_command("recover", first.directory)
    first.start()
    assert receive_through(group.agent("bob", "s3"), LATER) == STORED


def test_the_station_waits_for_the_only_witness_even_after_a_restart(witnessed):
    first = witnessed.station("s1")
    kill_and_damage(first)
    first.start()
    first.stop()
    start_and_assert_waits_for_s2(first)
    assert_witness_saves_everything(witnessed)


@pytest.mark.long
@pytest.mark.parametrize("sample", range(12))
def test_a_flip_anywhere_before_a_stored_message_loses_nothing(witnessed, seed, sample):
    first, rng = witnessed.station("s1"), random.Random(f"{seed} {sample}")
    anywhere = rng.randrange(32, wal_of(first).read_bytes().index(LATER))
    in_frame_header = anywhere - (anywhere - 32) % FRAME + rng.randrange(24)
    flip(first, rng.randrange(32) if sample == 0 else in_frame_header if sample % 2 else anywhere, rng.randrange(8))
    first.spawn()
    until(lambda: "store_in_doubt" in first.output(), "the station has noticed the damage")
    assert_witness_saves_everything(witnessed)


@pytest.mark.long
@pytest.mark.parametrize("at", ["s1", "s3"])
def test_hosts_are_told_if_the_witness_is_declared_lost(witnessed, at):
    first = witnessed.station("s1")
    kill_and_damage(first)
    start_and_assert_waits_for_s2(first)
    station_command("stations", "retire", witnessed.station(at).directory, "s2", "--lost")
    broadcast(witnessed, "cy", "s1", [NEW])
    assert Discontinuity in receive_through(witnessed.agent("bob", "s3"), NEW)


@pytest.mark.long
def test_a_damaged_witness_is_not_repaired_without_force(witnessed):
    first, witness, _ = witnessed.stations
    kill_and_damage(first)
    start_and_assert_waits_for_s2(first)
    (witness.directory / STORE_NAME).unlink()
    with pytest.raises(CommandFailed, match="s1 may have lost its last commits"):
        station_command("recover", witness.directory)
    station_command("recover", witness.directory, "--force")
    witness.start()
    broadcast(witnessed, "cy", "s1", [NEW])
    assert Discontinuity in receive_through(witnessed.agent("bob", "s3"), NEW)


@pytest.mark.long
def test_run_alone_overrides_the_doubt(witnessed):
    first = witnessed.station("s1")
    kill_and_damage(first)
    first.launch = lambda arguments, *rest: fork_command([*arguments, "--alone"], *rest)
    first.start()
    broadcast(witnessed, "cy", "s1", [NEW])
    assert ask_health(first.directory).reason != "awaiting_peer"


@pytest.mark.long
def test_after_an_ordinary_kill_one_peer_is_enough(witnessed):
    first = witnessed.station("s1")
    first.start()
    broadcast(witnessed, "cy", "s1", [NEW])
    assert ask_health(first.directory).reason != "awaiting_peer"


@pytest.mark.long
def test_after_a_torn_write_the_station_continues_once_all_peers_have_answered(witnessed):
    first, witness, _ = witnessed.stations
    append_torn_commit(first)
    (first.directory / f"{STORE_NAME}-shm").unlink()  # it is never synced, so it does not survive a power loss
    start_and_assert_waits_for_s2(first)
    witness.start()
    broadcast(witnessed, "ada", "s1", [NEW])
    assert receive_through(witnessed.agent("bob", "s3"), NEW) == [*STORED, NEW]
    assert not (first.directory / DOUBT_MARKER).exists()


def test_a_log_that_was_checkpointed_before_its_damage_stops_the_station(tmp_path):
    with LocalGroup(hosts=["ada", "bob"], directory=tmp_path) as group:
        station = group.station("s1")
        group.agent("bob").close()
        broadcast(group, "ada", "s1", [EARLIER])
        station.restart()  # empties the log, so that the commits before the damage cover few pages
        broadcast(group, "ada", "s1", [DAMAGED, LATER])
        station.kill()
        log = wal_of(station).read_bytes()
        with closing(sqlite3.connect(station.directory / STORE_NAME)) as connection:
            connection.execute("PRAGMA wal_checkpoint")
        wal_of(station).write_bytes(log)
        flip(station, 32 + FRAME + 100)  # the commit after that of the start

        station.spawn()
        assert station.wait_end() == 3
        assert "would mix older pages with newer ones" in station.output()
        with pytest.raises(CommandFailed, match="restore"):
            station_command("recover", station.directory)


@pytest.mark.parametrize("is_damaged", [False, True], ids=["killed within a frame", "last page damaged"])
def test_a_broken_last_frame_causes_a_gap_only_if_it_had_been_committed(tmp_path, is_damaged):
    with LocalGroup(hosts=["ada", "bob", "cy"], directory=tmp_path) as group:
        station = group.station("s1")
        group.agent("bob").close()
        broadcast(group, "ada", "s1", [EARLIER])
        group.admin.topics.add("last-commit")
        station.kill()
        if is_damaged:
            flip(station, wal_of(station).stat().st_size - 1)
        else:
            append_torn_commit(station)
        station.start()
        broadcast(group, "cy", "s1", [NEW])
        assert receive_through(group.agent("bob"), NEW) == [*[Discontinuity] * is_damaged, EARLIER, NEW]


@pytest.fixture
def lone(tmp_path):
    """A running group of one station, which has lost ada's last two messages. All hosts are absent."""
    with LocalGroup(hosts=["ada", "bob", "cy"], directory=tmp_path) as group:
        group.agent("bob").close()
        broadcast(group, "ada", "s1", STORED)
        kill_and_damage(group.station("s1"))
        group.start()
        yield group


def test_a_lone_station_tells_its_hosts_and_stops_when_one_proves_the_loss(lone):
    station = lone.station("s1")
    broadcast(lone, "cy", "s1", [NEW])
    bob = lone.agent("bob")
    assert receive_through(bob, NEW) == [Discontinuity, EARLIER, NEW]

    lone.agent("ada", wait=False)
    assert_stops_as_rolled_back(station)

    station_command("recover", station.directory)
    station.start()
    assert isinstance(bob.receive(timeout=TIMEOUT_S), Discontinuity)
