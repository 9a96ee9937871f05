"""A subscription that is under way when its station fails, with concurrent messages on its topic."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.host_frames import Msg, Uack, Welcome
from tests.unit.middleware.failover.group import COLLECTED, either, entries, nothing


def finish(net, w):
    w.publish("later")
    net.start(1)
    net.drain()


@pytest.mark.rules("no_dedup")
def test_a_subscription_that_only_the_dead_station_has_begins_once(net):
    a, w = net.attach(a=1, w=3)
    net.lose = entries(of=1)
    a.subscribe()
    w.publish("concurrent")
    net.kill(1)
    net.lose = nothing
    finish(net, w)
    a.move(1)
    w.publish("last")
    assert a.got == ["+t", "later", "last"]


@pytest.mark.rules("subs_at_end")
def test_a_subscription_that_the_host_has_not_seen_begins_at_its_place_in_the_stream(net):
    a, w = net.attach(a=1, w=3)
    w.publish("before")
    a.misses = (Msg, Uack)
    a.subscribe()
    w.publish("after")
    a.misses = ()
    net.kill(1)
    finish(net, w)
    assert a.got == ["+t", "after", "later"]


@pytest.mark.rules("token_omits_skipped", "subs_at_floor")
def test_a_skipped_message_stays_skipped_at_a_station_that_orders_it_after_the_subscription(net):
    a, near, w = net.attach(a=1, near=1, w=3)
    net.hold = either(entries(of=1), entries(of=3, to=2))
    a.subscribe()
    w.publish("cause")
    net.release()  # station 2 gets the subscription first
    near.send("effect", to="a")
    a.reach = {2}
    net.kill(1)
    finish(net, w)
    assert a.got == ["+t", "effect", "later"]


@pytest.mark.rules("settle_early", "pending_sub_ignored", copies=1)
def test_a_message_is_kept_for_a_subscription_that_has_not_arrived_yet(net):
    a, w = net.attach(a=1, w=2)
    net.lose = entries(of=1)
    a.acknowledges = False
    a.subscribe()
    a.suspend()
    w.publish("concurrent")
    net.run(COLLECTED)
    net.lose = nothing
    net.run(COLLECTED)
    net.kill(1)
    a.move(2)
    finish(net, w)
    assert a.got == ["+t", "concurrent", "later"]


@pytest.mark.rules("outbox_subs_ended_silently", copies=1)
def test_an_abandoned_return_from_expiry_does_not_silently_end_a_subscription_made_elsewhere(net):
    (a,) = net.attach(a=1)
    net.hold = entries(of=1)
    a.misses = (Uack, Msg, Welcome)
    a.subscribe()
    net.tick(3, lambda core: core.expiry.expire(core.station.registry.state(a.number), "a test"))
    net.wait_for(lambda: net.cores[1].station.registry.state(a.number).all_ended_in)
    a.misses = ()
    a.move(2)
    net.wait_for(lambda: "+t" in a.got)
    net.drain()
    assert a.got[a.got.index("+t") :] == ["+t", "SubscriptionEnded"]
    assert not any(core.station.registry.state(a.number).subs for core in net.cores.values())
