"""A group names the released agents before it shuts them out, and they lose nothing by the time they are upgraded."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.compat.deployment import Deployment, endpoint_options, wait

KEY = "settings/lowest-agent-version"


def versions(group: Deployment, station: str) -> dict[str, str | None]:
    return {host["name"]: host["agent_version"] for host in group.query(f"hosts list {station}")}


def wait_refused(released: Deployment, host: str) -> None:
    wait(lambda: released.call("status", host)["state"] == "ended", f"{host} is refused")
    assert "upgrade the agent to Roamcast 0.7.0 or later" in released.call("status", host)["problem"]


@pytest.mark.full
def test_a_released_agent_is_named_shut_out_and_upgraded(released_code: Path, tmp_path: Path) -> None:
    with Deployment(tmp_path) as current, Deployment(tmp_path, released_code) as released:
        current.create_group("ada", "bob", "cyd")
        current.attach("ada", "north")
        released.attach("bob", "south")
        for body in (b"read", b"end"):
            current.call("submit", "ada", "send", "bob", body)
        assert released.receive_until("bob", b"end") == [("mail", "ada", b"read")]
        current.call("submit", "ada", "send", "bob", b"unread")
        expected = {"ada": "0.7.0", "bob": "0.6.0", "cyd": None}
        wait(lambda: versions(current, "north") == versions(current, "south") == expected, "all know the versions")

        code, output, errors = current.run(f"mss-station config set north {KEY} 0.7.0 --json")
        assert (code, json.loads(output)) == (2, {"shut_out": ["bob", "cyd"]})
        assert "1 host with an older agent: bob; 1 host of unknown version: cyd" in errors
        assert "admits agents of 0.6.0 and later" in current.admin("status north")

        current.call("submit", "ada", "send", "bob", b"before")
        released.call("invoke", "bob", "suspend")
        released.call("invoke", "bob", "send", "ada", b"queued")
        current.admin(f"config set north {KEY} 0.7.0 --confirm")
        current.admin("config sync north")
        released.call("invoke", "bob", "resume")
        wait_refused(released, "bob")
        released.call("invoke", "bob", "close")
        released.call("open", "bob")
        wait_refused(released, "bob")
        released.call("invoke", "bob", "close")
        assert "agent: 0.6.0, which cannot attach" in current.admin("status north --host bob")
        for body in (b"after", b"end"):
            current.call("submit", "ada", "send", "bob", body)

        current.attach("bob", "north")
        backlog = [("mail", "ada", body) for body in (b"unread", b"before", b"after")]
        assert current.receive_until("bob", b"end") == backlog
        current.call("submit", "bob", "send", "ada", b"end")
        assert current.receive_until("ada", b"end") == [("mail", "bob", b"queued")]
        wait(lambda: versions(current, "south")["bob"] == "0.7.0", "south knows of the upgrade")
        for host in ("ada", "bob"):
            current.call("invoke", host, "close")
        current.stop("north", "south")
        assert versions(current, "south") == {**expected, "bob": "0.7.0"}
        current.audit("north", "south")


@pytest.mark.full
def test_a_rise_ends_the_session_of_a_released_agent(released_code: Path, tmp_path: Path) -> None:
    with Deployment(tmp_path) as current, Deployment(tmp_path, released_code) as released:
        current.create_group("ada", "bob", stations=["north"])
        current.attach("ada", "north")
        released.attach("bob", "north")
        current.admin(f"config set north {KEY} 0.7.0 --confirm")
        wait_refused(released, "bob")
        current.call("submit", "ada", "send", "ada", b"end")
        assert current.receive_until("ada", b"end") == []


@pytest.mark.full
def test_a_new_group_refuses_a_released_agent_and_tells_a_joining_station(released_code: Path, tmp_path: Path) -> None:
    with Deployment(tmp_path) as current, Deployment(tmp_path, released_code) as released:
        current.create_group("bob", stations=["north"], admits_released=False)
        released.call("open", "bob")
        wait_refused(released, "bob")
        current.admin(f"join south {current.query('invite north')['token']} --id south {endpoint_options()}")
        assert current.query(f"config get south {KEY}")["value"] == "0.7.0", "even before its first start"
