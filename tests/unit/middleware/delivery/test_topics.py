"""Subscriptions in the causal order, retained messages, and revoked permissions."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.host_frames import Heard, Msg, Unsubscribed, Welcome
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import DataBatch
from roamcast.middleware.model.topics import Topic, Topics
from tests.unit.middleware.custody.on_topics import RETAINED, SUB, TOPIC, UNSUB, configure, subscribe
from tests.unit.middleware.delivery.stored import backlog


@pytest.mark.rules("no_subs", "sub_local")
def test_a_subscription_starts_at_its_position_in_the_order(net, crowd):
    a, b, _, p = crowd
    p.publish(TOPIC, "t", b"before")
    net.deliver()
    a.misses = (Msg,)
    subscribe(net, a)
    p.publish(TOPIC, "t", b"after")
    net.deliver()
    a.misses = ()
    a.attach(1)
    assert a.got == [b"+t", b"after"]
    a.ack()
    a.arrive(3)
    p.publish(TOPIC, "t", b"and after a move")
    net.deliver()
    a.publish(UNSUB, "t")
    net.deliver()
    p.publish(TOPIC, "t", b"too late")
    net.deliver()
    assert a.got == [b"+t", b"after", b"and after a move", b"-t"]
    assert b.got == []


def test_hosts_with_the_same_pending_entries_share_a_frame(net, crowd):
    """This holds on a topic with and without a broadcast in the tick. The next broadcast reunites all the hosts."""
    a, b, c, p = crowd
    for host in (a, b):
        subscribe(net, host)
        host.ack()
    p.publish(TOPIC, "t", b"m")
    net.deliver()
    assert a.got == b.got == [b"+t", b"m"] and c.got == []
    p.publish(TOPIC, "t", b"m2")
    p.send(b"all")
    net.deliver()
    assert a.got[2:] == b.got[2:] == [b"m2", b"all"] and c.got == [b"all"]
    places = net.cores[1].places
    assert len(places.at_broadcast) == 3 and not places.past_broadcast


def test_frames_on_a_topic_are_made_once(net, crowd, monkeypatch):
    a, b, _, p = crowd
    for host in (a, b):
        subscribe(net, host)
    p.send(b"all")
    net.deliver()
    made = []
    perform = net._perform
    monkeypatch.setattr(net, "_perform", lambda slot, effect: (made.append((slot, effect)), perform(slot, effect)))
    p.publish(TOPIC, "t", b"m")
    net.deliver()
    delivered = [effect for slot, effect in made if slot == 1 and type(effect).__name__ == "Deliver"]
    assert [len(effect.channels) for effect in delivered] == [2]


def test_the_host_moves_before_it_receives_its_sub(net, crowd):
    """At 1, m follows the SUB, and the host has received neither. At 3, m precedes the SUB."""
    a, _, _, p = crowd
    net.hold = lambda source, target, frame: isinstance(frame, DataBatch) and source == 1
    net.choke(a)
    a.publish(SUB, "t")
    net.deliver()
    net.report_full(a)
    p.publish(TOPIC, "t", b"m")
    net.deliver()
    a.hello(3)
    net.deliver()
    net.release()
    net.run(SECOND)
    assert a.got == [b"+t"]


@pytest.mark.rules("ret_pos_only", tokenless="a")
def test_a_retained_message_before_the_sub_at_one_station_and_after_it_at_the_next(net, crowd):
    """The host skips the message at 1, where it precedes the SUB. At 3 it follows the SUB."""
    a, _, _, p = crowd
    a.arrive(3)
    net.hold = lambda source, target, frame: isinstance(frame, DataBatch) and (frame.origin, target) in ((2, 3), (3, 1))
    p.publish(RETAINED, "t", b"w")
    p.send(b"all")
    net.deliver()
    net.choke(a)
    subscribe(net, a)
    net.report_full(a)
    net.release()
    a.attach(1)
    (position,) = [at for frame in a.frames(Msg) for at, item in frame.entries if item.body == b"all"]
    a.cursor = position
    a.attach(3)
    assert a.entries() == [b"", b"w"]
    assert a.got == [b"all", b"+t", b"=w", b"=w"], "an unacknowledged SUB is replayed with its retained message"


@pytest.mark.rules("ret_always")
def test_a_sub_that_is_replayed_after_its_retained_message_was_replaced(net, crowd):
    a, _, _, p = crowd
    p.publish(RETAINED, "t", b"w1")
    net.deliver()
    a.misses = (Msg,)
    subscribe(net, a)
    p.publish(RETAINED, "t", b"w2")
    net.deliver()
    a.misses = ()
    a.attach(1)
    assert a.got == [b"+t", b"w2"], "w2 follows in the stream: nothing comes with the SUB"


@pytest.mark.rules("ret_last")
def test_concurrent_retained_messages_converge(net, crowd):
    """Every station keeps the same one, whatever the order of arrival."""
    a, _, _, p = crowd
    net.hold = lambda source, target, frame: isinstance(frame, DataBatch) and {source, target} == {1, 2}
    p.publish(RETAINED, "t", b"of p")
    a.publish(RETAINED, "t", b"of a")
    net.deliver()
    net.release()
    net.run(SECOND)
    kept = {slot: (value.slot, value.n) for slot in net.slots for value in net.disks[slot].last.values()}
    assert len(kept) == 3 and len(set(kept.values())) == 1


def test_a_retained_message_comes_with_the_sub_and_can_be_cleared(net, crowd):
    a, b, _, p = crowd
    p.publish(RETAINED, "t", b"w")
    net.deliver()
    net.run(20 * SECOND)
    assert not net.rows, "the entry is dropped, and its item is kept"
    for slot in net.slots:
        net.restart(slot)
    configure(net)
    a.arrive(1)
    subscribe(net, a)
    assert a.got == [b"+t", b"=w"]
    p.arrive(2)
    p.publish(RETAINED, "t", b"")
    net.deliver()
    b.arrive(1)
    subscribe(net, b)
    assert a.got[2:] == [b""] and b.got == [b"+t"]
    a.ack()
    b.ack()
    net.run(20 * SECOND)
    assert not net.rows and not any(disk.items for disk in net.disks.values() if not disk.spools)


def test_a_revocation_withholds_waiting_messages_of_an_earlier_sub(net, crowd):
    """An UNSUB waits in the backlog when the topic is denied. The messages before it are withheld too."""
    a, _, _, p = crowd
    subscribe(net, a)
    a.ack()
    a.cut()
    p.publish(TOPIC, "t", b"secret")
    net.deliver()
    a.misses = (Msg,)
    a.attach(1)
    a.publish(UNSUB, "t")
    a.cut()
    net.run(20 * SECOND)
    assert b"secret" in backlog(net, 2)
    configure(net, deny=[a])
    a.misses = ()
    a.attach(2)
    assert a.got == [b"+t", b"~t", b"-t"]


@pytest.mark.rules("strip_subs_only", tokenless="a")
def test_a_revocation_withholds_messages_that_were_in_flight_at_a_handoff(net, crowd):
    a, _, _, p = crowd
    a.misses = (Msg,)
    subscribe(net, a)
    p.publish(TOPIC, "t", b"secret")
    p.send(b"all")
    net.deliver()
    a.attach(2)
    assert b"secret" in net.spooled(2, a)
    a.cut()
    configure(net, deny=[a])
    a.misses = ()
    a.attach(2)
    assert a.got == [b"~t", b"all"]


def test_a_refused_sub_ends_the_subscription_in_force(net, crowd):
    a, _, _, p = crowd
    subscribe(net, a)
    a.ack()
    configure(net, 1, deny=[a])  # the notice is in transit when the host subscribes again
    a.publish(SUB, "t")
    net.deliver()
    p.publish(TOPIC, "t", b"m")
    net.deliver()
    assert a.got == [b"+t", b"~t", b"!t"]


def test_a_sub_that_is_denied_meanwhile_brings_no_retained_message(net, crowd):
    a, _, _, p = crowd
    p.publish(RETAINED, "t", b"w")
    net.deliver()
    a.misses = (Msg,)
    subscribe(net, a)
    a.cut()
    net.run(20 * SECOND)
    assert backlog(net, 1)
    configure(net, deny=[a])
    a.misses = ()
    a.arrive(1)
    assert a.got == [b"~t"]


@pytest.mark.rules("strip_open")
def test_state_from_a_station_with_the_older_configuration(net, crowd):
    a, _, _, p = crowd
    subscribe(net, a)
    a.cut()
    p.publish(TOPIC, "t", b"secret")
    net.deliver()
    net.run(15 * SECOND)
    configure(net, 3, deny=[a])
    a.arrive(3)
    assert b"secret" not in a.got and b"~t" in a.got


@pytest.mark.rules("no_dead")
def test_a_later_grant_revives_nothing(net, crowd):
    """The host must subscribe again; its old SUB has no effect, although it is still in the log."""
    a, b, _, p = crowd
    b.misses = (Msg,)
    p.send(b"holds the log")
    net.deliver()
    a.misses = (Msg,)
    subscribe(net, a)
    configure(net, deny=[a])
    configure(net)
    a.misses = ()
    p.publish(TOPIC, "t", b"m")
    net.deliver()
    a.arrive(1)
    assert b"m" not in a.got and b"~t" in a.got
    subscribe(net, a)
    p.publish(TOPIC, "t", b"m2")
    net.deliver()
    assert a.got[-2:] == [b"+t", b"m2"]


@pytest.mark.rules("no_notice")
def test_an_attached_host_is_notified_of_a_revocation_at_once(net, crowd):
    a, _, _, p = crowd
    subscribe(net, a)
    a.ack()
    configure(net, deny=[a])
    p.publish(TOPIC, "t", b"m")
    net.deliver()
    assert a.got == [b"+t", b"~t"] and a.frames(Unsubscribed)


def test_a_lost_notice_is_repeated_until_it_is_confirmed(net, crowd):
    a, *_ = crowd
    subscribe(net, a)
    a.ack()
    a.misses = (Unsubscribed, Welcome, Msg)
    configure(net, deny=[a])
    a.hello(1)
    configure(net)
    a.misses = ()
    assert [topic for *_, topic in a.attach(1).ended] == ["t"]
    a.ack()
    net.run(6 * SECOND)
    assert a.attach(2).ended == ()
    assert a.got == [b"+t", b"~t"]


@pytest.mark.parametrize("seconds", [0, 6])
def test_an_end_that_one_welcome_omits_is_not_repeated_by_the_next_station(net, crowd, seconds):
    """The agent forgets an end that a WELCOME omits, and would notify the application again."""
    a, *_ = crowd
    subscribe(net, a)
    a.ack()
    configure(net, deny=[a])
    a.transmit(Heard(a.last_epoch))
    net.run(seconds * SECOND)
    here = a.attach(1).ended
    assert set(a.attach(2).ended) <= set(here)


def test_an_end_is_not_reported_after_a_later_subscription_was_acknowledged(net, crowd):
    a, *_ = crowd
    subscribe(net, a)
    a.ack()
    a.misses = (Unsubscribed,)
    configure(net, deny=[a])
    configure(net)
    subscribe(net, a)
    a.ack()
    a.misses = ()
    assert a.attach(2).ended == ()


def test_permission_to_send(net, crowd):
    a, b, *_ = crowd
    subscribe(net, b)
    configure(net, mute=[a])
    a.publish(TOPIC, "t", b"m")
    a.publish(TOPIC, "nothing", b"m")
    a.publish(SUB, "nothing")
    net.deliver()
    assert a.got == [b"refused", b"refused", b"!nothing"] and b.got == [b"+t"]


def test_a_removed_topic_ends_its_subscriptions_and_leaves_nothing(net, crowd):
    a, _, _, p = crowd
    subscribe(net, a)
    p.publish(RETAINED, "t", b"w")
    net.deliver()
    for slot in net.slots:
        net.tick(slot, lambda core: core.set_topics(Topics([Topic(8, "u")], before=core.station.topics)))
    net.deliver()
    assert a.got == [b"+t", b"w", b"~t"]
    assert not any(disk.last for disk in net.disks.values())


def test_a_limit_of_topics(make_net):
    net = make_net(1, topics_max=1)
    configure(net)
    a = net.enrol("a")
    a.arrive(1)
    subscribe(net, a, "t")
    subscribe(net, a, "u")
    a.publish(UNSUB, "t")
    subscribe(net, a, "u")
    assert a.got == [b"+t", b"!u", b"-t", b"+u"]


def test_a_new_incarnation_keeps_the_subscriptions(net, crowd):
    a, _, _, p = crowd
    subscribe(net, a)
    a.ack()
    a.cut()
    p.publish(TOPIC, "t", b"waits")
    p.send(b"waits too")
    net.deliver()
    net.run(15 * SECOND)
    a.renew()
    a.attach(1)
    a.ack()
    p.publish(TOPIC, "t", b"m")
    net.deliver()
    assert a.got == [b"waits", b"waits too", b"m"]


def test_an_expired_host_is_notified_that_it_must_subscribe_again(make_net):
    net = make_net(1, 2, away_max=40 * SECOND, clock_settle=0)
    configure(net)
    a = net.enrol("a")
    a.arrive(1)
    subscribe(net, a)
    a.ack()
    a.cut()
    w = net.enrol("w")
    w.arrive(1)
    w.write(b"waits")
    net.run(130 * SECOND)
    a.attach(2)
    assert a.got == [b"+t", b"<gap>", b"~"]


def test_subscribing_again_does_not_count_against_the_limit(make_net):
    net = make_net(1, topics_max=1)
    configure(net)
    a = net.enrol("a")
    a.arrive(1)
    subscribe(net, a)
    subscribe(net, a)
    a.publish(TOPIC, "t", b"m")
    assert a.got == [b"+t", b"+t", b"m"]


def test_a_retained_message_of_a_topic_removed_before_this_start_is_not_kept(net, crowd):
    _, _, _, p = crowd
    p.publish(RETAINED, "t", b"w")
    net.deliver()
    former = Topics([Topic(8, "u")], former={7: "t", 8: "u"})
    net.restart(1)
    net.tick(1, lambda core: core.set_topics(former))
    assert not net.disks[1].last
    p.publish(RETAINED, "t", b"w2")
    net.deliver()
    assert not net.disks[1].last and net.disks[2].last
