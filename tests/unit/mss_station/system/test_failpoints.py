"""Kill points are validated, and are off by default."""

from __future__ import annotations

import pytest

from roamcast.mss_station.system.failpoints import KillPoint


@pytest.mark.parametrize("text", ["x:1", "before-commit", "before-commit:0", "before-commit:x", ":1"])
def test_a_wrong_kill_point_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match="ROAMCAST_KILL_POINT"):
        KillPoint(text)


def test_without_a_name_nothing_is_killed() -> None:
    KillPoint("").reached("")
