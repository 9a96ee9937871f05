"""The repair of a directory that the latest release has left, from a peer that still runs that release."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.compat.conftest import only
from tests.compat.deployment import Deployment
from tests.compat.releases import RELEASES


@only(RELEASES[-1])
@pytest.mark.parametrize("is_gone", [False, pytest.param(True, marks=pytest.mark.long)], ids=["damaged", "gone"])
def test_a_released_directory_is_repaired(released_code: Path, tmp_path: Path, is_gone: bool) -> None:
    with Deployment(tmp_path, released_code) as old, Deployment(tmp_path) as new:
        old.create_group("ada")
        old.stop("south")
        store, options = tmp_path / "south" / "station.db", ""
        if is_gone:
            store.unlink()
            assert "--token TOKEN" in new.run("mss-station recover south")[2]
            options = f"--token {old.query('invite north')['token']}"
        else:
            store.write_bytes(b"X" + store.read_bytes()[1:-4096])
        assert new.query(f"recover south {options}")["station"] == "south.2"
        new.start("south")
        new.attach("ada", "north")
        assert "south" in {row.get("station") for row in new.query("logs upload south uploaded")}
