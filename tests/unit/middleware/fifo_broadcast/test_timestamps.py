"""Delta-encoded timestamps decode to the stored values, despite loss, reordering and restarts."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from random import Random
from typing import Any

import pytest

from roamcast.middleware.fifo_broadcast.timestamps import DELTA_OVERFLOW, UNKNOWN_BASE, DeltaReference
from roamcast.middleware.model.effects import Reject
from roamcast.middleware.model.rows import CLOCK_MAX, COUNTER_MAX, Kind, Row, Steps
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.model.station_frames import DataBatch, Nack
from roamcast.middleware.model.writes import PutRow
from tests.tiers import sample_size

WALL = 1_700_000_000_000_000


def make(n: int, *stamp: tuple[int, int], slot: int = 1, hlc: int = WALL, **more: Any) -> Row:
    return Row(slot, n, stamp, hlc + n, Kind.BROADCAST, 1, 1, n, (0, 0), 0, b"x", 1, None, **more)


def submit(group: Any, slot: int, *stamp: tuple[int, int], send: bool = True) -> None:
    """Create an entry at `slot` with this timestamp."""
    new = make(group.stored(slot, slot) + 1, *stamp, slot=slot)
    group.images[slot].apply((PutRow(new),))
    group.up[slot].accept_own(new, group.now)
    if send:
        group.flush(slot)


def is_same_everywhere(group: Any) -> bool:
    """Return whether all stations have stored the same entries with the same timestamps."""
    stored_rows = [
        {key: (row.stamp, row.hlc, row.steps) for key, row in group.images[slot].rows.items()} for slot in group.up
    ]
    return all(one == stored_rows[0] for one in stored_rows)


def delta_rows(group: Any) -> list[Row]:
    return [row for batch in group.sent_of(DataBatch) for row in batch.rows if row.steps is not None]


def forget_rows(group: Any, slot: int) -> None:
    """Garbage-collect all entries at all stations, and restart `slot`."""
    for image in group.images.values():
        for stream in image.streams.values():
            stream.floor = stream.delivered = stream.stored
        image.rows.clear()
    group.stop(slot)
    group.start(slot)


# ---- one delta base ----


def test_known_components_are_sent_as_deltas_and_others_as_values() -> None:
    base = DeltaReference()
    first, second = make(1, (2, 9)), make(2, (2, 11), (3, 7))
    assert base.shorten(first) is first, "nothing is known"
    short = base.shorten(second)
    assert (short.stamp, short.steps) == (((3, 7),), Steps(1, ((2, 2),)))
    assert (second.stamp, second.steps) == (((2, 11), (3, 7)), None), "the row itself stays as it is"
    assert DeltaReference([first]).resolve(short) is None and short == second


def test_a_component_that_decreases_is_sent_as_a_value() -> None:
    """The cut of a removed station can be below an earlier value."""
    base = DeltaReference([make(1, (2, 9))])
    short = base.shorten(make(2, (2, 8)))
    assert (short.stamp, short.steps) == (((2, 8),), Steps(1, ()))


def test_a_clock_that_does_not_rise_is_sent_as_a_value() -> None:
    base = DeltaReference([make(1)])
    row = make(2, hlc=WALL - 5)
    assert base.shorten(row) is row


def test_a_gap_in_the_stream_discards_the_base() -> None:
    base = DeltaReference([make(1, (2, 9))])
    row = make(3, (2, 11))
    assert base.shorten(row) is row


def test_after_a_reset_values_are_sent_and_decoded() -> None:
    here, there = DeltaReference(), DeltaReference()
    for n, forgets in enumerate((False, False, True, False), 1):
        if forgets:
            here.forget()
        row = make(n, (2, 10 * n), (3, n))
        received = replace(here.shorten(row))
        assert (received.steps is None) == (n in (1, 3))
        assert there.resolve(received) is None
        assert received == row
        there.add(received)


@pytest.mark.parametrize(
    ("steps", "why"),
    [
        (Steps(0, ((3, 1),)), UNKNOWN_BASE),
        (Steps(0, ((2, 1), (3, 1))), UNKNOWN_BASE),
        (Steps(0, ((2, COUNTER_MAX - 9),)), None),
        (Steps(0, ((2, COUNTER_MAX - 8),)), DELTA_OVERFLOW),
        (Steps(CLOCK_MAX - WALL - 1, ()), None),
        (Steps(CLOCK_MAX - WALL, ()), DELTA_OVERFLOW),
    ],
)
def test_deltas_without_a_base_or_out_of_range_are_refused(steps: Steps, why: str | None) -> None:
    base = DeltaReference([make(1, (2, 9))])
    row = make(2, steps=steps)
    before = replace(row)
    assert base.resolve(row) == why
    assert (row == before) == (why is not None), "refused as a whole"


def test_a_clock_delta_needs_a_base() -> None:
    assert DeltaReference().resolve(make(1, steps=Steps(1, ()))) == UNKNOWN_BASE


# ---- between stations ----


def test_deltas_are_transmitted_and_values_are_stored(group: Any) -> None:
    group.run(SECOND)
    for value in (5, 6, 9):
        submit(group, 1, (2, value))
    group.run(SECOND)
    assert [row.steps for row in delta_rows(group)] == 2 * [Steps(1, ((2, 1),))] + 2 * [Steps(1, ((2, 3),))]
    assert is_same_everywhere(group)
    assert not group.sent_of(Nack) and not group.faults


def test_reordered_entries_are_decoded_in_sequence(group: Any) -> None:
    group.run(SECOND)
    group.lose = lambda source, target, frame: isinstance(frame, DataBatch)
    for value in (5, 6, 9, 10):
        submit(group, 1, (2, value))
    flights = [flight for flight in group.sent if isinstance(flight[2], DataBatch) and flight[1] == 3]
    for flight in (flights[0], flights[3], flights[2], flights[1]):
        group.deliver_frame(*flight)
    assert not group.sent_of(Nack)
    rows = [group.images[3].rows[1, n] for n in (1, 2, 3, 4)]
    assert [row.stamp for row in rows] == [((2, 5),), ((2, 6),), ((2, 9),), ((2, 10),)]
    assert [row.hlc for row in rows] == [WALL + n for n in (1, 2, 3, 4)]


def test_mutant_base_newest_decodes_wrong_timestamps(make_group: Any) -> None:
    group = make_group(1, 2, 3, mutants=frozenset({"base_newest"}))
    group.run(SECOND)
    group.lose = lambda source, target, frame: isinstance(frame, DataBatch)
    for value in (5, 6, 9):
        submit(group, 1, (2, value))
    flights = [flight for flight in group.sent if isinstance(flight[2], DataBatch) and flight[1] == 3]
    for flight in (flights[0], flights[2], flights[1]):
        group.deliver_frame(*flight)
    assert group.images[3].rows[1, 3].stamp != ((2, 9),)


def test_late_duplicates_change_nothing(group: Any) -> None:
    group.run(SECOND)
    late: list[Any] = []
    group.lose = lambda source, target, frame: late.append((source, target, frame)) is not None
    for value in range(5, 15):
        submit(group, 1, (2, value), (3, 2 * value))
    copies = [(s, t, replace(f, rows=tuple(map(replace, f.rows)))) for s, t, f in late if isinstance(f, DataBatch)]
    group.run(MS)
    for flight in copies:
        group.deliver_frame(*flight)
    group.run(SECOND)
    assert is_same_everywhere(group) and not group.faults


def test_retransmissions_use_absolute_values(group: Any) -> None:
    group.run(SECOND)
    submit(group, 1, (2, 5))
    group.run(SECOND)
    group.lose = lambda source, target, frame: isinstance(frame, DataBatch) and target == 2
    for value in (6, 7):
        submit(group, 1, (2, value))
    group.deliver()
    group.lose = lambda source, target, frame: False
    group.sent.clear()
    group.run(SECOND)
    repaired = [row for batch in group.sent_of(DataBatch) for row in batch.rows]
    assert [(row.stamp, row.steps) for row in repaired] == [(((2, 6),), None), (((2, 7),), None)]
    submit(group, 1, (2, 8))
    group.run(SECOND)
    assert is_same_everywhere(group)


def test_a_late_delta_encoded_copy_does_not_replace_a_retransmission(group: Any) -> None:
    """Entry 3 arrived with absolute values and waits for entry 2."""
    group.run(SECOND)
    submit(group, 1, (2, 5))
    group.deliver()
    group.deliver_frame(1, 3, DataBatch(1, (make(3, (2, 9)),)))
    group.deliver_frame(1, 3, DataBatch(1, (make(3, steps=Steps(1, ((9, 1),))),)))
    group.faults.clear()
    group.deliver_frame(1, 3, DataBatch(1, (make(3, steps=Steps(1, ((2, 1),))),)))
    group.deliver_frame(1, 3, DataBatch(1, (make(2),)))
    assert group.images[3].rows[1, 3].stamp == ((2, 9),)


def test_an_undecodable_entry_is_requested_once_after_a_restart(group: Any) -> None:
    """The sender does not know of the restart yet. One immediate NACK gets the absolute values."""
    group.run(SECOND)
    submit(group, 1, (2, 5), (3, 5))
    group.run(SECOND)
    forget_rows(group, 3)
    group.sent.clear()
    group.lose = lambda source, target, frame: source == 3 and not isinstance(frame, Nack)  # its CLAIMS
    submit(group, 1, (2, 6))
    group.deliver()
    assert group.sent_of(Nack) == [Nack(1, 2, 2)], "requested without waiting"
    assert group.stored(3, 1) == 2
    submit(group, 1, (2, 7))
    group.deliver()
    assert len(group.sent_of(Nack)) == 1, "the base is known again"
    submit(group, 1, (3, 6))
    group.deliver()
    assert group.sent_of(Nack) == [Nack(1, 2, 2), Nack(1, 4, 4)]
    assert is_same_everywhere(group) and not group.faults


def test_a_peer_restart_makes_the_sender_use_absolute_values(group: Any) -> None:
    group.run(SECOND)
    submit(group, 1, (2, 5), (3, 5))
    group.run(SECOND)
    forget_rows(group, 3)
    group.run(SECOND)  # full CLAIMS that want an answer
    group.sent.clear()
    for value in (6, 7):
        submit(group, 1, (2, value))
        group.deliver()
    assert [row.steps for row in delta_rows(group)] == 2 * [Steps(1, ((2, 1),))]
    assert not group.sent_of(Nack) and is_same_everywhere(group)


def test_the_base_is_rebuilt_from_stored_entries(group: Any) -> None:
    group.run(SECOND)
    submit(group, 1, (2, 5))
    group.run(SECOND)
    group.stop(3)
    group.start(3)
    group.lose = lambda source, target, frame: source == 3
    group.sent.clear()
    submit(group, 1, (2, 6))
    group.deliver()
    assert group.stored(3, 1) == 2 and not group.sent_of(Nack)
    assert is_same_everywhere(group)


def test_a_restarted_sender_begins_with_absolute_values(group: Any) -> None:
    group.run(SECOND)
    submit(group, 1, (2, 5))
    group.run(SECOND)
    group.stop(1)
    group.start(1)
    group.run(SECOND)
    group.sent.clear()
    submit(group, 1, (2, 6))
    assert not delta_rows(group)
    group.run(SECOND)
    assert is_same_everywhere(group) and not group.faults


@pytest.mark.parametrize(
    "change",
    [
        {"steps": Steps(1, ((2, 0),))},
        {"steps": Steps(1, ((2, -1),))},
        {"steps": Steps(1, ((1, 1),))},
        {"steps": Steps(1, ((9, 1),))},
        {"steps": Steps(1, ((3, 1), (2, 1)))},
        {"steps": Steps(1, ((2, 1), (2, 1)))},
        {"steps": Steps(-1, ())},
        {"steps": Steps(1, ((2, 1),)), "stamp": ((2, 9),)},
        {"steps": Steps(1, ((2, COUNTER_MAX),))},
        {"steps": Steps(CLOCK_MAX, ())},
    ],
    ids=str,
)
def test_malformed_deltas_are_refused_and_the_entry_is_repaired(group: Any, change: dict[str, Any]) -> None:
    group.run(SECOND)
    submit(group, 1, (2, 5))
    group.run(SECOND)
    submit(group, 1, (2, 6), send=False)
    group.deliver_frame(1, 3, DataBatch(1, (replace(make(2), **change),)))
    ((_, reject),) = group.faults
    assert type(reject) is Reject and (reject.source, reject.code) == (1, "bad-row")
    assert group.stored(3, 1) == 1
    group.run(SECOND)
    assert group.stored(3, 1) == 2 and is_same_everywhere(group)


def lossy(random: Random, hold: list[Any]) -> Callable[[int, int, Any], bool]:
    """Return a loss function that also puts delayed copies of DATA frames into `hold`."""

    def lose(source: int, target: int, frame: Any) -> bool:
        if not isinstance(frame, DataBatch):
            return random.random() < 0.1
        if random.random() < 0.3:
            hold.append((source, target, replace(frame, rows=tuple(map(replace, frame.rows)))))
        return random.random() < 0.4

    return lose


@pytest.mark.parametrize("seed", range(sample_size(full=10, long=40)))
def test_random_faults_and_restarts_give_the_same_entries_everywhere(make_group: Any, seed: int) -> None:
    random = Random(seed)
    group = make_group(1, 2, 3, 4)
    group.run(SECOND)
    held: list[Any] = []
    group.lose = lossy(random, held)
    values = {slot: dict.fromkeys(group.slots, 0) for slot in group.slots}
    for _ in range(60):
        slot = random.choice(group.slots)
        changed = [other for other in group.slots if other != slot and random.random() < 0.6]
        for other in changed:
            values[slot][other] += random.randint(1, 300)
        submit(group, slot, *((other, values[slot][other]) for other in changed), send=random.random() < 0.8)
        if random.random() < 0.1:
            again = random.choice(group.slots)
            group.stop(again)
            group.start(again)
        if held and random.random() < 0.5:
            group.deliver_frame(*held.pop(random.randrange(len(held))))
        group.run(random.choice((0, MS, 30 * MS)))
    group.lose = lambda source, target, frame: False
    group.run(20 * SECOND)
    assert delta_rows(group)
    assert all(len(group.images[slot].rows) == 60 for slot in group.slots)
    assert is_same_everywhere(group)
    assert {fault.code for _, fault in group.faults} <= {"bad-origin"}, "late answers of third parties"
