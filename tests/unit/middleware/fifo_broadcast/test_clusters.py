"""Clusters: entries reach every station and levels hold everywhere, across gateway failures and layout changes."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING

import pytest

from roamcast.middleware.fifo_broadcast.layout import FLAT, Layout
from roamcast.middleware.model.effects import Notice, Reject
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.model.station_frames import Beyond, Claims, DataBatch, Nack
from roamcast.middleware.model.view import Ending, View

pytestmark = pytest.mark.full

if TYPE_CHECKING:
    from tests.unit.middleware.fifo_broadcast.conftest import Group

TWO = Layout(((1, 2, 3), (2, 3, 4, 5)), frozenset({3}))
"""Station 1 in one cluster, 4 and 5 in the other, with gateway 2 and its standby 3."""
PAIRS = Layout(((1, 2, 4), (1, 3, 5), (2, 3, 6)))
"""Gateways 1, 2 and 3 join two clusters each; 4, 5 and 6 are in one cluster each."""
ONE = Layout(((1, 2), (1, 3), (1, 4)))
UNEQUAL = Layout(((1, 2, 5), (1, 3), (1, 4), (2, 3, 4)))
SHAPES = {
    "two": (TWO, 5),
    "pairs": (PAIRS, 6),
    "one": (ONE, 4),
    "unequal": (UNEQUAL, 5),
    "unlisted stations": (TWO, 6),
}

ACROSS = 5 * SECOND
"""The time in which a level crosses all clusters and returns, in rounds of CLAIMS that wait for up to a second."""

Make = Callable[..., "Group"]


def data_routes(group: Group, origin: int) -> set[tuple[int, int]]:
    """Return (sender, receiver) of every DATA frame of the stream `origin`."""
    return {(source, target) for source, target, frame in group.sent if is_rows(frame, origin)}


def is_rows(frame: object, origin: int) -> bool:
    return isinstance(frame, DataBatch) and frame.origin == origin


@pytest.mark.parametrize("name", SHAPES)
def test_an_entry_is_stable_only_once_every_station_has_it(make_group: Make, name: str) -> None:
    layout, count = SHAPES[name]
    slots = tuple(range(1, count + 1))
    for origin in slots:
        for behind in slots:
            if behind == origin:
                continue
            group = make_group(*slots, layout=layout)
            group.run(SECOND)
            group.lose = lambda source, target, frame, o=origin, b=behind: target == b and is_rows(frame, o)
            group.submit(origin)
            group.run(2 * SECOND)
            assert not group.stored(behind, origin)
            assert not [slot for slot in slots if group.up[slot].stable[origin]], (origin, behind)
            group.lose = lambda source, target, frame: False
            group.run(2 * SECOND + ACROSS)
            assert {group.up[slot].known_stable[origin] for slot in slots} == {1}, (origin, behind)


@pytest.mark.parametrize("name", SHAPES)
def test_an_entry_is_not_known_stable_while_one_station_lacks_the_acknowledgements(make_group: Make, name: str) -> None:
    layout, count = SHAPES[name]
    slots = tuple(range(1, count + 1))
    for isolated in slots:
        group = make_group(*slots, layout=layout)
        group.run(SECOND)
        group.lose = lambda source, target, frame, d=isolated: target == d and isinstance(frame, Claims)
        origin = next(slot for slot in slots if slot != isolated)
        group.submit(origin)
        group.run(SECOND)
        assert not group.up[isolated].stable[origin]
        assert not [slot for slot in slots if group.up[slot].known_stable[origin]]


def test_entries_go_to_near_stations_and_one_gateway_forwards_them(make_group: Make) -> None:
    group = make_group(1, 2, 3, 4, 5, layout=TWO)
    group.run(SECOND)
    group.sent.clear()
    group.submit(1)
    group.deliver()
    assert data_routes(group, 1) == {(1, 2), (1, 3), (2, 4), (2, 5)}
    assert not group.faults


def test_claims_stay_in_the_own_clusters_at_rest(make_group: Make) -> None:
    group = make_group(1, 2, 3, 4, 5, layout=TWO)
    group.submit(4, 3)
    group.run(3 * SECOND)
    group.sent.clear()
    group.run(20 * SECOND)
    assert {type(frame) for _, _, frame in group.sent} == {Claims}
    assert not [(source, target) for source, target, _ in group.sent if {source, target} in ({1, 4}, {1, 5})]


def test_a_standby_forwards_when_the_active_gateway_is_silent_and_stops_when_it_is_back(make_group: Make) -> None:
    group = make_group(1, 2, 3, 4, 5, layout=TWO, heartbeat=200 * MS, down_after=SECOND)
    group.submit(1)
    group.run(2 * SECOND)
    group.stop(2)
    group.run(2 * SECOND)
    group.sent.clear()
    group.submit(1, 2)
    group.deliver()
    assert data_routes(group, 1) == {(1, 2), (1, 3), (3, 4), (3, 5)}, "new entries go to the whole cluster"
    assert [group.stored(slot, 1) for slot in (3, 4, 5)] == [3, 3, 3]
    group.start(2)
    group.run(2 * SECOND)
    group.sent.clear()
    group.submit(1)
    group.deliver()
    assert data_routes(group, 1) == {(1, 2), (1, 3), (2, 4), (2, 5)}


def test_without_take_over_the_standby_forwards_nothing(make_group: Make) -> None:
    mutants = frozenset({"no_takeover"})
    group = make_group(1, 2, 3, 4, 5, layout=TWO, heartbeat=200 * MS, down_after=SECOND, mutants=mutants)
    group.run(SECOND)
    group.stop(2)
    group.run(2 * SECOND)
    group.submit(1)
    group.deliver()
    assert [group.stored(slot, 1) for slot in (3, 4, 5)] == [1, 0, 0]


def test_a_takeover_starts_at_the_lowest_acknowledgement(make_group: Make) -> None:
    group = make_group(1, 2, 3, 4, 5, layout=TWO, heartbeat=200 * MS, down_after=SECOND)
    group.submit(1)
    group.run(SECOND)
    group.lose = lambda source, target, frame: target == 5 and not isinstance(frame, Claims)
    group.submit(1, 3)
    group.run(500 * MS)
    group.stop(2)
    group.sent.clear()
    group.run(SECOND)
    sent = [frame for source, target, frame in group.sent if (source, target) == (3, 4) and is_rows(frame, 1)]
    assert [[row.n for row in batch.rows] for batch in sent] == [[2, 3, 4]], "4 has them, 5 does not"


def test_a_stalled_station_in_another_cluster_blocks_nothing(make_group: Make) -> None:
    group = make_group(1, 2, 3, 4, 5, layout=TWO, send_window=4)
    group.run(SECOND)
    group.lose = lambda source, target, frame: target == 5 and isinstance(frame, DataBatch)
    group.submit(1, 40, send=False)
    group.run(3 * SECOND)
    assert [group.stored(slot, 1) for slot in (1, 2, 3, 5)] == [40, 40, 40, 0]
    assert not group.up[1].stable[1]


def test_mutant_window_beyond_stalls_with_the_slowest_station(make_group: Make) -> None:
    group = make_group(1, 2, 3, 4, 5, layout=TWO, send_window=4, mutants=frozenset({"window_beyond"}))
    group.run(SECOND)
    group.lose = lambda source, target, frame: target == 5 and isinstance(frame, DataBatch)
    group.submit(1, 40, send=False)
    group.run(3 * SECOND)
    assert group.up[1].sent < 40


def test_frames_go_directly_while_all_gateways_are_silent(make_group: Make) -> None:
    group = make_group(1, 2, 3, 4, 5, layout=TWO, heartbeat=200 * MS, down_after=SECOND)
    group.run(SECOND)
    group.stop(2)
    group.stop(3)
    group.run(2 * SECOND)
    group.submit(1)
    group.run(SECOND)
    assert [group.stored(slot, 1) for slot in (4, 5)] == [1, 1]
    assert not group.up[4].stable[1], "two members lack it"


BROKEN = {
    "the only gateway": (Layout(((1, 2), (2, 3))), {(2, 3), (3, 2)}),
    "from the gateway": (Layout(((1, 2), (2, 3))), {(2, 3)}),
    "to the gateway": (Layout(((1, 2), (2, 3))), {(3, 2)}),
    "gateway and standby": (Layout(((1, 2, 3), (2, 3, 4)), frozenset({3})), {(2, 4), (4, 2), (3, 4), (4, 3)}),
    "to the whole cluster": (Layout(((1, 2), (2, 3, 4))), {(2, 3), (3, 2), (2, 4), (4, 2)}),
}
"""Layouts, each with links that are permanently broken although all stations run."""


@pytest.mark.parametrize("name", BROKEN)
def test_a_station_that_its_gateway_does_not_reach_gets_all_directly(make_group: Make, name: str) -> None:
    layout, broken = BROKEN[name]
    slots = sorted({slot for cluster in layout.clusters for slot in cluster})
    group = make_group(*slots, layout=layout, heartbeat=200 * MS, down_after=SECOND, send_window=4)
    group.run(SECOND)
    group.lose = lambda source, target, frame: (source, target) in broken
    group.run(2 * SECOND)
    for slot in slots:
        group.submit(slot, 20)
    group.run(30 * SECOND)
    assert {group.stored(at, of) for at in slots for of in slots} == {20}
    group.lose = lambda source, target, frame: False
    group.run(3 * SECOND)
    group.sent.clear()
    group.submit(1)
    group.deliver()
    assert (1, slots[-1]) not in data_routes(group, 1), "by the gateway again"


def test_mutant_own_ears_leaves_an_unreachable_station_without_entries(make_group: Make) -> None:
    layout, broken = BROKEN["the only gateway"]
    mutants = frozenset({"own_ears"})
    group = make_group(1, 2, 3, layout=layout, heartbeat=200 * MS, down_after=SECOND, mutants=mutants)
    group.run(SECOND)
    group.lose = lambda source, target, frame: (source, target) in broken
    group.submit(1)
    group.run(300 * SECOND)
    assert [group.stored(slot, 1) for slot in (1, 2, 3)] == [1, 1, 0]


def test_the_layout_becomes_flat_when_all_gateways_are_removed(make_group: Make) -> None:
    group = make_group(1, 2, 3, 4, 5, layout=TWO)
    group.submit(1)
    group.run(SECOND)
    group.stop(2)
    group.stop(3)
    for slot in (1, 4, 5):
        group.up[slot].follow(View((1, 2, 3, 4, 5), closed={2: (0, ()), 3: (0, ())}))
    group.submit(1)
    group.run(2 * SECOND)
    assert [group.stored(slot, 1) for slot in (1, 4, 5)] == [2, 2, 2]
    parted = [slot for slot, effect in group.faults if isinstance(effect, Notice) and effect.event == "clusters-parted"]
    assert sorted(parted) == [1, 4, 5], "one alarm each"
    assert {group.up[slot].stable[1] for slot in (1, 4, 5)} == {1}, "closed stations still count"
    group.lose = lambda source, target, frame: target == 5 and is_rows(frame, 1)
    group.submit(1)
    ends = {slot: Ending(0, 0, (0,) * 6) for slot in (2, 3)}
    for slot in (1, 4, 5):
        group.up[slot].follow(View((1, 2, 3, 4, 5), closed={2: (0, ()), 3: (0, ())}, final=ends))
    group.run(2 * SECOND)
    assert {group.up[slot].stable[1] for slot in (1, 4, 5)} == {2}, "5 lacks the last row"


def test_missing_entries_are_requested_from_the_gateway_and_then_from_others(make_group: Make) -> None:
    group = make_group(1, 2, 3, 4, 5, layout=TWO)
    group.run(SECOND)
    group.lose = lambda source, target, frame: target == 5 and isinstance(frame, DataBatch)
    group.submit(1)
    group.run(SECOND)
    asked = [target for source, target, frame in group.sent if source == 5 and isinstance(frame, Nack)]
    assert asked[:2] == [2, 2]
    assert {3, 4} <= set(asked[2:])
    assert 1 in asked[2:], "the origin answers too"


def test_entries_from_the_wrong_gateway_are_refused(make_group: Make, make_row: Callable[..., object]) -> None:
    group = make_group(1, 2, 3, 4, 5, 6, layout=PAIRS)
    group.run(SECOND)
    batch = DataBatch(4, (make_row(4, 1),))
    group.deliver_frame(3, 6, batch)
    assert [effect.code for _, effect in group.faults if isinstance(effect, Reject)] == ["bad-origin"]
    assert not group.stored(6, 4)
    group.deliver_frame(2, 6, batch)
    assert group.stored(6, 4) == 1


def test_the_layout_changes_while_entries_are_in_transit(make_group: Make) -> None:
    group = make_group(1, 2, 3, 4, 5, layout=TWO)
    group.submit(1, 3)
    group.run(ACROSS)
    stable = group.up[5].stable[1]
    assert stable == 3
    other = Layout(((1, 4, 2), (4, 3, 5)))
    for new in (other, FLAT, TWO):
        for slot in group.slots:
            group.up[slot].set_layout(new)
            group.submit(slot, send=False)
            assert group.up[5].stable[1] >= stable, "the level never decreases"
            group.run(5 * MS)
        group.run(ACROSS)
        assert len({tuple(entity.known_stable) for entity in group.up.values()}) == 1
        assert group.up[5].known_stable[1] == group.stored(1, 1)
        stable = group.up[5].stable[1]


@pytest.mark.parametrize(("mutants", "stable"), [(frozenset(), 0), (frozenset({"any_mark"}), 1)])
def test_a_report_for_another_layout_is_ignored(make_group: Make, mutants: frozenset[str], stable: int) -> None:
    """In the layout of 1, gateway 2 is near all stations. In its own it is far from 5, which lacks the entry."""
    group = make_group(1, 2, 3, 4, 5, layout=Layout(((1, 2), (2, 3, 4, 5))), mutants=mutants)
    group.run(SECOND)
    for slot in (2, 3, 4, 5):
        group.up[slot].set_layout(Layout(((1, 2, 3), (2, 4), (3, 4, 5))))
    group.lose = lambda source, target, frame: target == 5
    group.run(SECOND)
    group.submit(1)
    group.run(ACROSS)
    assert [group.stored(slot, 1) for slot in (2, 3, 4, 5)] == [1, 1, 1, 0]
    assert group.up[1].stable[1] == stable


def test_a_far_station_is_live_while_a_gateway_reaches_it(make_group: Make) -> None:
    group = make_group(1, 2, 3, 4, 5, layout=TWO, heartbeat=200 * MS, down_after=SECOND)
    group.run(5 * SECOND)
    assert group.up[1].is_live(5, group.now)
    group.stop(5)
    group.run(3 * SECOND)
    assert not group.up[1].is_live(5, group.now)
    assert group.up[1].is_live(4, group.now)


@pytest.mark.parametrize(("mutants", "shown"), [(frozenset(), True), (frozenset({"views_near"}), False)])
def test_a_view_reaches_far_stations_despite_loss(make_group: Make, mutants: frozenset[str], shown: bool) -> None:
    group = make_group(1, 2, 3, 4, 5, layout=TWO, mutants=mutants)
    group.run(SECOND)
    group.lose = lambda source, target, frame: (source, target) in ((1, 5), (5, 1))
    for slot in group.slots:
        group.up[slot].follow(View(group.slots, serving=False))
        group.up[slot].changed()
    group.run(100 * MS)
    for slot in group.slots:
        group.up[slot].follow(View(group.slots))
        group.up[slot].changed()
    group.run(100 * MS)
    group.lose = lambda source, target, frame: False
    group.run(3 * SECOND)
    reported = group.up[5].view_exchange.views.get(1)
    assert (reported is not None and reported.serving) == shown


@pytest.mark.parametrize(("mutants", "dropped"), [(frozenset(), 0), (frozenset({"reduce_for_all"}), 1)])
def test_the_log_is_kept_for_a_host_in_another_cluster(make_group: Make, mutants: frozenset[str], dropped: int) -> None:
    group = make_group(1, 2, 3, 4, 5, layout=TWO, mutants=mutants)
    group.submit(1)
    group.run(ACROSS)
    for slot in (1, 2, 3, 4):
        group.up[slot].announce_reduce((0, 1, 0, 0, 0, 0))
    group.run(ACROSS)
    assert [group.up[slot].reduce.minima[1] for slot in group.slots] == [dropped, 0, 0, 0, 0], "5 needs it still"
    group.up[5].announce_reduce((0, 1, 0, 0, 0, 0))
    group.run(ACROSS)
    assert [group.up[slot].reduce.minima[1] for slot in group.slots] == [1] * 5


def test_a_far_station_holds_back_the_gc_watermark_until_its_removal_is_final(make_group: Make) -> None:
    group = make_group(1, 2, 3, 4, 5, layout=TWO)
    group.submit(1, 2)
    group.run(SECOND)
    group.stop(5)
    for slot in (1, 2, 3, 4):
        group.up[slot].announce_reduce((0, 2, 0, 0, 0, 0))
    group.run(SECOND)
    assert [group.up[slot].reduce.minima[1] for slot in (1, 2, 3, 4)] == [0] * 4
    for slot in (1, 2, 3, 4):
        group.up[slot].follow(View(group.slots, closed={5: 0}, final={5: Ending(0, 0, (0,) * 6)}))
    group.run(SECOND)
    assert [group.up[slot].reduce.minima[1] for slot in (1, 2, 3, 4)] == [2] * 4


def test_invalid_or_unauthorised_gateway_reports_change_nothing(make_group: Make) -> None:
    group = make_group(1, 2, 3, 4, 5, 6, layout=Layout(((1, 2, 6), (2, 3, 4, 5))))
    group.submit(1)
    group.run(SECOND)
    mark, before = group.up[1].place.mark, list(group.up[1].reduce.minima)
    reported = Claims(False, (), (), (), 0, 0)
    group.deliver_frame(2, 1, replace(reported, beyond=Beyond(mark, ((9, 1),))))
    group.deliver_frame(2, 1, replace(reported, beyond=Beyond(mark, ((1, 2),))))
    assert [type(effect) for _, effect in group.faults] == [Reject, Notice], "an unknown slot; more than was sent"
    group.deliver_frame(4, 1, replace(reported, beyond=Beyond(mark, (), (), ((1, 1),))))
    group.deliver_frame(6, 1, replace(reported, beyond=Beyond(mark, (), (), ((1, 1),))))
    group.deliver_frame(
        5, 1, replace(reported, stored=((1, 1),), beyond=Beyond(mark, ((1, 1),), ((1, 1),), ((1, 1),), (2,)))
    )
    assert group.up[1].reduce.minima == before
    assert sorted(group.up[1].reduce.beyond) == sorted(group.up[1].down) == [2]
