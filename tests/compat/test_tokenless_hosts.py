"""Hosts that slept through the upgrade without a resume token get their whole backlog, also header-only entries."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path

import pytest

from tests.compat.deployment import Deployment, wait
from tests.compat.releases import NEXT_DAY, V0_6
from tests.compat.relocation import start_relocated
from tests.compat.tokenless_group import EXPECTED, OWN_STATIONS, STATIONS, wake

AT_EAST = dict.fromkeys(OWN_STATIONS, "east")
"""East has had none of these hosts, and has none of their large bodies."""


@pytest.fixture
def group(tmp_path: Path) -> Iterator[Deployment]:
    """The recorded group, upgraded and running."""
    with Deployment(V0_6.unpack("group-without-failover", tmp_path), clock=NEXT_DAY) as deployment:
        start_relocated(deployment)
        yield deployment


@pytest.mark.long
@pytest.mark.full("released-own")
@pytest.mark.parametrize("places", [OWN_STATIONS, AT_EAST], ids=["own", "other"])
@pytest.mark.parametrize("version", ["released", "current"])
def test_the_whole_backlog_arrives(group: Deployment, released_code: Path, version: str, places: dict) -> None:
    assert "publish-port" in (group.home / "north/station.toml").read_text()
    with Deployment(group.home, released_code if version == "released" else None, NEXT_DAY) as agents:
        assert wake(agents, places) == EXPECTED
    wait(lambda: not any(group.query(f"status {name}")["bodies_awaited"] for name in STATIONS), "no body is awaited")
    group.stop(*STATIONS)
    group.audit(*STATIONS)


def test_a_host_waits_for_its_last_station_and_is_told_which(group: Deployment) -> None:
    """The station that it has reached is also killed meanwhile, with its header-only entries."""
    group.kill("north")
    group.open_at("cyd", "east")
    wait(lambda: group.call("status", "cyd")["waiting"], "cyd is told to wait")
    assert group.call("status", "cyd")["waiting"]["station"] == "north"
    group.kill("east")
    group.start("east", "north")
    group.call("invoke", "cyd", "close")
    assert wake(group, AT_EAST) == EXPECTED


@pytest.mark.long
def test_a_station_with_a_wrong_clock_serves_a_host_that_cannot_fail_over(group: Deployment) -> None:
    group.stop("south")
    with Deployment(group.home, clock=NEXT_DAY + timedelta(hours=1)) as skewed:
        skewed.start("south")
        wait(lambda: "clock_wrong" in skewed.run("mss-station health south --json")[1], "south steps aside")
        group.open_at("bob", "south")
        assert group.call("receive", "bob") == EXPECTED["bob"][0]
        assert group.call("status", "bob")["station"] == "south"


def test_a_retiring_station_hands_over_its_bodies(group: Deployment) -> None:
    group.admin("stations retire north north --heir south")
    wait(lambda: "retired" in group.admin("stations list east"), "north has retired")
    group.kill("north")
    shutil.rmtree(group.home / "north")
    assert wake(group, AT_EAST, sender_at="south") == EXPECTED


@pytest.mark.long
def test_a_host_is_told_if_the_only_body_is_lost(group: Deployment) -> None:
    group.kill("north")
    group.admin("stations retire south north --lost --force")
    received = wake(group, {"bob": "east", "cyd": "east"}, sender_at="south")
    assert received["bob"] == EXPECTED["bob"], "south has the body too"
    waiting, _, *later = EXPECTED["cyd"]
    assert [event for event in received["cyd"] if event[0] not in ("ended", "Discontinuity")] == [waiting, *later]
    assert ("Discontinuity",) in received["cyd"][: received["cyd"].index(later[0])]
