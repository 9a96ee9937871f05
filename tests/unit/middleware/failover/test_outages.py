"""A station is killed, stopped, frozen, cut off or destroyed, and its hosts carry on at the others."""

from __future__ import annotations

import pytest

from roamcast.middleware.fifo_broadcast.layout import Layout
from roamcast.middleware.model.settings import SECOND
from tests.unit.middleware.failover.group import COLLECTED, entries, nothing


@pytest.mark.rules("never_alone", "progress_unpublished", "drop_unsettled", "backlog_at_home_only")
def test_hosts_outlive_a_killed_station_and_move_back(net):
    a, sleeper, w = net.attach(a=1, sleeper=1, w=3)
    a.subscribe()
    sleeper.subscribe()
    sleeper.suspend()
    w.publish("early")
    w.send("mail", to="sleeper")
    net.run(COLLECTED)
    net.lose = entries(of=1)
    a.publish("unconfirmed")
    net.kill(1)
    net.lose = nothing
    net.wait_for(lambda: a.receipts.get(2) == "stored")
    w.publish("during")
    sleeper.move(2)
    net.wait_for(lambda: "during" in sleeper.got)
    net.run(COLLECTED)

    net.start(1)
    a.move(1)
    sleeper.move(1)
    net.wait_for(lambda: a.station == sleeper.station == 1)
    w.publish("after")
    net.drain()
    assert a.got == ["+t", "early", "unconfirmed", "during", "after"]
    assert sleeper.got == ["+t", "early", "mail", "unconfirmed", "during", "after"]


@pytest.mark.rules("closed_not_down")
def test_a_closed_connection_spares_the_wait_for_the_former_station(net):
    (a,) = net.attach(a=1)
    net.kill(1)
    assert a.station in (2, 3)


def restart_in_turn(net):
    """Stop and start each station, just after it has accepted a message whose first transmission is lost."""
    a, b = net.attach(a=1, b=2)
    for slot in net.slots:
        a.move(slot)
        a.reach = set(net.slots)
        net.run(SECOND)
        net.lose = entries(of=slot)
        a.send(f"before {slot}")
        net.lose = nothing
        net.stop(slot)
        assert a.station not in (None, slot)
        a.send(f"after {slot}")
        net.wait_for(lambda slot=slot: f"after {slot}" in b.got, within=SECOND)
        net.start(slot)
        net.run(2 * SECOND)
        assert net.duplicates == 0
    net.drain()
    assert a.got == b.got == [f"{when} {slot}" for slot in net.slots for when in ("before", "after")]


@pytest.mark.rules("stop_without_flush", copies=1)
def test_a_rolling_restart_with_one_copy_interrupts_nobody(net):
    restart_in_turn(net)


@pytest.mark.rules("stop_without_flush")
def test_a_rolling_restart_with_two_copies_interrupts_nobody(net):
    restart_in_turn(net)


@pytest.mark.rules("stop_keeps_hosts", "stop_without_answers")
def test_a_stopping_station_hands_its_hosts_off_before_it_exits(net):
    (a,) = net.attach(a=1)
    net.stop(1)
    assert a.station in (2, 3)
    assert "failover" not in net.rejected()


def read_late(net, *, is_delivered_first):
    """Freeze a station with a retained message unread, until the host has resent it and set a newer value."""
    a, stays, late = net.attach(a=1, stays=1, late=3, tokenless="stays")
    stays.subscribe()
    net.freeze(1)
    net.hold = entries(to=1) if is_delivered_first else nothing
    a.publish("older", retain=True)
    net.wait_for(lambda: a.receipts.get(1) == "stored")
    a.publish("newer", retain=True)
    net.run(SECOND)
    net.thaw(1)
    net.release()
    assert (stays.deliveries[1].id[0] == 1) == is_delivered_first
    assert net.duplicates
    late.move(1)
    late.subscribe()
    net.drain()
    assert late.got == ["+t", "=newer"]
    assert stays.got == ["+t", "older", "newer"]
    assert stays.deliveries[1].hlc < stays.deliveries[2].hlc


@pytest.mark.rules("no_dedup")
def test_a_message_that_a_frozen_station_reads_late_is_a_duplicate(net):
    read_late(net, is_delivered_first=False)


@pytest.mark.rules("station_sets_timestamp", "stamp_from_station")
def test_a_message_that_a_frozen_station_reads_late_and_delivers_first_replaces_no_newer_value(net):
    read_late(net, is_delivered_first=True)


@pytest.mark.rules("isolated_keeps_hosts")
def test_a_station_that_is_cut_off_sends_its_hosts_away(net):
    a, listener, w = net.attach(a=1, listener=1, w=2)
    net.lose = lambda source, target, frame: 1 in (source, target)
    a.send("from inside", to="w")
    w.send("from outside", to="listener")
    assert (a.receipts, listener.got) == ({}, [])
    net.wait_for(lambda: listener.got and w.got)
    net.drain()
    assert (listener.got, w.got, a.receipts) == (["from outside"], ["from inside"], {1: "stored"})
    a.move(1)
    assert a.station == 1


@pytest.mark.rules("uncopied_keeps_hosts")
def test_a_station_whose_entries_no_peer_stores_sends_its_hosts_away(net):
    a, idle, w = net.attach(a=1, idle=1, w=2)
    net.lose = entries(of=1)
    a.send("m", to="w")
    net.wait_for(lambda: w.got and idle.station in (2, 3))
    net.drain()
    assert w.got == ["m"]


@pytest.mark.rules("no_copies", "ack_uncopied")
def test_a_destroyed_disk_loses_nothing_and_ends_no_subscription(net):
    a, sleeper, w = net.attach(a=1, sleeper=1, w=3)
    a.subscribe()
    sleeper.subscribe()
    sleeper.suspend()
    a.publish("archived")
    net.run(COLLECTED)
    a.publish("copied")
    net.lose = entries(of=1)
    a.publish("only on that disk")
    net.kill(1)
    del net.disks[1]
    net.lose = nothing
    for slot in (2, 3):
        net.tick(slot, lambda core: core.close_station(1, 0))
    net.run(COLLECTED)
    w.publish("later")
    sleeper.move(2)
    net.drain()
    assert a.got == sleeper.got == ["+t", "archived", "copied", "only on that disk", "later"]
    assert set(a.receipts.values()) == {"stored"}


@pytest.mark.rules("copy_claim_delayed")
def test_a_receipt_waits_for_no_timer(net):
    a, _ = net.attach(a=1, w=2)
    for number in (1, 2, 3):
        a.send("m", to="w")
        assert a.receipts.get(number) == "stored"


@pytest.mark.rules("near_copies_only")
def test_a_station_of_another_cluster_holds_the_second_copy(net):
    layout = Layout(((1, 2), (2, 3)))
    for core in net.cores.values():
        core.set_layout(layout)
    a, w = net.attach(a=1, w=3)
    a.reach = {1}
    net.kill(2)
    a.send("m", to="w")
    net.wait_for(lambda: a.receipts == {1: "stored"})
    net.start(2)
    net.cores[2].set_layout(layout)
    net.drain()
    assert w.got == ["m"]


@pytest.mark.rules("gap_unreported", "expired_still_kept", away_max=15 * SECOND, clock_settle=SECOND)
def test_a_host_that_has_expired_is_told_so_by_any_station(net):
    a, w = net.attach(a=1, w=3)
    a.subscribe()
    a.suspend()
    w.send("discarded", to="a")
    net.wait_for(lambda: "backlog-discarded" in net.rejected(), within=90 * SECOND)
    w.send("never kept")
    net.drain()
    net.kill(1)
    a.move(2)
    w.send("later", to="a")
    net.start(1)
    net.drain()
    assert a.got == ["+t", "Discontinuity", "SubscriptionEnded", "later"]
