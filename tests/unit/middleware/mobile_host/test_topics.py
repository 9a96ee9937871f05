"""Topics in the agent's core: sending, subscriptions in their place in the order, and retained messages."""

from __future__ import annotations

import pytest

from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.effects import Save, SendUp
from roamcast.middleware.mobile_host.errors import BadAddressee, MessageTooLarge
from roamcast.middleware.mobile_host.state import LateAck, OutboxTrimmed, Queued, Stamped, from_plain
from roamcast.middleware.model.host_frames import Ack, Data, Ping, Reset, TopicData, Uack
from roamcast.middleware.model.rows import Item, Kind
from roamcast.middleware.model.settings import SECOND
from tests.unit.middleware.mobile_host.rig import without_token

# ---- sending ----


@pytest.mark.parametrize("kind", [Kind.TOPIC, Kind.RETAINED, Kind.SUB, Kind.UNSUB])
def test_a_topic_message_is_numbered_and_saved_before_it_is_sent(rig, kind):
    rig.attach()
    rig.submit(b"before")
    assert rig.submit_on(kind, "weather", b"rain") == 2
    timestamp = rig.disk.timestamps.get(2, 0)
    assert bool(timestamp) == (kind in (Kind.TOPIC, Kind.RETAINED))
    stamped = [Stamped(((2, timestamp),))] if timestamp else []
    assert rig.effects == [
        Save((Queued(2, "weather", b"rain", True, int(kind)), *stamped)),
        SendUp(TopicData(1, 2, 0, kind, "weather", b"rain", timestamp)),
    ]


def test_after_a_crash_everything_is_resent_in_order_with_its_kind(rig):
    rig.attach()
    rig.submit_on(Kind.SUB)
    rig.submit(b"all")
    rig.submit_on(Kind.RETAINED, body=b"")
    rig.crash()
    rig.attach(at=3)
    assert rig.sent(Data) + rig.sent(TopicData) == [
        Data(2, 2, 3, None, b"all"),
        TopicData(2, 1, 3, Kind.SUB, "t", b""),
        TopicData(2, 3, 3, Kind.RETAINED, "t", b"", rig.disk.timestamps[3]),
    ]
    assert [f.number for f in rig.sent() if isinstance(f, (Data, TopicData))] == [1, 2, 3]


def test_a_renumbered_message_keeps_its_topic(rig):
    rig.attach()
    rig.tick(AgentCore.suspend)
    rig.submit_on(Kind.SUB, "t")
    rig.tick(AgentCore.resume)
    rig.receive(Reset(rig.epoch))
    assert rig.disk.outbox == {1: ("t", b"", int(Kind.SUB))}
    rig.attach()
    assert rig.sent(TopicData) == [TopicData(rig.epoch, 1, -1, Kind.SUB, "t", b"")]


@pytest.mark.parametrize("topic", ["", "x" * 97, "\N{EURO SIGN}" * 33, "a\tb", "a\nb", "\ud800", None])
def test_invalid_topic_names(rig, topic):
    for kind in (Kind.TOPIC, Kind.RETAINED, Kind.SUB, Kind.UNSUB):
        cause = "retain=True requires a topic" if topic is None and kind is Kind.RETAINED else "1 to 96 bytes"
        with pytest.raises(BadAddressee, match=cause):
            rig.core.submit(b"", topic, kind)
    assert rig.core.submit(b"", "x" * 96, Kind.SUB) == 1
    assert rig.core.submit(b"", "\N{EURO SIGN}" * 32, Kind.SUB) == 2


def test_body_on_a_topic_has_the_limit_of_the_others(make_rig):
    rig = make_rig(message_bytes_max=3)
    with pytest.raises(MessageTooLarge):
        rig.core.submit(b"1234", "t", Kind.TOPIC)


def test_refused_send_on_a_topic_is_reported_by_its_receipt_alone(rig):
    rig.attach()
    rig.submit_on(Kind.TOPIC)
    rig.msg(0, 1, (1, Item(1, 9, "me", rig.disk.incarnation & 0xFFFFFFFF, 1, Kind.REFUSED, b"no right")))
    assert rig.receipts == [(1, "stored"), (1, "refused")]
    assert rig.effects[-1].reason == "no right"
    assert rig.take() is None


def test_messages_in_a_former_releases_state_keep_their_kind(rig):
    rig.attach()
    rig.disk.apply(from_plain([3, 1, None, b"all"]))
    rig.disk.apply(from_plain([3, 2, "bob", b"mail", True]))
    rig.crash()
    assert rig.submit_on(Kind.SUB) == 3
    rig.attach()
    sent = [frame for frame in rig.sent() if isinstance(frame, (Data, TopicData))]
    assert sent[:2] == [Data(2, 1, -1, None, b"all"), Data(2, 2, -1, "bob", b"mail")]
    assert isinstance(sent[2], TopicData)


def test_uack_covers_what_was_sent_on_topics(subscribed):
    rig = subscribed
    rig.submit_on(Kind.TOPIC)
    rig.receive(Uack(1, 2, 1, 6))
    assert rig.receipts == [(1, "stored"), (2, "stored")]
    assert rig.core.status()["outbox"] == 0


# ---- subscriptions in their place ----


def test_a_subscription_is_delivered_in_its_place_and_acknowledged_by_position(subscribed):
    rig = subscribed
    rig.msg(0, 9, (3, rig.on(2, 1, Kind.TOPIC)), (5, rig.sub()), (7, rig.on(2, 2, Kind.TOPIC, hlc=70)))
    assert rig.receipts == [(1, "stored")]
    before, change, message = rig.take_all()
    assert (change.kind, change.topic, change.own, change.id) == (Kind.SUB, "t", True, (1, 5))
    assert (message.topic, message.hlc, message.retained, message.own) == ("t", 70, False, False)
    rig.ack(before)
    assert rig.disk.cursor == 4
    rig.ack(change)
    assert rig.disk.cursor == 6
    rig.ack(message)
    assert (rig.disk.cursor, rig.disk.seen) == (9, {1: 5, 2: 2, 9: 0})


@pytest.mark.parametrize("kind", [Kind.SUB, Kind.UNSUB, Kind.NOSUB])
def test_every_change_is_delivered_and_trims_the_outbox_with_the_cursor_that_covers_it(subscribed, kind):
    rig = subscribed
    rig.msg(0, 1, (1, rig.sub(kind=kind, body=b"why" if kind is Kind.NOSUB else b"")))
    assert (1, "refused") in rig.receipts if kind is Kind.NOSUB else rig.receipts == [(1, "stored")]
    trimmed = rig.saved(OutboxTrimmed)
    assert trimmed, "it is saved with the token's `past`"
    change = rig.take()
    assert (change.kind, change.body) == (kind, b"why" if kind is Kind.NOSUB else b"")
    rig.ack(change)
    assert trimmed + rig.saved(OutboxTrimmed) == [OutboxTrimmed(1)]
    assert (rig.disk.cursor, rig.disk.outbox) == (1, {})


def test_changes_of_another_incarnation_of_this_host_pass_silently(subscribed):
    rig = subscribed
    other = Item(1, 5, "me", 7, 1, Kind.SUB, b"", "t")
    rig.msg(0, 4, (2, other), (2, rig.on(2, 1, Kind.RETAINED)), (4, Item(1, 6, "me", 7, 2, Kind.UNSUB, b"", "t")))
    assert rig.take() is None
    assert (rig.core.status()["outbox"], rig.receipts) == (1, [])
    rig.tick(after=SECOND)
    assert [frame.cursor for frame in rig.sent(Ack | Ping)] == [4]


@without_token
def test_a_change_delivered_and_not_acknowledged_comes_once_in_this_process_and_again_in_the_next(subscribed, shape):
    rig = subscribed
    rig.msg(0, 1, (1, rig.sub()))
    rig.take()
    rig.reattach(at=5, last_number=1)
    rig.msg(5, 6, (6, rig.sub()))
    assert rig.take() is None
    rig.crash()
    rig.attach(at=9, last_number=1)
    rig.msg(9, 10, (10, rig.sub()))
    assert shape(rig.take_all()) == [(Kind.SUB, (1, 5), False)]


# ---- retained messages ----


@without_token
def test_the_retained_message_comes_after_its_subscription(subscribed):
    rig = subscribed
    rig.msg(0, 2, (2, rig.sub()), (2, rig.on(3, 1, Kind.RETAINED, hlc=9)))
    change, value = rig.take_all()
    assert (value.retained, value.topic, value.hlc, value.id, value.place) == (True, "t", 9, (3, 1), (1, 2))
    rig.ack(change)
    assert (rig.disk.cursor, rig.disk.late) == (1, {(1, 5): None}), (
        "the change was acknowledged, its position is not passed"
    )
    assert rig.disk.seen == {9: 0}
    rig.ack(value)
    assert (rig.disk.cursor, rig.disk.late) == (2, {})
    assert rig.disk.seen == {1: 5, 9: 0}, "a retained message does not affect `seen`"


@without_token
def test_an_older_retained_message_drops_no_remembered_id(subscribed, shape):
    """Retained messages are exempt from the rule that an origin's lower numbers never come again."""
    rig = subscribed
    rig.msg(0, 2, (1, rig.on(3, 4, Kind.TOPIC)), (2, rig.on(3, 5, Kind.TOPIC)))
    rig.take_all()
    rig.reattach(at=10, last_number=1)
    rig.msg(
        10,
        13,
        (11, rig.sub()),
        (11, rig.on(3, 9, Kind.RETAINED)),
        (12, rig.on(3, 4, Kind.TOPIC)),
        (13, rig.on(3, 5, Kind.TOPIC)),
    )
    delivered = rig.take_all()
    assert shape(delivered) == [(Kind.SUB, (1, 5), False), (Kind.RETAINED, (3, 9), True)]
    rig.ack(delivered[-1])
    assert rig.disk.cursor == 13
    assert rig.disk.seen[3] == 5


@without_token
def test_the_same_value_replayed_is_not_delivered_again_and_another_one_is(subscribed, shape):
    rig = subscribed
    rig.msg(0, 2, (2, rig.sub()), (2, rig.on(3, 1, Kind.RETAINED)))
    first = rig.take_all()
    rig.reattach(at=10, last_number=1)
    rig.msg(10, 11, (11, rig.sub()), (11, rig.on(3, 1, Kind.RETAINED)))
    assert rig.take() is None
    rig.reattach(at=20, last_number=1)
    rig.msg(20, 21, (21, rig.sub()), (21, rig.on(2, 8, Kind.RETAINED)))
    (other,) = rig.take_all()
    assert shape([other]) == [(Kind.RETAINED, (2, 8), True)]
    rig.ack(first[-1])
    assert rig.disk.cursor == 20, "the value that came this time is not acknowledged"
    rig.ack(other)
    assert (rig.disk.cursor, rig.disk.late) == (21, {})


@without_token
def test_a_retained_message_that_was_never_delivered_comes_again_without_its_subscription(subscribed, shape):
    rig = subscribed
    rig.msg(0, 2, (2, rig.sub()), (2, rig.on(3, 1, Kind.RETAINED)))
    rig.take()
    rig.reattach(at=10, last_number=1)
    rig.msg(10, 11, (11, rig.sub()), (11, rig.on(3, 1, Kind.RETAINED)))
    assert shape(rig.take_all()) == [(Kind.RETAINED, (3, 1), True)]


@without_token
def test_a_retained_message_that_follows_in_the_stream_this_time_holds_nothing_up(subscribed, shape):
    """At the former station it preceded the subscription; here it follows, and is delivered once."""
    rig = subscribed
    rig.msg(0, 2, (2, rig.sub()), (2, rig.on(3, 1, Kind.RETAINED)))
    delivered = rig.take_all()
    rig.reattach(at=10, last_number=1)
    rig.msg(10, 12, (11, rig.sub()), (12, rig.on(3, 1, Kind.RETAINED)))
    (news,) = rig.take_all()
    assert shape([news]) == [(Kind.RETAINED, (3, 1), False)]
    rig.ack(delivered[0])
    assert rig.disk.cursor == 11
    rig.ack(news)
    assert rig.disk.cursor == 12


def test_the_position_delivered_counts_a_subscription_before_its_retained_message(subscribed):
    rig = subscribed
    rig.msg(0, 9, (2, rig.sub()), (2, rig.on(3, 1, Kind.RETAINED)), (5, rig.on(2, 2, Kind.TOPIC)))
    places = []
    for _ in range(4):
        rig.submit_on(Kind.TOPIC)
        places.append(rig.sent(TopicData)[-1].cursor)
        rig.take()
    assert places == [1, 2, 4, 9]


@without_token
def test_late_acknowledgement_of_a_subscription_is_durable_and_its_retained_message_comes_again(subscribed, shape):
    rig = subscribed
    rig.msg(0, 2, (2, rig.sub()), (2, rig.on(3, 1, Kind.RETAINED)))
    value = rig.take_all()[-1]
    rig.tick(lambda core: core.link_lost("cut"), after=10 * SECOND)
    rig.ack(value)
    assert rig.saved(LateAck) == [LateAck(1, 5)]
    rig.crash()
    rig.attach(at=50, last_number=1)
    rig.msg(50, 51, (51, rig.sub()), (51, rig.on(3, 1, Kind.RETAINED)))
    (again,) = rig.take_all()
    assert shape([again]) == [(Kind.RETAINED, (3, 1), True)]
    assert (rig.disk.cursor, rig.disk.late) == (50, {(1, 5): None})
    rig.ack(again)
    assert (rig.disk.cursor, rig.disk.late) == (51, {})


@without_token
def test_late_acknowledgements_of_both_hold_in_this_process(subscribed):
    rig = subscribed
    rig.msg(0, 2, (2, rig.sub()), (2, rig.on(3, 1, Kind.RETAINED)))
    value = rig.take_all()[-1]
    rig.reattach(at=50, last_number=1)
    rig.ack(value)
    rig.msg(50, 51, (51, rig.sub()), (51, rig.on(3, 1, Kind.RETAINED)))
    assert rig.take() is None
    rig.tick(after=SECOND)
    assert (rig.disk.cursor, rig.disk.late) == (51, {})


def test_crash_between_the_acknowledgements_gives_the_value_again_and_not_the_change(subscribed, shape):
    rig = subscribed
    rig.msg(0, 2, (2, rig.sub()), (2, rig.on(3, 1, Kind.RETAINED)))
    rig.ack(rig.take_all()[0])
    rig.crash()
    assert rig.hello.cursor == 1
    rig.attach(at=5, last_number=1)
    rig.msg(5, 6, (6, rig.sub()), (6, rig.on(3, 1, Kind.RETAINED)))
    assert shape(rig.take_all()) == [(Kind.RETAINED, (3, 1), True)]


def test_own_retained_message_trims_nothing(subscribed):
    rig = subscribed
    rig.submit(b"2")
    rig.msg(0, 2, (2, rig.sub()), (2, rig.on(1, 3, Kind.RETAINED, "me", 99)))
    assert rig.take_all()[-1].own
    assert rig.core.status()["outbox"] == 1


# ---- invalid frames ----


@pytest.mark.parametrize(
    "second",
    [
        (Kind.TOPIC, "t"),
        (Kind.CLEAR, "t"),
        (Kind.BROADCAST, "t"),
        (Kind.SUB, "t"),
        (Kind.NOSUB, "t"),
        (Kind.RETAINED, "u"),
        (Kind.ONLINE, "$presence/bob"),
    ],
)
def test_only_its_retained_message_may_share_a_subscriptions_position(subscribed, second):
    rig = subscribed
    kind, topic = second
    rig.msg(0, 2, (2, rig.sub()), (2, rig.on(3, 1, kind, topic=topic)))
    assert rig.connects == [1]


@pytest.mark.parametrize("first", [Kind.TOPIC, Kind.UNSUB, Kind.NOSUB, Kind.RETAINED, Kind.ONLINE])
def test_a_retained_message_without_a_subscription_ends_the_session(subscribed, first):
    rig = subscribed
    rig.msg(0, 2, (2, rig.sub(kind=first)), (2, rig.on(3, 1, Kind.RETAINED)))
    assert rig.connects == [1]
    assert rig.take() is None


def test_a_second_value_ends_the_session(subscribed):
    rig = subscribed
    rig.msg(0, 2, (2, rig.sub()), (2, rig.on(3, 1, Kind.RETAINED)), (2, rig.on(3, 2, Kind.RETAINED)))
    assert rig.connects == [1]


def test_a_frame_that_begins_with_a_retained_message_ends_the_session(subscribed):
    rig = subscribed
    rig.msg(0, 2, (2, rig.sub()))
    rig.msg(2, 3, (2, rig.on(3, 1, Kind.RETAINED)))
    assert rig.connects == [1]


@pytest.mark.parametrize("kind", [Kind.NOSUB, Kind.SUB, Kind.UNSUB, Kind.TOPIC, Kind.REFUSED, Kind.BROADCAST])
def test_an_unassigned_own_number_ends_the_session_and_trims_nothing(subscribed, kind):
    rig = subscribed
    rig.msg(0, 1, (1, rig.sub(number=2, kind=kind)))
    assert rig.connects == [1]
    assert rig.receipts == []
    assert (rig.core.status()["outbox"], list(rig.disk.outbox)) == (1, [1])
