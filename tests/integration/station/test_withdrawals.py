"""Neither a restore nor a damaged store undoes a revocation, a rekey or an erasure."""

from __future__ import annotations

import pytest

from examples.support.commands import station_command
from roamcast.mh_agent import Agent, Message
from roamcast.mss_station.config import withdrawals
from roamcast.mss_station.config.stored import read_configuration
from roamcast.mss_station.store import STORE_NAME
from roamcast.mss_station.testing import LocalGroup
from tests.support.waiting import TIMEOUT_S, until

NAMES = ["ada", "revoked", "erased", "rekeyed"]


def withdraw(group, folder):
    """Revoke, erase and rekey one host each, and return the new credential of the last."""
    directory, credential = group.station("s1").directory, folder / "new-device.toml"
    station_command("hosts", "revoke", directory, "revoked")
    station_command("hosts", "erase", directory, "erased")
    station_command("hosts", "rekey", directory, "rekeyed", "--out", credential)
    return credential


def assert_withdrawn(station):
    registry = read_configuration(station.directory)[2]
    assert [(host.name, host.rekeys) for host in registry.hosts()] == [("ada", 0), ("rekeyed", 1)]
    assert set(registry.erased) == {"erased"}


def assert_only_the_new_device_receives(group, credential):
    old = [group.agent(name, wait=False) for name in NAMES[1:]]
    with Agent(credential) as new:
        until(lambda: new.status["state"] == "open", "the new device has attached")
        assert group.agent("ada").broadcast(b"secret").wait(TIMEOUT_S) == "stored"
        while not isinstance(event := new.receive(TIMEOUT_S), Message):
            assert event is not None
            event.ack()
        assert event.body == b"secret"
    assert "open" not in [agent.status["state"] for agent in old]


@pytest.fixture
def group(tmp_path):
    with LocalGroup(hosts=NAMES, directory=tmp_path) as group:
        for name in NAMES:
            group.agent(name).close()
        station_command("backup", group.station("s1").directory, tmp_path / "backup")
        yield group


@pytest.mark.long
@pytest.mark.full("store lost")
@pytest.mark.parametrize("case", ["store lost", "stopped", "file lost"])
def test_a_restore_keeps_what_the_directory_knows(group, tmp_path, case):
    station = group.station("s1")
    if case == "stopped":
        station.stop()
    credential = withdraw(group, tmp_path)
    station.kill()
    for file in station.directory.glob(withdrawals.FILE if case == "file lost" else f"{STORE_NAME}*"):
        file.unlink()
    station_command("restore", tmp_path / "backup", station.directory)
    assert_withdrawn(station)
    station.start()
    assert_only_the_new_device_receives(group, credential)


def test_a_station_repeats_what_its_damaged_write_ahead_log_has_lost(group, tmp_path):
    station = group.station("s1")
    group.admin.topics.add("damaged-topic")
    credential = withdraw(group, tmp_path)
    station.kill()
    log = station.directory / f"{STORE_NAME}-wal"
    log.write_bytes(log.read_bytes().replace(b"damaged-topic", b"damaged-topix", 1))
    station.start()
    until(lambda: "withdrawals_repeated" in station.output(), "the station has noticed the loss")
    assert_only_the_new_device_receives(group, credential)
    assert_withdrawn(station)
