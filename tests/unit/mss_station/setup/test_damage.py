"""The difference between a damaged store and one that is refused but may be intact."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from examples.support.commands import CommandFailed, program, run_command, station_command
from roamcast.mss_station.config.known_peers import write_peers
from roamcast.mss_station.errors import StoreDamaged, StoreForeign, StoreIdentity, StoreUnwritable, StoreVersion
from roamcast.mss_station.setup import damage
from roamcast.mss_station.setup.recovery import Recovery, recover
from roamcast.mss_station.store import STORE_NAME
from roamcast.mss_station.store.failures import damaged
from roamcast.mss_station.system.files import read_station
from roamcast.mss_station.system.markers import damage_advice, how_to_start
from tests.support.damaged_backups import add_damaged_row, write_damaged_backup
from tests.unit.mss_station.store.tampering import edit


class Declined(Exception):
    """The operator was asked, and has said no."""


def decline() -> None:
    raise Declined


def create(home: Path) -> Path:
    station_command("init", home, "--id", "s1", "--group", "g", "--hosts", "127.0.0.1:1", "--stations", "127.0.0.1:2")
    return home


def make_inaccessible(home: Path) -> None:
    """Make opening the store fail. Unlike a permission, a loop of links also stops root."""
    (home / STORE_NAME).unlink()
    (home / STORE_NAME).symlink_to(STORE_NAME)


@pytest.mark.parametrize(
    ("change", "at_start", "at_recovery"),
    [
        (make_inaccessible, StoreUnwritable, StoreUnwritable),
        (lambda home: edit(home, "PRAGMA user_version = 12"), StoreVersion, StoreVersion),
        (lambda home: edit(home, "PRAGMA application_id = 7"), StoreForeign, StoreForeign),
        (lambda home: shutil.copy(create(home.parent / "other") / STORE_NAME, home), StoreIdentity, Declined),
    ],
    ids=["inaccessible", "newer", "another program", "another station"],
)
def test_a_store_that_may_be_intact_is_neither_marked_nor_replaced_unasked(tmp_path, change, at_start, at_recovery):
    home = create(tmp_path / "s1")
    own = read_station(home).info
    change(home)
    with pytest.raises(at_start), damage.remembering(home, own):
        damage.check_owner(home, own)
    with pytest.raises(at_recovery):
        recover(home, Recovery(force=True), 0, print, decline)
    assert not damage.is_marked(home)


def test_an_intact_store_with_an_outdated_marker_is_not_replaced_unasked(tmp_path):
    home = create(tmp_path / "s1")
    damage.mark(home, damaged(home / STORE_NAME, "the wrong volume"))
    keyboard, terminal = os.openpty()
    with open(keyboard, "r+b", buffering=0) as user, open(terminal, "rb"):
        user.write(b"n\n")
        done = subprocess.run([program("mss-station"), "recover", home], stdin=terminal, stderr=terminal, timeout=60)
        assert done.returncode == 2
        assert b"has stopped as damaged" in user.read(4096)


def test_damage_is_remembered_although_its_remedy_has_changed(tmp_path):
    home = create(tmp_path / "s1")
    own = read_station(home).info
    error = damaged(home / STORE_NAME, "a row")
    write_peers(home, [own])
    with pytest.raises(StoreDamaged), damage.remembering(home, own):
        raise error
    assert damage_advice(home) == str(damaged(home / STORE_NAME, "a row"))


def test_a_damaged_backup_is_refused_before_the_stations_files_move(tmp_path):
    home = create(tmp_path / "the site")
    station_command("backup", home, tmp_path / "intact")
    write_damaged_backup(home, tmp_path / "bad")
    with pytest.raises(CommandFailed, match="bad is damaged; use another backup"):
        station_command("restore", tmp_path / "bad", home)
    assert not list(home.glob("replaced-*"))
    done = run_command("mss-station", "restore", tmp_path / "intact", home)
    assert read_station(home).info.id == "s1.2"
    assert str(next(home.glob("replaced-*"))) in done.stderr
    assert f"mss-station run '{home}'" in done.stdout
    assert f"mss-station run '{home}'" in how_to_start(home)


def test_a_refused_repair_remembers_the_damage(tmp_path):
    home = create(tmp_path / "s1")
    add_damaged_row(home)
    with pytest.raises(CommandFailed, match="nothing was changed"):
        station_command("recover", home)
    assert "mss-station restore" in how_to_start(home)


def test_no_suggested_command_has_an_unquoted_directory():
    unquoted = re.compile(r'f".*mss-station [a-z -]+ \{(path|directory|file|options\.dir)\b')
    sources = Path(damage.__file__).parents[1].rglob("*.py")
    assert [file.name for file in sources if unquoted.search(file.read_text("utf-8"))] == []
