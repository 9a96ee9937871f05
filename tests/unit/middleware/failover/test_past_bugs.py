"""Interleavings of agent and station that once failed in the simulator."""

from __future__ import annotations

import pytest

from roamcast.middleware.errors import InvariantError
from roamcast.middleware.mobile_host.state import AgentImage
from roamcast.middleware.model.host_frames import Msg, Unsubscribed, Welcome
from roamcast.middleware.model.rows import Item, Kind
from roamcast.middleware.model.topics import PRESENCE_PREFIX
from roamcast.middleware.simulator.checkers.topic_revocation import check_permissions
from tests.unit.middleware.custody.on_topics import configure


@pytest.mark.rules("former_end_reported")
def test_the_end_of_a_former_subscription_is_not_reported_after_the_next_has_begun(net):
    a, w = net.attach(a=1, w=2, tokenless="a")
    a.subscribe()
    a.misses = (Unsubscribed,)
    configure(net, deny=[a])
    configure(net)
    a.misses = ()
    a.subscribe()
    a.do(lambda core: core.probe())  # a station repeats unconfirmed ends after each PING
    w.publish("m")
    net.drain()
    assert a.got == ["+t", "+t", "m"]


@pytest.mark.rules("current_end_ignored")
def test_the_end_of_a_subscription_is_reported_although_only_a_former_one_was_delivered(net):
    (a,) = net.attach(a=1, tokenless="a")
    a.subscribe()
    a.misses = (Msg,)
    a.subscribe()
    configure(net, deny=[a])
    net.drain()
    assert a.got == ["+t", "SubscriptionEnded"]


@pytest.mark.rules("abandoned_join_kept")
def test_a_join_whose_welcome_was_lost_is_deleted_when_the_host_joins_elsewhere(net):
    (a,) = net.attach(a=1)
    a.disk = AgentImage()
    a.misses = (Welcome,)
    a.boot(2)
    assert len(net.records(2, a)) == 1
    a.misses = ()
    a.move(3)
    assert (a.station, net.records(2, a)) == (3, [])
    net.drain()


@pytest.mark.rules("unknown_presence_denied")
def test_the_permission_checker_allows_the_presence_of_a_host_that_the_station_does_not_know_yet(net):
    (a,) = net.attach(a=1)
    configure(net, presence=True)
    online = Item(2, 1, "newcomer", 7, 1, Kind.ONLINE, b"", f"{PRESENCE_PREFIX}newcomer", 1)
    frame = Msg(0, 1, ((1, online),))
    check_permissions(net.cores[1], [a], frame)
    configure(net, presence=False)
    with pytest.raises(InvariantError, match="may not receive"):
        check_permissions(net.cores[1], [a], frame)
