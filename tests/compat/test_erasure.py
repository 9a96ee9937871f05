"""A released station treats an erasure as a revocation, and completes it when it is upgraded."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from tests.compat.deployment import Deployment, wait
from tests.compat.releases import V0_2, V0_3, Release
from tests.support.remains import marked, marks_in


@pytest.mark.long
@pytest.mark.parametrize("old", [V0_2, V0_3], ids=["0.2.0", "0.3.0"])
def test_an_erasure_in_a_mixed_group(old: Release, code_of: Callable[[Release], Path], tmp_path: Path) -> None:
    with Deployment(tmp_path) as current, Deployment(tmp_path, code_of(old)) as released:
        released.create_group("ada", "bob")
        released.attach("ada", "south")
        released.call("submit", "ada", "broadcast", marked("retained"), topic="weather", retain=True)
        released.call("invoke", "ada", "suspend")
        released.attach("bob", "south")
        released.call("submit", "bob", "send", "ada", marked("waiting", 9_000))
        released.stop("north", "south")

        current.admin("hosts enrol north eve --out eve.toml")
        current.start("north")
        wait(lambda: "station north" not in current.run("mss-station hosts erase north ada")[2], "north is upgraded")
        for name in ("ada", "eve"):
            code, _, warnings = current.run(f"mss-station hosts erase north {name}")
            assert code == 0 and "station south runs an older release" in warnings
        released.admin("hosts rekey south ada --out rekeyed.toml")
        released.admin("hosts enrol south eve --out rival.toml")
        released.start("south")

        def valid_at_south() -> list[str]:
            return [host["name"] for host in released.query("hosts list south") if not host["revoked"]]

        wait(lambda: valid_at_south() == ["bob"], "south has revoked the keys that it issued")
        released.call("submit", "bob", "send", "ada", b"hello?", expect="refused")
        assert not released.query("status south")["configuration"]["faults"]
        released.stop("south")
        assert "retained" in marks_in(tmp_path / "south")

        current.start("south")
        wait(lambda: not marks_in(tmp_path / "north", tmp_path / "south"), "no file has a body")
