"""Outgoing messages: sequence numbers, the outbox, UACK, own messages in the stream, and refusals."""

from __future__ import annotations

import copy

import pytest

from roamcast.middleware.mobile_host.effects import Receipt, Save, SendUp
from roamcast.middleware.mobile_host.errors import BadAddressee, MessageTooLarge, OutboxFull
from roamcast.middleware.mobile_host.state import Acked, OutboxTrimmed, Queued, Sent, Welcomed
from roamcast.middleware.model.host_frames import Ack, Data, Msg, Uack
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import SECOND
from tests.unit.middleware.mobile_host.rig import own_item


def test_number_and_outbox_entry_are_saved_before_the_data(rig):
    rig.attach()
    assert rig.submit(b"hello", "bob") == 1
    assert rig.effects == [Save((Queued(1, "bob", b"hello"),)), SendUp(Data(1, 1, 0, "bob", b"hello"))]


def test_sending_a_queued_message_is_saved_first(rig):
    rig.submit(b"1")
    rig.submit(b"2")
    assert (rig.disk.highest_sent, rig.disk.highest) == (0, 2)
    rig.attach()
    assert rig.disk.highest_sent == 2
    effects = list(rig.effects)
    marked = next(i for i, e in enumerate(effects) if isinstance(e, Save) and Sent(2) in e.facts)
    assert marked < min(i for i, e in enumerate(effects) if isinstance(e, SendUp) and isinstance(e.frame, Data))


def test_the_outbox_is_sent_after_the_welcome_without_stored_messages(rig):
    rig.attach()
    for body in (b"1", b"2", b"3"):
        rig.submit(body)
    rig.reattach(at=7, last_number=1)
    assert rig.saved(Welcomed)
    assert rig.sent() == [Ack(2, 7, (0,)), Data(2, 2, 7, None, b"2"), Data(2, 3, 7, None, b"3")]
    assert rig.receipts == [(1, "stored")]
    assert list(rig.disk.outbox) == [2, 3]


def test_uack_removes_the_message_and_emits_its_receipt(rig):
    rig.attach()
    rig.submit()
    rig.submit()
    rig.receive(Uack(1, 2, 3, 44))
    assert rig.of(Receipt) == [Receipt(2, "stored", (3, 44), count=2)]
    assert rig.core.status()["outbox"] == 0
    assert list(rig.disk.outbox) == [1, 2]
    rig.submit()
    assert rig.effects[0] == Save((OutboxTrimmed(2), Queued(3, None, b"x")))
    assert list(rig.disk.outbox) == [3]


def test_uack_of_another_session_is_ignored(rig):
    rig.attach()
    rig.reattach()
    rig.submit()
    rig.receive(Uack(1, 1, 1, 1))
    assert rig.receipts == []


def test_uack_above_the_own_numbers_ends_the_session(rig):
    rig.attach()
    rig.receive(Uack(1, 1, 1, 1), after=10 * SECOND)
    assert rig.connects == [1]


def test_own_message_coming_back_is_delivered_and_leaves_the_outbox(rig, make_item):
    rig.attach(passed=((1, 0),))
    rig.submit()
    rig.submit()
    rig.msg(0, 1, (1, own_item(rig, make_item, 1, 5, 1)))
    assert rig.of(Receipt) == [Receipt(1, "stored", (1, 5))]
    assert rig.core.status()["outbox"] == 1
    delivered = rig.take()
    assert delivered.own
    rig.ack(delivered)
    assert rig.saved(Acked) == [Acked(1, 1, (), ((1, 5),))] and list(rig.disk.outbox) == [2]


def test_what_was_sent_before_a_message_that_came_back_is_stored_too(rig, make_item):
    """Stations accept numbers in order, and a direct message never appears in its sender's stream."""
    rig.attach()
    rig.submit(b"x", "bob")
    rig.submit()
    rig.msg(0, 1, (1, own_item(rig, make_item, 1, 6, 2)))
    assert rig.of(Receipt) == [Receipt(2, "stored", (1, 6), count=2)]
    assert rig.core.status()["outbox"] == 0


def test_same_name_and_number_of_another_incarnation_is_not_own(rig, make_item):
    rig.attach()
    rig.submit()
    rig.msg(0, 1, (1, make_item(1, 5, "me", (rig.disk.incarnation + 1) & 0xFFFFFFFF, 1)))
    assert not rig.take().own
    assert rig.core.status()["outbox"] == 1


def test_refused_mail_fails_its_receipt_and_is_delivered_to_no_host(rig, make_item):
    rig.attach()
    rig.submit(b"x", "nobody")
    rig.msg(0, 1, (1, own_item(rig, make_item, 1, 5, 1, Kind.REFUSED)))
    assert rig.receipts == [(1, "stored"), (1, "refused")]
    assert rig.take() is None
    assert rig.core.status()["outbox"] == 0
    rig.tick(after=SECOND)
    assert rig.sent(Ack) == [Ack(1, 1, (0, 5))]


def test_refusal_after_the_uack_is_reported_as_well(rig, make_item):
    rig.attach()
    rig.submit(b"x", "nobody")
    rig.receive(Uack(1, 1, 1, 5), Msg(0, 1, ((1, own_item(rig, make_item, 1, 5, 1, Kind.REFUSED)),)))
    assert rig.receipts == [(1, "stored"), (1, "refused")]


def test_data_reports_the_position_delivered_when_it_was_queued(rig, make_item):
    rig.attach()
    rig.msg(0, 9, (2, make_item(2, 1)), (6, make_item(2, 2)))
    rig.submit()
    rig.take()
    rig.submit()
    rig.take()
    rig.submit()
    assert rig.sent(Data)[-1].cursor == 9
    rig.reattach(at=20)
    assert [frame.cursor for frame in rig.sent(Data)] == [20, 20, 20]


def test_delivered_position_of_each_call(rig, make_item):
    rig.attach()
    rig.msg(0, 9, (2, make_item(2, 1)), (6, make_item(2, 2)))
    seen = []
    for _ in range(3):
        rig.submit()
        seen += [frame.cursor for frame in rig.sent(Data)]
        rig.take()
    assert seen == [1, 5, 9]


def test_full_outbox_takes_no_number(make_rig):
    rig = make_rig(outbox_entries=1)
    rig.attach()
    rig.submit()
    with pytest.raises(OutboxFull):
        rig.core.submit(b"x")
    rig.receive(Uack(1, 1, 1, 1))
    assert rig.submit() == 2


def test_full_outbox_by_bytes(make_rig):
    rig = make_rig(outbox_bytes=10)
    rig.submit(b"x" * 6)
    with pytest.raises(OutboxFull):
        rig.core.submit(b"x" * 5)
    assert rig.submit(b"x" * 4) == 2


def test_too_large_message_takes_no_number(make_rig):
    rig = make_rig(message_bytes_max=4)
    with pytest.raises(MessageTooLarge):
        rig.core.submit(b"12345")
    assert rig.submit(b"1234") == 1


def test_welcome_sets_the_size_limit(make_rig):
    rig = make_rig(message_bytes_max=4)
    rig.attach()
    assert rig.submit(b"12345") == 1


@pytest.mark.parametrize("name", ["", "x" * 65, "é" * 33])
def test_impossible_addressee_takes_no_number(rig, name):
    with pytest.raises(BadAddressee):
        rig.core.submit(b"x", name)
    assert rig.submit(b"x", "é" * 32) == 1


def test_the_size_error_carries_size_and_limit(rig):
    with pytest.raises(MessageTooLarge, match="body is 262145 bytes; the limit is 262144") as caught:
        rig.core.submit(bytes(262_145))
    for error in (caught.value, copy.copy(caught.value)):
        assert (error.size, error.limit) == (262_145, 262_144)
