"""The lowest admitted version of agents at a stopped station: its first value, its rise, and its refusal to fall."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from roamcast.mss_station import Admin, AgentVersion, HostsShutOut, UsageError
from roamcast.mss_station.cli import main
from roamcast.mss_station.setup.founding import found
from roamcast.mss_station.setup.join import NewStation
from roamcast.mss_station.system.clock import Clock

NAME = "lowest-agent-version"
KEY = f"settings/{NAME}"


def init(path: Path, *options: str) -> Admin:
    assert main(["init", str(path), "--id", "s1", "--group", "g", "--hosts", "a:1", "--stations", "a:2", *options]) == 0
    return Admin(path)


@pytest.fixture
def older(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Admin:
    admin = init(tmp_path / "older", f"--{NAME}", "0.6.0")
    capsys.readouterr()
    return admin


@pytest.mark.parametrize("options", [(), ("--profile", "open-signup"), (f"--{NAME}", "0.7.0")])
def test_a_new_group_admits_only_agents_that_read_packs(tmp_path: Path, options: tuple[str, ...]) -> None:
    assert init(tmp_path / "s1", *options).settings.get(NAME).value == "0.7.0"


@pytest.mark.parametrize(("settings", "expected"), [({}, "0.7.0"), ({NAME: "0.6.0"}, "0.6.0")])
def test_up_founds_a_group_with_either_version(tmp_path: Path, settings: dict[str, str], expected: str) -> None:
    found(tmp_path, NewStation("s1", "tcp://a:1", "tcp://a:2", {}), "g", settings, Clock().wall())
    assert Admin(tmp_path).settings.get(NAME).value == expected


def test_no_change_lowers_the_version(admin: Admin) -> None:
    for change in (
        lambda: admin.settings.set(NAME, "0.6.0"),
        lambda: admin.settings.set(NAME, "0.6.0", confirm=True),
        lambda: admin.settings.reset(NAME),
        lambda: admin.config.delete(KEY),
    ):
        with pytest.raises(UsageError, match=r"is 0\.7\.0 and can only rise.*upgrade those agents"):
            change()
    for value in ("0.5.0", "1.8", ""):
        with pytest.raises(UsageError, match=r"must be one of 0\.6\.0, 0\.7\.0"):
            admin.settings.set(NAME, value)
    assert admin.settings.get(NAME).value == "0.7.0"


def test_a_profile_leaves_the_version_alone(older: Admin) -> None:
    assert main(["config", "apply", str(older.path), "open-signup"]) == 0
    assert older.settings.get(NAME).value == "0.6.0"


def test_a_rise_first_names_the_hosts_of_unknown_version(older: Admin, capsys: pytest.CaptureFixture[str]) -> None:
    for name in ("bob", "ann", "gone"):
        older.hosts.enrol(name)
    older.hosts.revoke("gone")
    assert older.hosts.agent_versions() == (AgentVersion("ann", None), AgentVersion("bob", None))
    with pytest.raises(HostsShutOut, match="2 hosts of unknown version: ann") as caught:
        older.settings.set(NAME, "0.7.0")
    assert caught.value.names == ("ann", "bob")
    command = ["config", "set", str(older.path), KEY, "0.7.0"]
    assert main([*command, "--json"]) == 2
    assert json.loads(capsys.readouterr().out) == {"shut_out": ["ann", "bob"]}
    assert older.settings.get(NAME).value == "0.6.0"
    assert main([*command, "--confirm"]) == 0
    assert main(command) == 0, "a repetition shuts nobody out"
    assert older.settings.get(NAME).value == "0.7.0"


def test_doctor_advises_a_rise_until_it_is_made(older: Admin, capsys: pytest.CaptureFixture[str]) -> None:
    def advice() -> list[str]:
        capsys.readouterr()
        main(["doctor", str(older.path), "--json"])
        found = json.loads(capsys.readouterr().out)["advice"]
        return [command for each in found if each["check"] == "agent-version" for command in each["fix"]]

    (command,) = advice()
    assert main(command.split()[1:]) == 0
    assert advice() == []
