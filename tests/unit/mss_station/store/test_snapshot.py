"""A joining station stores a snapshot: in parts, across interruptions, and from a second sponsor."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from roamcast.middleware.model.view import View
from roamcast.middleware.model.writes import DropRows, DropSnapshot, PutRow, PutStreams, PutView, Stream
from roamcast.mss_station.store import StationIdentity, Store
from tests.unit.mss_station.store.images import JOINING, core_over


def test_an_unfinished_snapshot_resumes(directory: Path, identity: StationIdentity, make_row: Any) -> None:
    """Its entries do not start at a floor and its positions have gaps, so the counters are not valid yet."""
    with Store.open(directory, identity) as store:
        store.commit([PutView(JOINING)])
        store.commit([PutRow(make_row(n, slot=2), 10 * n) for n in (70, 71)])
        store.commit([PutRow(make_row(9, slot=3), 720)])
    with Store.open(directory, identity) as store:
        image = store.load()
        assert sorted(image.rows) == [(2, 70), (2, 71), (3, 9)] and image.view == JOINING
        joining_station = core_over(image).joining_station
        assert joining_station is not None
        store.commit(
            [
                PutRow(make_row(10, slot=3), 730),
                PutStreams(((2, 71, 71, 69), (3, 10, 10, 8)), 731, 5),
                PutView(View((1, 2, 3), serving=False)),
            ]
        )
        core = core_over(store.load())
        assert core.joining_station is None
        assert [core.station.table.row_at(p) is not None for p in (700, 710, 720, 730, 731)] == [True] * 4 + [False]
        assert core.station.table.last_position == 731 and core.station.hlc == 5


def test_snapshot_counters_replace_those_derived_from_entries(
    directory: Path, identity: StationIdentity, make_row: Any
) -> None:
    """Lower counters replace higher ones too, and later writes of the same tick continue from them."""
    with Store.open(directory, identity) as store:
        store.commit([PutView(JOINING), PutRow(make_row(9, slot=2), 900)])
        assert store.load().hlc == 1_000_009
        counters = PutStreams(((2, 12, 11, 8),), 5, 7)
        store.commit([PutRow(make_row(10, slot=2), 901), counters, PutRow(make_row(13, slot=2))])
        image = store.load()
        assert image.streams == {2: Stream(13, 11, 8)} and image.last_position == 5 and image.hlc == 1_000_013
        assert sorted(image.rows) == [(2, 9), (2, 10), (2, 13)]


def test_a_second_sponsor_starts_from_an_empty_store(directory: Path, identity: StationIdentity, make_row: Any) -> None:
    """Positions and numbers are reused, even while earlier entries are still being deleted."""
    with Store.open(directory, identity) as store:
        store.commit([PutRow(make_row(n, slot=2), n) for n in range(1, 2501)])
        store.commit([DropRows(2, 2400)])
        new = [PutRow(make_row(n, slot=2, item=b"new"), n) for n in range(1, 2001)]
        store.commit([DropSnapshot(), PutView(JOINING), *new])
        while store.remove_dropped():
            pass
        store.commit([PutRow(make_row(1, slot=3), 2001)])
        image = store.load()
        assert len(image.rows) == 2001 and image.streams[2] == Stream(2000, 2000, 0)
        assert store.load_item(2, 1) == b"new" and store.load_item(2, 2450) is None
        assert image.last_position == 2001 and image.view == JOINING


def test_a_snapshots_floor_needs_no_deletion(directory: Path, identity: StationIdentity, make_row: Any) -> None:
    """The entries below the floor were never stored here."""
    floor = 1 << 39
    with Store.open(directory, identity) as store:
        store.commit([PutRow(make_row(floor + 1, slot=2), 7), PutStreams(((2, floor + 1, floor + 1, floor),), 7, 7)])
        assert not store.remove_dropped()
        assert sorted(store.load().rows) == [(2, floor + 1)]
