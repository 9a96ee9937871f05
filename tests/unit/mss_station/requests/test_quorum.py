"""The quorum for a new host name."""

from __future__ import annotations

from itertools import combinations

import pytest

from roamcast.middleware.model.view import View
from roamcast.mss_station.requests.quorum import missing_stations


def missing(side, view):
    peers = {slot: f"s{slot}" for slot in view.living if slot != side[0]}
    return missing_stations(side[0], peers, view, [f"s{slot}" for slot in side[1:]])


def splits(slots):
    for size in range(1, len(slots)):
        for side in combinations(slots, size):
            yield side, tuple(slot for slot in slots if slot not in side)


@pytest.mark.parametrize("count", range(2, 7))
def test_exactly_one_side_of_a_partition_has_a_quorum(count):
    view = View(tuple(range(3, 3 + count)))
    for side, other in splits(view.members):
        assert bool(missing(side, view)) != bool(missing(other, view))
        assert missing(side, view) in ([], [f"s{slot}" for slot in other])
        assert len(side) <= len(other) or not missing(side, view)


def test_the_lowest_slot_that_is_still_a_member_decides_between_halves():
    view = View((1, 2, 3), closed={1: 0})
    assert (missing((2,), view), missing((3,), view)) == ([], ["s2"])


@pytest.mark.parametrize("count", range(2, 6))
def test_a_side_that_has_missed_a_join_and_the_other_side_do_not_both_have_a_quorum(count):
    before, joiner = View(tuple(range(1, count + 1))), count + 1
    after = View((*before.members, joiner), joining=frozenset({joiner}))
    for side, other in splits(before.members):
        assert missing(side, before) or missing((*other, joiner), after)


def test_a_member_whose_record_has_not_arrived_counts():
    assert missing_stations(2, {1: "s1", 3: "s3"}, View((1, 2, 3, 4)), ["s3"]) == ["s1", "slot 4"]
