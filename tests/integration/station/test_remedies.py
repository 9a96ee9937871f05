"""The remedies that errors recommend to the operator actually work."""

from __future__ import annotations

import shlex
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from roamcast.mss_station import Station
from roamcast.mss_station.cli import main
from roamcast.mss_station.errors import StoreError
from roamcast.mss_station.store import STORE_NAME
from roamcast.mss_station.system.clock import Clock
from tests.support.joining import MINUTE_US, JoiningStation, invite

MakeGroup = Callable[[int], Any]
Until = Callable[..., Any]


def text(capsys: pytest.CaptureFixture[str], command: list[str]) -> tuple[int, str]:
    """Run a command, and return its exit code and all its output."""
    capsys.readouterr()
    code = main(command)
    captured = capsys.readouterr()
    return code, captured.out + captured.err


def lose(store: Path) -> None:
    store.unlink()


def fill_with_garbage(store: Path) -> None:
    store.write_bytes(b"garbage" * 2_000)


def damage(store: Path) -> None:
    with store.open("r+b") as file:
        file.seek(store.stat().st_size // 2)
        file.write(bytes(range(256)) * 64)


@pytest.mark.parametrize("by_hand", [False, pytest.param(True, marks=pytest.mark.long)])
@pytest.mark.parametrize("spoil", [lose, fill_with_garbage, damage])
def test_a_station_without_its_store_joins_again_as_its_error_says(
    make_group: MakeGroup,
    until: Until,
    capsys: pytest.CaptureFixture[str],
    spoil: Callable[[Path], None],
    by_hand: bool,
) -> None:
    group = make_group(2)
    for name in group.names:
        group.start(name)
    until(lambda: all(link["linked"] for link in group.running["s1"].status()["links"]))
    group.running["s2"].stop()
    spoil(group.path("s2") / STORE_NAME)
    with Station(group.path("s2")) as station, pytest.raises(StoreError) as caught:
        station.run()
    command = shlex.split(str(caught.value).partition("mss-station ")[2])
    assert command == ["recover", str(group.path("s2"))]
    until(lambda: not group.running["s1"].link("s2")["linked"])
    if by_hand:  # as earlier releases advised
        assert text(capsys, ["stations", "retire", str(group.path("s1")), "s2", "--lost"])[0] == 0
        command = ["join", str(group.path("s2")), invite(group), "--rejoin"]
    code, printed = text(capsys, command)
    assert code == 0 and "station s2.2" in printed
    again = group.start("s2")
    until(lambda: again.status()["group"]["serving"])


def test_repeating_a_finished_join_reports_that_it_is_done(
    make_group: MakeGroup, until: Until, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """This holds before and while the station runs, and after the token has expired. Nothing changes."""
    group = make_group(1)
    group.start("s1")
    joiner = JoiningStation(group, "s2")
    token = invite(group, valid_us=MINUTE_US)
    command = ["join", str(joiner.path), token, *joiner.options()]
    done = f"station s2 joined group g in slot 2; start it with: mss-station run {joiner.path}\n"
    code, printed = text(capsys, command)
    assert code == 0 and printed.startswith(done)
    assert text(capsys, command) == (0, done)
    second = group.start("s2")
    until(lambda: second.status()["group"]["serving"])
    now = Clock.wall
    monkeypatch.setattr(Clock, "wall", lambda self: now(self) + 2 * MINUTE_US)
    assert text(capsys, command) == (0, done)
    other = [*command[:-1], "tcp://127.0.0.1:9"]
    assert text(capsys, other)[0] == 2
    monkeypatch.undo()
    code, printed = text(capsys, ["join", str(joiner.path), invite(group), *other[3:]])
    assert code == 3 and "in use" in printed


def test_the_founder_of_another_group_of_that_name_is_not_mistaken_for_a_member(
    make_group: MakeGroup, capsys: pytest.CaptureFixture[str]
) -> None:
    group = make_group(1)
    group.start("s1")
    alone = JoiningStation(group, "s2")
    assert main(["init", str(alone.path), "--group", "g", *alone.options()]) == 0
    code, printed = text(capsys, ["join", str(alone.path), invite(group), *alone.options()])
    assert code == 2 and "already contains a station" in printed
