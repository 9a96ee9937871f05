"""The Kotlin agent declines the stations of 0.2.0, and loses nothing while they are upgraded one at a time."""

from __future__ import annotations

from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.compat.conftest import only
from tests.compat.deployment import Deployment
from tests.compat.releases import V0_2
from tests.conformance.host import Host
from tests.conformance.processes import Command
from tests.support import jvm, kotlin


def expect_refusal(host: Host) -> None:
    host.wait(lambda: "upgrade it to Roamcast 0.3.0" in (host.call("status").get("problem") or ""), "the problem")
    assert host.station is None


@pytest.mark.long
@only(V0_2)
@pytest.mark.parametrize("failover", [False, True])
def test_the_agent_waits_for_an_upgraded_station(released_code: Path, tmp_path: Path, failover: bool) -> None:
    launcher = Command(*jvm.java(kotlin.built().tests, "roamcast.conformance.AdapterKt", "direct"))
    with Deployment(tmp_path, released_code) as released, Deployment(tmp_path) as current, ExitStack() as stack:
        released.create_group("ada", "bob", stations=("north", "south", "east"), failover=failover)
        released.attach("ada", "north")
        bob = Host(launcher, tmp_path / "kotlin")
        stack.callback(bob.kill)
        bob.call("open", credential=(tmp_path / "bob.toml").read_text(), acknowledge="auto")

        expect_refusal(bob)
        sent = bob.send("ada", "early")
        released.call("submit", "ada", "send", "bob", b"early")
        assert bob.receipt(sent)["state"] == "pending" and not bob.printed("event")

        released.stop("south")
        current.start("south")
        assert bob.attached() == "south"
        bob.reaches(sent)
        bob.expect("message", body="early")

        bob.call("move", station="north")  # which takes custody before the agent can decline it
        bob.send("ada", "late")
        released.call("submit", "ada", "send", "bob", b"late")
        assert bob.bodies_through("late") == ["early", "late"]
        assert [event[-1] for event in released.receive_until("ada", b"late")] == [b"early"]
        assert bob.attached() == "south"
        assert bob.printed("event") == bob.events("message")
