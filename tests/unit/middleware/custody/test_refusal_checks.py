"""A station that may lag refuses a message only after a check that began after the message arrived."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.catch_up import CatchUpState
from roamcast.middleware.model.effects import Notice
from roamcast.middleware.model.host_frames import Leave, Left, Wait
from roamcast.middleware.model.settings import MS
from roamcast.middleware.station.core import StationCore
from tests.unit.middleware.conftest import record_ticks

IN_STEP = CatchUpState(has_peers=True, may_lag=True)


@pytest.fixture
def hosts(net, pair):
    net.tick(1, lambda core: core.set_catch_up(IN_STEP))
    return pair


def end_check(net):
    net.tick(1, StationCore.end_refusal_check, StationCore.expire, StationCore.begin_refusal_check)
    net.run(MS)


def check(net):
    net.tick(1, StationCore.begin_refusal_check)
    end_check(net)


def test_a_permitted_message_needs_no_check(net, hosts):
    a, b = hosts
    a.write(b"hello", to="b")
    assert b.got == [b"hello"]
    assert not net.cores[1].begin_refusal_check()


@pytest.mark.rules("refuses_unchecked")
def test_a_recipient_that_arrives_with_the_check_gets_the_message_and_nothing_overtakes_it(net, hosts):
    a, b = hosts
    a.send(b"first", "late")
    a.send(b"second", "b")
    a.transmit(Leave(a.last_epoch))
    late = net.enrol("late", 2)
    assert b.got == []
    assert not a.frames(Left)
    check(net)
    late.attach(2)
    assert (late.got, b.got) == ([b"first"], [b"second"])
    assert a.frames(Left)
    assert not a.frames(Wait)


def test_one_check_covers_all_earlier_messages_and_no_later_one(net, hosts):
    a, _ = hosts
    for _ in range(20):
        a.send(b"x", "nobody")
    net.tick(1, StationCore.begin_refusal_check)
    a.send(b"x", "nobody")
    end_check(net)
    assert a.got == [b"refused"] * 20
    end_check(net)
    assert a.got == [b"refused"] * 21
    assert net.cores[1].uplink.slowed.size == 0


@pytest.mark.rules(sender_backlog_max=100)
def test_a_refusal_by_a_quota_waits_too_and_is_reported_once(net, hosts):
    a, _ = hosts
    ticks = record_ticks(net)
    assert a.send(b"x" * 200, "b") == []
    check(net)
    assert a.got == [b"refused"]
    assert [each.event for effects in ticks for each in effects if isinstance(each, Notice)] == ["sender-refused"]


def test_a_station_that_is_behind_one_peer_takes_the_recipient_from_another(net, hosts):
    a, _ = hosts
    net.tick(1, lambda core: core.set_catch_up(CatchUpState(has_peers=True, is_behind=True, may_lag=True)))
    a.send(b"first", "late")
    a.send(b"second", "nobody")
    late = net.enrol("late", 2)
    check(net)
    late.attach(2)
    assert (late.got, a.got) == ([b"first"], [])
    assert a.frames(Wait)
