"""With default settings, one destroyed station loses no `stored` message, even if its links lag behind."""

from __future__ import annotations

import os
import resource
import shutil
import time
from contextlib import closing

import pytest

from examples.support.cluster import Cluster
from examples.support.commands import station_command
from examples.support.link_profiles import LinkProfile
from roamcast.mh_agent import Message
from tests.support.harness import until
from tests.support.small_volume import run_on_small_volume


@pytest.fixture
def start(tmp_path):
    """A function that founds a group as an operator does, with `init` and `join`, and enrols ada and bob at s1."""
    with closing(Cluster(tmp_path, 1, later=2)) as cluster:

        def start(stations):
            cluster.start()
            for _ in range(stations - 1):
                cluster.join(cluster.station("s1"))
                cluster.start()
                cluster.wait_serving()
            cluster.enrol(["ada", "bob"], "s1")
            cluster.sync()
            until(lambda: all(copies(station) == (2, False) for station in cluster.stations), "two copies")
            return cluster

        yield start


def copies(station):
    status = station.status()["failover"]
    return status["copies"], status["one_copy"]


def received(agent, count):
    """Return the bodies of the next `count` messages."""
    bodies = []
    while len(bodies) < count:
        event = agent.receive(60)
        assert event is not None, f"{len(bodies)} of {count} messages have arrived"
        if isinstance(event, Message):
            bodies.append(event.body)
        event.ack()
    return bodies


def narrow_links_of(cluster, station, bits_per_s):
    for ends, proxy in cluster.links.of_stations.items():
        if station in ends:
            proxy.shape(LinkProfile(up_bits_per_s=bits_per_s, down_bits_per_s=bits_per_s))


@pytest.mark.long("2-narrow", "3-narrow")
@pytest.mark.parametrize(
    ("bits_per_s", "count", "size", "awaited"),
    [pytest.param(4_000_000, 40, 50_000, 10, id="lagging"), pytest.param(48_000, 3, 150_000, 1, id="narrow")],
)
@pytest.mark.parametrize("stations", [2, 3])
def test_a_destroyed_station_loses_no_stored_message(start, stations, bits_per_s, count, size, awaited):
    cluster = start(stations)
    s1 = cluster.station("s1")
    cluster.agent("bob", "s1").close()
    ada = cluster.agent("ada", "s1")
    for other in cluster.stations[1:]:
        cluster.cut("ada", other.id)  # so that only the lagging links can carry her messages to the others
    narrow_links_of(cluster, "s1", bits_per_s)
    bodies = [os.urandom(size) for _ in range(count)]
    receipts = [ada.send("bob", body) for body in bodies]
    assert receipts[awaited - 1].wait(120) == "stored"
    s1.kill()
    shutil.rmtree(s1.directory)
    s1.retired = True
    assert "one-copy:" not in s1.output().rpartition("one-copy-ended")[2]
    stored = sum(receipt.state == "stored" for receipt in receipts)

    bob = cluster.agent("bob", "s2")
    assert received(bob, stored) == bodies[:stored]
    cluster.restore("ada")
    assert received(bob, count - stored) == bodies[stored:]

    station_command("stations", "retire", cluster.station("s2").directory, "s1", "--lost")
    assert ada.send("bob", b"last").wait(60) == "stored"
    assert received(bob, 1) == [b"last"]
    assert {receipt.state for receipt in receipts} == {"stored"}


def kill(station):
    station.kill()
    return station.spawn


def freeze(station):
    station.freeze()
    return station.thaw


def forbid_writes(station, file_bytes_max=1):
    limits = resource.prlimit(station.process.pid, resource.RLIMIT_FSIZE)
    resource.prlimit(station.process.pid, resource.RLIMIT_FSIZE, (file_bytes_max, limits[1]))
    return lambda: resource.prlimit(station.process.pid, resource.RLIMIT_FSIZE, limits)


@pytest.mark.long("freeze", "forbid_writes")
@pytest.mark.parametrize("fail", [kill, freeze, forbid_writes])
def test_a_pair_goes_on_with_one_copy_and_reports_it_until_the_peer_has_caught_up(start, fail):
    cluster = start(2)
    s1, s2 = cluster.stations
    ada, bob = cluster.agent("ada", "s1"), cluster.agent("bob", "s1")
    mend = fail(s2)
    assert ada.send("bob", b"one copy").wait(60) == "stored"
    assert received(bob, 1) == [b"one copy"]
    assert copies(s1) == (1, True)
    until(lambda: "one_copy" in [problem.kind for problem in s1.admin.health().problems], "`health` reports one copy")
    assert s1.admin.health().ready

    bob.close()
    assert ada.send("bob", b"copied later").wait(60) == "stored"
    mend()
    until(lambda: copies(s1) == (2, False), "the peer has caught up")
    s1.kill()
    shutil.rmtree(s1.directory)
    assert received(cluster.agent("bob", "s2"), 1) == [b"copied later"]


def test_a_pair_goes_on_while_only_small_commits_succeed_at_one_station(start):
    cluster = start(2)
    s1, s2 = cluster.stations
    ada = cluster.agent("ada", "s1")
    cluster.cut("ada", "s2")
    largest = max(file.stat().st_size for file in s2.directory.glob("station.db*"))
    mend = forbid_writes(s2, largest + 400_000)
    while "store_failed" not in s2.output():
        assert ada.send("bob", bytes(250_000)).wait(60) == "stored"
    assert s2.output().count("store_works_again") <= 5  # it did not have to use up its last room first
    until(lambda: copies(s1) == (1, True), "one copy is reported")
    mend()
    until(lambda: copies(s1) == (2, False), "the peer has caught up")


def test_a_pair_goes_on_while_the_disk_of_one_station_is_full(tmp_path):
    run_on_small_volume(tmp_path, f"{__package__}.full_peer")


def test_a_survivor_that_restarts_alone_waits_for_its_peer(start):
    cluster = start(2)
    s1, s2 = cluster.stations
    ada = cluster.agent("ada", "s1")
    s2.kill()
    s1.kill()
    s1.spawn()
    receipt = ada.send("bob", b"waits")
    until(lambda: ada.status["waiting"], "the sender learns the reason")
    time.sleep(2)  # a survivor that kept running would have gone on by now
    assert receipt.state != "stored"
    s2.spawn()
    assert receipt.wait(60) == "stored"
