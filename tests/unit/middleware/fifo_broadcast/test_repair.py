"""Loss detection and repair in a flat FIFO broadcast."""

from __future__ import annotations

from random import Random

import pytest

from roamcast.middleware.model.effects import Reject
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.model.station_frames import Claims, DataBatch, Nack
from roamcast.middleware.model.view import View


def test_a_last_entry_lost_by_all_is_found_by_the_poll(make_group):
    """Only the sender knows of the entry, and its first CLAIMS frame is lost too."""
    group = make_group(1, 2, 3)
    group.run(SECOND)
    group.lose = lambda source, target, frame: True
    group.submit(1)
    group.run(100 * MS)
    group.lose = lambda source, target, frame: False
    group.run(SECOND)
    assert [group.stored(slot, 1) for slot in group.slots] == [1, 1, 1]


def test_mutant_no_poll_leaves_the_last_entry_to_the_heartbeat(make_group):
    group = make_group(1, 2, 3, mutants=frozenset({"no_poll"}))
    group.run(SECOND)
    group.lose = lambda source, target, frame: True
    group.submit(1)
    group.run(100 * MS)
    group.lose = lambda source, target, frame: False
    group.run(group.settings.heartbeat // 2)
    assert [group.stored(slot, 1) for slot in group.slots] == [1, 0, 0]


def test_a_lost_last_acknowledgement_is_found_by_the_poll(group):
    """The other stations are idle, so the one that missed the frame must ask."""
    group.run(SECOND)
    group.lose = lambda source, target, frame: (source, target) == (3, 1)
    group.submit(1)
    group.run(100 * MS)
    assert group.up[2].stable[1] == 1
    assert group.up[1].stable[1] == 0
    group.lose = lambda source, target, frame: False
    group.run(SECOND)
    assert group.up[1].stable[1] == 1


def test_duplicated_frames_store_each_entry_once(make_group):
    group = make_group(1, 2)
    group.lose = lambda source, target, frame: bool(group.wire.append((source, target, frame)))
    accepted = []
    group.submit(1, 5)
    group.submit(2, 3)
    group.run(SECOND)
    for slot in (1, 2):
        accepted += sorted(group.images[slot].rows)
    assert accepted == 2 * [(1, 1), (1, 2), (1, 3), (1, 4), (1, 5), (2, 1), (2, 2), (2, 3)]
    assert not group.faults


def test_exactly_the_gap_is_requested(group):
    """Entries 1 and 2 are lost, and 3 arrives."""
    group.run(SECOND)
    group.lose = lambda source, target, frame: isinstance(frame, DataBatch) and target == 2
    group.submit(1, 2)
    group.deliver()
    group.lose = lambda source, target, frame: False
    group.submit(1)
    group.run(SECOND)
    assert [flight for flight in group.sent if isinstance(flight[2], Nack)] == [(2, 1, Nack(1, 1, 2))]
    assert group.stored(2, 1) == 3


def test_early_entries_beyond_the_limit_are_dropped_and_fetched_later(make_group, make_row):
    """Entries arrive from 10 down to 1. Only 2, 3 and 4 are buffered, and entry 1 releases them."""
    group = make_group(1, 2, out_of_order_max=4)
    group.submit(1, 10, send=False)
    for n in range(10, 0, -1):
        group.deliver_frame(1, 2, DataBatch(1, (make_row(1, n),)))
    assert group.stored(2, 1) == 4
    group.run(SECOND)
    assert group.stored(2, 1) == 10


def test_origin_asked_twice_then_any_live_holder(make_group):
    """The origin does not answer, but a station that has acknowledged the range does."""
    group = make_group(1, 2, 3)
    group.run(SECOND)
    group.lose = lambda source, target, frame: 3 in (source, target) and 1 in (source, target)
    group.submit(1, 3)
    group.run(3 * SECOND)
    asked = [target for source, target, frame in group.sent if isinstance(frame, Nack)]
    assert asked[:2] == [1, 1]
    assert asked[-1] == 2 and len(asked) <= 4
    assert group.stored(3, 1) == 3


def test_mutant_no_third_party_never_gets_the_entries(make_group):
    group = make_group(1, 2, 3, mutants=frozenset({"no_third_party"}))
    group.run(SECOND)
    group.lose = lambda source, target, frame: 3 in (source, target) and 1 in (source, target)
    group.submit(1, 3)
    group.run(10 * SECOND)
    assert group.stored(3, 1) == 0


def test_only_live_holders_are_asked(make_group):
    """The origin is cut off, one holder has gone down, one station lacks the rows too: the fourth is asked."""
    group = make_group(1, 2, 3, 4, 5, down_after=2 * SECOND, heartbeat=SECOND, poll_timeout_max=200 * MS)
    group.run(SECOND)
    parted = ({1, 4}, {1, 5})
    group.lose = lambda source, target, frame: (
        {source, target} in parted or (isinstance(frame, DataBatch) and target in (4, 5))
    )
    group.submit(1, 2)
    group.run(2 * SECOND)
    assert group.up[4].accepted.claims[2][1] == group.up[4].accepted.claims[3][1] == 2
    group.stop(2)
    group.run(4 * SECOND)
    group.sent.clear()
    group.run(4 * SECOND)
    group.lose = lambda source, target, frame: (
        {source, target} in parted or (isinstance(frame, DataBatch) and target == 5)
    )
    group.run(6 * SECOND)
    assert group.stored(4, 1) == 2 and group.stored(5, 1) == 0
    asked = {target for source, target, frame in group.sent if isinstance(frame, Nack) and source == 4}
    assert asked <= {1, 3} and 3 in asked


def test_polls_of_a_live_peer_back_off(make_group):
    """Its CLAIMS are lost, so the interval doubles from 120 ms to 2 s."""
    group = make_group(1, 2)
    group.run(SECOND)
    group.lose = lambda source, target, frame: source == 2 and isinstance(frame, Claims) and bool(frame.stored)
    group.submit(1)
    group.sent.clear()
    for _ in range(10):
        group.up[1].hear(2, group.now)
        group.run(SECOND)
    assert 6 <= sum(bool(claims.want) for claims in group.sent_of(Claims, 1)) <= 12


def test_a_third_party_may_send_entries_only_on_request(group, make_row):
    group.submit(1, send=False)
    group.deliver_frame(2, 3, DataBatch(1, (make_row(1, 1),)))
    assert group.stored(3, 1) == 0
    ((slot, reject),) = group.faults
    assert (slot, type(reject), reject.source, reject.code) == (3, Reject, 2, "bad-origin")


def test_a_late_answer_of_a_third_party_is_no_fault(group, make_row):
    group.submit(1)
    group.deliver()
    group.deliver_frame(2, 3, DataBatch(1, (make_row(1, 1),)))
    assert (group.stored(3, 1), group.faults) == (1, [])


def test_repairs_under_random_faults_keep_order_and_lose_nothing(make_group):
    """With 30 % loss, 20 % duplicates and reordering, all entries arrive and no level is ever too high."""
    for seed in range(10):
        rng = Random(seed)
        group = make_group(1, 2, 3, out_of_order_max=3, send_window=5, nack_rows_max=2)

        def fate(source, target, frame, rng=rng, group=group):
            if rng.random() < 0.2:
                group.wire.insert(rng.randint(0, len(group.wire)), (source, target, frame))
            return rng.random() < 0.3

        group.lose = fate
        for _ in range(30):
            group.submit(rng.choice(group.slots), rng.randint(1, 3))
            group.run(rng.randint(0, 50 * MS))
            rng.shuffle(group.wire)
            assert_levels_hold(group)
        group.lose = lambda source, target, frame: False
        group.run(5 * SECOND)
        assert_levels_hold(group)
        stored = [[group.stored(slot, k) for k in group.slots] for slot in group.slots]
        assert stored[0] == stored[1] == stored[2], f"seed {seed}"
        assert [group.up[1].known_stable[k] for k in group.slots] == stored[0], f"seed {seed}"
        assert not group.faults, f"seed {seed}"


def assert_levels_hold(group) -> None:
    """Assert that stable entries are stored everywhere, and known stable ones are stable everywhere."""
    for entity in group.up.values():
        for k in group.slots:
            assert entity.stable[k] <= min(group.stored(slot, k) for slot in group.slots)
            assert entity.known_stable[k] <= min(other.stable[k] for other in group.up.values())


def test_level_2_is_exactly_the_minimum_of_the_acknowledgements(group):
    group.run(SECOND)
    group.submit(1, 3, send=False)
    for station, stored in ((2, 3), (3, 2)):
        group.deliver_frame(station, 1, Claims(False, ((1, stored),), (), (), 0, 0))
    assert group.up[1].stable[1] == 2
    assert group.up[1].known_stable[1] == 0
    group.deliver_frame(3, 1, Claims(False, ((1, 3),), ((1, 2),), (), 0, 0))
    assert group.up[1].stable[1] == 3
    assert group.up[1].known_stable[1] == 0
    group.deliver_frame(2, 1, Claims(False, (), ((1, 3),), (), 0, 0))
    assert group.up[1].known_stable[1] == 2


def test_old_claims_lower_nothing(group):
    """Repeated or overtaken frames are merged by maximum."""
    group.submit(1, 3, send=False)
    for stored in (3, 1):
        for station in (2, 3):
            group.deliver_frame(station, 1, Claims(True, ((1, stored),), (), (), 0, 0))
    assert group.up[1].stable[1] == 3


def test_ten_thousand_rows_are_fetched_in_bounded_frames(make_group):
    """A station that was down catches up by NACK, and did not slow the others meanwhile."""
    group = make_group(1, 2, 3, nack_bytes_max=10_000)
    group.run(SECOND)
    group.stop(3)
    group.run(20 * SECOND)
    for _ in range(100):
        group.submit(1, 100, size=50)
        group.run(25 * MS)
        assert group.stored(2, 1) == group.stored(1, 1)
    group.sent.clear()
    group.start(3)
    group.run(30 * SECOND)
    assert group.stored(3, 1) == 10_000
    batches = group.sent_of(DataBatch)
    assert all(len(batch.rows) <= 256 and sum(row.size for row in batch.rows) <= 10_000 for batch in batches)
    assert len(group.sent_of(Nack)) <= len(batches) <= 10_000 // 200 + 5


def test_one_row_larger_than_the_bound_travels_alone(make_group):
    group = make_group(1, 2, nack_bytes_max=100)
    group.submit(1, 3, size=300)
    group.run(SECOND)
    assert [len(batch.rows) for batch in group.sent_of(DataBatch)] == [1, 1, 1]
    assert group.stored(2, 1) == 3


def test_a_nack_for_collected_entries_is_not_answered(make_group):
    """The requester must have acknowledged them since, or they would not have been collected."""
    group = make_group(1, 2)
    group.submit(1, 3)
    group.run(SECOND)
    table = group.up[1].table
    for stored in table.rows(1, 1, 3):
        table.place(stored)
    table.drop(1, 3)
    group.sent.clear()
    group.deliver_frame(2, 1, Nack(1, 1, 3))
    assert not group.sent_of(DataBatch)
    assert not group.faults


@pytest.mark.parametrize("nack", [Nack(1, 0, 3), Nack(1, 3, 2), Nack(9, 1, 1), Nack(1, -1, -1)])
def test_a_malformed_nack_is_refused(group, nack):
    group.deliver_frame(2, 1, nack)
    assert [effect.code for _, effect in group.faults] == ["bad-nack"]


def test_a_dead_origin_is_asked_only_until_another_station_answers(make_group):
    group = make_group(1, 2, 3, nack_rows_max=4)
    group.stop(3)
    group.submit(1, 40)
    group.run(SECOND)
    group.stop(1)
    group.start(3)
    group.run(10 * SECOND)
    asked = [target for _, target, frame in group.sent if isinstance(frame, Nack)]
    assert group.stored(3, 1) == 40
    assert asked == [1] * asked.index(2) + [2] * 10


def returning_station(make_group, entries: int):
    """Return a group in which station 3 lacks `entries` of stream 1, and one of stream 2 that it cannot get yet."""
    group = make_group(1, 2, 3, nack_rows_max=4, out_of_order_max=4, send_window=8)
    group.stop(3)
    group.submit(1, entries)
    group.submit(2)
    group.run(SECOND)
    group.lose = lambda source, target, frame: isinstance(frame, DataBatch) and frame.origin == 2
    group.start(3)
    group.run(SECOND)
    return group


def test_a_stream_is_fetched_only_a_bounded_distance_ahead_of_delivery(make_group):
    group = returning_station(make_group, 60)
    assert group.stored(3, 1) == 16
    table = group.up[3].table
    for entry in table.rows(1, 1, 8):
        table.place(entry)
    group.run(SECOND)
    assert group.stored(3, 1) == 24
    group.lose = lambda source, target, frame: False
    group.run(5 * SECOND)
    assert (group.stored(3, 1), group.stored(3, 2)) == (60, 1)


def test_a_paused_stream_does_not_close_the_send_window_of_its_origin(make_group):
    group = returning_station(make_group, 20)
    group.submit(1, 30)
    group.run(SECOND)
    assert group.stored(2, 1) == 50


def test_the_stream_of_a_lost_station_is_never_paused(make_group):
    """Its cut needs all entries stored, and delivery may wait for the cut."""
    group = returning_station(make_group, 60)
    group.stop(1)
    for entity in group.up.values():
        entity.follow(View(group.slots, closed={1: 2}))
    group.run(5 * SECOND)
    assert group.stored(3, 1) == 60
