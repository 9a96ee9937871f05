"""`Admin` at a stopped station, and the commands that print its results."""

from __future__ import annotations

import json
from datetime import timedelta
from pathlib import Path

import pytest

from roamcast.mh_agent import generate_keys
from roamcast.mh_agent.cli import main as mh_agent
from roamcast.mss_station import Admin, Change, NotFound, Topic, UsageError
from roamcast.mss_station.cli import main
from roamcast.transport.identity.credential import load_credential, read_credential


class Shell:
    """Runs commands on the station, and returns their exit code, output and errors."""

    def __init__(self, admin: Admin, capsys: pytest.CaptureFixture[str]) -> None:
        self._path = admin.path
        self._capsys = capsys

    def station(self, line: str, *more: str) -> tuple[int, str, str]:
        words = line.split()
        return main([*words[:2], str(self._path), *words[2:], *more]), *self._capsys.readouterr()

    def agent(self, line: str) -> tuple[int, str, str]:
        return mh_agent(line.split()), *self._capsys.readouterr()


@pytest.fixture
def shell(admin: Admin, capsys: pytest.CaptureFixture[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Shell:
    monkeypatch.chdir(tmp_path)
    return Shell(admin, capsys)


def test_missing_things_have_their_own_errors(admin: Admin, tmp_path: Path) -> None:
    with pytest.raises(UsageError, match="is not a station directory"):
        Admin(tmp_path)
    for get in (admin.hosts.get, admin.hosts.rekey, admin.groups.get, admin.topics.get, admin.config.get):
        with pytest.raises(NotFound, match="there is no"):
            get("nothing")
    assert not admin.status().running and not admin.status().accepts_messages and not admin.health().ready


def test_settings_take_python_values(admin: Admin) -> None:
    for name, value, text in (("away-max", timedelta(days=14), "14d"), ("presence", True, "on"), ("copies", 2, "2")):
        admin.settings.set(name, value)
        assert admin.settings.get(name).text == text and admin.settings.get(name).is_set
    with pytest.raises(UsageError, match="not a duration"):
        admin.settings.set("retain-bytes", timedelta(hours=1))
    assert "microseconds" in admin.settings.set("away-max", 86_400_000).warnings[0]
    assert admin.settings.set("may-broadcast", "@staff").unknown == {"settings/may-broadcast": ("@staff",)}
    assert admin.settings.reset("away-max").keys == ("settings/away-max",)
    assert admin.settings.reset("away-max") == Change() and not admin.settings.get("away-max").is_set


def test_values_are_taken_as_people_pass_them(admin: Admin, shell: Shell, tmp_path: Path) -> None:
    assert shell.station("config set settings/away-max 14 days")[0] == 0
    assert admin.settings.get("away-max").text == "14d"
    assert "'*' means all hosts" in shell.station("config set settings/may-broadcast all")[2]
    admin.settings.set("quota-exempt", ["ada", "@staff"])
    assert set(admin.settings.get("quota-exempt").text.split()) == {"ada", "@staff"}
    admin.settings.set("may-broadcast", [])
    assert admin.settings.get("may-broadcast").text == "nobody"

    (tmp_path / "fleet.csv").write_text("name\nada\nbob\n")
    assert admin.hosts.enrol_many("fleet.csv", "credentials").enrolled == ("ada", "bob")
    key = generate_keys().public
    assert admin.hosts.enrol("cy", public_key=f"{key}\n").host.public_key == key


def test_a_string_is_one_name(admin: Admin) -> None:
    change = admin.topics.add("orders", send="ann", receive=[])
    assert change.unknown == {"topics/orders/send": ("ann",)}
    assert admin.topics.list() == (Topic("orders", ("ann",), ()),)


def test_a_group_holds_more_than_one_list_can(admin: Admin, shell: Shell) -> None:
    names = [f"{number:036}" for number in range(450)]
    admin.groups.set("crew", ["ann", names[0]])
    assert admin.groups.set("crew", names).keys == ("groups/crew",)
    assert list(admin.groups.get("crew").hosts) == admin.config.get("groups/crew").value == names
    assert [entry.key for entry in admin.config.list("groups/crew")] == ["groups/crew"]
    assert f"{names[19]} and 430 more\n" in shell.station("host-groups list")[1]
    admin.config.set("groups/crew", f"bob, {names[7]}")
    assert admin.groups.get("crew").hosts == (names[7], "bob")
    admin.groups.drop("crew", names[7])
    admin.groups.add("crew", "cyd")
    assert admin.groups.get("crew").hosts == ("bob", "cyd")
    admin.config.delete("groups/crew")
    assert "crew" not in [group.name for group in admin.groups.list()] and admin.config.list("groups/crew/") == ()


def test_a_command_reports_all_unknown_names_of_the_list_that_it_changes(admin: Admin, shell: Shell) -> None:
    admin.hosts.enrol("ann")
    admin.topics.add("news", send="bob")
    for line, lacking in (
        ("host-groups set crew ann bob", {"groups/crew": ["bob"]}),
        ("host-groups add crew cyd", {"groups/crew": ["bob", "cyd"]}),
        ("host-groups add crew cyd", {}),
        ("host-groups drop crew bob", {"groups/crew": ["cyd"]}),
        ("topics grant news send cyd", {"topics/news/send": ["bob", "cyd"]}),
        ("topics revoke news send bob", {"topics/news/send": ["cyd"]}),
    ):
        assert json.loads(shell.station(line, "--json")[1])["lacking"] == lacking, line


def test_names_that_differ_only_in_case_get_a_warning(shell: Shell) -> None:
    for line in ("hosts enroll {} --groups crew --out -", "topics add {}", "host-groups set {}"):
        assert shell.station(line.format("ada"))[::2] == (0, "")
        code, _, errors = shell.station(line.format("Ada"))
        assert code == 0 and errors.startswith("warning: ") and "'ada'" in errors


def test_a_credential_can_go_to_standard_output(admin: Admin, shell: Shell) -> None:
    for command in ("enrol", "rekey"):
        credential, _ = load_credential(shell.station(f"hosts {command} ann --out -")[1])
        assert credential.keys.public == admin.hosts.get("ann").public_key
    credential, _ = load_credential(json.loads(shell.station("hosts rekey ann --out - --json")[1])["text"])
    assert credential.keys.public == admin.hosts.get("ann").public_key and not Path("-").exists()
    enrolment = admin.hosts.enrol("bob")
    assert load_credential(enrolment.credential)[0].keys.secret not in repr(enrolment)


def test_a_rekey_never_succeeds_with_a_key_that_a_lost_device_has(admin: Admin, shell: Shell) -> None:
    number = admin.hosts.enrol("ann", out="first.toml").host.number
    code, _, errors = shell.station("hosts rekey ann --out first.toml")
    assert code == 2 and "the current key of host 'ann', so nothing has changed" in errors
    assert shell.station("hosts rekey ann --out second.toml")[0] == 0
    for line in ("hosts rekey ann --out first.toml", "hosts refresh first.toml"):
        code, _, errors = shell.station(line)
        assert code == 2 and "replaced" in errors
    host = admin.hosts.get("ann")
    assert (host.number, host.public_key) == (number, read_credential(Path("second.toml")).keys.public)
    admin.hosts.revoke("ann")
    assert "was revoked" in shell.station("hosts rekey ann --out third.toml")[2] and not Path("third.toml").exists()


def test_a_device_completes_a_credential_with_its_own_key(admin: Admin, shell: Shell) -> None:
    public = shell.agent("keygen ann.key")[1].strip()
    assert shell.agent("keygen ann.key")[1].strip() == public != shell.agent("keygen other.key")[1].strip()
    assert shell.station("hosts enrol ann --out ann.toml --public-key", public)[0] == 0
    issued = Path("ann.toml").read_text()
    assert admin.hosts.enrol("ann", public_key=public).credential == issued
    assert "mh-agent add-key" in shell.agent("send ann.toml --all hello")[2]
    Path("ann.toml").chmod(0o644)
    code, _, errors = shell.agent("add-key ann.toml other.key")
    assert code == 3 and "issued for another key" in errors and Path("ann.toml").read_text() == issued
    for _ in range(2):
        assert shell.agent("add-key ann.toml ann.key") == (0, "", "")
        assert read_credential(Path("ann.toml")).keys.public == public


def test_the_list_of_settings_fits_in_100_columns(shell: Shell) -> None:
    lines = shell.station("config list --settings")[1].splitlines()
    assert "away-max = 30d (default)" in lines and max(map(len, lines)) <= 100


def test_the_agent_prints_its_version(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit, match="0"):
        mh_agent(["--version"])
    assert capsys.readouterr().out.startswith("mh-agent 0.")
