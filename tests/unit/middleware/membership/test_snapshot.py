"""The contents of a snapshot in many parts: backlog, floors, subscriptions, retained messages and duplicates."""

from __future__ import annotations

from dataclasses import replace

import pytest

from roamcast.middleware.model.host_frames import Msg, Welcome
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import Snapshot
from roamcast.middleware.model.topics import Topics
from tests.unit.middleware.custody.on_topics import RETAINED, TOPIC, UNSUB, configure, subscribe
from tests.unit.middleware.delivery.stored import backlog, kept
from tests.unit.middleware.fake_host import GAP


@pytest.fixture(autouse=True)
def small_parts(monkeypatch):
    monkeypatch.setattr("roamcast.middleware.membership.snapshot.PART_ROWS", 2)
    monkeypatch.setattr("roamcast.middleware.membership.snapshot.PART_HOSTS", 1)


def join_until(net, slot: int, parts: int) -> None:
    """Let a station join at station 1, and lose all parts of its snapshot after the first `parts`."""
    net.sent.clear()
    net.lose = lambda source, target, frame: isinstance(frame, Snapshot) and len(net.frames(Snapshot)) > parts
    net.join(1, slot)
    net.run(SECOND // 2)


def finish(net, slot: int) -> None:
    net.lose = lambda *flight: False
    net.run(4 * SECOND)
    net.renewed(slot)
    configure(net, *net.cores)
    assert net.view(slot).serving


def replicated(net, slot: int) -> dict:
    """Return the hosts' states and sequence numbers at a station, without what depends on its own order or clock."""
    registry = net.cores[slot].station.registry
    return {
        number: (replace(state, since=0, numbers=(), changes=()), [change[1:] for change in state.changes])
        for number, state in registry.states.items()
    } | registry.delivered


@pytest.fixture
def sleepers(make_net, tokenless):
    """Two stations. Host a subscribes to t, and is absent with four messages in the backlog; b has only `m2` left."""
    net = make_net(1, 2, tokenless=tokenless)
    configure(net)
    a, b, w = net.enrol("a"), net.enrol("b"), net.enrol("w", home=2)
    for host, slot in ((a, 1), (b, 1), (w, 2)):
        host.arrive(slot)
    subscribe(net, a)
    a.ack()
    a.cut()
    w.publish(RETAINED, "t", b"t1")
    w.publish(RETAINED, "u", b"u1")
    w.write(b"m1")
    b.ack()
    b.cut()
    w.write(b"m2")
    w.write(b"direct", to="a")
    net.run(30 * SECOND)
    assert backlog(net, 1) == [b"t1", b"m1", b"m2", b"direct"]
    return net, a, b, w


@pytest.mark.parametrize(
    ("tokenless", "ended", "on_topic"), [("", [], [b"t1"]), ("a b w", [b"~"], [])], ids=["tokens", "no tokens"]
)
def test_a_new_station_serves_absent_hosts_after_all_others_are_lost(sleepers, ended, on_topic):
    net, a, b, w = sleepers
    net.join(1, 3)
    finish(net, 3)
    assert replicated(net, 3) == replicated(net, 1)
    net.lose_station(1)
    net.lose_station(2)
    for host in (a, b):
        net.admit(host, 3, stands=((3, 0),))
    assert a.got == [b"+t", GAP, *ended, *on_topic, b"m1", b"m2", b"direct"]
    assert b.got == [b"m1", GAP, *ended, b"m2"]
    assert net.admit(w, 3).last_number == 5


@pytest.mark.parametrize("restarts", [0, 1, 3], ids=["no restart", "sponsor restarts", "joiner restarts"])
@pytest.mark.parametrize("parts", [1, 2, 4])
def test_changes_during_the_transfer_are_included(sleepers, parts, restarts):
    """The transfer stalls among the entries, the hosts or the retained messages, while all of them change."""
    net, a, b, w = sleepers
    join_until(net, 3, parts)
    assert net.view(3).sponsor == 1
    b.arrive(2)
    subscribe(net, b, "u")
    b.ack()
    w.publish(RETAINED, "t", b"t2")
    w.write(b"m3")
    net.run(16 * SECOND)
    if restarts:
        net.restart(restarts)
    finish(net, 3)
    assert replicated(net, 3) == replicated(net, 1)
    for host in (a, b):
        host.arrive(3)
    w.publish(TOPIC, "u", b"u2")
    net.deliver()
    subscribe(net, b, "t")
    subscribe(net, a, "u")
    assert a.got == [b"+t", b"t1", b"m1", b"m2", b"direct", b"t2", b"m3", b"+u", b"=u1"]
    assert b.got == [b"m1", b"m2", b"+u", b"=u1", b"m3", b"u2", b"+t", b"=t2"]
    for host in (a, b, w):
        host.ack()
    net.run(30 * SECOND)
    assert kept(net) == 0


def test_a_complete_snapshot_stays_although_its_sponsor_is_removed_before_the_core_is_rebuilt(sleepers):
    net = sleepers[0]
    join_until(net, 3, 1)
    joining = net.cores[3]
    finish(net, 3)
    joining.begin(joining.station.now + SECOND, joining.station.wall + SECOND)
    joining.set_stations((("two", 2, "", b""),))
    joining.close_station(1, 0)
    joining.expire()
    assert joining.flush() == []


def test_entries_that_the_sponsor_drops_during_the_transfer_are_dropped_at_the_new_station_too(sleepers):
    net, a, b, _ = sleepers
    join_until(net, 3, 1)
    for host in (a, b):
        host.arrive(2)
    net.run(30 * SECOND)
    assert (backlog(net, 1), backlog(net, 3)) == ([], [b"t1", b"m1"])
    finish(net, 3)
    a.arrive(3)
    assert a.entries() == []
    net.run(30 * SECOND)
    assert kept(net) == 0


def test_subscription_changes_that_the_host_has_not_received_keep_their_positions(sleepers):
    net, a, _, w = sleepers
    a.arrive(1)
    a.misses = (Msg,)
    w.publish(TOPIC, "t", b"last on t")
    w.publish(TOPIC, "u", b"before the SUB")
    net.deliver()
    a.publish(UNSUB, "t")
    subscribe(net, a, "u")
    w.publish(TOPIC, "t", b"after the UNSUB")
    w.publish(TOPIC, "u", b"first on u")
    net.deliver()
    a.cut()
    a.misses = ()
    a.got.clear()
    net.join(1, 3)
    finish(net, 3)
    a.arrive(3)
    assert a.got == [b"last on t", b"-t", b"+u", b"=u1", b"first on u"]


def test_a_partial_snapshot_is_replaced_when_the_sponsor_is_lost(sleepers):
    net, a, _, w = sleepers
    a.arrive(2)
    a.misses = (Msg,)
    w.write(b"m3")
    join_until(net, 3, 4)
    net.tick(3, lambda core: core.set_stations((("two", 2, "", b""),)))
    net.lose_station(1)
    finish(net, 3)
    assert replicated(net, 3) == replicated(net, 2)
    a.misses = ()
    a.arrive(3)
    assert a.entries() == [b"m3"]


@pytest.mark.parametrize("seconds", [1, 30], ids=["log", "backlog"])
def test_a_new_station_knows_both_ids_of_a_resent_message(make_net, seconds):
    """The sponsor has delivered the entry of station 1 first. The reader's token covers only that of station 2."""
    net = make_net(1, 2)
    sender, sleeper, reader = net.enrol("sender"), net.enrol("sleeper"), net.enrol("reader", home=2)
    for host in (sender, sleeper, reader):
        host.arrive(host.last)
    sleeper.cut()
    net.run(6 * SECOND)
    net.lose = lambda *flight: True
    sender.misses = (object,)
    sender.send(b"once")
    sender.misses = ()
    sender.hello(2)
    net.run(2 * SECOND)
    assert sender.last_frame(Welcome).last_number == 0
    sender.resend()
    reader.cut()
    net.lose = lambda *flight: False
    net.run(3 * SECOND)
    sender.write(b"next")
    net.run(seconds * SECOND)
    assert [len(net.disks[slot].duplicates) for slot in (1, 2)] == [1, 1]
    net.join(1, 3)
    finish(net, 3)
    for host in (reader, sleeper):
        host.arrive(3)
        assert host.got == [b"once", b"next"]
    sender.arrive(3)
    assert sender.last_frame(Welcome).last_number == 2
    net.run(30 * SECOND)
    assert (kept(net), net.disks[3].duplicates) == (0, {})


@pytest.mark.rules("joiner_keeps_forgotten_host")
@pytest.mark.parametrize("has_record", [False, True])
def test_a_closed_host_from_the_snapshot_is_left_over_unless_the_station_has_its_record(make_net, has_record):
    net = make_net(1, 2)
    closed, revoked = net.enrol("closed"), net.enrol("revoked")
    for slot in net.cores:
        net.tick(slot, lambda core: (core.revoke(closed.number), core.revoke(revoked.number)))
        net.tick(slot, lambda core: core.set_topics(Topics(closed={closed.number})))
    net.run(SECOND)
    del net.hosts["revoked"]  # no configuration names it, as after a concurrent enrolment
    if not has_record:
        del net.hosts["closed"]
    join_until(net, 3, parts=1)
    net.tick(3, lambda core: core.forget([closed.number]))
    finish(net, 3)
    net.restart(3)
    assert net.cores[3].left_over_hosts() == ([] if has_record else [closed.number])
