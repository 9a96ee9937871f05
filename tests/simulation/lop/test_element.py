"""An LOP element under membership changes: agreed ends of streams, joining elements, and invalid frames."""

from __future__ import annotations

import pytest

from roamcast.middleware.simulator.nodes.cluster_element import Entry
from roamcast.middleware.simulator.reference.lop.element import Element
from roamcast.middleware.simulator.reference.lop.frames import Claims, Data, Nack
from roamcast.middleware.simulator.reference.lop.matrix import Matrix
from roamcast.middleware.simulator.reference.lop.table import Roster, StreamTable

FLAT = [[1, 2, 3, 4]]


def test_minima_stay_correct_when_elements_are_added_and_removed():
    matrix = Matrix([1, 2, 3], {1: 0, 2: 0, 3: 0})
    for element, value in ((1, 5), (2, 3), (3, 4), (2, 3), (2, 1)):
        matrix.merge(element, 1, value)
    assert matrix.minima[1] == 3
    assert matrix.drop(2) == [1] and matrix.minima[1] == 4
    matrix.add(4, {1: 4})
    assert matrix.minima == {1: 4, 2: 0, 3: 0, 4: 0}
    assert not matrix.merge(1, 1, 9) and not matrix.merge(3, 1, 9) and matrix.merge(4, 1, 8)


def test_the_last_entry_of_a_removed_station_is_fetched_from_any_holder(group):
    world = group(FLAT)
    world.tick(4)
    world.passes = lambda cluster, sender, target, frame: sender != 4 or target == 3
    world.enter(4)
    world.deliver()
    world.passes = lambda cluster, sender, target, frame: 4 not in (sender, target)
    world.close(1, 4)
    world.tick(20, without=(4,))
    assert world.has(1) == world.has(2) == world.has(3) == {4: 1}
    assert all(world.stations[i].levels.known_stable == {4: 1} for i in (1, 2, 3))


def test_an_entry_whose_only_holder_is_also_removed_is_not_awaited(group):
    """The known end of the stream must fall again."""
    assert end_of_two(group(FLAT)) == [True, True]


def test_with_the_end_frozen_it_is_waited_for(group):
    assert end_of_two(group(FLAT, mutant="closed_frozen")) == [False, False]


def end_of_two(world) -> list[bool]:
    """Remove stations 4 and 3, and return whether each of the other two has drained."""
    world.tick(4)
    world.passes = lambda cluster, sender, target, frame: sender != 4 or target == 3
    world.enter(4)
    world.deliver()
    world.passes = lambda cluster, sender, target, frame: 4 not in (sender, target) and not isinstance(frame, Nack)
    world.close(3, 4)
    world.tick(3, without=(4,))
    assert world.stations[1].known[4] == 1
    world.passes = lambda cluster, sender, target, frame: not {3, 4} & {sender, target}
    world.close(1, 3)
    world.tick(40, without=(3, 4))
    return [world.stations[i].is_drained() and world.stations[i].known[4] == 0 for i in (1, 2)]


def test_a_removed_station_is_ignored_and_notified(group):
    world = group(FLAT)
    world.tick(4)
    world.passes = lambda cluster, sender, target, frame: sender != 1
    world.close(1, 4)
    world.enter(4)
    world.deliver()
    assert world.has(1) == {} and world.has(2) == {4: 1}
    world.passes = lambda *frame: True
    world.tick(10)
    assert world.has(1) == {4: 1} and (4, 0) in world.ended


def test_a_joining_station_starts_from_its_sponsor_and_counts_for_stability(group):
    world = group([[1, 2]])
    world.enter(2, 3)
    world.tick(4)
    sponsor = world.stations[1]
    base, origins = sponsor.table.base(), tuple(sponsor.table.origins.items())
    sponsor.add(3, False, base, world.now)
    roster = Roster(0, 3, {1, 2, 3}, set(), set(), dict(sponsor.roster.added))
    world.stations[3] = Element(roster, world.settings, StreamTable(roster.members, base, origins))
    world.clusters[0].append(3)
    world.passes = lambda cluster, sender, target, frame: target != 3 or not isinstance(frame, Data)
    world.enter(2, 2)
    world.tick(6)
    assert world.stations[1].levels.stable == {2: 3}
    assert 3 in world.stations[2].roster.stations
    world.passes = lambda *frame: True
    world.tick(20)
    assert [world.stations[i].levels.known_stable for i in (1, 2, 3)] == 3 * [{2: 5}]
    assert not world.stations[1].closings.unconfirmed()


@pytest.mark.parametrize(
    "frame",
    [
        Data(9, 1, (Entry(9, 1, ""),)),
        Data(1, 1, (Entry(1, 1, ""),)),
        Data(2, 0, (Entry(2, 0, ""),)),
        Nack(9, 1, 1),
        Nack(2, 3, 1),
        Claims(False, ((9, 1),), (), (), 0, (), (), (), ()),
        Claims(False, ((1, 5),), (), (), 0, (), (), (), ()),
        Claims(False, (), ((1, 5),), (), 0, (), (), (), ()),
    ],
)
def test_invalid_frames_are_refused_and_change_nothing(group, frame):
    world = group([[1, 2, 3]])
    world.do(1, world.stations[1].receive(2, frame, 0))
    assert len(world.refused) == 1
    assert world.has(1) == {} and world.stations[1].known == {1: 0, 2: 0, 3: 0}


def test_strangers_are_refused(group):
    world = group([[1, 2]])
    world.do(1, world.stations[1].receive(7, Nack(1, 1, 1), 0))
    assert world.refused == ["not of this cluster"]
