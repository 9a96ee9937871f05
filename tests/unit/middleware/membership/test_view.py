"""The view's queries about removed streams and successors."""

from __future__ import annotations

from roamcast.middleware.model.view import Ending, View

LOST = Ending(0, 7, (0, 3, 7))


def test_a_number_beyond_the_cut_means_the_cut():
    view = View((1, 2, 3), closed={2: 0}, final={2: LOST})
    assert view.void((0, 9, 9, 9)) == (0, 9, 7, 9)
    assert (view.cut_of(2, 5), view.cut_of(2, 8), view.cut_of(1, 8)) == (5, 7, 8)


def test_a_successor_answers_until_it_is_removed_too():
    endings = {2: Ending(3, 1, ()), 3: Ending(1, 1, ())}
    view = View((1, 2, 3), closed={2: 3, 3: 1}, final=endings)
    assert (view.successor_of(2), view.successor_of(3), view.successor_of(1)) == (1, 1, 1)
    lost = View((1, 2, 3), closed={2: 3, 3: 0}, final={2: Ending(3, 1, ()), 3: LOST})
    assert lost.successor_of(2) == 0


def test_a_ring_of_successors_counts_as_lost():
    ring = {1: Ending(2, 0, ()), 2: Ending(1, 0, ())}
    view = View((1, 2, 3), closed={1: 2, 2: 1}, final=ring)
    assert view.successor_of(1) == 0


def test_a_closed_station_counts_until_it_is_final():
    view = View((1, 2, 3), closed={2: 0})
    assert (view.living, view.counted, view.lost) == ((1, 3), (1, 2, 3), ())
    final = View((1, 2, 3), closed={2: 0}, final={2: LOST})
    assert (final.living, final.counted, final.lost) == ((1, 3), (1, 3), (2,))


def test_a_stream_is_past_when_it_has_ended_and_all_of_it_was_dropped():
    view = View((1, 2, 3), closed={2: 0}, final={2: LOST})
    assert (view.is_past(2, 6), view.is_past(2, 7), view.is_past(1, 99)) == (False, True, False)


def test_a_closed_successor_answers_until_its_removal_is_final():
    view = View((1, 2, 3), closed={2: 3, 3: 0}, final={2: Ending(3, 1, ())})
    assert view.successor_of(2) == 3
