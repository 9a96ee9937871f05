"""The readable parts of a damaged store, and the upload of the delivery log that they complete."""

from __future__ import annotations

import os
from dataclasses import replace
from pathlib import Path

import pytest

from examples.support.commands import station_command
from roamcast.mss_station import Admin
from roamcast.mss_station.log.files import segment_path, segments
from roamcast.mss_station.log.former import close_log
from roamcast.mss_station.setup.salvage import salvage_tail
from roamcast.mss_station.store import STORE_NAME, read_tail
from roamcast.mss_station.system.files import read_station
from roamcast.transport.segment import read_segment
from tests.unit.mss_station.store.tampering import contents, edit


@pytest.fixture
def home(tmp_path: Path) -> Path:
    """A stopped station with three enrolments in the tail of its log."""
    home = tmp_path / "s1"
    station_command("init", home, "--id", "s1", "--group", "g", "--hosts", "127.0.0.1:1", "--stations", "127.0.0.1:2")
    for name in ("ada", "bob", "cy"):
        Admin(home).hosts.enrol(name)
    return home


@pytest.mark.parametrize("offset", [0, 16, 19, 20, 21, 30, 47, 59, 63, 70])
def test_the_tail_is_read_despite_a_damaged_header(home: Path, offset: int) -> None:
    tail, content = read_tail(home), bytearray((home / STORE_NAME).read_bytes())
    content[offset] ^= 0x02
    (home / STORE_NAME).write_bytes(content)
    before = contents(home)
    assert salvage_tail(home, read_station(home).info) == tail
    assert contents(home) == before


def test_the_store_of_another_station_is_not_read(home: Path) -> None:
    own = read_station(home).info
    assert salvage_tail(home, replace(own, generation=own.generation ^ 1)) == read_tail(home)
    assert salvage_tail(home, replace(own, generation=own.generation ^ 0xFF)) == []


def test_the_log_is_closed_once_with_the_events_before_a_damaged_row(home: Path) -> None:
    own = read_station(home).info
    edit(home, "UPDATE log_tail SET events = x'00' WHERE id = 3")
    for _ in range(2):
        close_log(home, own, salvage_tail(home, own))
    assert segments(home) == [1]
    segment = read_segment(segment_path(home, 1).read_bytes())
    assert segment.trailer is not None
    assert list(segment.columns("host")["name"]) == ["ada", "bob"]


@pytest.mark.parametrize(("state", "copies"), [("recent", 1), ("rolled back", 0), ("expired", 0)])
def test_a_former_log_is_uploaded_unless_it_would_mislead(home: Path, tmp_path: Path, state: str, copies: int) -> None:
    close_log(home, read_station(home).info, read_tail(home))
    if state == "rolled back":
        (home / "went-back").write_text("a peer knows a later state")
    if state == "expired":
        os.utime(segment_path(home, 1), (0, 0))
    station_command("recover", home)
    station_command("logs", "upload", home, tmp_path / "logs")
    assert len(list(tmp_path.glob("logs/g/s1-*/*.rclog"))) == copies


def test_an_unreadable_former_log_does_not_stop_the_upload(
    home: Path, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    close_log(home, read_station(home).info, read_tail(home))
    segment_path(home / "replaced-earlier", 1).mkdir(parents=True)  # unlike a permission, this also stops root
    station_command("logs", "upload", home, tmp_path / "logs")
    assert len(list(tmp_path.glob("logs/g/s1-*/*.rclog"))) == 1
    assert "replaced-earlier is not uploaded" in caplog.text
