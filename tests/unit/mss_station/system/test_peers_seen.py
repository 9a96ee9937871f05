"""peers-seen.json survives a restart, and a damaged or unwritable file is not fatal."""

from __future__ import annotations

from pathlib import Path

import pytest

from roamcast.middleware.peer_link.effects import Seen
from roamcast.mss_station.system.datadir import PEERS_SEEN_FILE, PeersSeen


def test_boots_are_read_back(tmp_path: Path) -> None:
    first = PeersSeen(tmp_path)
    first.remember(2, Seen(3, 1 << 63))
    first.remember(1, Seen(1, 9))
    first.remember(2, Seen(4, 7))
    assert PeersSeen(tmp_path).seen == {1: Seen(1, 9), 2: Seen(4, 7)}
    assert [path.name for path in tmp_path.iterdir()] == [PEERS_SEEN_FILE]


@pytest.mark.parametrize("content", ["", "{", "[]", '{"1": 2}', '{"x": {"starts": 1, "boot": 1}}'])
def test_a_damaged_file_is_replaced(tmp_path: Path, content: str) -> None:
    (tmp_path / PEERS_SEEN_FILE).write_text(content)
    seen = PeersSeen(tmp_path)
    assert seen.seen == {}
    seen.remember(1, Seen(1, 2))
    assert PeersSeen(tmp_path).seen == {1: Seen(1, 2)}


def test_an_unwritable_file_only_causes_a_warning(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    seen = PeersSeen(tmp_path / "missing")
    seen.remember(1, Seen(1, 2))
    assert seen.seen == {1: Seen(1, 2)}
    assert "cannot be written" in caplog.text
