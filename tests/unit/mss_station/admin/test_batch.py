"""`enrol_many` checks every host first, never enrols a key that is not on disk, and can be repeated."""

from __future__ import annotations

import errno
import json
import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from roamcast.mss_station import Admin, InvalidHosts, KeyFileError, NewHost
from roamcast.mss_station.admin import client, credential_folder
from roamcast.mss_station.cli import main
from roamcast.mss_station.config import stored
from roamcast.mss_station.requests.offline import StoppedStation, stopped_station
from roamcast.mss_station.system.control import Json
from roamcast.transport.identity.credential import read_credential
from roamcast.transport.identity.curve import generate
from tests.unit.calls import counting_calls

NAMES = [f"phone-{number}" for number in range(5)]


@pytest.fixture
def out(tmp_path: Path) -> Path:
    return tmp_path / "new" / "credentials"


@pytest.fixture
def as_if_running(admin: Admin, monkeypatch: pytest.MonkeyPatch) -> None:
    """Commit each request by itself, as a running station does, in batches of two hosts."""

    def ask(path: Path, request: Json, timeout_s: float | None = None) -> Json:
        with stopped_station(path) as station:
            return {"ok": True, **station.perform(request)}

    monkeypatch.setattr(client, "ask", ask)
    monkeypatch.setattr(client, "BATCH", 2)


def keys_on_disk(out: Path) -> dict[str, str]:
    return {path.stem: read_credential(path).keys.public for path in out.glob("*.toml")}


def enrolled_keys(admin: Admin) -> dict[str, str]:
    return {host.name: host.public_key for host in admin.hosts.list()}


def test_the_command_enrols_a_table_and_can_be_repeated(
    admin: Admin, out: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    key = generate().public
    (tmp_path / "fleet.csv").write_text(f"name;public_key;groups\nann;;crew\nbob;{key};@crew night\n")
    command = ["hosts", "enroll-many", str(admin.path), str(tmp_path / "fleet.csv"), "--out", str(out)]
    assert main(command) == 0
    text, progress = capsys.readouterr()
    assert text == f"2 hosts enrolled; the credentials are in {out}\n" and progress.endswith("enrolling: 2 of 2\n")
    assert enrolled_keys(admin) == {"ann": read_credential(out / "ann.toml").keys.public, "bob": key}
    assert "secret" not in (out / "bob.toml").read_text()
    assert [path.stat().st_mode & 0o777 for path in (out, *out.iterdir())] == [0o700, 0o600, 0o600]
    groups = {group.name: group.hosts for group in admin.groups.list()}
    assert groups == {"backend": (), "crew": ("ann", "bob"), "night": ("bob",), "trusted": ()}
    (out / "bob.toml").unlink()  # it holds no secret, so it can be written again
    assert main([*command, "--json"]) == 0
    report = json.loads(capsys.readouterr().out)
    assert (report["enrolled"], report["already_enrolled"]) == ([], ["ann", "bob"]) and (out / "bob.toml").exists()
    assert main(["host-groups", "drop", str(admin.path), "crew", "--file", str(tmp_path / "fleet.csv")]) == 0
    assert main(["hosts", "revoke", str(admin.path), "--file", str(tmp_path / "fleet.csv")]) == 0
    assert admin.groups.get("crew").hosts == () and all(host.revoked for host in admin.hosts.list())


def test_a_repeated_enrolment_reads_no_other_member(admin: Admin, out: Path, monkeypatch) -> None:
    admin.hosts.enrol_many([NewHost(name, groups=["crew"]) for name in ("ann", "bob")], out)
    read, read_entries = set(), stored.read_entries
    monkeypatch.setattr(stored, "read_entries", lambda *args: read.update(found := read_entries(*args)) or found)
    assert admin.hosts.enrol("ann", out=out / "ann.toml", groups=["crew"]).warnings == ()
    assert {key for key in read if key.startswith("groups/crew/")} == {"groups/crew/ann"}


def test_a_repeated_enrolment_restores_no_membership(admin: Admin, out: Path) -> None:
    hosts = [NewHost(name, groups=["crew", "@night"]) for name in ("ann", "bob", "cyd")]
    admin.hosts.enrol_many(hosts[:2], out)
    assert admin.hosts.enrol_many(hosts[:2], out).warnings == ()
    admin.groups.drop("crew", "ann")
    (warning,) = admin.hosts.enrol_many(hosts, out).warnings
    assert "not added to group crew: ann;" in warning and "host-groups add" in warning
    assert admin.hosts.enrol("ann", out=out / "ann.toml", groups=["crew", "night"]).warnings == (warning,)
    (out / "ann.toml").unlink()
    admin.groups.delete("night")
    crew, night = admin.hosts.enrol_many(hosts, out, skip_enrolled=True).warnings
    assert crew == warning and "group night: ann, bob, cyd;" in night
    groups = {group.name: group.hosts for group in admin.groups.list()}
    assert groups == {"backend": (), "crew": ("bob", "cyd"), "trusted": ()}


def test_every_bad_row_is_named_before_anything_changes(admin: Admin, out: Path) -> None:
    taken, twice = admin.hosts.enrol("old").host.public_key, generate().public
    admin.hosts.enrol("gone")
    admin.hosts.revoke("gone")
    rows = {
        NewHost("../ann"): "not a valid host name",
        NewHost("good"): "the name repeats 'good' in item 1",
        NewHost("GOOD"): "differs only in case from 'good' in item 1",
        NewHost("bob", "short"): "40 characters",
        NewHost("cyd", twice): "the same key as item 1",
        NewHost("dan", taken): "belongs to 'old'",
        NewHost("eve", groups=("a/b",)): "not a valid group name",
        NewHost("old"): "is already enrolled",
        NewHost("gone"): "was revoked",
    }
    before = admin.config.list()
    with pytest.raises(InvalidHosts) as caught:
        admin.hosts.enrol_many([NewHost("good", twice), *rows], out)
    for item, (problem, text) in enumerate(zip(caught.value.problems, rows.values(), strict=True), start=2):
        assert problem.startswith(f"item {item}: ") and text in problem and problem in str(caught.value)
    assert admin.config.list() == before and not out.parent.exists()
    result = admin.hosts.enrol_many(["old", "gone", "OLD2", "Gone2"], out, skip_enrolled=True)
    assert (result.enrolled, result.skipped) == (("OLD2", "Gone2"), ("old", "gone"))


def test_files_in_the_folder_are_never_overwritten(admin: Admin, out: Path) -> None:
    admin.hosts.enrol_many(["Ann"], out)
    (out / "bob.toml").write_text("notes")
    with pytest.raises(InvalidHosts) as caught:
        admin.hosts.enrol_many(["ann", "bob"], out)
    ann, bob = caught.value.problems
    assert "only in case from the file 'Ann.toml'" in ann and "is not overwritten" in bob
    with credential_folder.credential_writer(out), pytest.raises(KeyFileError, match="another command"):
        admin.hosts.enrol_many(["cyd"], out)
    (warning,) = admin.hosts.enrol_many(["ann"], out / "others").warnings
    assert "existing host 'Ann'" in warning


@pytest.mark.usefixtures("as_if_running")
@pytest.mark.parametrize("step", ["sync_file", "sync_folder", "request", "answer"])
def test_a_run_that_fails_at_any_step_is_completed_by_the_next(
    admin: Admin, out: Path, monkeypatch: pytest.MonkeyPatch, step: str
) -> None:
    out.mkdir(parents=True)
    module, name = (credential_folder, step) if step.startswith("sync") else (client, "ask")
    real = getattr(module, name)
    calls: Iterator[int] = iter(range(100))

    def failing(*arguments: object) -> object:
        if next(calls) != (3 if step == "sync_file" else 1):
            return real(*arguments)
        if step == "answer":
            real(*arguments)
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC)) if step.startswith("sync") else KeyboardInterrupt

    with monkeypatch.context() as patch, pytest.raises((KeyFileError, KeyboardInterrupt)):
        patch.setattr(module, name, failing)
        admin.hosts.enrol_many(NAMES, out)
    written = keys_on_disk(out)
    assert 0 < len(enrolled_keys(admin)) < len(NAMES) and enrolled_keys(admin).items() <= written.items()
    for host in {*NAMES} - {*written}:
        (out / f".{host}.part").write_text("left by a killed run")
    result = admin.hosts.enrol_many(NAMES, out)
    assert [*result.already_enrolled, *result.enrolled] == NAMES
    assert enrolled_keys(admin) == keys_on_disk(out) and written.items() <= keys_on_disk(out).items()
    assert len(list(out.iterdir())) == len(NAMES)


def test_the_cost_of_an_enrolment_does_not_grow_with_the_fleet(admin: Admin) -> None:
    admin.topics.add("orders", receive="@fleet")
    numbers = iter(range(1_000))

    def enrol(station: StoppedStation, count: int) -> None:
        hosts = [{"name": f"h{next(numbers)}", "key": generate().public, "groups": ["fleet"]} for _ in range(count)]
        station.perform({"command": "hosts enrol-many", "hosts": hosts})
        station._opened.registry.topics()

    costs = []
    for added in (5, 300):
        with stopped_station(admin.path) as station:
            enrol(station, added)
            with counting_calls() as at_station:
                enrol(station, 1)
        with counting_calls() as in_command:
            admin.hosts.get("h1")
        costs.append((at_station.count, in_command.count))
    assert all(large < 1.1 * small for small, large in zip(*costs, strict=True)), costs
