"""One failed station or one faulty host does not stop the others."""

from __future__ import annotations

import shutil
import signal
from contextlib import closing

import pytest

from roamcast.mh_agent import Agent, Message
from roamcast.middleware.model.host_frames import PROTOCOL_VERSION, Hello, Reset, Uack
from roamcast.mss_station.testing import LocalGroup
from tests.integration.station.conftest import PING_S, RawHost
from tests.support.waiting import TIMEOUT_S, until


@pytest.fixture
def group():
    with LocalGroup(3, proxies=False) as running:
        yield running


def next_text(agent):
    while not isinstance(event := agent.receive(TIMEOUT_S), Message):
        assert event is not None
        event.ack()
    event.ack()
    return event.text


def test_new_and_replaced_devices_start_while_their_enrolling_station_is_down(group, tmp_path):
    office = group.agent("office", "s2")
    group.enrol(["new", "replaced", "kiosk"], "s1")
    group.agent("replaced").close()
    group.station("s1").kill()
    group.admin.hosts.rekey("replaced", out=tmp_path / "replaced.toml")
    group.sync()
    for name in ("new", "replaced"):
        assert office.send(name, f"for {name}").wait(TIMEOUT_S) == "stored"

    with Agent(tmp_path / "replaced.toml") as replaced:
        devices = {"new": group.agent("new"), "replaced": replaced}
        for name, device in devices.items():
            assert next_text(device) == f"for {name}"
        for run in ("first run", "second run"):
            with group.agent("kiosk", state=None) as kiosk:
                kiosk.send("office", run)
                assert next_text(office) == run

        group.start()
        for name, device in devices.items():
            device.move("s1")
            until(lambda device=device: device.status["state"] == "open", f"{name} has moved")
            office.send(name, "again")
            assert next_text(device) == "again"


@pytest.mark.parametrize("proof", [b"", bytes([255] * 16)], ids=["no proof", "invented proof"])
def test_false_claims_of_a_rollback_stop_no_station(group, proof):
    liars = ["mallory", "trudy"]
    group.enrol(liars, "s1")
    for name in liars:
        with closing(RawHost(group.credential(name), 1)) as host:
            host.attach()
            host.broadcast(1, b"bound")
            host.receive(Uack)
    for station in group.stations:
        station.restart()
    group.sync()

    for slot in range(1, len(group.stations) + 1):
        for name in liars:
            with closing(RawHost(group.credential(name), slot)) as host:
                host.send(Hello(PROTOCOL_VERSION, name, 77, False, 9, slot, 8, 0, 1, PING_S, proof=proof))
                host.receive(Reset)
    ada = group.agent("ada")
    ada.send("ada", "served")
    assert next_text(ada) == "served"
    assert all(station.running for station in group.stations)


@pytest.mark.long
@pytest.mark.full("True")
@pytest.mark.parametrize("peers_restart", [False, True])
def test_a_quiet_station_that_was_rolled_back_stops(group, tmp_path, peers_restart):
    ada, bob = group.agent("ada", "s1"), group.agent("bob", "s1")
    quiet = group.station("s3")
    until(lambda: not any(station.status()["rows"] for station in group.stations), "the logs are empty")
    quiet.signal(signal.SIGSTOP)
    shutil.copytree(quiet.directory, tmp_path / "copy", ignore=shutil.ignore_patterns("*.sock", "control"))
    quiet.signal(signal.SIGCONT)
    ada.send("bob", "after the copy")
    assert next_text(bob) == "after the copy"
    bob.close()
    until(lambda: not any(station.status()["rows"] for station in group.stations), "the message is collected")
    quiet.kill()
    quiet.directory.rename(tmp_path / "newer")
    shutil.copytree(tmp_path / "copy", quiet.directory)
    peers = group.station("s1"), group.station("s2")
    for peer in peers if peers_restart else ():  # they forget the acknowledgements, and link with the copy
        peer.kill()
        peer.start()
    quiet.spawn()
    assert quiet.wait_end() == 3 and "store-went-back" in quiet.output()
    assert all(peer.running for peer in peers)
    if not peers_restart:
        shutil.rmtree(quiet.directory)
        (tmp_path / "newer").rename(quiet.directory)
        quiet.start()
        group.agent("cy", "s3").send("bob", "from the newer directory")
        assert next_text(group.agent("bob")) == "from the newer directory"
