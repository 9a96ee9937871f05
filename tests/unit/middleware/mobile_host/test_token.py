"""The resume token and the agent's timestamps. Vectors have the slots 0 to 2."""

from dataclasses import replace

import pytest

from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.effects import Save, SubscriptionEnded
from roamcast.middleware.mobile_host.state import AgentImage, Stamped, Token, from_plain, to_plain
from roamcast.middleware.model.host_frames import (
    Ack,
    Grant,
    LiveMsg,
    Msg,
    Ping,
    Pong,
    Reset,
    ResumeToken,
    TopicData,
    Uack,
    Unsubscribed,
)
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import SECOND
from tests.unit.middleware.mobile_host.rig import without_token

START = (0, 4, 0)
NOON = 1_800_000_000 * SECOND


def grant(rig, base=START, past=None, at=-1, clock=0, **more):
    rig.attach(at=at, grant=Grant(base, past or base, clock), **more)


def cut(rig):
    """End the session, and return the token of the next HELLO."""
    rig.tick(lambda core: core.link_lost("cut"), after=rig.settings.settled)
    return rig.hello.token


def is_valid(rig):
    return rig.core.session.inbox.resume.is_valid


def compacted(image):
    copy = AgentImage()
    for fact in image.snapshot():
        copy.apply(from_plain(to_plain(fact)))
    return copy


# ---- validity ----


@without_token
def test_a_session_without_a_grant_leaves_no_token(rig, make_item):
    rig.attach()
    rig.msg(0, 1, (1, make_item(1, 5)))
    rig.ack(rig.take())
    assert cut(rig) is None
    assert not any(isinstance(fact, Token | Stamped) for fact in rig.disk.snapshot())


def test_a_grant_without_a_replay_is_saved_before_it_is_reported(rig):
    grant(rig, past=(0, 6, 1))
    assert isinstance(rig.effects[0], Save) and rig.saved(Token) == [Token(START, (0, 6, 1))]
    assert rig.sent(Ack) == [Ack(1, -1, START)]


@pytest.mark.parametrize("acknowledged", [1, 2])
def test_the_token_is_valid_once_the_spool_is_acknowledged(rig, make_item, acknowledged):
    grant(rig, at=-3)
    rig.msg(-3, -1, (-2, make_item(1, 3)), (-1, make_item(1, 4)))
    rig.ack(rig.take_all()[acknowledged - 1])
    assert cut(rig) == (ResumeToken(START, START, START) if acknowledged == 2 else None)


@without_token
def test_a_delivery_from_before_the_grant_delays_the_token_until_it_is_acknowledged(rig, make_item):
    rig.attach()
    rig.msg(0, 1, (1, make_item(1, 5)))
    held = rig.take()
    cut(rig)
    grant(rig, past=(0, 5, 0))
    rig.msg(-1, 0, (0, make_item(1, 5)))
    assert rig.take() is None and not is_valid(rig)
    rig.ack(held)
    assert rig.disk.token == Token((0, 5, 0), (0, 5, 0))


@pytest.mark.parametrize("restart", [False, True])
@without_token
def test_a_late_acknowledgement_delays_the_token_until_its_replay(rig, make_item, restart):
    rig.attach()
    rig.msg(0, 1, (1, make_item(1, 5)))
    held = rig.take()
    cut(rig)
    rig.ack(held)
    if restart:
        rig.crash()
    grant(rig, past=(0, 5, 0))
    assert not is_valid(rig) and list(rig.disk.late) == [(1, 5)]
    rig.msg(-1, 0, (0, make_item(1, 5)))
    assert rig.take() is None
    assert rig.disk.token.acked == (0, 5, 0)
    rig.tick(after=rig.settings.ack_delay)
    assert rig.sent(Ack)[0].acked == (0, 5, 0) and not rig.disk.late


def test_a_late_acknowledgement_that_the_base_covers_is_forgotten(rig, make_item):
    rig.attach()
    rig.msg(0, 1, (1, make_item(1, 3)))
    held = rig.take()
    cut(rig)
    rig.ack(held)
    grant(rig, gap=True)
    assert rig.disk.token.acked == START and not rig.disk.late


def test_a_new_incarnation_has_no_token(rig):
    grant(rig)
    cut(rig)
    rig.receive(Reset(rig.epoch))
    assert rig.hello.token is None and rig.disk.token == Token((), ())


# ---- the three vectors ----


@pytest.fixture
def reading(rig, make_item):
    """Receive three messages, take two and acknowledge one. Return the second."""
    grant(rig)
    entries = ((0, make_item(1, 5)), (2, make_item(1, 6)), (3, make_item(2, 2)))
    rig.receive(Msg(-1, 4, entries, skipped=((1, 2, 1), (4, 1, 7))))
    first, second = rig.take(), rig.take()
    rig.ack(first)
    return second


def test_hello_reports_what_was_acknowledged_delivered_and_received(rig, reading):
    assert cut(rig) == ResumeToken(acked=(0, 5, 0), given=(0, 6, 1), past=(0, 7, 2))


def test_a_new_process_continues_after_the_last_acknowledgement(rig, reading):
    rig.disk = compacted(rig.disk)
    rig.crash()
    assert rig.hello.token == ResumeToken(acked=(0, 5, 0), given=(0, 5, 0), past=(0, 7, 2))


@pytest.mark.parametrize("attached", [False, True])
def test_a_delivery_is_acknowledged_after_its_session_without_a_replay(rig, reading, attached):
    cut(rig)
    if attached:
        grant(rig, base=(0, 6, 1), past=(0, 7, 2))
        assert rig.sent(Ack)[0].acked == (0, 5, 0)
    rig.ack(reading)
    assert rig.disk.token == Token((0, 6, 1), (0, 7, 2)) and not rig.disk.late
    if attached:
        rig.tick(after=rig.settings.ack_delay)
        assert rig.sent(Ack)[0].acked == (0, 6, 1)


def test_given_and_past_survive_a_session_at_a_station_that_sends_nothing(rig, reading):
    token = cut(rig)
    grant(rig, base=token.given)
    assert cut(rig) == token


def test_skipped_entries_are_acknowledged_with_the_message_before_them(rig, make_item):
    grant(rig)
    rig.msg(-1, 0, (0, make_item(1, 5)))
    held = rig.take()
    rig.receive(Msg(0, 3, (), skipped=((3, 2, 3),)))
    assert rig.disk.token == Token(START, (0, 5, 3))
    rig.ack(held)
    rig.tick(AgentCore.probe)
    assert rig.sent(Ping)[0].acked == (0, 5, 3)


def test_a_message_from_a_new_station_widens_the_vectors(rig, make_item):
    grant(rig)
    rig.msg(-1, 0, (0, make_item(4, 1)))
    rig.ack(rig.take())
    assert rig.disk.token == Token((0, 4, 0, 0, 1), (0, 4, 0, 0, 1))


def test_a_live_message_raises_only_past(rig):
    grant(rig)
    live = LiveMsg(-1, (5, 2), "bob", 7, Kind.BROADCAST, "", SECOND, 1, b"now", past=(0, 9, 1))
    rig.receive(live)
    assert rig.disk.token == Token(START, (0, 9, 1))
    assert rig.take().body == b"now"
    assert cut(rig) == ResumeToken(START, START, (0, 9, 1))


def test_a_notice_waits_until_its_past_is_saved(rig):
    grant(rig)
    rig.receive(Unsubscribed(1, ((1, 2, "t"),), past=(0, 9, 1)))
    assert rig.disk.token.past == (0, 9, 1)
    rig.core.unsaved = True
    assert rig.take() is None
    rig.core.unsaved = False
    assert isinstance(rig.take(), SubscriptionEnded)


# ---- a subscription and its retained message ----


@pytest.fixture
def sub_frame(rig):
    """Subscribe, and receive the SUB with a retained message. Return that frame."""
    grant(rig)
    rig.submit_on(Kind.SUB)
    frame = Msg(-1, 0, ((0, rig.sub(1, 5)), (0, rig.on(1, 2, Kind.RETAINED))))
    rig.receive(frame)
    return frame


def test_a_retained_message_outlives_the_session_of_its_delivered_sub(rig, sub_frame, shape):
    rig.ack(rig.take())
    assert cut(rig) == ResumeToken(START, (0, 5, 0), (0, 5, 0))
    grant(rig, base=(0, 5, 0), last_number=1)
    delivered = rig.take_all()
    assert shape(delivered) == [(Kind.RETAINED, (1, 2), True)] and rig.disk.token.acked == START
    rig.ack(delivered[0])
    assert rig.disk.token.acked == (0, 5, 0)


def test_an_undelivered_sub_is_replayed_with_its_retained_message(rig, sub_frame, shape):
    assert cut(rig).given == START and rig.take() is None
    grant(rig, past=(0, 5, 0), last_number=1)
    rig.receive(sub_frame)
    assert shape(rig.take_all()) == [(Kind.SUB, (1, 5), False), (Kind.RETAINED, (1, 2), True)]


def test_a_restart_repeats_the_retained_message_but_not_its_acknowledged_sub(rig, sub_frame, shape):
    rig.ack(rig.take())
    rig.disk = compacted(rig.disk)
    rig.crash()
    grant(rig, past=(0, 5, 1), last_number=1)
    copy = replace(rig.sub(), slot=2, n=1)  # another station has delivered a resent copy first
    rig.receive(replace(sub_frame, entries=((0, copy), sub_frame.entries[1])))
    assert shape(rig.take_all()) == [(Kind.RETAINED, (1, 2), True)]


# ---- timestamps ----


def publish(rig):
    rig.submit_on(Kind.RETAINED, body=b"value")
    return rig.sent(TopicData)[0].timestamp


@without_token
def test_the_station_sets_the_timestamps_without_a_grant(rig):
    rig.attach(reading=NOON)
    assert publish(rig) == 0 and not rig.saved(Stamped)


def test_a_timestamp_is_saved_before_it_is_sent_and_is_repeated_after_a_restart(rig):
    grant(rig, reading=NOON)
    timestamp = publish(rig)
    assert isinstance(rig.effects[0], Save) and rig.saved(Stamped) == [Stamped(((1, timestamp),))]
    rig.disk = compacted(rig.disk)
    rig.crash()
    grant(rig, reading=NOON + 60 * SECOND)
    assert rig.sent(TopicData)[0].timestamp == timestamp
    rig.receive(Uack(rig.epoch, 1, 1, 5))
    cut(rig)
    assert not rig.disk.timestamps


def test_messages_queued_without_a_session_are_stamped_in_order_above_earlier_ones(rig):
    grant(rig, reading=NOON)
    first = publish(rig)
    cut(rig)
    for kind in (Kind.TOPIC, Kind.SUB, Kind.RETAINED):
        rig.submit_on(kind)
    rig.crash()
    grant(rig, reading=NOON - 60 * SECOND)
    resent, second, sub, third = (frame.timestamp for frame in rig.sent(TopicData))
    assert first == resent < second < third and sub == 0
    assert rig.disk.timestamps == {1: first, 2: second, 4: third}


def test_timestamps_follow_the_stations_wall_clock_but_never_go_back(rig):
    grant(rig, reading=NOON)
    rig.tick(after=SECOND)
    assert publish(rig) == NOON + SECOND
    rig.receive(Pong(-1, reading=NOON + 9 * SECOND))
    assert publish(rig) == NOON + 9 * SECOND
    rig.receive(Pong(-1, reading=NOON))
    assert publish(rig) == NOON + 9 * SECOND + 1


@pytest.mark.parametrize("source", ["grant", "message", "live"])
def test_a_timestamp_exceeds_every_station_clock_received(rig, source):
    ahead = NOON + 5 * SECOND
    grant(rig, reading=NOON, clock=ahead if source == "grant" else 0)
    if source == "message":
        rig.receive(Msg(-1, 0, (), clock=ahead))
    elif source == "live":
        rig.receive(LiveMsg(-1, (5, 2), "bob", 7, Kind.BROADCAST, "", SECOND, NOON, b"", clock=ahead))
    assert publish(rig) > ahead
