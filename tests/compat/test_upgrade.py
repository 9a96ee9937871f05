"""A running group of the latest release is upgraded by one restart of its stations, while its agents keep running."""

from __future__ import annotations

import json
from collections.abc import Callable
from copy import deepcopy
from pathlib import Path

import pytest

from tests.compat.deployment import Deployment, wait
from tests.compat.fleet import STATIONS, Fleet
from tests.compat.traffic import EVERYBODY, TOPIC, History, violations

SETTINGS = {"on": {"failover": "on"}, "off": {"failover": "off", "lean-bodies": "1000"}}
"""With failover off, no host has a token, and the large direct messages of `Traffic` become header-only entries."""


def wait_until_awaiting_upgrade(current: Deployment, station: str, peer: str) -> None:
    def health() -> dict | None:
        code, output, _ = current.run(f"mss-station health {station} --json")
        return answer if code and output and (answer := json.loads(output))["reason"] == "awaiting_upgrade" else None

    wait(health, f"{station} waits for the upgrade of {peer}")
    text = health()["text"]
    assert peer in text and "older release" in text and "upgrade" in text, text


@pytest.mark.long("off")
@pytest.mark.parametrize("failover", SETTINGS)
def test_a_group_is_upgraded_under_traffic(released_code: Path, tmp_path: Path, failover: str) -> None:
    with Deployment(tmp_path, released_code) as released, Deployment(tmp_path) as current:
        fleet = Fleet(released, SETTINGS[failover] | {"spool-grace": "100ms"})
        fleet.roam()
        fleet.expect_progress()
        released.stop("north", "south")
        released.kill("east")
        current.start(*STATIONS)
        assert [current.query(f"status {station}")["failover"]["copies"] for station in STATIONS] == [2, 2, 2]
        fleet.roam()
        fleet.open("eve", "north")
        fleet.open("fay", "east")
        fleet.expect_progress()

        fleet.gather_at("south")
        current.kill("south")
        fleet.expect_progress()
        current.start("south")
        fleet.finish()
        assert list(violations(fleet.histories)) == []
        current.stop(*STATIONS)
        current.audit(*STATIONS)


@pytest.mark.long
@pytest.mark.parametrize("failover", SETTINGS)
def test_a_station_that_is_upgraded_alone_waits_and_can_go_back(
    released_code: Path, tmp_path: Path, failover: str, capfd: pytest.CaptureFixture[str]
) -> None:
    with Deployment(tmp_path, released_code) as released, Deployment(tmp_path) as current:
        fleet = Fleet(released, SETTINGS[failover])
        fleet.expect_progress()
        released.stop("north")
        store = (tmp_path / "north/station.db").read_bytes()
        code, _, errors = current.run("mss-station config set north settings/away-max 14d")
        assert code == 3 and "older release" in errors, errors
        current.launch("north")
        wait_until_awaiting_upgrade(current, "north", "south")
        current.stop("north")
        assert "awaiting_upgrade: " in capfd.readouterr().err
        assert (tmp_path / "north/station.db").read_bytes() == store
        released.start("north")
        fleet.gather_at("north")
        fleet.expect_progress()

        for station, peer in (("north", "south"), ("south", "east")):  # the operator carries on one at a time
            released.stop(station)
            current.launch(station)
            wait_until_awaiting_upgrade(current, station, peer)
        released.stop("east")
        current.launch("east")
        current.wait_ready(*STATIONS)
        fleet.open("eve", "north")
        fleet.open("fay", "east")
        fleet.expect_progress()
        fleet.finish()
        assert list(violations(fleet.histories)) == []
        current.stop(*STATIONS)
        current.audit(*STATIONS)


def test_an_upgraded_station_serves_no_host_while_an_old_peer_runs(released_code: Path, tmp_path: Path) -> None:
    """With failover off, south assumes that north admits none of its hosts alone."""
    with Deployment(tmp_path, released_code) as released, Deployment(tmp_path) as current:
        released.create_group("ada", "bob")
        released.attach("ada", "north")
        released.attach("bob", "south")
        released.call("submit", "ada", "send", "bob", b"before")
        released.stop("north", "south")
        current.start("north", serving=False)
        released.start("south", serving=False)
        wait_until_awaiting_upgrade(current, "north", "south")
        for station, asking in (("north", current), ("south", released)):
            wait(lambda station=station, asking=asking: "upgrade" in asking.admin(f"status {station}").lower(), station)

        for host in ("ada", "bob"):
            released.call("invoke", host, "move", "north")
        released.call("invoke", "ada", "send", "bob", b"meanwhile")
        wait(lambda: released.call("status", "ada")["waiting"], "north has told ada to wait")
        assert current.query("status north")["attached"] == []
        assert released.call("unstored", "ada") == ["pending"]

        released.stop("south")
        current.start("south")
        released.call("submit", "ada", "send", "bob", b"end")
        assert released.receive_until("bob", b"end") == [("mail", "ada", b"before"), ("mail", "ada", b"meanwhile")]
        current.stop("north", "south")
        current.audit("north", "south")


CORRECT = {
    "ada": History(["bob", EVERYBODY], ["stored"] * 2, [("ada", 2, {}), ("bob", 1, {"ada": 2})]),
    "bob": History([TOPIC], ["stored"], [("ada", 1, {}), ("ada", 2, {}), ("bob", 1, {"ada": 2})]),
}


@pytest.mark.quick
@pytest.mark.parametrize(
    ("spoil", "finding"),
    [
        (lambda bob: bob.received.pop(), "never got [1] from bob"),
        (lambda bob: bob.received.pop(0), "got 2 from ada when [1] was due"),
        (lambda bob: bob.received.append(("ada", 2, {})), "got 2 from ada when nothing was due"),
        (lambda bob: bob.received.append(bob.received.pop(1)), "before its cause, 2 from ada"),
        (lambda bob: bob.receipts.append("lost"), "receipts that are ['lost']"),
        (lambda bob: bob.surprises.append("Discontinuity()"), "got Discontinuity()"),
    ],
    ids=["lost", "skipped", "repeated", "overtaken", "receipt", "event"],
)
def test_the_judgement_finds_each_fault(spoil: Callable[[History], object], finding: str) -> None:
    histories = deepcopy(CORRECT)
    assert list(violations(histories)) == []
    spoil(histories["bob"])
    assert any(finding in violation for violation in violations(histories))
