"""Timestamps, aliases and replay lists are on disk before anything depends on them."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.host_frames import Msg, Uack, Welcome
from roamcast.middleware.model.settings import SECOND
from tests.unit.middleware.custody.on_topics import configure
from tests.unit.middleware.failover.resending import assert_once_after_a_move, enter_twice


def leave_a_replay_list(net, host):
    """Start a move from station 1 to 2 whose WELCOME is lost, so that station 1 keeps the host's replay list."""
    host.misses = (Welcome,)
    host.move(2)
    host.sleep()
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
    a, w = net.attach(a=1, w=3, old="a")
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
    a, w = net.attach(a=1, w=3, old="a")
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
