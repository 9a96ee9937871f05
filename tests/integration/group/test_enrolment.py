"""A host keeps a usable credential if the enrolling station is frozen or dies at the commit."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from examples.support.cluster import Station
from examples.support.commands import station_command
from roamcast.mh_agent import Agent
from roamcast.mh_agent.cli import main as mh_agent
from roamcast.mss_station.cli import main
from roamcast.mss_station.system import control
from tests.support.forking import run_forked
from tests.support.harness import Bench, until

REFUSAL = "this host's key was revoked, or the station does not know it yet"


def knows(station: Station, host: str) -> bool:
    return any(known.name == host for known in station.admin.hosts.list())


def can_send(credential: Path) -> bool:
    with Agent(str(credential)) as agent:
        return agent.broadcast(b"here I am").wait(60) == "stored"


def test_a_frozen_station_enrols_the_host_later(
    make_bench: Callable[..., Bench], monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    bench = make_bench(stations=1)
    bench.cluster.start()
    station = bench.station("s1")
    station.wait_ready()
    out = bench.home / "ann.toml"
    command = ["hosts", "enrol", str(station.directory), "ann", "--out", str(out)]
    station.freeze()
    with monkeypatch.context() as patch:
        patch.setattr(control, "ANSWER_TIMEOUT_S", 1.0)
        assert main(command) == 3
    assert "host ann may or may not be enrolled" in capsys.readouterr().err and out.exists()
    station.thaw()
    until(lambda: knows(station, "ann"), "the station executes the abandoned request")
    assert main(command) == 0
    assert can_send(out)


@pytest.mark.parametrize(("point", "enrolled"), [("before-commit", False), ("after-commit", True)])
def test_a_station_that_dies_at_the_commit_leaves_the_host_its_key(
    make_bench: Callable[..., Bench], point: str, enrolled: bool
) -> None:
    bench = make_bench(stations=1)
    station = bench.station("s1")
    station.spawn_dying(f"{point}:2")  # its first commit is that of its start
    station.wait_ready()
    command = ("hosts", "enrol", station.directory, "ann", "--out", bench.home / "ann.toml")
    done = run_forked("mss-station", *command)
    assert done.returncode == 3 and "host ann may or may not be enrolled" in done.stderr, done
    assert station.wait_end() == -9
    assert knows(station, "ann") == enrolled
    if enrolled:
        station.start()
    station_command(*command)
    if not enrolled:  # by the command itself, at a stopped station
        station.start()
    assert can_send(bench.home / "ann.toml")


def test_a_revoked_host_reports_the_possible_causes(
    make_bench: Callable[..., Bench], capsys: pytest.CaptureFixture[str]
) -> None:
    """The agent cannot distinguish a revoked key from one that has not replicated yet, so the message stays queued."""
    bench = make_bench(stations=1)
    bench.cluster.start()
    station = bench.station("s1")
    station.wait_ready()
    out = bench.home / "ann.toml"
    station_command("hosts", "enrol", station.directory, "ann", "--out", out)
    station_command("hosts", "revoke", station.directory, "ann")

    def refusal_is_reported() -> bool:
        assert mh_agent(["send", str(out), "--all", "hello", "--timeout", "1"]) == 4
        return REFUSAL in capsys.readouterr().err

    until(refusal_is_reported, "the command reports the refused key")  # a slow handshake can outlast one attempt
