"""The decisions that a station's core makes or postpones while its configuration may lack entries."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.catch_up import CatchUpState
from roamcast.middleware.model.effects import HandedOver, Renew
from roamcast.middleware.model.host_frames import Leave, Left, Msg, Uack, Wait
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import Adopt
from roamcast.middleware.station.core import StationCore
from tests.unit.middleware.conftest import record_ticks
from tests.unit.middleware.custody.on_topics import SUB, TOPIC, configure, subscribe, topics
from tests.unit.middleware.fake_host import GAP

SETTLED = CatchUpState(has_peers=True)
BEHIND = CatchUpState(has_peers=True, is_behind=True)


def set_state(net, slot, state):
    net.tick(slot, lambda core: core.set_catch_up(state))


def check(net, slot):
    net.tick(slot, StationCore.begin_denial_check, StationCore.end_denial_check)
    net.deliver()


@pytest.mark.rules("refuses_while_behind", "leave_overtakes_held")
def test_only_the_sender_of_an_undecidable_message_waits(net, crowd):
    a, b, c, _ = crowd
    set_state(net, 1, BEHIND)
    assert [type(frame) for frame in a.send(b"first", "late")] == [Wait]
    assert a.send(b"second", "c") == [], "a UACK would make the agent send its outbox again and again"
    a.transmit(Leave(a.last_epoch))
    b.write(b"other", to="c")
    assert c.got == [b"other"] and not a.frames(Left)
    late = net.enrol("late", 2)
    set_state(net, 1, SETTLED)
    assert isinstance(a.received[-1], Uack)
    a.resend()
    net.deliver()
    late.attach(2)
    assert (a.got, late.got, c.got) == ([], [b"first"], [b"other", b"second"])


@pytest.mark.parametrize(("is_behind", "got"), [(True, []), (False, [b"!t"])])
def test_a_provisional_permission_grants_nothing(net, crowd, is_behind, got):
    a, b, _, _ = crowd
    set_state(net, 1, CatchUpState(True, is_behind, True, is_provisional=lambda kind, host, topic: host == a.number))
    a.publish(SUB, "t")
    b.publish(SUB, "t")
    net.deliver()
    assert (a.got, b.got) == (got, [b"+t"])


@pytest.mark.rules("denial_unchecked")
@pytest.mark.parametrize("is_attached", [True, False])
@pytest.mark.parametrize("is_revoked", [True, False])
def test_a_denial_pauses_the_stream_and_a_check_decides(net, crowd, is_attached, is_revoked):
    a, _, _, p = crowd
    set_state(net, 1, SETTLED)
    subscribe(net, a)
    a.ack()
    if not is_attached:
        a.cut()
    configure(net, 1, deny=[a])
    p.publish(TOPIC, "t", b"news")
    p.send(b"direct", "a")
    net.deliver()
    if not is_attached:
        a.arrive(1)
    assert a.got == [b"+t"]
    if not is_revoked:
        configure(net, 1)
    check(net, 1)
    assert a.got == [b"+t", b"~t" if is_revoked else b"news", b"direct"]


@pytest.mark.parametrize("is_paused", [False, True])
def test_an_incomplete_station_does_not_end_a_subscription_that_the_host_repeats(net, crowd, is_paused):
    a, _, _, p = crowd
    subscribe(net, a)
    set_state(net, 1, CatchUpState(has_peers=True, is_incomplete=True, is_provisional=lambda *entry: True))
    configure(net, 1, deny=[a] * is_paused)
    subscribe(net, a)
    p.publish(TOPIC, "t", b"news")
    configure(net, 1)
    assert a.got == [b"+t", b"+t", b"news"]


def test_a_repeated_subscription_waits_for_the_check_of_its_denial(net, crowd):
    a = crowd[0]
    set_state(net, 1, SETTLED)
    subscribe(net, a)
    configure(net, 1, deny=[a])
    assert [type(frame) for frame in a.publish(SUB, "t")] == [Wait]
    a.received.clear()
    configure(net, 1)
    assert a.frames(Uack) and a.got == [b"+t"]


@pytest.mark.parametrize(("is_granted_here", "last"), [(True, b"~t"), (False, b"between")])
def test_only_an_entry_of_a_peer_can_undo_a_local_revocation(net, crowd, is_granted_here, last):
    a, _, _, p = crowd
    set_state(net, 1, SETTLED)
    subscribe(net, a)
    net.tick(1, lambda core: core.set_topics(topics(deny=[a]), is_local=True))
    p.publish(TOPIC, "t", b"between")
    net.deliver()
    net.tick(1, lambda core: core.set_topics(topics(), is_local=is_granted_here))
    net.deliver()
    assert a.got == [b"+t", last]


@pytest.mark.rules(sender_backlog_max=100)
def test_a_quota_refuses_nothing_until_the_station_has_caught_up(net, crowd):
    a = crowd[0]
    set_state(net, 1, BEHIND)
    assert [type(frame) for frame in a.send(b"x" * 200, "b")] == [Wait]
    set_state(net, 1, SETTLED)
    a.resend()
    net.deliver()
    assert a.got == [b"refused"]


def test_a_host_whose_permission_arrived_while_it_slept_needs_no_check(net, crowd):
    a = crowd[0]
    subscribe(net, a)
    a.cut()
    set_state(net, 1, CatchUpState(has_peers=True, is_incomplete=True))
    configure(net, 1, deny=[a])
    configure(net, 1)
    a.arrive(1)
    assert net.cores[1].hosts_with_denials == 0


def test_a_check_does_not_cover_a_later_denial(net, crowd):
    a, b, _, _ = crowd
    set_state(net, 1, SETTLED)
    for host in (a, b):
        subscribe(net, host)
    configure(net, 1, deny=[a])
    net.tick(1, StationCore.begin_denial_check)
    configure(net, 1, deny=[a, b])
    net.tick(1, StationCore.end_denial_check)
    net.deliver()
    assert (a.got, b.got) == ([b"+t", b"~t"], [b"+t"])
    check(net, 1)
    assert b.got == [b"+t", b"~t"]


@pytest.mark.rules("spool_unchecked", tokenless="a")
def test_a_host_brings_its_spool_to_a_station_that_lacks_its_permission(net, crowd):
    a, _, _, p = crowd
    a.misses = (Msg,)
    subscribe(net, a)
    p.publish(TOPIC, "t", b"news")
    net.deliver()
    set_state(net, 3, BEHIND)
    configure(net, 3, deny=[a])
    a.misses = ()
    a.attach(3)
    assert a.got == []
    configure(net, 3)
    assert a.got == [b"+t", b"news"]


@pytest.mark.rules("expires_while_behind", away_max=10 * SECOND, clock_settle=0)
def test_a_host_expires_only_by_a_limit_that_is_known_to_be_current(net, crowd):
    a, _, _, p = crowd
    a.cut()
    set_state(net, 1, CatchUpState(has_peers=True, is_incomplete=True))
    p.write(b"x" * 200, to="a")
    net.run(40 * SECOND)
    assert not net.disks[1].host_states[a.number].has_expired
    set_state(net, 1, SETTLED)
    net.run(70 * SECOND)
    assert net.disks[1].host_states[a.number].has_expired


def test_a_superseded_enrolment_is_reported_once_and_costs_no_other_message(net, crowd):
    a, b, _, p = crowd
    a.cut()
    p.write(b"waiting", to="a")
    assert [net.cores[3].may_have_backlog(host.number) for host in (a, b)] == [True, False]
    for slot in net.slots:
        net.tick(slot, lambda core: core.note_superseded("a", 3 << 32 | 8))
    for slot in (1, 2):
        a.arrive(slot)
        b.arrive(slot)
    assert (a.got, b.got) == ([GAP, b"waiting"], [])


@pytest.mark.parametrize("is_handing_over", [False, True])
def test_the_configuration_delays_both_ends_of_a_handover(net, crowd, is_handing_over):
    ticks = record_ticks(net)
    net.hold = lambda source, target, frame: isinstance(frame, Adopt)
    net.tick(1, lambda core: core.retire(2))
    if is_handing_over:
        net.run(20 * SECOND)
    net.tick(1, lambda core: core.set_configuration_obstacles(("entries",)))
    net.release()
    net.run(20 * SECOND)
    assert net.cores[1].view.handing_over == is_handing_over and net.cores[1].retirement_obstacles() == ["entries"]
    assert not any(HandedOver(2) in effects for effects in ticks)
    net.tick(1, lambda core: core.set_configuration_obstacles(()))
    net.run(5 * SECOND)
    assert any(HandedOver(2) in effects for effects in ticks)


@pytest.mark.rules(slots=(1, 2))
def test_the_last_station_takes_its_hosts_back_from_a_handover(net, pair):
    a, b = pair
    a.misses = (Msg,)
    b.write(b"in flight", to="a")
    net.tick(1, lambda core: core.retire(2))
    net.run(20 * SECOND)
    assert net.cores[1].view.handing_over
    net.crash(2)
    assert Renew() in net.tick(1, lambda core: core.close_station(2, 0), StationCore.cancel_retirement)
    net.restart(1)
    a.misses = ()
    a.attach(1)
    assert a.got == [GAP, b"in flight"]
