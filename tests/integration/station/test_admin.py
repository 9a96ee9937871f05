"""`Admin` and the commands at running stations: what a change has reached when it returns, and restarts."""

from __future__ import annotations

import json
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from roamcast.mss_station import NameTaken, NotFound, NotReplicated, UsageError
from roamcast.mss_station.cli import main
from roamcast.mss_station.testing import LocalGroup
from tests.support.waiting import TIMEOUT_S, until
from tests.unit.calls import counting_calls


@pytest.fixture(autouse=True)
def patience(monkeypatch):
    for name in ("COPY_WAIT_S", "START_WAIT_S"):
        monkeypatch.setattr(f"roamcast.mss_station.admin.client.{name}", TIMEOUT_S)


@pytest.fixture(scope="module")
def shared_group():
    with LocalGroup(3, hosts=["ann", "bob", "eve", "phone"]) as group:
        yield group


@pytest.fixture
def group(shared_group):
    yield shared_group
    shared_group.restore()
    shared_group.start()


def test_a_confirmed_revocation_outlives_its_station(group):
    s1, s2, s3 = group.stations
    group.cut("s1", "s3")
    group.cut("s2", "s3")
    change = s1.admin.hosts.revoke("ann")
    s1.kill()
    assert (change.single_copy, change.warnings) == (False, ())
    assert s2.admin.hosts.get("ann").revoked and not s3.admin.hosts.get("ann").revoked


def test_a_change_that_no_peer_has_says_so(group, capsys, monkeypatch):
    s1 = group.station("s1")
    group.cut("s1")
    until(lambda: not s1.linked_peers(), "s1 has lost its links")
    monkeypatch.setattr("roamcast.mss_station.admin.client.COPY_WAIT_S", 0.2)
    admin = s1.admin
    results = [
        admin.hosts.rekey("eve"),
        admin.topics.add("alone"),
        admin.groups.add("crew", ["eve"]),
        admin.settings.set("away-max", "14d"),
    ]
    for result in results:
        assert result.single_copy and "only this station" in result.warnings[-1]

    for step in (lambda: None, s1.restart):  # the repetition writes nothing, and is no safer
        step()
        assert main(["hosts", "revoke", str(s1.directory), "bob", "--json"]) == 0
        out, err = capsys.readouterr()
        assert json.loads(out)["single_copy"] and err.startswith("warning: only this station")
    assert main(["config", "sync", str(s1.directory), "--timeout", "0.2"]) == 3
    assert "s2, s3 did not confirm" in capsys.readouterr().err

    s1.stop()
    assert "because it is stopped" in admin.topics.add("offline").warnings[0]
    with pytest.raises(NotReplicated, match="stopped"):
        admin.sync(0)
    group.restore()
    s1.spawn()
    admin.sync(TIMEOUT_S)
    for peer in group.stations[1:]:
        assert peer.admin.hosts.get("bob").revoked and peer.admin.topics.get("offline").name == "offline"


def test_after_sync_a_host_at_any_station_can_use_a_new_topic(group, monkeypatch):
    admin, phone = group.station("s1").admin, group.agent("phone", "s3")
    group.cut("s1", "s3", silent=True)
    group.cut("s2", "s3", silent=True)
    assert not admin.topics.add("ride").single_copy
    admin.sync(TIMEOUT_S, stations=["s1", "s2"])
    with pytest.raises(NotReplicated) as caught:
        admin.sync(0.2)
    assert caught.value.stations == ("s3",)
    with pytest.raises(NotFound):
        admin.sync(stations="s9")

    with monkeypatch.context() as patch:
        patch.setattr(group, "sync", lambda: None)
        group.restore()
    admin.sync(TIMEOUT_S)
    assert phone.subscribe("ride").wait(TIMEOUT_S) == "stored"


@pytest.mark.parametrize("count", [2_000, 100_000])
def test_a_permission_list_of_any_length_is_refused_with_the_remedy(group, count):
    names, admin = [f"courier-{number}" for number in range(count)], group.admin
    for call in (
        lambda: admin.topics.add("big", send=names),
        lambda: admin.topics.grant("big", "send", names, only=True),
        lambda: admin.config.set("topics/big/send", ",".join(names)),
        lambda: admin.settings.set("may-broadcast", names),
    ):
        with pytest.raises(UsageError, match=r"names are too many.*into a group"):
            call()


def test_adding_a_topic_costs_the_caller_the_same_however_many_exist():
    with LocalGroup(proxies=False) as group:
        topics, counts = group.admin.topics, []
        for number in range(60):
            with counting_calls() as calls:
                topics.add(f"ride.{number:02}")
            counts.append(calls.count)
        assert min(counts[-5:]) <= min(counts[:5])
        assert "differs only in case" in topics.add("Ride.07").warnings[0]
        assert "not part of ride.*: ride.00, ride.01" in topics.add("ride.<host>").warnings[0]
        with pytest.raises(NameTaken):
            topics.add("ride.07")


def test_enrolments_succeed_while_their_station_restarts(group):
    s1, is_done = group.station("s1"), threading.Event()

    def log_in(prefix):
        names = []
        while not is_done.wait(0.02):
            names.append(s1.admin.hosts.enrol(f"{prefix}{len(names)}").host.name)
        return names

    with ThreadPoolExecutor() as threads:
        workers = [threads.submit(log_in, prefix) for prefix in "xy"]
        try:
            for _ in range(3):
                s1.restart()
        finally:
            is_done.set()
        enrolled = {name for worker in workers for name in worker.result()}
    s1.admin.sync(TIMEOUT_S)
    assert enrolled and enrolled <= {host.name for host in group.station("s3").admin.hosts.list()}
