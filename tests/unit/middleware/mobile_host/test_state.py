"""The meaning of every fact, and snapshots of the image."""

from __future__ import annotations

import pytest

from roamcast.middleware.mobile_host.state import (
    Acked,
    AgentImage,
    Checkpoint,
    Epoch,
    Failed,
    Given,
    LateAck,
    NewIncarnation,
    OutboxTrimmed,
    Queued,
    QueuedMany,
    Sent,
    Stations,
    SubsEnded,
    Told,
    Unfinished,
    Welcomed,
    from_plain,
    to_plain,
)
from roamcast.middleware.model import payloads


def image_of(*facts) -> AgentImage:
    image = AgentImage()
    for fact in facts:
        image.apply(fact)
    return image


START = (NewIncarnation(99, 3, False), Queued(1, None, b"a"), Queued(2, "bob", b"b"), Queued(3, None, b"c"))


def test_new_incarnation_starts_from_the_enrolling_station():
    image = image_of(*START, Welcomed(5, 4, -3, True, 0), NewIncarnation(100, 3, True))
    assert (image.incarnation, image.last, image.last_epoch, image.cursor, image.highest) == (100, 3, 0, 0, 0)
    assert (image.outbox, image.epoch, image.gap, image.lost) == ({}, 4, True, True)


def test_highest_number_outlives_the_outbox():
    image = image_of(*START, OutboxTrimmed(3))
    assert (image.outbox, image.highest) == ({}, 3)


def test_highest_sent_only_rises():
    waiting = Queued(4, None, b"d", sent=False)
    assert [image_of(*START, *more).highest_sent for more in [(), (waiting,), (waiting, Sent(4))]] == [3, 3, 4]
    image = image_of(*START, waiting)
    assert image_of(*image.snapshot()).highest_sent == 3


def test_an_old_checkpoint_counts_everything_as_sent():
    tag, number, to, body, *_ = to_plain(Queued(1, None, b"a", sent=False))
    assert image_of(from_plain([tag, number, to, body])).highest_sent == 1
    *plain, _ = to_plain(Checkpoint(99, 1, 3, 0, 0, 7, False, False, 2))
    assert image_of(from_plain(plain)).highest_sent == 7


def test_without_topics_a_former_release_can_read_it():
    assert to_plain(Queued(1, "bob", b"a")) == [3, 1, "bob", b"a", True]
    assert to_plain(Queued(1, "t", b"", False, 11)) == [3, 1, "t", b"", False, 11]
    assert not any(isinstance(fact, SubsEnded) for fact in image_of(*START).snapshot())


@pytest.mark.parametrize("plain", [[3, 1, "t", b"", True, 99], [3, 1, "t", b"", True, 11, 0], [12, 1]])
def test_facts_of_a_later_release_are_an_error(plain):
    with pytest.raises((TypeError, ValueError, IndexError)):
        from_plain(plain)


def test_ended_subscriptions_are_pending_then_acknowledged_then_forgotten():
    image = image_of(*START, SubsEnded(((1, 5, "t"), (2, 6, "u"))), SubsEnded((), ((1, 5),)))
    assert image.ended == {(1, 5): None, (2, 6): "u"}
    image.apply(SubsEnded((), (), ((1, 5), (8, 8))))
    assert image.ended == {(2, 6): "u"}
    image.apply(NewIncarnation(100, 3, True))
    assert image.ended == {}


def test_trimming_is_by_number():
    assert list(image_of(*START, OutboxTrimmed(1)).outbox) == [2, 3]


def test_seen_belongs_to_one_incarnation_and_outlives_sessions():
    image = image_of(*START, Acked(0, 0, (), ((2, 7), (5, 1))), Welcomed(5, 4, 0, False, 0), Acked(4, 1, (), ((2, 9),)))
    assert image.seen == {2: 9, 5: 1}
    image.apply(NewIncarnation(100, 3, True))
    assert image.seen == {}


def test_the_list_of_stations_outlives_everything():
    listed = (("hill", 3, "tcp://hill:1", b"k" * 40),)
    assert image_of(*START, Stations(listed), NewIncarnation(100, 3, True)).stations == listed


def test_welcome_sets_the_session_and_trims():
    image = image_of(*START, Welcomed(5, 4, -3, False, 2))
    assert (image.last, image.last_epoch, image.cursor, image.epoch, list(image.outbox)) == (5, 4, -3, 4, [3])


def test_the_cursor_of_another_session_is_ignored():
    image = image_of(*START, Welcomed(5, 4, 0, False, 0), Acked(4, 7), Acked(3, 99))
    assert image.cursor == 7


def test_late_acknowledgements_go_with_the_cursor_that_covers_them():
    image = image_of(*START, LateAck(1, 5), LateAck(1, 6), Acked(0, 0, ((1, 5),)))
    assert list(image.late) == [(1, 6)]


def test_epoch_only_rises():
    assert image_of(Epoch(7), Epoch(5)).epoch == 7


def test_acknowledging_clears_both_notices():
    image = image_of(NewIncarnation(1, 1, True), Welcomed(1, 1, 0, True, 0), Welcomed(1, 2, 0, False, 0))
    assert image.gap
    image.apply(Told())
    assert not (image.gap or image.lost)


LATER = (
    Welcomed(5, 4, -3, True, 1),
    LateAck(2, 9),
    LateAck(2, 8),
    Acked(4, -1, (), ((2, 7),)),
    Stations((("hill", 3, "tcp://hill:1", b"k" * 40),)),
    SubsEnded(((1, 5, "t"), (0, 0, ""))),
    SubsEnded((), ((1, 5),)),
    Given(((2, 9),), "boot", True),
    Failed(7, 2, "refused", "no such topic"),
    Unfinished(4, 1 << 32 | 9),
)


@pytest.mark.parametrize("more", [(), LATER])
def test_snapshot_makes_an_equal_image(more):
    image = image_of(*START, Queued(4, "weather", b"", False, 11), *more)
    old = (
        NewIncarnation(1, 1, True),
        Queued(8, None, b"old"),
        Acked(0, 0, (), ((9, 9),)),
        Stations((("x", 1, "", b""),)),
        SubsEnded(((7, 7, "old"),)),
        Given(((9, 9),)),
        Unfinished(8, 1),
        Failed(1, 1, "lost"),
    )
    copy = image_of(*old, *image.snapshot())
    assert copy == image
    assert list(copy.late) == list(image.late)


@pytest.mark.parametrize(
    "bodies", [(b"", bytes(70_000)), (b"a", payloads.join(b"h", b"b"), payloads.join(b"", payloads.MARKER))]
)
@pytest.mark.parametrize("sent", [False, True])
def test_the_messages_of_one_call_are_stored_as_if_one_by_one(bodies, sent):
    together, singly = AgentImage(), AgentImage()
    together.apply(from_plain(to_plain(QueuedMany(1, "t", bodies, sent, 8))))
    for number, body in enumerate(bodies, 1):
        singly.apply(Queued(number, "t", body, sent, 8))
    assert together.snapshot() == singly.snapshot()


def test_a_snapshot_joins_only_consecutive_messages_that_are_alike():
    alike = [Queued(1, "a", b"1"), Queued(2, "a", b"2"), Queued(3, "a", b"3", False), Queued(4, "a", b"4", False)]
    others = [Queued(5, "a", b"5", False, 8), Queued(6, "b", b"6", False, 8), Queued(8, "b", b"8", False, 8)]
    image = image_of(START[0], *alike, *others)
    facts = [from_plain(to_plain(fact)) for fact in image.snapshot()]
    joined = [QueuedMany(1, "a", (b"1", b"2"), True, 0), QueuedMany(3, "a", (b"3", b"4"), False, 0)]
    assert [fact for fact in facts if isinstance(fact, Queued | QueuedMany)] == [*joined, *others]
    assert image_of(*facts) == image
