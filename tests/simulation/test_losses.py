"""The ground truth about data that disappeared with lost stations."""

from __future__ import annotations

from types import SimpleNamespace

from roamcast.middleware.model.rows import Item, Kind, Row
from roamcast.middleware.model.view import Ending, View
from roamcast.middleware.model.writes import DurableState, PutRow
from roamcast.middleware.simulator.checkers.losses import Losses
from roamcast.middleware.simulator.engine.items import encode_item


def station(cut: int | None = None) -> SimpleNamespace:
    """Return a station that has settled the end of station 1's stream at `cut`."""
    final = {} if cut is None else {1: Ending(0, cut, ())}
    return SimpleNamespace(disk=SimpleNamespace(state=DurableState(view=View((1, 2, 3), final=final))))


def test_a_cut_that_only_a_lost_station_has_settled_is_ignored():
    """Station 2 was partitioned together with station 1, and settled the end of that stream alone."""
    stations = {1: station(), 2: station(cut=5), 3: station(cut=3)}
    item = encode_item(Item(1, 4, "h1", 1, 1, Kind.BROADCAST, b"m1"))
    row = Row(1, 4, (), 0, Kind.BROADCAST, 1, 1, 1, (0, 0), 0, item, len(item), None)
    stations[1].disk.state.apply((PutRow(row),))
    losses = Losses(SimpleNamespace(stations=stations, slots=(3,), lost=[1, 2]), copies=1)
    assert losses.gone("m1")
