"""A message that two stations have stored is confirmed ahead of the commit of its position, and nothing else is."""

from __future__ import annotations

import pytest

from roamcast.middleware.model import effects as fx
from roamcast.middleware.model.host_frames import Data, Ping, Pong, Uack, Wait, Welcome
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.model.station_frames import Claims
from tests.unit.middleware.failover.group import Group, entries, nothing


def claims_to(slot):
    return lambda source, target, frame: isinstance(frame, Claims) and target == slot


def send_and_hold_the_copy(net, host, to):
    """Let all stations store a message. Return the input with which station 1 learns of its second copy."""
    net.hold = claims_to(1)
    host.send("m", to=to)
    (source, _, claims), net.held, net.hold = net.held[0], [], nothing
    assert host.receipts.get(1) != "stored"
    return lambda core: core.receive_peer(source, claims)


def before_the_commit(effects):
    """Return the frames for hosts that precede the tick's first write."""
    first = next(index for index, effect in enumerate(effects) if isinstance(effect, fx.Persist))
    return [getattr(each, "frame", each) for each in effects[:first] if isinstance(each, fx.HostEffect)]


def test_only_the_confirmation_precedes_the_commit(net):
    a, b = net.attach(a=1, b=1)
    effects = net.tick(1, send_and_hold_the_copy(net, a, "b"))
    assert [(type(frame), frame.last_number) for frame in before_the_commit(effects)] == [(Uack, 1)]
    net.drain()
    assert (a.receipts, b.got) == ({1: "stored"}, ["m"])


def crash_after_the_confirmation(net):
    """Return the sender and the recipient of a message that station 1 has confirmed, and has not given a position."""
    a, b = net.attach(a=1, b=1)
    copied, position = send_and_hold_the_copy(net, a, "b"), net.disks[1].last_position
    a.reach = set()
    net.crash_after[1] = 1
    net.tick(1, copied)
    net.deliver()
    assert (a.receipts, net.disks[1].last_position) == ({1: "stored"}, position)
    for host in (a, b):
        host.closed(host.channel)
    return a, b


def continue_at(net, slot, a, b):
    a.move(slot)
    net.wait_for(lambda: a.station == slot)
    a.send("next", to="b")
    net.wait_for(lambda: len(b.got) == 2)
    assert (a.receipts, b.got) == ({1: "stored", 2: "stored"}, ["m", "next"])


@pytest.mark.rules("proof_uncommitted")
def test_the_proof_of_a_confirmation_stops_no_station_that_crashed_before_its_commit(net):
    a, b = crash_after_the_confirmation(net)
    net.start(1)
    continue_at(net, 1, a, b)
    net.drain()


def test_after_such_a_crash_welcome_confirms_no_less_than_the_host_has_been_told(net):
    a, b = crash_after_the_confirmation(net)
    welcomes, receive = [], a.receive
    a.receive = lambda channel, frame: (welcomes.extend([frame] * isinstance(frame, Welcome)), receive(channel, frame))
    net.hold = claims_to(1)
    net.start(1)
    a.move(1)
    net.run(500 * MS)
    net.release()
    continue_at(net, 1, a, b)
    assert {welcome.last_number for welcome in welcomes} == {1}


@pytest.mark.rules("subscription_confirmed_early")
@pytest.mark.parametrize("is_followed", [False, True])
def test_a_subscription_is_confirmed_after_the_commit_of_its_position(net, is_followed):
    """A message that is published after the receipt could otherwise be placed before it, once the station restarts."""
    (a,) = net.attach(a=1)
    net.hold = claims_to(1)
    a.subscribe()
    if is_followed:
        a.send("m")
    (source, _, claims), net.held, net.hold = net.held[-1], [], nothing
    assert before_the_commit(net.tick(1, lambda core: core.receive_peer(source, claims))) == []
    net.deliver()
    assert list(a.receipts.values()) == ["stored"] * (1 + is_followed)


def test_a_confirmed_message_outlives_its_station(net):
    continue_at(net, 3, *crash_after_the_confirmation(net))


def test_the_next_pong_proves_the_position(net):
    a, _ = net.attach(a=1, b=2)
    a.send("m", to="b")
    positions = [int.from_bytes(a.core.session.proof[:6])]
    a.do(lambda core: core.probe())
    positions.append(int.from_bytes(a.core.session.proof[:6]))
    assert positions == [net.disks[1].last_position - 1, net.disks[1].last_position]


@pytest.mark.parametrize("slots", [(1,), (1, 2), (1, 2, 3)])
def test_with_one_copy_the_confirmation_follows_the_commit(slots):
    net = Group(*slots, copies=1)
    (a,) = net.attach(a=1)
    data = Data(a.core.status()["epoch"], 1, a.core.session.inbox.position, None, b"m")
    effects = net.tick(1, lambda core: core.receive_host(a.channel, a.number, data))
    assert before_the_commit(effects) == []
    assert [each for each in effects if isinstance(each, fx.SendHost) and isinstance(each.frame, Uack)]


@pytest.mark.rules("peer_entry_confirmed_early")
def test_an_entry_of_a_peer_is_confirmed_after_it_is_stored_here(net):
    """Until that commit, the peer has the only copy."""
    a, b = net.attach(a=2, b=1)
    net.hold = entries(of=2)
    a.send("m", to="b")
    late = next(frame for _, target, frame in net.held if target == 1)
    net.hold, net.held = nothing, []
    a.misses = (Data,)
    net.kill(2)
    a.move(1)
    net.wait_for(lambda: a.station == 1)
    effects = net.tick(1, lambda core: core.receive_peer(2, late))
    assert before_the_commit(effects) == []
    net.deliver()
    assert (a.receipts, b.got) == ({1: "stored"}, ["m"])


@pytest.mark.rules("confirmation_overtakes")
def test_a_confirmation_overtakes_no_frame_of_its_own_tick(net):
    """An agent takes a UACK for the end of a WAIT, and would keep waiting if it got them the other way round."""
    a, _ = net.attach(a=1, b=2)
    copied, epoch = send_and_hold_the_copy(net, a, "b"), a.core.status()["epoch"]
    position = a.core.session.inbox.position
    effects = net.tick(
        1,
        lambda core: core.receive_host(a.channel, a.number, Ping(epoch, position)),
        lambda core: core.set_uplinks("the disk is full"),
        lambda core: core.receive_host(a.channel, a.number, Data(epoch, 2, position, None, b"held")),
        lambda core: core.set_uplinks(None),
        copied,
    )
    assert [type(each.frame) for each in effects if isinstance(each, fx.SendHost)] == [Pong, Wait, Uack]


def test_routine_claims_travel_with_data():
    """At 10 messages a second, rounds of their own would take 10 CLAIMS frames for each message."""
    net = Group(1, 2, 3)
    hosts = net.attach(a=1, b=2, c=3)
    net.sent.clear()
    alone = 0
    for number in range(30):
        hosts[number % 3].send("m")
        before = len(net.frames(Claims))
        net.run(100 * MS - 1)
        alone += len(net.frames(Claims)) - before
    assert alone <= 3 * 6  # the heartbeats of three seconds
    assert len(net.frames(Claims)) <= 5 * 30


def test_rounds_do_not_wait_while_a_station_depends_on_them():
    """Station 3 learns of the entries of station 1 only from the others."""
    net = Group(1, 2, 3, 4, 5)
    a, b = net.attach(a=1, b=3)
    net.lose = lambda source, target, frame: {source, target} == {1, 3}
    net.run(5 * SECOND)
    for count in range(1, 10):
        a.send("m", to="b")
        net.wait_for(lambda count=count: len(b.got) == count, 600 * MS)


def test_the_last_message_of_a_burst_still_becomes_stable(net):
    a, _ = net.attach(a=1, b=2)
    for _ in range(3):
        a.send("m", to="b")
    last = net.cores[1].highest_known(1)
    net.wait_for(lambda: all(core.station.fifo.stable[1] >= last for core in net.cores.values()), SECOND // 3)
