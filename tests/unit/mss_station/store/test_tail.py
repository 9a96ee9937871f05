"""The delivery log's tail is committed with the facts that it describes."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from roamcast.middleware.errors import InvariantError
from roamcast.middleware.model.rows import Row
from roamcast.middleware.model.writes import PlaceRow, PutRow
from roamcast.mss_station.store import DropTail, PutTail, StationIdentity, Store


def test_events_are_kept_until_they_are_dropped(directory: Path, identity: StationIdentity) -> None:
    tail = [PutTail(1, b"a"), PutTail(2, b"b"), PutTail(3, b"c")]
    with Store.open(directory, identity) as store:
        for each in tail:
            store.commit([each])
        store.commit([DropTail(2)])
        assert store.load_tail() == tail[2:]
    with Store.open(directory, identity) as store:
        assert store.load_tail() == tail[2:]


def test_events_are_rolled_back_with_their_facts(
    directory: Path, identity: StationIdentity, make_row: Callable[..., Row]
) -> None:
    with Store.open(directory, identity) as store:
        with pytest.raises(InvariantError):
            store.commit([PutRow(make_row(1)), PlaceRow(1, 7, 1, 0), PutTail(1, b"a")])
        assert store.load_tail() == []
