"""The study `handoff`: its measurements, its table, its chart, and the command."""

from __future__ import annotations

from pathlib import Path
from xml.etree import ElementTree

import pytest

from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.simulator.cli import main
from roamcast.middleware.simulator.nodes.host import HostNode
from roamcast.middleware.simulator.studies import handoff
from roamcast.middleware.simulator.studies.handoff_load import RADIO_DELAY, WIRED_DELAY, HandoffRun, Load
from roamcast.middleware.simulator.studies.svg import linear_ticks

SVG = "{http://www.w3.org/2000/svg}"


@pytest.fixture
def small(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(handoff, "BASE", Load(hosts=2, stations=2, rate=4))
    monkeypatch.setattr(handoff, "FACTORS", (1, 2))
    monkeypatch.setattr(handoff, "DURATION", 2 * SECOND)


@pytest.mark.parametrize(("hosts", "stations"), [(4, 3), (12, 3), (4, 6)])
def test_a_handoff_takes_two_frames_on_each_kind_of_link(hosts: int, stations: int) -> None:
    measured = HandoffRun(Load(hosts, stations, rate=10), seed=1).run(4 * SECOND)
    assert measured.handoff.count > 0
    assert measured.per_handoff(measured.wired) == measured.per_handoff(measured.radio) == 2
    assert measured.handoff.mean > 4 * RADIO_DELAY[0] + 2 * WIRED_DELAY[0]


def test_every_delivery_is_measured_and_a_seed_repeats() -> None:
    load = Load(hosts=6, stations=3, rate=40)
    measured, again = (HandoffRun(load, seed=1).run(3 * SECOND) for _ in range(2))
    assert measured == again
    broadcasts = measured.held.count / (load.stations - 1)
    assert measured.steady.count + measured.moving.count == broadcasts * load.hosts
    assert measured.moving.mean > measured.steady.mean > 2 * RADIO_DELAY[0]
    assert measured.held.most > 0
    assert measured.buffer.most > broadcasts / 2


@pytest.mark.usefixtures("small")
def test_the_command_prints_a_table_and_writes_a_chart(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["study", "handoff", "--out", str(tmp_path), "--seeds", "1"]) == 0
    rows = [line.split()[:3] for line in capsys.readouterr().out.splitlines() if line[:6].strip().isdigit()]
    assert rows == [list(load) for load in ("224", "424", "244", "228")]
    root = ElementTree.fromstring((tmp_path / "handoff.svg").read_text("utf-8"))
    assert [len(panel.findall(f"{SVG}polyline")) for panel in root.findall(f"{SVG}g/{SVG}svg")] == [3] * 4


@pytest.mark.usefixtures("small")
def test_a_missing_delivery_fails_the_study(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(HostNode, "_pump", lambda *_: None)
    assert main(["study", "handoff", "--out", str(tmp_path), "--seeds", "1"]) == 1
    assert "VIOLATION 2 hosts, 2 stations, 4/s, seed 1" in capsys.readouterr().out


@pytest.mark.parametrize(("highest", "last"), [(0, 1), (0.3, 0.3), (2, 2), (47, 50), (610, 800)])
def test_linear_ticks_end_at_a_round_number(highest: float, last: float) -> None:
    ticks = linear_ticks(highest)
    assert (ticks[0], ticks[-1]) == pytest.approx((0, last))
