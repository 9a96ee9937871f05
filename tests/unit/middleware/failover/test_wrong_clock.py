"""The reactions of a station's core to the verdict on its clock."""

from __future__ import annotations

from functools import partial

import pytest

from roamcast.middleware.mobile_host.lifetimes import Instant, Lifetime
from roamcast.middleware.model.clock_state import TRUSTED, ClockState
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.station.core import StationCore
from tests.unit.middleware.failover.group import Group

HOUR = 3_600 * SECOND
WRONG = ClockState(is_wrong=True, lead=HOUR)
IN_DOUBT = ClockState(is_in_doubt=True)


def judge(net: Group, state: ClockState) -> None:
    """Begin every further tick of station 1 with this verdict."""
    net.cores[1].begin = partial(StationCore.begin, net.cores[1], clock=state)
    net.tick(1)
    net.run(SECOND)


def test_hosts_that_can_fail_over_are_kept_away_and_the_others_are_served():
    net = Group(1, 2, 3)
    a, tokenless = net.attach("b", a=1, b=1)
    judge(net, WRONG)
    assert a.station in (2, 3)
    tokenless.send("served", to="a")
    net.wait_for(lambda: a.got == ["served"])
    assert tokenless.station == 1
    a.move(1)
    net.run(3 * SECOND)
    assert a.station != 1
    judge(net, TRUSTED)
    a.move(1)
    net.wait_for(lambda: a.station == 1)


def test_doubt_delays_only_new_sessions_and_messages_with_a_lifetime():
    net = Group(1, 2, 3)
    a, late, w = net.attach(a=1, late=1, w=2)
    late.suspend()
    judge(net, IN_DOUBT)
    late.move(1)
    a.send("lasting", to="w")
    a.do(lambda core: core.submit(b"brief", "w", Kind.MAIL, lifetime=Lifetime(HOUR, Instant(now=net.now))))
    net.run(SECOND // 2)
    assert w.got == ["lasting"]
    assert late.station is None
    judge(net, TRUSTED)
    assert w.got == ["lasting", "brief"]
    assert late.station == 1


@pytest.mark.parametrize("state", [WRONG, IN_DOUBT])
def test_no_host_expires_until_the_clock_is_trusted(state):
    net = Group(1, 2, 3, clock_settle=0, away_max=15 * SECOND)
    a, w = net.attach(a=1, w=3)
    a.suspend()
    judge(net, state)
    w.send("waits", to="a")
    net.run(90 * SECOND)
    assert "backlog-discarded" not in net.rejected()
    judge(net, TRUSTED)
    net.wait_for(lambda: "backlog-discarded" in net.rejected(), within=90 * SECOND)


def test_a_wrong_time_that_was_in_use_is_replaced_in_sessions_and_absences():
    net = Group(1, 2, 3, tokenless="present")
    present, absent = net.attach(present=1, absent=1)
    net.skews[1] = -HOUR
    absent.suspend()
    net.skews[1] = 0
    hellos = len(present.hellos)
    judge(net, ClockState(is_wrong=True, lead=-HOUR))
    assert len(present.hellos) == hellos + 1
    station = net.cores[1].station
    [record] = station.records_of(absent.number)
    assert 0 <= station.wall - record.away_since < 2 * SECOND
