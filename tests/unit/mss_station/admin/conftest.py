"""A stopped station for the tests of `Admin`."""

from __future__ import annotations

from pathlib import Path

import pytest

from roamcast.mss_station import Admin
from roamcast.mss_station.cli import main


@pytest.fixture
def admin(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Admin:
    ends = ["--hosts", "tcp://10.0.0.1:1", "--stations", "tcp://10.0.0.1:2"]
    assert main(["init", str(tmp_path / "s1"), "--id", "s1", "--group", "g", *ends]) == 0
    capsys.readouterr()
    return Admin(tmp_path / "s1")
