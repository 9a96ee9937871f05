"""Timestamps, aliases, replay lists and changes of membership are on disk before anything depends on them."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.host_frames import Msg, Uack, Welcome
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import Reserve, Reserved
from tests.unit.middleware.custody.on_topics import configure
from tests.unit.middleware.failover.resending import assert_once_after_a_move, enter_twice


def leave_a_replay_list(net, host):
    """Start a move from station 1 to 2 whose WELCOME is lost, so that station 1 keeps the host's replay list."""
    host.misses = (Welcome,)
    host.move(2)
    host.suspend()
    host.misses = ()
    assert any(net.disks[1].spools.values())


@pytest.mark.rules("save:duplicate", copies=1)
def test_an_alias_survives_a_restart_of_the_station(net):
    sender, receiver = net.attach(sender=1, receiver=1)
    enter_twice(net, sender, receiver)
    net.kill(2)
    net.start(2)
    assert_once_after_a_move(net, sender, receiver)


@pytest.mark.rules("save:timestamp", copies=1)
def test_a_message_keeps_its_timestamp_across_a_restart_of_the_agent(net):
    a, near, far = net.attach(a=1, near=1, far=2)
    near.subscribe()
    far.subscribe()
    net.hold = lambda source, target, frame: 1 in (source, target)
    a.misses = (Uack,)
    a.publish("m", retain=True)
    a.misses = ()
    a.boot(2)
    net.wait_for(lambda: a.receipts)
    net.drain()
    assert near.got == far.got == ["+t", "m"]
    assert near.deliveries[1].id != far.deliveries[1].id
    assert near.deliveries[1].hlc == far.deliveries[1].hlc


@pytest.mark.rules("save:renumbering")
def test_the_positions_of_a_replay_list_survive_a_restart(net):
    a, w = net.attach(a=1, w=3, tokenless="a")
    a.misses = (Msg,)
    w.send("first", to="a")
    w.send("second", to="a")
    leave_a_replay_list(net, a)
    a.acknowledges = False
    a.move(1)
    a.do(lambda core: core.ack(a.deliveries[0].token))
    net.kill(1)  # before the acknowledgement arrives
    net.start(1)
    net.drain()
    assert a.got == ["first", "second"]


@pytest.mark.rules("save:revocation")
def test_a_revoked_message_stays_out_of_a_replay_list_after_a_restart(net):
    a, w = net.attach(a=1, w=3, tokenless="a")
    a.subscribe()
    a.misses = (Msg,)
    w.send("mail", to="a")
    w.publish("revoked")
    leave_a_replay_list(net, a)
    configure(net, deny=[a])
    a.misses = (Msg,)
    a.move(1)
    net.run(12 * SECOND)
    configure(net)
    net.kill(1)
    net.start(1)
    net.drain()
    assert a.got == ["+t", "SubscriptionEnded", "mail"]


@pytest.mark.rules("save:reservation")
def test_a_reserved_slot_is_not_granted_again_after_a_restart(net):
    net.hand(1, 2, Reserve(4, 100))
    net.restart(2)
    net.hand(3, 2, Reserve(4, 200))
    assert [answer.granted for answer in net.frames(Reserved)] == [True, False]


@pytest.mark.rules("save:view")
def test_the_slot_of_a_new_member_is_not_granted_after_a_restart(net):
    net.tick(2, lambda core: core.add_station(4))
    net.restart(2)
    net.hand(3, 2, Reserve(4, 200))
    assert [answer.granted for answer in net.frames(Reserved)] == [False]


@pytest.mark.rules("save:held")
def test_a_successor_that_restarts_during_a_retirement_still_knows_the_position_of_a_host(net):
    a, w = net.attach(a=1, w=3, tokenless="a")
    w.send("first", to="a")
    a.suspend()
    w.send("second", to="a")
    net.tick(1, lambda core: core.retire(2))
    net.run(10 * SECOND)
    net.restart(2)
    net.kill(1)
    del net.disks[1]
    for slot in (2, 3):
        net.tick(slot, lambda core: core.close_station(1, 2))
    net.run(5 * SECOND)
    a.move(3)
    net.drain()
    assert a.got == ["first", "second"]
