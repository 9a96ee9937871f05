"""Holds and `recipient-backlog-max` with released agents, and between stations with different clocks."""

from __future__ import annotations

from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from tests.compat.deployment import Deployment, wait
from tests.compat.holds import api_of_north

pytestmark = pytest.mark.long
LIMITED = {"quota-exempt": "@backend", "open-recipients": "@backend"}
"""The hosts of these tests are trusted, and so would be exempt from holds and quotas."""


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
        current.create_group("ada", "bob", "eve", settings=LIMITED)
        (hold := api_of_north(current))(300)
        send_while_held(current, released, hold)
        current.admin("config set south settings/recipient-backlog-max 1KiB")
        released.call("submit", "ada", "send", "eve", bytes(2_000))
        released.call("submit", "ada", "send", "eve", b"more", expect="refused")


@pytest.mark.parametrize("skew_s", [-240, 240])
def test_a_hold_needs_no_common_clock(skew_s: int, tmp_path: Path) -> None:
    clock = datetime.now(UTC) + timedelta(seconds=skew_s)
    with Deployment(tmp_path) as current, Deployment(tmp_path, clock=clock) as skewed:
        current.create_group("ada", "bob", settings=LIMITED)
        current.stop("south")
        skewed.start("south")
        (hold := api_of_north(current))(200)
        send_while_held(skewed, current, hold)
