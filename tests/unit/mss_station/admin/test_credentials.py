"""`mss-station hosts refresh` changes only the stations of a credential, and nothing in a file that it refuses."""

from __future__ import annotations

import errno
import json
import stat
from dataclasses import replace
from pathlib import Path

import pytest

from roamcast.mss_station.cli import main
from roamcast.mss_station.config.keys import read_host_keys
from roamcast.transport.identity.credential import read_credential
from roamcast.transport.identity.curve import generate


def make_station(path: Path, group: str = "g") -> Path:
    addresses = ["--hosts", "10.0.0.1:1", "--stations", "10.0.0.1:2"]
    assert main(["init", str(path), "--id", "s1", "--group", group, *addresses]) == 0
    return path


def enrol(station: Path, name: str, *options: str) -> Path:
    path = station / f"{name}.toml"
    assert main(["hosts", "enrol", str(station), name, "--out", str(path), *options]) == 0
    return path


def refresh(station: Path, path: Path, *options: str) -> int:
    return main(["hosts", "refresh", str(station), str(path), *options])


@pytest.fixture
def station(tmp_path: Path) -> Path:
    return make_station(tmp_path / "s1")


def test_only_the_stations_change(station: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = enrol(station, "ann")
    path.chmod(0o400)
    link = tmp_path / "link.toml"
    link.symlink_to(path)
    before = read_credential(path)
    assert main(["keys", "rotate", str(station), "--hosts"]) == 0
    capsys.readouterr()
    assert refresh(station, link, "--json") == 0
    assert json.loads(capsys.readouterr().out) == {"name": "ann", "credential": str(link), "stations": ["s1"]}
    rotated = replace(before.stations[0], key=read_host_keys(station).public)
    assert read_credential(path) == replace(before, stations=(rotated,)) != before
    assert link.is_symlink() and stat.S_IMODE(path.stat().st_mode) == 0o400
    assert not list(station.glob(".ann*"))


def test_the_secret_can_be_appended_afterwards(station: Path) -> None:
    keys = generate()
    path = enrol(station, "ann", "--public-key", keys.public)
    assert refresh(station, path) == 0
    path.write_text(f'{path.read_text()}secret = "{keys.secret}"\n')
    assert read_credential(path).keys == keys
    assert refresh(station, path) == 0
    assert read_credential(path).keys == keys


def test_a_refused_file_is_unchanged(station: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    namesake = make_station(tmp_path / "namesake")
    enrol(station, "ann")
    revoked = enrol(station, "eve")
    assert main(["hosts", "revoke", str(station), "eve"]) == 0
    (station / "station.toml").chmod(0o644)
    for path, reason in {
        enrol(make_station(tmp_path / "other", "h"), "ann"): "belongs to group h, and station s1 to group g",
        enrol(namesake, "ann"): "knows no host ann with this key",
        enrol(namesake, "bob"): "knows no host bob with this key",
        revoked: "host eve was revoked",
        station / "curve.key": "group must be",
        station / "station.toml": "chmod 600",
    }.items():
        before = path.read_bytes()
        assert refresh(station, path) == 2
        assert reason in capsys.readouterr().err
        assert path.read_bytes() == before
    assert refresh(station, tmp_path / "missing.toml") == 2
    assert "missing.toml cannot be read" in capsys.readouterr().err


def test_a_failed_replacement_leaves_the_old_file_and_no_copy_of_the_secret(
    station: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def fail(*arguments: object) -> None:
        raise OSError(errno.EIO, "Input/output error")

    path = enrol(station, "ann")
    assert main(["keys", "rotate", str(station), "--hosts"]) == 0
    before = path.read_bytes()
    monkeypatch.setattr(Path, "replace", fail)
    assert refresh(station, path) == 2
    assert "ann.toml is unchanged" in capsys.readouterr().err
    assert path.read_bytes() == before and not list(station.glob(".ann*"))
