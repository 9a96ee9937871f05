"""`LocalGroup`, used as an application's tests would use it."""

from __future__ import annotations

import asyncio
import itertools
import os
import select
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from roamcast.mh_agent import Agent, AsyncAgent, KeyFileError, add_secret_key, generate_keys
from roamcast.mss_station import UsageError
from roamcast.mss_station.system import ports
from roamcast.mss_station.testing import GroupError, LocalGroup, wait_for
from roamcast.mss_station.testing import group as group_module
from tests.support.waiting import TIMEOUT_S


@pytest.fixture(scope="module")
def shared() -> Iterator[LocalGroup]:
    with LocalGroup(3, topics=["news"], settings={"presence": True}) as group:
        yield group


@pytest.fixture
def group(shared: LocalGroup) -> Iterator[LocalGroup]:
    yield shared
    shared.restore()
    shared.start()


def is_attached(agent: Agent | AsyncAgent) -> bool:
    return agent.status["state"] == "open"


def test_topics_settings_and_later_changes_reach_every_station(group):
    group.admin.topics.add("jobs")
    group.sync()
    for station in group.stations:
        assert [topic.name for topic in station.admin.topics.list()] == ["jobs", "news"]
        assert station.admin.settings.get("presence").value == "on"


def test_sync_does_not_wait_for_changes_that_others_make_meanwhile(group, monkeypatch):
    read, numbers = group_module._configuration, itertools.count()

    def read_after_a_sign_up(station):
        station.admin.hosts.enrol(f"user-{next(numbers)}")
        return read(station)

    group.admin.hosts.enrol("awaited")
    with monkeypatch.context() as patch:
        patch.setattr(group_module, "_configuration", read_after_a_sign_up)
        group.sync()
    assert [station.admin.hosts.get("awaited").name for station in group.stations] == ["awaited"] * 3


@pytest.mark.parametrize("silent", [False, True])
def test_a_cut_host_neither_sends_nor_receives_until_its_links_are_restored(group, silent):
    with group.agent(f"ada-{silent}", "s1") as ada, group.agent(f"bob-{silent}", "s2") as bob:
        assert (ada.status["station"], bob.status["station"]) == ("s1", "s2")
        bob.network_changed()  # from now on it dials the endpoints that the stations advertise
        assert bob.send(ada.name, "before").wait(TIMEOUT_S) == "stored"
        assert ada.receive(TIMEOUT_S).body == b"before"

        group.cut(bob.name, silent=silent)
        if not silent:
            wait_for(lambda: not is_attached(bob), "bob to notice")
        held = bob.send(ada.name, "from the tunnel")
        assert ada.send(bob.name, "into the tunnel").wait(TIMEOUT_S) == "stored"
        assert bob.receive(0.2) is None and held.state == "pending"

        group.restore(bob.name)
        assert bob.receive(TIMEOUT_S).body == b"into the tunnel"
        assert ada.receive(TIMEOUT_S).body == b"from the tunnel"


def test_cut_applies_to_an_agent_that_the_application_opens_with_its_own_key(group, tmp_path):
    keys = generate_keys()
    issued = group.admin.hosts.enrol("phone", public_key=keys.public).credential
    group.sync()

    async def run() -> None:
        async with AsyncAgent(add_secret_key(group.route(issued), keys.secret), state=tmp_path / "state") as phone:
            wait_for(lambda: is_attached(phone), "the phone to attach")
            group.cut("phone")
            wait_for(lambda: "unreachable" in str(phone.status["problem"]), "the phone to fail at reconnecting")

    asyncio.run(run())


def test_refreshing_a_credential_keeps_its_routes(group):
    file = group.credential("refreshed")
    before = file.read_text()
    group.admin.hosts.refresh(file)
    assert file.read_text() == before and "[routes]" in before
    file.write_text(before + '"s1" = 7001\n')
    with pytest.raises(KeyFileError, match="routes must be a table"):
        Agent(file)


def test_a_station_that_is_cut_off_sends_its_hosts_away_and_catches_up(group):
    with group.agent("near", "s1") as near, group.agent("far", "s3") as far:
        group.cut("s3")
        wait_for(lambda: not group.station("s3").linked_peers(), "s3 to notice")
        group.admin.settings.set("away-max", "3d")
        group.sync()
        assert [station.admin.settings.get("away-max").is_set for station in group.stations] == [True, True, False]
        assert far.send("near", "over the gap").wait(TIMEOUT_S) == "stored"
        assert near.receive(TIMEOUT_S).body == b"over the gap"
        assert far.status["station"] != "s3"
        group.restore("s3")
        assert group.station("s3").admin.settings.get("away-max").is_set


def test_messages_survive_a_kill_and_restarts_of_station_and_agent(group):
    station = group.station("s2")
    group.enrol(["writer", "reader"], "s2")
    with group.agent("writer", "s2") as writer:
        assert writer.send("reader", "before").wait(TIMEOUT_S) == "stored"
        station.kill()
        assert station.wait_end() == -signal.SIGKILL and not station.admin.status().running
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(("127.0.0.1", int(group.links.of_hosts["writer", "s2"].endpoint.split(":")[2])))
    with group.agent("writer", wait=False) as writer:
        writer.send("reader", "meanwhile")
        station.start()
        first = station.process.pid
        station.restart()
        assert station.running and station.process.pid != first
        with group.agent("reader") as reader:
            assert [reader.receive(TIMEOUT_S).body for _ in range(2)] == [b"before", b"meanwhile"]
    assert station.stop() == 0


def test_mistakes_are_named(group):
    for call, cause in [
        (lambda: group.cut("nobody"), "no link from 'nobody'"),
        (lambda: group.restore("s1", "s9"), "s1, s2, s3"),
        (lambda: group.station("north"), "s1, s2, s3"),
        (lambda: group.agent("s1"), "id of a station"),
        (lambda: group.credential("../x"), "not a valid host name"),
        (lambda: LocalGroup(0), "from 1 to"),
        (lambda: LocalGroup(directory=group.directory), "earlier group"),
    ]:
        with pytest.raises(UsageError, match=cause):
            call()
    with pytest.raises(GroupError, match="waiting for a miracle"):
        wait_for(lambda: False, "a miracle", timeout=0)


def test_an_agent_of_a_group_that_was_not_started_is_refused_at_once():
    with closing(LocalGroup()) as unstarted, pytest.raises(UsageError, match="no station is running"):
        unstarted.agent("ada")


def test_a_failed_set_up_leaves_nothing(tmp_path, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    with pytest.raises(UsageError, match="did you mean presence"):
        LocalGroup(2, settings={"presense": True})
    group = LocalGroup(2)
    with socket.create_server(("127.0.0.1", int(group.stations[1].hosts.rpartition(":")[2]))):
        with pytest.raises(GroupError, match=r"(?s)s2 did not start.*in use"), group:
            pass
    assert not any(station.running for station in group.stations) and not list(tmp_path.iterdir())


def test_closing_after_a_failure_ends_agents_and_suspended_stations():
    with pytest.raises(ZeroDivisionError), LocalGroup() as group:
        ada = group.agent("ada")
        group.stations[0].signal(signal.SIGSTOP)
        ada.send("ada", "never confirmed")
        raise ZeroDivisionError
    assert group.stations[0].wait_end() == 0 and not group.directory.exists()
    group.close()
    with pytest.raises(UsageError, match="closed"):
        group.agent("ada")


UNGUARDED_SCRIPT = """
import sys
from roamcast.mss_station.testing import LocalGroup
group = LocalGroup(directory=sys.argv[1])
group.start()
assert "pytest" not in sys.modules
print(group.stations[0].process.pid, flush=True)
sys.stdin.read()
"""


def test_stations_end_when_their_test_process_is_killed(tmp_path):
    (tmp_path / "script.py").write_text(UNGUARDED_SCRIPT)
    command = [sys.executable, tmp_path / "script.py", tmp_path]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as owner:
        assert select.select([owner.stdout], [], [], 2 * TIMEOUT_S)[0]
        station = int(owner.stdout.readline())
        os.kill(station, signal.SIGSTOP)
        owner.kill()
    wait_for(lambda: not Path(f"/proc/{station}").exists(), "the station to end")


def test_a_reserved_port_is_not_chosen_again_while_nothing_listens(monkeypatch):
    with closing(ports.ReservedPort()) as reserved:
        monkeypatch.setattr(ports, "PORTS", [reserved.number])
        with pytest.raises(ports.Error, match="no free port"):
            ports.ReservedPort()
