"""The repair of a directory that the latest release has left, from a peer that has been upgraded."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.compat.deployment import Deployment


@pytest.mark.long
@pytest.mark.parametrize("is_gone", [False, True], ids=["damaged", "gone"])
def test_a_released_directory_is_repaired(released_code: Path, tmp_path: Path, is_gone: bool) -> None:
    with Deployment(tmp_path, released_code) as old, Deployment(tmp_path) as new:
        old.create_group("ada")
        old.stop("north", "south")
        new.start("north", serving=False)
        store = tmp_path / "south" / "station.db"
        if is_gone:
            store.unlink()
        else:
            store.write_bytes(b"X" + store.read_bytes()[1:-4096])
        assert new.query("recover south")["station"] == "south.2"
        new.start("south")
        new.attach("ada", "north")
        assert "south" in {row.get("station") for row in new.query("logs upload south uploaded")}
