"""A message that is resent in a failover enters the log twice, and applications get it once."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.host_frames import Msg, Rejected, Uack
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import SpoolPart
from tests.unit.middleware.custody.on_topics import configure
from tests.unit.middleware.failover.group import COLLECTED, entries, nothing
from tests.unit.middleware.failover.resending import assert_once_after_a_move, enter_twice


@pytest.mark.rules("no_alias", "resume_at_acked", copies=1)
def test_a_receiver_moves_between_stations_that_disagree_on_the_first_entry(net):
    sender, receiver = net.attach(sender=1, receiver=1)
    enter_twice(net, sender, receiver)
    assert_once_after_a_move(net, sender, receiver)


@pytest.mark.rules("no_alias", "order_anew", copies=1)
def test_a_receiver_without_a_token_moves_between_such_stations(net):
    sender, receiver = net.attach(sender=1, receiver=1, tokenless="receiver")
    enter_twice(net, sender, receiver)
    assert_once_after_a_move(net, sender, receiver)


@pytest.mark.rules("earlier_sessions_forgotten", copies=1)
def test_the_replay_list_covers_what_an_earlier_session_has_sent(net):
    sender, receiver = net.attach(sender=1, receiver=1, tokenless="receiver")
    enter_twice(net, sender, receiver)
    receiver.suspend()
    net.choked[net.connections + 1] = -1 << 60  # the next connection takes no MSG
    receiver.move(1)
    net.report_full(receiver)
    assert_once_after_a_move(net, sender, receiver)


@pytest.mark.rules("replay_list_unbounded", window_bytes=1_000, message_bytes_max=200, spool_part_bytes=500)
def test_a_replay_list_is_bounded_by_the_window_even_after_a_restart(net):
    a, w = net.attach(a=1, w=3, tokenless="a")
    a.misses = (Msg,)
    bodies = [f"{number:0100}" for number in range(40)]
    for body in bodies:
        w.send(body, to="a")
    a.suspend()
    a.misses = ()
    net.restart(1)
    a.move(2)
    net.drain()
    assert a.got == bodies
    parts = net.frames(SpoolPart)
    sizes = [item.size for part in parts for item in part.entries]
    assert len(parts) > 1
    assert sum(sizes[:-1]) <= 2 * 1_000 + 200


@pytest.mark.rules("no_taken", "no_dedup")
def test_a_duplicate_is_recognized_after_the_first_entry_has_left_the_log_and_a_restart(net):
    a, w = net.attach(a=1, w=2)
    net.lose = entries(of=1)
    a.send("m", to="w")
    net.kill(1)
    net.lose = nothing
    net.run(COLLECTED)
    assert (w.got, len(net.disks[2].rows)) == (["m"], 0)
    for slot in (2, 3):
        net.kill(slot)
        net.start(slot)
    net.start(1)
    net.wait_for(lambda: net.disks[2].duplicates)
    net.drain()
    assert w.got == ["m"]


@pytest.mark.rules("refusal_suppressed")
def test_a_sender_learns_of_a_refusal_that_is_a_duplicate(net):
    (a,) = net.attach(a=1)
    configure(net, 2, mute=[a])
    net.hold = entries()
    a.misses = (Rejected,)  # only the stream tells
    a.publish("m")
    a.reach = {2}
    net.kill(1)
    net.hand(*net.held.pop(0))  # the accepted entry reaches station 2 while its refusal awaits a copy
    net.deliver()
    assert a.receipts == {1: "stored"}
    net.start(1)
    net.drain()
    assert a.receipts == {1: "refused"}


@pytest.mark.rules("floor_overwritten")
def test_a_late_report_of_progress_does_not_lower_the_floor(net):
    a, w = net.attach(a=1, w=3)
    w.send("first", to="a")
    net.hold = lambda source, target, frame: 1 in (source, target)
    net.run(7 * SECOND)
    a.move(2)
    w.send("second", to="a")
    net.run(2 * SECOND)
    a.suspend()
    net.run(COLLECTED)
    net.drain()
    assert a.got == ["first", "second"]


@pytest.mark.rules("timestamp_ignores_clock")
def test_a_value_replaces_one_that_its_sender_has_received_from_a_fast_clock(net):
    a, w, late = net.attach(a=1, w=3, late=2)
    a.subscribe()
    net.skews[3] = 60 * SECOND
    w.suspend()
    w.move(3)
    w.publish("older", retain=True)
    a.publish("newer", retain=True)
    late.subscribe()
    net.drain()
    assert (a.got, late.got) == (["+t", "older", "newer"], ["+t", "=newer"])


@pytest.mark.rules("aliases_not_checked", copies=1)
def test_a_broadcast_is_deleted_when_each_absent_host_has_acknowledged_it_under_one_of_its_ids(net):
    sender, first, second = net.attach(sender=1, first=1, second=2)
    net.hold = lambda source, target, frame: 1 in (source, target)
    sender.misses = (Uack, Msg)
    sender.send("m")
    sender.misses = ()
    sender.move(2)
    net.wait_for(lambda: sender.receipts == {1: "stored"})
    net.run(SECOND)
    for host in (first, second):
        host.suspend()
    net.release()
    assert (first.got, second.got, net.duplicates) == (["m"], ["m"], 3)
    net.drain()
