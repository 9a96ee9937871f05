"""Commands that a script runs straight after `mss-station run DIR &` wait for the station, within a limit."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from examples.support.cluster import Cluster, Station
from roamcast.mss_station.admin import client
from roamcast.mss_station.cli import main
from roamcast.mss_station.system import launch
from tests.support.waiting import TIMEOUT_S, until

ENROL = "hosts enrol DIR ann --out ann.toml"
NEED_A_MEMBER = [ENROL, "hosts enrol-many DIR hosts.txt --out credentials", "invite DIR"]
NEED_A_PROCESS = ["hosts revoke DIR old", "hosts expire DIR old", "hosts waiting DIR", "stations retire DIR s1"]
NEED_A_PROCESS += ["config declare-fresh DIR"]


@pytest.fixture
def group(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    """Two stations, and a third that has joined but never run."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "hosts.txt").write_text("bob\ncid\n")
    with Cluster(tmp_path / "group", 2, later=1, proxies=False) as group:
        group.enrol("old")
        assert group.join(group.stations[0]).has_joined(TIMEOUT_S)
        yield group


def run(line: str, station: Station) -> int:
    return main([str(station.directory) if word == "DIR" else word for word in line.split()])


def run_during(line: str, station: Station, meanwhile: Callable[[], object], monkeypatch: pytest.MonkeyPatch) -> int:
    """Run the command, and call `meanwhile` at its first pause. The limits are raised for a busy machine."""
    has_paused = threading.Event()

    class Time:
        monotonic = staticmethod(launch.time.monotonic)

        @staticmethod
        def sleep(seconds: float) -> None:
            has_paused.set()
            threading.Event().wait(seconds)

    for module, limit in ((launch, "LAUNCH_S"), (client, "START_WAIT_S")):
        monkeypatch.setattr(module, limit, TIMEOUT_S)
        monkeypatch.setattr(module, "time", Time)
    with ThreadPoolExecutor(1) as pool:
        done = pool.submit(lambda: has_paused.wait() and meanwhile())
        try:
            return run(line, station)
        finally:
            has_paused.set()
            done.result()


@pytest.mark.parametrize("line", [*NEED_A_MEMBER, *NEED_A_PROCESS, "mail send DIR s1 hello"])
def test_a_command_waits_for_the_first_start_after_a_join(group: Cluster, line: str, monkeypatch) -> None:
    new = group.stations[2]
    assert run_during(line, new, new.spawn, monkeypatch) == 0


@pytest.mark.parametrize("line", NEED_A_MEMBER)
@pytest.mark.parametrize("absent", ["s1", "s2"], ids=["no snapshot", "not confirmed"])
def test_a_command_waits_until_the_join_is_complete(group: Cluster, line: str, absent: str, monkeypatch) -> None:
    new = group.stations[2]
    group.station(absent).stop()
    new.start()
    until(lambda: new.linked_peers() and (absent == "s1" or not new.status()["group"]["joining"]), "s3 is linked")
    assert run_during(line, new, group.station(absent).spawn, monkeypatch) == 0


def test_a_peer_is_not_declared_lost_before_it_had_time_to_link(tmp_path: Path, monkeypatch, capsys) -> None:
    monkeypatch.setattr(client, "START_WAIT_S", 0.1)
    with Cluster(tmp_path, 2, proxies=False) as group:
        one, two = group.stations
        one.admin.settings.set("down-after", "10min")
        two.stop()
        one.stop()
        one.start()
        assert run("stations retire DIR s2 --lost", one) == 3
        assert "s2 may still be running" in capsys.readouterr().err
        assert run("stations retire DIR s2 --lost --force", one) == 0


def test_the_wait_ends_with_the_cause(group: Cluster, monkeypatch, capsys) -> None:
    new = group.stations[2]
    monkeypatch.setattr(client, "START_WAIT_S", 0.1)
    monkeypatch.setattr(launch, "LAUNCH_S", 0.1)
    for line, cause in ((ENROL, "this station is stopped"), ("invite DIR", "no station runs on")):
        assert run(line, new) == 3
        assert cause in capsys.readouterr().err
    group.station("s1").stop()
    new.start()
    for line in (ENROL, "invite DIR"):
        assert run(line, new) == 3
        assert "still joining the group" in capsys.readouterr().err
