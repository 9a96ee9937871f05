"""Agents of the release inherit subscriptions at current stations, and the audit knows each release's rule."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.compat.deployment import Deployment

NEWS = ("topic", "weather", "ada", b"waiting")


def reinstall(agents: Deployment, device: str, former: str) -> list[tuple[object, ...]]:
    """Subscribe on the `former` device, and return what the next one receives of the messages that wait."""
    agents.call("submit", former, "subscribe", "weather")
    agents.call("submit", former, "send", "bob", b"subscribed")
    agents.receive_until(former, b"subscribed")
    agents.call("invoke", former, "close")
    agents.call("submit", "ada", "broadcast", b"waiting", topic="weather")
    agents.call("submit", "ada", "send", "bob", device.encode())
    agents.call("open", device, state=f"{device.partition(':')[2]}.state")
    return agents.receive_until(device, device.encode())


def test_a_released_agent_inherits_the_subscriptions(released_code: Path, tmp_path: Path) -> None:
    with Deployment(tmp_path) as current, Deployment(tmp_path, released_code) as released:
        current.create_group("ada", "bob")
        for host in ("ada", "bob"):
            released.attach(host, "north")
        events = reinstall(released, "bob:second", "bob")
        assert (events[0], events[-1]) == (("StateLost",), NEWS)
        released.call("submit", "bob:second", "unsubscribe", "weather")
        assert released.call("receive", "bob:second") == ("unsubscribed", "weather")


@pytest.mark.long
def test_the_audit_accepts_a_day_with_a_new_device_before_and_after_the_upgrade(
    released_code: Path, tmp_path: Path
) -> None:
    with Deployment(tmp_path) as current, Deployment(tmp_path, released_code) as released:
        released.create_group("ada", "bob")
        for host in ("ada", "bob"):
            released.attach(host, "north")
        assert NEWS not in reinstall(released, "bob:second", "bob")
        released.stop("north", "south")
        current.start("north", "south")
        assert reinstall(released, "bob:third", "bob:second")[-1] == NEWS
        for host in ("ada", "bob:third"):
            released.call("invoke", host, "close")
        current.stop("north", "south")
        current.audit("north", "south")
