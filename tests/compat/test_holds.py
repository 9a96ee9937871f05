"""Holds and `recipient-backlog-max` beside released stations and agents, and between stations with different clocks."""

from __future__ import annotations

from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from tests.compat.conftest import only
from tests.compat.deployment import Deployment, wait
from tests.compat.holds import api_of_north
from tests.compat.releases import SINCE_0_5, V0_4

pytestmark = pytest.mark.long


def send_while_held(stations: Deployment, agents: Deployment, hold: Callable[[int], object]) -> None:
    wait(lambda: stations.query("status south")["holds"]["hosts"] == ["ada"], "south has the hold")
    agents.attach("ada", "south")
    agents.attach("bob", "south")
    agents.call("invoke", "ada", "send", "bob", b"held")
    wait(lambda: "ada slowed by hold" in stations.admin("status south"), "the message waits")
    hold(2)
    assert agents.receive_until("bob", b"held") == []
    wait(lambda: "holds/" not in stations.admin("config list south"), "the expired hold is deleted")


def test_released_agents_wait_and_understand_the_refusal(released_code: Path, tmp_path: Path) -> None:
    with Deployment(tmp_path) as current, Deployment(tmp_path, released_code) as released:
        current.create_group("ada", "bob", "eve")
        (hold := api_of_north(current))(300)
        send_while_held(current, released, hold)
        current.admin("config set south settings/recipient-backlog-max 1KiB")
        released.call("submit", "ada", "send", "eve", bytes(2_000))
        released.call("submit", "ada", "send", "eve", b"more", expect="refused")


@only(V0_4)
def test_a_released_station_keeps_a_hold_and_applies_it_after_its_upgrade(released_code: Path, tmp_path: Path) -> None:
    with Deployment(tmp_path) as current, Deployment(tmp_path, released_code) as released:
        released.create_group("ada", "bob")
        released.stop("north")
        current.start("north")
        hold = api_of_north(current)
        wait(lambda: hold(300) == ["the station south ignores holds until it is upgraded"], "north is upgraded")
        wait(lambda: "holds/" in released.admin("config list south"), "south has the entry")
        assert not released.query("status south")["configuration"]["faults"]
        released.stop("south")
        current.start("south")
        send_while_held(current, released, hold)


@pytest.mark.parametrize("upgraded", ["north", "south"])
@only(*SINCE_0_5)
def test_a_hold_passes_between_versions(released_code: Path, upgraded: str, tmp_path: Path) -> None:
    with Deployment(tmp_path) as current, Deployment(tmp_path, released_code) as released:
        released.create_group("ada", "bob")
        released.stop(upgraded)
        current.start(upgraded)
        north, south = (current, released) if upgraded == "north" else (released, current)
        (hold := api_of_north(north))(300)
        send_while_held(south, released, hold)


@pytest.mark.parametrize("skew_s", [-240, 240])
def test_a_hold_needs_no_common_clock(skew_s: int, tmp_path: Path) -> None:
    clock = datetime.now(UTC) + timedelta(seconds=skew_s)
    with Deployment(tmp_path) as current, Deployment(tmp_path, clock=clock) as skewed:
        current.create_group("ada", "bob")
        current.stop("south")
        skewed.start("south")
        (hold := api_of_north(current))(200)
        send_while_held(skewed, current, hold)
