"""Fixtures for the tests of commands."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.unit.mss_station.cli.fake_station import FakeStation
from tests.unit.mss_station.cli.stopped_station import Operator


@pytest.fixture
def fake_station(tmp_path: Path) -> Iterator[FakeStation]:
    fake = FakeStation(tmp_path)
    yield fake
    fake.close()


@pytest.fixture
def operator(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Operator:
    return Operator(tmp_path / "s1", capsys)
