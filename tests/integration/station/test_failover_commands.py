"""Test the commands that report tokens, isolation and copies, and that refresh the credential of a stranded host."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from roamcast.mh_agent import Agent, Discontinuity, Message
from roamcast.middleware.custody.sessions import Sessions
from roamcast.middleware.model.settings import MS
from roamcast.middleware.station.status import ISOLATED
from roamcast.mss_station.cli import main
from roamcast.mss_station.errors import RetirementDone
from tests.integration.station.failover_groups import attach, failover_group
from tests.support.joining import JoiningStation, invite

MakeGroup = Callable[[int], Any]
Until = Callable[..., Any]
Run = Callable[..., str]


@pytest.fixture
def run(capsys: pytest.CaptureFixture[str]) -> Run:
    """A function that runs a command, checks its exit code, and returns all its output."""

    def command(*words: object, code: int = 0) -> str:
        capsys.readouterr()
        result = main([str(word) for word in words])
        output = "".join(capsys.readouterr())
        assert result == code, output
        return output

    return command


def test_a_refreshed_credential_recovers_a_host_whose_only_known_station_is_destroyed(
    make_group: MakeGroup, until: Until, run: Run
) -> None:
    group, sleeper = failover_group(make_group, until, 1)
    with Agent(sleeper) as ann:
        assert ann.wait_for(lambda: ann.status["state"] == "open", timeout=20)
        assert ann.status["stations"] == ["s1"]
    JoiningStation(group, "s2").join(invite(group)).done()
    second = group.start("s2")
    until(lambda: second.status()["group"]["serving"] and second.status()["uplinks"] == "open")
    until(lambda: group.knows("s2", "ann"))
    with Agent(group.enrol("bob", at="s2")) as bob:
        assert bob.send("ann", b"while you slept").wait(timeout=20) == "stored"
    group.running["s1"].stop()
    shutil.rmtree(group.path("s1"))
    run("stations", "retire", second.path, "s1", "--lost", "--force")
    rejoin = ("join", group.path("s1"), invite(group, "s2"), "--rejoin")
    assert "join without --rejoin" in run(*rejoin, code=3)
    group.path("s1").mkdir()
    assert "join without --rejoin" in run(*rejoin, code=2)

    assert "lists the stations s2;" in run("hosts", "refresh", second.path, sleeper)
    with Agent(sleeper) as ann:
        assert isinstance(ann.receive(timeout=20), Discontinuity), "one copy was in force"
        message = ann.receive(timeout=20)
        assert isinstance(message, Message) and message.body == b"while you slept"
        assert ann.status["station"] == "s2"


def test_replacing_stations_names_the_sleeper_that_a_later_failure_cuts_off(
    make_group: MakeGroup, until: Until, run: Run
) -> None:
    group, sleeper = failover_group(make_group, until, 3)
    with Agent(sleeper) as ann:
        assert ann.wait_for(lambda: ann.status["stations"] == ["s1", "s2", "s3"], timeout=20)
    for name in ("s4", "s5"):
        JoiningStation(group, name).join(invite(group)).done()
        new = group.start(name)
        until(lambda new=new: new.status()["group"]["serving"] and new.status()["uplinks"] == "open")
    assert "too few" not in run("stations", "retire", group.path("s1"), "s2")
    assert isinstance(group.running["s2"].join(), RetirementDone)
    assert "1 host may know too few of the remaining stations: ann" in run("stations", "retire", group.path("s1"), "s3")
    assert isinstance(group.running["s3"].join(), RetirementDone)
    group.running["s1"].stop()

    with Agent(group.enrol("bob", at="s5")) as bob:
        assert bob.send("ann", b"while you slept").wait(timeout=20) == "stored"
    with Agent(sleeper) as ann:
        assert ann.wait_for(lambda: "unreachable" in str(ann.status["problem"]), timeout=60)
    run("hosts", "refresh", new.path, sleeper)
    with Agent(sleeper) as ann:
        message = ann.receive(timeout=60)
        assert isinstance(message, Message) and message.body == b"while you slept"


def test_status_shows_tokens_and_isolation(make_group: MakeGroup, until: Until, run: Run, monkeypatch) -> None:
    group, ann = failover_group(make_group, until, 2, copies="2", heartbeat="100ms")
    first = group.running["s1"]
    until(lambda: first.status()["uplinks"] == "open")
    with monkeypatch.context() as patch:
        patch.setattr(Sessions, "may_grant_token", lambda *_: False)
        group.host(group.enrol("old"), 1).attach()
    attach(group, ann)
    until(lambda: first.has_joined("ann") and first.has_joined("old"))
    assert {record["host"]: record["token"] for record in first.status()["records"]} == {"ann": True, "old": False}
    shown = run("status", first.path)
    assert "with a resume token: 1 of 2" in shown
    rows = [line.split() for line in shown.splitlines() if line.startswith(("ann ", "old "))]
    assert [row[-1] for row in rows] == ["yes", "no"]

    def shorten_timeout(engine: Any) -> None:
        engine.open_tick()
        engine.configure(replace(engine.settings, isolation_timeout=500 * MS))

    group.running["s2"].stop()
    first.call(shorten_timeout)
    until(lambda: first.status()["failover"]["isolated"])
    assert first.status()["uplinks"] == ISOLATED
    assert f"messages from hosts: not accepted: {ISOLATED}" in run("status", first.path)
    group.start("s2")
    until(lambda: first.status()["uplinks"] == "open")


def test_a_removal_reports_the_copies_that_remain(make_group: MakeGroup, until: Until, run: Run) -> None:
    group = make_group(4)
    first = group.start("s1", alone=True)
    retire = ("stations", "retire", first.path)
    shown = run(*retire, "s4", "--lost", "--force")
    assert "also stored on another station" in shown and "are lost" not in shown and "Warning" not in shown
    until(lambda: len(first.status()["peers"]) == 2)
    shown = run(*retire, "s3", "--lost", "--force")
    assert "also stored on another station" in shown and "Warning" not in shown
    until(lambda: len(first.status()["peers"]) == 1)
    shown = run(*retire, "s3", "--lost", "--release")
    assert "are lost" not in shown and "Warning" not in shown
    shown = run(*retire, "s2", "--lost", "--force")
    assert "that s2 acknowledged with one copy" in shown and "Add a station promptly" in shown
