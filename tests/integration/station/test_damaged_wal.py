"""A flipped bit in the write-ahead log of a killed station is a rollback.

SQLite takes the damaged frame for a torn write, and drops its transaction and all later ones without an error.
"""

from __future__ import annotations

import pytest

from examples.support.commands import station_command
from roamcast.mh_agent import Discontinuity, Message
from roamcast.mss_station.store import STORE_NAME
from roamcast.mss_station.testing import LocalGroup
from tests.support.waiting import TIMEOUT_S, until

EARLIER, DAMAGED, LATER, NEW = b"an earlier commit", b"the damaged commit", b"a later commit", b"after the restart"
STORED = [EARLIER, DAMAGED, LATER]


def kill_and_damage(station, content=DAMAGED):
    """Flip a bit in the first frame that has `content`."""
    station.kill()
    wal = station.directory / f"{STORE_NAME}-wal"
    data = bytearray(wal.read_bytes())
    data[data.index(content)] ^= 1
    wal.write_bytes(data)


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
        received.append(event.body if isinstance(event, Message) else type(event))
    return received


def assert_stops_as_rolled_back(station):
    assert station.wait_end() == 3
    assert "store-went-back" in station.output()


@pytest.mark.long
@pytest.mark.full("origin-on")
@pytest.mark.parametrize("failover", ["off", "on"])
@pytest.mark.parametrize("origin", ["s1", "s2"], ids=["origin", "replica"])
def test_in_a_group_the_station_stops_and_its_host_gets_everything(tmp_path, origin, failover):
    with LocalGroup(3, hosts=["bob", "ada", "cy"], settings={"failover": failover}, directory=tmp_path) as group:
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
        warning = [Discontinuity] if failover == "off" else []  # with one copy, the peers cannot rule out a loss
        assert receive_through(group.agent("bob", "s3"), NEW) == [*warning, *STORED, NEW]


@pytest.fixture
def lone(tmp_path):
    """A running group of one station, which has lost ada's last two messages. All hosts are absent."""
    with LocalGroup(hosts=["ada", "bob", "cy"], directory=tmp_path) as group:
        group.agent("bob").close()
        broadcast(group, "ada", "s1", STORED)
        kill_and_damage(group.station("s1"))
        group.start()
        yield group


def test_a_lone_station_notices_only_when_a_host_brings_a_proof(lone):
    station = lone.station("s1")
    broadcast(lone, "cy", "s1", [NEW])
    bob = lone.agent("bob")
    assert receive_through(bob, NEW) == [EARLIER, NEW]

    lone.agent("ada", wait=False)
    assert_stops_as_rolled_back(station)

    station_command("recover", station.directory)
    station.start()
    assert isinstance(bob.receive(timeout=TIMEOUT_S), Discontinuity)


@pytest.mark.long
def test_a_lone_station_that_has_refilled_its_log_and_restarted_only_logs_a_claim(lone):
    station = lone.station("s1")
    refill = [b"refill %d" % number for number in range(10)]
    broadcast(lone, "cy", "s1", refill)
    station.restart()

    lone.agent("ada", wait=False)
    until(lambda: "unproven-claim" in station.output(), "ada has claimed her receipts")
    broadcast(lone, "cy", "s1", [NEW])
    assert receive_through(lone.agent("bob"), NEW) == [EARLIER, *refill, NEW]


@pytest.mark.long
def test_a_lone_station_cannot_notice_that_a_revocation_was_undone(tmp_path):
    with LocalGroup(directory=tmp_path) as group:
        group.agent("ada").close()
        group.admin.topics.add("damaged-topic")
        group.admin.hosts.revoke("ada")
        kill_and_damage(group.station("s1"), b"damaged-topic")
        group.start()

        assert group.agent("ada").status["state"] == "open"
