"""The incoming stream: delivery, acknowledgement and replay across lost sessions, crashes and gaps."""

from __future__ import annotations

import pytest

from roamcast.middleware.errors import LocalProtocolError
from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.mobile_host.effects import Delivered, Discontinuity, Save, SendUp
from roamcast.middleware.mobile_host.session import ACK_WITH_DATA_INTERVAL
from roamcast.middleware.mobile_host.state import Acked, LateAck
from roamcast.middleware.model.host_frames import Ack, Data, Msg, Pong
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import SECOND
from tests.unit.middleware.mobile_host.rig import without_token


def test_messages_are_delivered_in_order_with_their_fields(rig, make_item):
    rig.attach()
    rig.msg(0, 5, (2, make_item(2, 1)), (5, make_item(3, 9, "bob", 8, 4, Kind.MAIL)))
    first, second = rig.take_all()
    assert (first.id, first.body, first.own) == ((2, 1), b"2.1", False)
    assert second == Delivered(second.token, (3, 9), "bob", 8, 4, Kind.MAIL, False, b"3.9", place=(1, 5))


def test_a_frame_that_does_not_follow_means_a_loss(rig, make_item):
    rig.attach(at=3)
    rig.msg(4, 6, (5, make_item(2, 1)))
    assert rig.take() is None
    assert rig.connects == [1]


def test_an_overlapping_frame_means_a_loss_too(rig, make_item):
    rig.attach(at=3)
    rig.msg(3, 6)
    rig.msg(5, 8, (7, make_item(2, 1)))
    assert rig.connects == [1]


@pytest.mark.parametrize("positions", [(3,), (9,), (5, 5), (6, 5)])
def test_positions_outside_the_frame_end_the_session(rig, make_item, positions):
    rig.attach(at=3)
    rig.msg(3, 8, *[(position, make_item(2, n)) for n, position in enumerate(positions, 1)])
    assert rig.connects == [1]


def test_a_frame_that_goes_backwards_ends_the_session(rig):
    rig.attach(at=3)
    rig.msg(3, 2)
    assert rig.connects == [1]


def test_a_bad_frame_stays_the_problem_until_a_valid_one_and_is_reported_once(rig, make_item):
    for again in range(3):
        rig.attach(at=-1)
        rig.receive(Msg(-1, 0, ((1, make_item(2, 1)),)), after=rig.settings.settled)
        assert ("bad-frame" in rig.reports) == (again == 0)
        assert rig.core.status()["problem"] == "bad frame"
    rig.attach(at=-1)
    assert (rig.core.status()["state"], rig.core.status()["problem"]) == ("open", "bad frame")
    rig.msg(-1, 1, (1, make_item(2, 1)))
    assert rig.core.status()["problem"] is None
    rig.tick(lambda core: core.link_lost("bad frame: text is not UTF-8"))
    assert "bad-frame" in rig.reports


def test_an_attempts_failure_takes_precedence_over_a_bad_frame(rig):
    rig.attach()
    rig.tick(lambda core: core.link_lost("bad frame: too long"))
    rig.tick(lambda core: core.link_lost("unreachable"))
    assert rig.core.status()["problem"] == "unreachable"
    rig.attach(at=-1)
    assert rig.core.status()["problem"] == "bad frame: too long"
    rig.receive(Pong(-1))
    assert rig.core.status()["problem"] is None


def test_another_end_of_a_session_is_no_problem(rig):
    rig.attach()
    rig.tick(lambda core: core.link_lost("cut"))
    assert rig.core.status()["problem"] is None
    assert "bad-frame" not in rig.reports


def test_pong_shows_a_lost_frame_at_the_end(rig):
    rig.attach(at=3)
    assert rig.receive(Pong(3)) == []
    rig.receive(Pong(4))
    assert rig.connects == [1]


def test_cursor_is_the_position_before_the_first_unacknowledged(rig, make_item):
    rig.attach()
    rig.msg(0, 9, (2, make_item(2, 1)), (5, make_item(2, 2)))
    first, second = rig.take_all()
    rig.ack(first)
    assert rig.disk.cursor == 4
    rig.ack(second)
    assert rig.disk.cursor == 9


def test_acknowledgement_is_cumulative_and_durable_with_the_flush(rig, make_item):
    rig.attach(passed=((2, 0),))
    rig.msg(0, 2, (1, make_item(2, 1)), (2, make_item(2, 2)))
    rig.ack(rig.take_all()[1])
    assert [type(effect) for effect in rig.effects] == [Save]
    assert (rig.saved(Acked), rig.disk.token.acked) == ([Acked(1, 2, (), ((2, 2),))], (0, 0, 2))


def test_acknowledging_an_undelivered_token_raises(rig):
    with pytest.raises(LocalProtocolError):
        rig.core.ack(1)


def test_ack_after_a_second(rig, make_item):
    rig.attach()
    rig.msg(0, 1, (1, make_item(2, 1)))
    rig.ack(rig.take())
    assert rig.sent() == []
    assert rig.core.next_deadline() == rig.now + SECOND
    rig.tick(after=SECOND)
    assert rig.sent() == [Ack(1, 1, (0, 0, 1))]


def test_ack_after_a_quarter_of_the_window(rig, make_item):
    rig.attach(window=16)
    rig.msg(0, 4, *[(n, make_item(2, n)) for n in range(1, 5)])
    delivered = rig.take_all()
    rig.ack(delivered[2])
    assert rig.sent() == []
    rig.ack(delivered[3])
    assert rig.sent() == [Ack(1, 4, (0, 0, 4))]


def test_ack_after_many_bytes(make_rig, make_item):
    rig = make_rig(ack_bytes=6)
    rig.attach()
    rig.msg(0, 2, (1, make_item(2, 1)), (2, make_item(2, 2)))
    first, second = rig.take_all()
    rig.ack(first)
    assert rig.sent() == []
    rig.ack(second)
    assert rig.sent() == [Ack(1, 2, (0, 0, 2))]


def test_ack_goes_with_own_data(rig, make_item):
    rig.attach()
    rig.msg(0, 1, (1, make_item(2, 1)))
    rig.ack(rig.take())
    rig.submit()
    assert rig.sent() == [Data(1, 1, 1, None, b"x"), Ack(1, 1, (0, 0, 1))]


def test_a_rapid_exchange_does_not_acknowledge_with_every_message(rig, make_item):
    rig.attach()
    acks = []
    for position, pause in enumerate((0, ACK_WITH_DATA_INTERVAL - 1, 1), 1):
        rig.now += pause
        rig.msg(position - 1, position, (position, make_item(2, position)))
        rig.ack(rig.take())
        rig.submit()
        acks += rig.sent(Ack)
    assert acks == [Ack(1, 1, (0, 0, 1)), Ack(1, 3, (0, 0, 3))]


def test_cursor_is_saved_before_every_frame_that_reports_it(rig, make_item):
    rig.attach(window=4, passed=((2, 0),))
    rig.msg(0, 1, (1, make_item(2, 1)))
    rig.ack(rig.take())
    assert isinstance(rig.effects[0], Save) and rig.effects[1:] == [SendUp(Ack(1, 1, (0, 0, 1)))]
    assert (rig.saved(Acked), rig.disk.token.acked) == ([Acked(1, 1, (), ((2, 1),))], (0, 0, 1))


def test_a_station_far_beyond_its_window_is_hung_up(make_rig, make_item):
    rig = make_rig(window_excess=2)
    rig.attach(window=4)
    rig.msg(0, 8, *[(n, make_item(2, n)) for n in range(1, 9)])
    assert rig.connects == []
    rig.msg(8, 9, (9, make_item(2, 9)))
    assert rig.connects == [1]


# ---- over a new session ----


def test_buffered_messages_are_dropped_and_replayed(rig, make_item):
    rig.attach()
    rig.msg(0, 2, (1, make_item(2, 1)), (2, make_item(2, 2)))
    rig.ack(rig.take())
    rig.reattach(at=-1)
    assert rig.take() is None
    rig.msg(-1, 7, (7, make_item(2, 2)))
    assert rig.bodies() == [b"2.2"]


@without_token
def test_delivered_but_not_acknowledged_is_not_delivered_again(rig, make_item):
    rig.attach()
    rig.msg(0, 2, (1, make_item(2, 1)), (2, make_item(3, 1)))
    first, second = rig.take_all()
    rig.reattach(at=100)
    rig.msg(100, 105, (102, make_item(3, 1)), (104, make_item(2, 1)), (105, make_item(3, 2)))
    assert rig.bodies() == [b"3.2"]
    rig.ack(first)
    assert rig.disk.cursor == 101
    rig.ack(second)
    assert rig.disk.cursor == 104


@without_token
def test_acknowledgement_before_the_hello_moves_c(rig, make_item):
    rig.attach()
    rig.msg(0, 1, (1, make_item(2, 1)))
    delivered = rig.take()
    rig.tick(AgentCore.suspend)
    rig.ack(delivered)
    assert rig.disk.cursor == 1
    rig.tick(AgentCore.resume)
    assert rig.hello.cursor == 1


@without_token
def test_acknowledgement_after_the_hello_is_late_and_leaves_cursor_alone(rig, make_item):
    rig.attach()
    rig.msg(0, 1, (1, make_item(2, 1)))
    delivered = rig.take()
    rig.tick(lambda core: core.link_lost("cut"), after=10 * SECOND)
    assert rig.hello.cursor == 0
    rig.ack(delivered)
    assert rig.saved(LateAck) == [LateAck(2, 1)]
    rig.tick(after=2 * SECOND)
    assert (rig.hello.last_epoch, rig.hello.cursor, rig.disk.cursor) == (1, 0, 0)


@without_token
def test_late_acknowledgement_survives_a_crash_and_counts_when_the_message_comes_back(rig, make_item):
    rig.attach()
    rig.msg(0, 1, (1, make_item(2, 1)))
    delivered = rig.take()
    rig.tick(lambda core: core.link_lost("cut"), after=10 * SECOND)
    rig.ack(delivered)
    rig.crash()
    rig.attach(at=50)
    rig.msg(50, 53, (51, make_item(2, 1)), (53, make_item(2, 2)))
    assert rig.bodies() == [b"2.2"]
    rig.tick(after=SECOND)
    assert rig.sent(Ack) == [Ack(rig.epoch, 52)]
    assert rig.disk.cursor == 52
    assert rig.disk.late == {}


@without_token
def test_acknowledgement_between_welcome_and_replay_is_late_too(rig, make_item):
    rig.attach()
    rig.msg(0, 1, (1, make_item(2, 1)))
    delivered = rig.take()
    rig.reattach(at=50)
    rig.ack(delivered)
    assert rig.disk.late == {(2, 1): None}
    assert rig.disk.cursor == 50
    rig.msg(50, 51, (51, make_item(2, 1)))
    rig.tick(after=SECOND)
    assert (rig.disk.cursor, rig.disk.late) == (51, {})


@without_token
def test_late_acknowledgement_stays_until_the_new_cursor_is_durable(rig, make_item):
    rig.attach()
    rig.msg(0, 1, (1, make_item(2, 1)))
    delivered = rig.take()
    rig.reattach(at=50)
    rig.ack(delivered)
    rig.msg(50, 51, (51, make_item(2, 1)))
    rig.crash()
    rig.attach(at=60)
    rig.msg(60, 61, (61, make_item(2, 1)))
    assert rig.bodies() == []


@without_token
def test_ids_lost_in_a_gap_are_forgotten_when_their_origin_continues(rig, make_item):
    rig.attach()
    rig.msg(0, 3, *[(n, make_item(2, n)) for n in (1, 2, 3)])
    first, _, third = rig.take_all()
    rig.tick(lambda core: core.link_lost("cut"), after=10 * SECOND)
    rig.ack(first)
    rig.attach(at=9, gap=True)
    rig.msg(9, 10, (10, make_item(2, 8)))
    _, message = rig.take_all()
    rig.ack(third)
    assert rig.saved(LateAck) == []
    rig.ack(message)
    assert (rig.disk.late, rig.disk.cursor) == ({}, 10)


def test_late_acknowledgements_are_bounded(make_rig, make_item):
    rig = make_rig(late_max=3, grants=False)
    rig.attach()
    rig.msg(0, 5, *[(n, make_item(2, n)) for n in range(1, 6)])
    delivered = rig.take_all()
    rig.tick(lambda core: core.link_lost("cut"), after=10 * SECOND)
    rig.ack(delivered[-1])
    rig.attach(at=9, gap=True)
    rig.msg(9, 10, (10, make_item(3, 1)))
    rig.ack(rig.take_all()[-1])
    assert list(rig.disk.late) == [(2, 3), (2, 4), (2, 5)]


def test_gap_is_reported_in_its_place(rig, make_item):
    rig.attach(gap=True)
    rig.msg(0, 1, (1, make_item(2, 1)))
    gap, message = rig.take_all()
    assert isinstance(gap, Discontinuity)
    assert isinstance(message, Delivered)


def test_gap_is_reported_again_after_a_crash_until_it_is_acknowledged(rig):
    rig.attach(gap=True)
    assert isinstance(rig.take(), Discontinuity)
    rig.crash()
    gap = rig.take()
    assert isinstance(gap, Discontinuity)
    rig.ack(gap)
    rig.crash()
    assert rig.take() is None


def test_a_gap_after_one_that_was_delivered_is_not_lost(rig):
    rig.attach(gap=True)
    first = rig.take()
    rig.reattach(gap=True)
    rig.ack(first)
    rig.crash()
    assert isinstance(rig.take(), Discontinuity)


def test_two_gaps_not_delivered_yet_are_reported_as_one(rig):
    rig.attach(gap=True)
    rig.reattach(gap=True)
    assert [type(delivered) for delivered in rig.take_all()] == [Discontinuity]
