"""Routine acknowledgements are collected in a large group, and those that something waits for are not."""

from dataclasses import replace

import pytest

from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.model.station_frames import Claims, DataBatch
from roamcast.transport.wire.peer import decode_peer, encode_peer

pytestmark = pytest.mark.full


@pytest.fixture
def eight(make_group):
    """Eight stations that have all just sent CLAIMS."""
    group = make_group(*range(1, 9))
    group.run(3 * SECOND)
    group.submit(1)
    group.deliver()
    group.sent.clear()
    return group


def test_lone_messages_cost_eight_stations_one_round_of_claims_per_second(eight):
    for _ in range(40):
        eight.submit(1)
        eight.run(50 * MS)
    assert len(eight.sent_of(DataBatch)) == 40 * 7
    assert len(eight.sent_of(Claims)) == 40 * 7 + 2 * 8 * 7, "a report of each copy to the origin, and two rounds"
    eight.run(3 * SECOND)
    assert all(entity.known_stable[1] == 41 for entity in eight.up.values())
    assert not any(claims.want for claims in eight.sent_of(Claims)), "a delayed acknowledgement is not overdue"


def test_the_send_window_does_not_wait_for_the_long_interval(eight):
    window = eight.settings.send_window
    eight.submit(1, 3 * window)
    eight.run(3 * eight.settings.claims_tick)
    assert eight.stored(8, 1) == 1 + 3 * window


def test_entries_of_a_crashed_origin_spread_without_the_long_interval(eight):
    eight.lose = lambda source, target, frame: source == 1 and target != 2
    eight.submit(1)
    eight.deliver()
    eight.stop(1)
    for entity in eight.up.values():
        entity.disconnected.add(1)
    eight.run(SECOND // 2)
    assert [eight.stored(slot, 1) for slot in eight.up] == [2] * 7


def test_a_new_view_is_announced_within_a_tick(eight):
    entity = eight.up[2]
    entity.follow(replace(entity.view_exchange.view, serving=False))
    eight.run(eight.settings.claims_tick)
    assert not eight.up[3].view_exchange.views[2].serving


def test_a_lost_last_entry_is_repaired_after_one_interval(eight):
    eight.lose = lambda source, target, frame: isinstance(frame, DataBatch)
    eight.submit(1)
    eight.lose = lambda source, target, frame: False
    eight.run(SECOND + eight.settings.nack_timeout)
    assert [eight.stored(slot, 1) for slot in eight.up] == [2] * 8


def test_a_stopped_station_does_not_make_the_others_send_a_round_for_every_message(eight):
    eight.stop(8)
    for entity in eight.up.values():
        entity.disconnected.add(8)
    for _ in range(20):
        eight.submit(1)
        eight.run(50 * MS)
    assert len(eight.sent_of(Claims)) == 20 * 6 + 7 * 7, "a report of each copy to the origin, and one round"


def test_a_station_reports_its_silent_peers_in_a_form_that_the_wire_accepts(make_group):
    group = make_group(1, 2, 3)
    group.lose = lambda source, target, frame: {source, target} == {1, 3}
    group.run(30 * SECOND)
    assert group.up[2].silent_at == {1: (3,), 3: (1,)}
    assert all(decode_peer(encode_peer(claims)) == claims for claims in group.sent_of(Claims))
    group.lose = lambda source, target, frame: False
    group.run(15 * SECOND)
    assert group.up[2].silent_at == {1: (), 3: ()}
