"""All stations keep the same retained message, whichever entry of a resent message each has delivered first."""

from __future__ import annotations

from dataclasses import replace

import pytest

from roamcast.middleware.model.host_frames import Msg, Uack
from roamcast.middleware.model.settings import AUTO_COPIES, SECOND
from tests.unit.middleware.conftest import WALL
from tests.unit.middleware.custody.on_topics import configure
from tests.unit.middleware.failover.group import COLLECTED


def cut_off(net, slot):
    net.hold = lambda source, target, frame: slot in (source, target)


def retained_everywhere(net):
    """Return what a new subscriber gets at each station."""
    net.drain()
    readers = net.attach(r1=1, r2=2, r3=3)
    for reader in readers:
        reader.subscribe()
    net.run(SECOND)
    return [reader.got[1:] for reader in readers]


def resend_at(net, sender, slot, body):
    """Let the sender's station, which is cut off, accept a retained message, and then resend it at `slot`."""
    sender.misses = (Uack, Msg)
    sender.publish(body, retain=True)
    sender.misses = ()
    sender.move(slot)
    net.wait_for(lambda: not sender.core.status()["outbox"])


@pytest.mark.rules("duplicate_not_retained")
def test_a_message_that_one_station_accepts_and_another_refuses_is_retained_everywhere(net):
    (ada,) = net.attach(ada=1)
    ada.publish("v1", retain=True)
    cut_off(net, 1)
    configure(net, 2, 3, mute=[ada])
    resend_at(net, ada, 2, "v2")
    assert retained_everywhere(net) == [["=v2"]] * 3


@pytest.mark.parametrize("is_absent", [False, True])
@pytest.mark.parametrize("copies", [AUTO_COPIES, 1], ids=["auto", "one"])
def test_a_refused_message_is_not_kept_for_a_subscriber_whose_station_omits_it(make_net, copies, is_absent):
    net = make_net(1, 2, 3, copies=copies)
    ada, reader = net.attach(ada=1, reader=3)
    reader.subscribe()
    net.run(SECOND)
    if is_absent:
        reader.suspend()
    cut_off(net, 1)
    configure(net, 2, 3, mute=[ada])
    resend_at(net, ada, 2, "v1")
    net.drain()
    assert reader.got == ["+t"] and ada.receipts == {1: "refused"}


@pytest.mark.parametrize("partition", [0, 3 * COLLECTED])
@pytest.mark.parametrize("absence", [0, 3 * COLLECTED])
@pytest.mark.parametrize("copies", [AUTO_COPIES, 1], ids=["auto", "one"])
def test_a_refused_message_does_not_accompany_a_subscription_ahead_of_its_predecessor(
    make_net, copies, partition, absence
):
    net = make_net(1, 2, 3, copies=copies)
    ada, reader = net.attach(ada=1, reader=2)
    reader.misses = (Msg,)
    reader.subscribe()
    reader.suspend()
    ada.send("before", to="reader")
    cut_off(net, 1)
    configure(net, 2, 3, mute=[ada])
    resend_at(net, ada, 2, "v")
    net.run(partition)
    net.release()
    net.run(absence)
    reader.misses = ()
    reader.move(2)
    net.drain()
    assert reader.got == ["+t", "before"]


@pytest.mark.rules("peer_clocks_ignored")
def test_the_last_message_wins_after_a_failover_from_a_fast_clock(net):
    net.skews[1] = 600 * SECOND
    for slot in (2, 3):
        net.tick(slot, lambda core: core.peer_clock(1, 600 * SECOND))
    (ada,) = net.attach(ada=1)
    ada.publish("v1", retain=True)
    cut_off(net, 1)
    net.run(SECOND)
    resend_at(net, ada, 2, "v2")
    ada.publish("v3", retain=True)
    assert {fault.event for fault in net.faults if fault.level == "alarm"} == {"live-refused"}
    net.faults.clear()
    assert retained_everywhere(net) == [["=v3"]] * 3


@pytest.mark.rules("corrected_clock_forgotten")
def test_the_last_message_wins_after_a_failover_from_a_clock_that_was_corrected(net, monkeypatch):
    def set_clock(lead):
        net.skews[1] = lead
        for slot in (2, 3):
            net.tick(slot, lambda core: core.peer_clock(1, lead))

    monkeypatch.setattr("roamcast.middleware.live.skew.PEAK_KEPT", 5 * SECOND)
    set_clock(600 * SECOND + 1_000)  # measurements vary
    (ada,) = net.attach(ada=1)
    set_clock(600 * SECOND)
    cut_off(net, 1)
    net.run(SECOND)
    ada.misses = (Uack, Msg)
    ada.publish("v1", retain=True)
    set_clock(0)
    ada.misses = ()
    ada.move(2)
    net.wait_for(lambda: ada.receipts == {1: "stored"})
    ada.publish("v2", retain=True)
    net.faults.clear()
    assert retained_everywhere(net) == [["=v2"]] * 3


@pytest.mark.rules("refused_timestamp_ignored")
def test_a_refused_copy_of_a_message_does_not_outrank_the_answer_to_a_later_one(net):
    net.skews[1] = 60 * SECOND
    ada, bob = net.attach(ada=1, bob=2)
    cut_off(net, 1)
    configure(net, 2, 3, mute=[ada])
    net.run(SECOND)
    resend_at(net, ada, 2, "old")
    ada.send("your turn", to="bob")
    assert bob.got == ["your turn"]
    bob.publish("new", retain=True)
    net.faults.clear()
    assert retained_everywhere(net) == [["=new"]] * 3


def test_a_host_cannot_push_the_clocks_along(net):
    (ada,) = net.attach(ada=1)
    uplink = net.cores[1].uplink
    original = uplink._timestamp
    for step in range(1, 6):
        uplink._timestamp = lambda frame, step=step: original(stamped(frame, WALL + net.now + step * 240 * SECOND))
        ada.publish("far ahead", retain=True)
    assert 240 * SECOND <= net.cores[1].station.hlc - WALL - net.now <= 300 * SECOND


def stamped(frame, timestamp):
    return replace(frame, timestamp=timestamp)


@pytest.mark.rules("duplicate_not_retained", copies=1)
def test_stations_agree_on_two_messages_with_equal_timestamps(net):
    ada, bob = net.attach(ada=1, bob=2)
    timestamp = WALL + net.now + 60 * SECOND
    for core in net.cores.values():
        core.uplink._timestamp = lambda frame: timestamp
    cut_off(net, 1)
    bob.publish("of bob", retain=True)
    resend_at(net, ada, 3, "of ada")
    assert retained_everywhere(net) == [["=of ada"]] * 3


@pytest.mark.rules("duplicate_follows", copies=1)
@pytest.mark.parametrize("absence", [0, COLLECTED, 3 * COLLECTED])
def test_a_subscription_between_the_two_entries_brings_the_message(net, absence):
    ada, bob = net.attach(ada=1, bob=1)
    cut_off(net, 1)
    resend_at(net, ada, 2, "v")
    bob.misses = (Msg,)
    bob.subscribe()
    bob.suspend()
    net.release()
    net.run(absence)
    bob.misses = ()
    bob.move(1)
    net.drain()
    assert bob.got == ["+t", "=v"]


@pytest.mark.rules("first_entry_ignored", copies=1)
@pytest.mark.parametrize("absence", [0, COLLECTED])
def test_a_subscription_before_both_entries_gets_the_message_once(net, absence):
    ada, bob = net.attach(ada=1, bob=1)
    bob.misses = (Msg,)
    bob.subscribe()
    bob.suspend()
    cut_off(net, 1)
    resend_at(net, ada, 2, "v")
    net.release()
    net.run(absence)
    bob.misses = ()
    bob.move(1)
    net.drain()
    assert bob.got == ["+t", "v"]
