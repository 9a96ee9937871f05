"""`mss-station config`, `hosts` and `stations` at a stopped station: output, and refusals that change nothing."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from roamcast.middleware.model.config_records import Entry, LanImage, PutEntry, PutFound, PutHistory, Version
from roamcast.middleware.model.settings import DAY
from roamcast.mss_station.cli import main
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.stored import read_configuration
from roamcast.mss_station.runtime.bootstrap import open_store
from roamcast.mss_station.store import read_lan
from roamcast.mss_station.system.files import read_station
from roamcast.transport.identity.curve import generate
from roamcast.transport.wire.config_value import decode_map

Run = Callable[..., tuple[int, str, str]]
AWAY = "settings/away-max"


class Operator:
    """Runs commands on one stopped station."""

    def __init__(self, path: Path, capsys: pytest.CaptureFixture[str]) -> None:
        self.path = path
        self._capsys = capsys
        ends = ["--hosts", "tcp://10.0.0.1:1", "--stations", "tcp://10.0.0.1:2"]
        assert main(["init", str(path), "--id", "s1", "--group", "g", *ends]) == 0
        capsys.readouterr()

    def run(self, command: str, *arguments: str) -> tuple[int, str, str]:
        """Return the exit code, standard output and standard error of a command."""
        code = main([*command.split(), str(self.path), *arguments])
        out, err = self._capsys.readouterr()
        return code, out, err

    def output(self, command: str, *arguments: str) -> str:
        code, out, err = self.run(command, *arguments)
        assert (code, err) == (0, ""), err
        return out

    def json(self, command: str, *arguments: str) -> Any:
        return json.loads(self.output(command, *arguments, "--json"))

    def image(self) -> LanImage:
        return read_lan(self.path)

    def put(self, *writes: PutEntry | PutFound | PutHistory) -> None:
        """Store writes as if they had come from another station."""
        with open_store(self.path, read_station(self.path)) as opened:
            opened.store.commit(writes)


@pytest.fixture
def operator(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Operator:
    return Operator(tmp_path / "s1", capsys)


def test_a_new_group_knows_its_first_station(operator: Operator) -> None:
    (station,) = operator.json("stations list")
    assert (station["id"], station["slot"], station["state"], station["own"]) == ("s1", 1, "active", True)
    assert "s1" in operator.output("stations list") and "this station" in operator.output("stations list")
    (entry,) = operator.json("config list", "stations/")
    assert (entry["key"], entry["by"]) == ("stations/s1", "s1")


def test_a_setting_is_set_shown_and_reset(operator: Operator) -> None:
    assert operator.output("config get", AWAY) == "30d (default)\n"
    text = operator.output("config set", AWAY, "14d")
    assert text == f"{AWAY} is 14d\ntakes effect at each station as soon as it arrives there\n"
    assert operator.output("config get", AWAY) == "14d\n"
    assert operator.json("config get", AWAY)["value"] == 14 * DAY
    assert f"\n{AWAY} 14d " in re.sub(" +", " ", operator.output("config list", "settings/"))
    assert "it replaces 14d, written at s1 on " in operator.output("config set", AWAY, "7d")
    text = operator.output("config delete", AWAY)
    assert text.startswith(f"{AWAY} is reset to 30d\nit replaces 7d, written at s1 on ")
    assert operator.output("config get", AWAY) == "30d (default)\n"
    assert operator.output("config list", AWAY) == "no entries\n"
    states = [(line["value"], line["state"]) for line in operator.json("config history", AWAY)]
    assert states == [(None, "holds"), (7 * DAY, "replaced"), (14 * DAY, "replaced")]
    assert "(deleted)" in operator.output("config history", AWAY)


def test_clusters_are_set_shown_and_reset(operator: Operator) -> None:
    assert operator.output("config get", "settings/clusters") == "flat (default)\n"
    text = operator.output("config set", "settings/clusters", "a: s1/b:s1")
    assert text == "settings/clusters is a: s1 / b: s1\ntakes effect at each station as soon as it arrives there\n"
    assert operator.json("config get", "settings/clusters")["value"] == "a: s1 / b: s1"
    assert "a: s1 / b: s1" in operator.output("config list", "--settings")
    assert "settings/clusters is flat\n" in operator.output("config set", "settings/clusters", "")
    assert operator.output("config delete", "settings/clusters").startswith("settings/clusters is reset to flat\n")


def test_the_output_explains_when_a_setting_takes_effect(operator: Operator) -> None:
    assert "at the next start of each station" in operator.output("config set", "settings/durability", "process")
    assert "as soon as it arrives" in operator.output("config set", "settings/live-delta", "100ms")


def test_all_settings_are_listed_with_their_description(operator: Operator) -> None:
    operator.output("config set", AWAY, "14d")
    listed = {one["name"]: one for one in operator.json("config list", "--settings")}
    assert listed["away-max"]["value"] == 14 * DAY and listed["away-max"]["default"] == 30 * DAY
    assert all(one["about"] and one["effect"] and one["wanted"] for one in listed.values())
    assert "Time that a message may wait" in operator.output("config list", "--settings")


@pytest.mark.parametrize(
    ("command", "arguments", "text"),
    [
        ("config set", ("settings/awaymax", "1d"), "did you mean away-max"),
        ("config set", ("away-max", "1d"), "did you mean settings/away-max?"),
        ("config set", (AWAY, "soon"), "a duration from 1s to 366d"),
        ("config set", (AWAY, "-1d"), "a duration from 1s to 366d (units: us, ms, s, min, h, d), not '-1d'"),
        ("config set", (AWAY, "-1d", "--json"), "a duration from 1s to 366d (units: us, ms, s, min, h, d), not '-1d'"),
        ("config set", (AWAY, "--", "-1d"), "a duration from 1s to 366d (units: us, ms, s, min, h, d), not '-1d'"),
        ("config history", ("\udcff",), "not valid UTF-8"),
        ("config set", (AWAY, "10s"), "ephemeral-away-max must not be above away-max"),
        ("config set", (AWAY, "10s"), "is above 10s; lower settings/ephemeral-away-max first"),
        ("config set", ("setting/away-max", "1d"), "did you mean settings/away-max?"),
        ("config get", ("settings/awaymax",), "did you mean settings/away-max?"),
        ("config get", ("hosts/copies",), "keys have the form"),
        (
            "config set",
            ("settings/clusters", "a: s1 s2 / b: s1"),
            "there is no station 's2'; `mss-station",
        ),
        (
            "config set",
            ("settings/clusters", "a: s1 / b: s2"),
            "no station in both of clusters a and b",
        ),
        ("config set", ("logs/s1", "{}"), "no schema for such a key"),
        ("config set", ("topics/news", "{}"), "there is no topic 'news'"),
        ("config set", ("revoked/ann/0011223344556677", "{}"), "hosts revoke"),
        ("config set", ("stations/s9", "{}"), "there is no entry 'stations/s9'"),
        ("config set", ("stations/s1", "7"), "one JSON object"),
        ("config set", ("stations/s1", "{"), "one JSON object"),
        ("config set", ("stations/s1", "[" * 4_000), "one JSON object"),
        ("config set", ("stations/s1", "{}"), "slot cannot be changed by hand"),
        ("config set", ("hosts/ann", "{}"), "hosts enrol"),
        ("config delete", ("stations/s1",), "only settings, topics, permissions and groups can"),
        ("config delete", (AWAY,), "is not set"),
        ("config delete", ("settings/awaymax",), "did you mean away-max"),
        ("config get", ("logs/s1",), "there is no entry"),
        ("config history", (AWAY,), "no write of"),
        ("hosts revoke", ("ann",), "there is no host 'ann'"),
    ],
)
def test_a_usage_error_is_reported_and_changes_nothing(
    operator: Operator, command: str, arguments: tuple[str, ...], text: str
) -> None:
    before = operator.image()
    code, out, err = operator.run(command, *arguments)
    assert code == 2 and out == "" and err.startswith("mss-station: ") and err.count("\n") == 1 and text in err
    assert operator.image() == before


def test_a_map_is_changed_as_one_json_object(operator: Operator) -> None:
    record = operator.json("config get", "stations/s1")["value"]
    operator.output("config set", "stations/s1", json.dumps({**record, "clusters": [[1, 2]]}))
    value = operator.image().entries["stations/s1"].value
    assert value is not None
    assert decode_map(value) == {**record, "clusters": [[1, 2]]}
    for wrong in (
        {"hosts": "tcp://new:1"},
        {"generation": 1},
        {"keys": []},
        {"state": "lost"},
        {"clusters": 1.5},
        {"heir": 1},
    ):
        assert operator.run("config set", "stations/s1", json.dumps({**record, **wrong}))[0] == 2


def test_a_host_is_enrolled_rekeyed_and_revoked(operator: Operator, tmp_path: Path) -> None:
    enrolled = operator.json("hosts enrol", "ann", "--out", str(tmp_path / "ann.toml"))
    assert enrolled["host"]["number"] == 1 << 32 | 1
    operator.output("hosts enrol", "bob", "--out", str(tmp_path / "bob.toml"))
    assert [host["number"] & 0xFF for host in operator.json("hosts list")] == [1, 2]
    record = operator.json("config get", "hosts/ann")["value"]
    key = generate().public
    operator.output("config set", "hosts/ann", json.dumps({**record, "key": key}))
    registry = read_configuration(operator.path)[2]
    assert registry.host(key) is not None and registry.host(record["key"]) is None
    bobs = operator.json("config get", "hosts/bob")["value"]["key"]
    code, _, err = operator.run("config set", "hosts/ann", json.dumps({**record, "key": bobs}))
    assert code == 2 and "belongs to 'bob'" in err
    operator.output("hosts revoke", "ann")
    operator.output("hosts revoke", "ann")
    assert [host["revoked"] for host in operator.json("hosts list")] == [True, False]
    for name, text in (("ann", "enrol it again under a new name"), ("bob", "is already enrolled")):
        code, _, err = operator.run("hosts enrol", name, "--out", str(tmp_path / "again.toml"))
        assert code == 2 and text in err and not (tmp_path / "again.toml").exists()


def write_of(author: str, value: int, time: int, after: Version | None = None) -> Entry:
    return Entry(AWAY, Version(time, 0, author, 1), schema.setting_value(value), after, bytes(64))


def test_an_overridden_concurrent_write_is_reported_by_get_history_and_set(operator: Operator) -> None:
    lost, won = write_of("s2", 7 * DAY, 1_700_000_000_000_000), write_of("s3", 9 * DAY, 1_700_000_001_000_000)
    operator.put(PutEntry(won), PutHistory(won, 2), PutHistory(lost, 1, won.version))
    overridden = "which overrode the concurrent write 7d, written at s2 on 2023-11-14 22:13:20 UTC"
    assert operator.output("config get", AWAY) == f"9d\n{overridden}\n"
    assert "lost to the concurrent write of s3 at 2023-11-14 22:13:21" in operator.output("config history", AWAY)
    (loser,) = [line for line in operator.json("config history", AWAY) if line["state"] == "lost"]
    assert loser["by"] == "s2" and loser["lost_to"] == list(won.version)
    text = operator.output("config set", AWAY, "14d")
    assert f"it replaces 9d, written at s3 on 2023-11-14 22:13:21 UTC\n{overridden}\n" in text
    again = operator.json("config set", AWAY, "15d")
    assert again["unseen"] == [] and again["replaced"]["value"] == 14 * DAY


def test_a_command_does_not_mark_a_stopped_station_as_up_to_date(operator: Operator) -> None:
    """It has not synchronised with a peer, so it could resurrect entries that were deleted elsewhere."""
    operator.output("config set", AWAY, "14d")
    assert operator.image().alive == 0


def test_values_of_another_release_are_shown_and_kept(operator: Operator) -> None:
    foreign = Entry("topics/news", Version(5, 0, "s2", 1), b"\xa1\x61n\x42\x00\xff", None, bytes(64))
    broken = Entry("logs/s2", Version(5, 0, "s2", 1), b"\xff", None, bytes(64))
    operator.put(PutEntry(foreign), PutEntry(broken))
    listed = {one["key"]: one["value"] for one in operator.json("config list")}
    assert listed["topics/news"] == {"n": "00ff"} and listed["logs/s2"] == {"undecodable": "ff"}
    assert "topics/news" in operator.output("config list")


def test_lost_and_found_is_listed_separately(operator: Operator) -> None:
    operator.put(PutFound(write_of("s2", 7 * DAY, 5), 6))
    (found,) = operator.json("config list", "--found")
    assert (found["key"], found["value"]) == (AWAY, 7 * DAY)
    assert AWAY not in operator.output("config list") and AWAY in operator.output("config list", "--found")


@pytest.mark.parametrize("command", ["config set", "config get", "config list", "hosts list", "stations list"])
def test_a_directory_without_a_station_is_an_error(tmp_path: Path, command: str) -> None:
    arguments = {"config set": [AWAY, "1d"], "config get": [AWAY]}.get(command, [])
    assert main([*command.split(), str(tmp_path / "nowhere"), *arguments]) in (2, 3)


@pytest.mark.parametrize(
    ("command", "arguments", "code"),
    [
        ("status", (), 2),
        ("hosts list", (), 2),
        ("config set", (AWAY, "1d"), 3),
        ("topics add", ("news",), 3),
        ("invite", (), 3),
        ("run", (), 3),
    ],
)
def test_every_command_reports_a_missing_directory_alike(tmp_path: Path, capsys, command, arguments, code) -> None:
    missing = tmp_path / "nroth"
    assert main([*command.split(), str(missing), *arguments]) == code
    assert capsys.readouterr().err == f"mss-station: {missing} is not a station directory: it does not exist\n"


def test_invite_at_a_stopped_station_names_the_remedy(operator: Operator) -> None:
    code, _, err = operator.run("invite")
    assert code == 3 and f"start it with: mss-station run {operator.path}" in err


def test_join_with_a_file_name_explains_how_to_read_the_file(tmp_path: Path, capsys) -> None:
    (tmp_path / "token").write_text("rci1.x")
    ends = ["--id", "s2", "--hosts", "tcp://127.0.0.1:1", "--stations", "tcp://127.0.0.1:2"]
    assert main(["join", str(tmp_path / "s2"), str(tmp_path / "token"), *ends]) == 2
    assert "join DIR - < FILE" in capsys.readouterr().err


def test_status_rejects_a_directory_without_a_station(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    for path, more, text in (
        (tmp_path / "nowhere", ["--json"], f"{tmp_path / 'nowhere'} is not a station directory: it does not exist"),
        (tmp_path / "nowhere", [], f"{tmp_path / 'nowhere'} is not a station directory: it does not exist"),
        (tmp_path, [], f"{tmp_path} is not a station directory"),
    ):
        assert main(["status", str(path), *more]) == 2
        assert text in capsys.readouterr().err


def test_a_directory_may_have_any_name(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    operator = Operator(tmp_path / "\udcff ?%#", capsys)
    assert operator.json("config list")[-1]["key"] == "stations/s1"
    shown = str(operator.path).replace("\udcff", "\\udcff")
    expected = f"no station runs on {shown}: stopped; start it with: mss-station run '{shown}'\n"
    assert operator.run("status")[:2] == (3, expected)


@pytest.mark.parametrize("was_stale", [True, False])
def test_declare_fresh_reports_whether_the_station_was_stale(fake_station, capsys, was_stale) -> None:
    fake_station.script = lambda request: {"ok": True, "was_stale": was_stale}
    assert main(["config", "declare-fresh", str(fake_station.path), "--json"]) == 0
    assert json.loads(capsys.readouterr().out) == {"was_stale": was_stale}
    assert main(["config", "declare-fresh", str(fake_station.path)]) == 0
    assert ("was stale" if was_stale else "was not stale") in capsys.readouterr().out
    assert fake_station.requests == [{"command": "declare-fresh"}] * 2


def test_declare_fresh_reports_a_refusal(fake_station, capsys) -> None:
    fake_station.script = lambda request: {"ok": False, "error": "the disk is full"}
    assert main(["config", "declare-fresh", str(fake_station.path)]) == 3
    assert capsys.readouterr().err == "mss-station: the disk is full\n"


def test_declare_fresh_needs_a_running_station(operator: Operator) -> None:
    before = operator.image()
    code, _, error = operator.run("config declare-fresh")
    assert code == 3 and f"mss-station run {operator.path}" in error
    assert operator.image() == before


def test_retire_lost_explains_that_the_backlog_is_kept_until_it_is_released(fake_station, capsys) -> None:
    done = {"id": "s2", "state": "lost", "slot": 2, "released": False, "parts": False}
    done |= {"copies_before": 1, "copies_after": 1, "stranded": 0, "stranded_examples": []}
    fake_station.script = lambda request: {"ok": True, "done": done}
    assert main(["stations", "retire", str(fake_station.path), "s2", "--lost"]) == 0
    out = capsys.readouterr().out
    assert "is kept for settings/away-max" in out and "s2 --lost --release" in out
    assert "Messages stored only on s2 are lost" in out and "Warning" not in out


def test_one_copy_gets_a_warning(operator: Operator) -> None:
    for key, value, warns in [
        ("copies", "1", True),
        ("failover", "on", False),
        ("away-max", "2d", False),
        ("copies", "auto", False),
        ("copies", "1", True),
    ]:
        code, _, error = operator.run("config set", f"settings/{key}", value)
        assert code == 0 and len(error.splitlines()) == warns, (key, value)
        assert ("can lose acknowledged messages" in error) == warns


@pytest.mark.parametrize(
    ("name", "value", "text"),
    [
        ("failover", "off", "set copies to 1"),
        ("failover", "false", "could otherwise lose stored messages"),
        ("lean-bodies", "1000", "every station stores every body; leave it out"),
        ("publish-peers", "1", "was withdrawn"),
    ],
)
def test_a_withdrawn_mode_is_refused_with_the_remedy(operator: Operator, name: str, value: str, text: str) -> None:
    code, _, error = operator.run("config set", f"settings/{name}", value)
    assert code == 2 and text in error
