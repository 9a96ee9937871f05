"""When a station is removed with mail in transit, no station waits for it, and all other mail stays in order."""

from __future__ import annotations

import pytest

from roamcast.middleware.causal_unicast.effects import MailLost, MailPersist
from roamcast.middleware.causal_unicast.errors import MailRefused
from roamcast.middleware.causal_unicast.station import MailStation
from roamcast.middleware.errors import InvariantError
from roamcast.middleware.model.effects import Notice
from roamcast.middleware.model.mail_records import MailImage

A, B, L, Q = range(4)
"""Q is the station that is removed."""


def retire(net, *slots):
    for slot in slots:
        net.tick(slot, MailStation.retire, Q)


def test_mail_to_a_removed_station_is_abandoned_and_reported(make_network):
    net = make_network(4)
    net.send(A, Q, b"1")
    net.send(A, B, b"2")
    net.send(A, Q, b"3")
    retire(net, A)
    lost, notice, persist = net.effects
    assert lost == MailLost(Q, (1, 3))
    assert isinstance(notice, Notice) and notice.fields == {"to": Q, "mails": 2}
    assert isinstance(persist, MailPersist)
    assert net.images[A].outgoing == {B: {2: net.mails[b"2"]}} and net.records(A) == {(A, B): 2}
    with pytest.raises(MailRefused, match="has been removed"):
        net.up[A].send(Q, b"4")
    retire(net, A)
    assert net.effects == []
    net.crash(A)
    net.start(A)
    assert net.up[A].unacknowledged(Q) == 0


def test_a_crash_before_the_commit_repeats_the_report(make_network):
    net = make_network(4)
    net.send(A, Q, b"1")
    net.crash_after[A] = 2
    retire(net, A)
    net.start(A)
    retire(net, A)
    assert [effect for effect in net.reported[A] if isinstance(effect, MailLost)] == [MailLost(Q, (1,))] * 2


def test_mail_that_waits_for_lost_mail_is_released(make_network):
    net = make_network(4)
    net.send(Q, L, b"lost")
    net.send(Q, A, b"to a")
    net.arrive(b"to a")
    net.send(A, L, b"after")
    net.arrive(b"after")
    assert net.delivered(L) == []
    retire(net, L)
    assert net.delivered(L) == [b"after"]
    assert [type(effect) for effect in net.effects[:1]] == [MailPersist]


@pytest.mark.parametrize("mutants", [(), ("retired_recorded", "retired_awaited")])
def test_a_header_does_not_restore_s_records_from_a_removed_station(make_network, mutants):
    net = make_network(4, mutants=frozenset(mutants))
    net.send(Q, L, b"lost")
    net.send(Q, A, b"to a")
    net.arrive(b"to a")
    net.send(A, B, b"from a")
    retire(net, B, L)
    net.arrive(b"from a")
    assert bool(net.records(B)) == bool(mutants)
    net.send(B, L, b"after")
    net.send(A, L, b"from a too")
    net.arrive(b"after", b"from a too")
    assert net.delivered(L) == ([] if mutants else [b"after", b"from a too"])


def test_a_header_does_not_restore_s_records_to_a_removed_station(make_network):
    net = make_network(4)
    net.send(A, Q, b"to q")
    net.send(A, B, b"m")
    retire(net, B)
    net.arrive(b"m")
    assert net.records(B) == {}


@pytest.mark.parametrize("mutants", [(), ("supersede_early",)])
def test_lost_mail_does_not_supersede_s_records(make_network, mutants):
    """Q's lost mail to L follows x. If it had superseded the s-record of x, no station would know of x."""
    net = make_network(4, mutants=frozenset(mutants))
    net.send(A, L, b"x")
    net.send(A, Q, b"to q")
    net.arrive(b"to q")
    net.send(Q, L, b"lost")
    net.send(Q, B, b"to b")
    net.arrive(b"to b")
    retire(net, A, B, L)
    net.send(B, L, b"after")
    net.arrive(b"after", b"x")
    assert net.delivered(L) == ([b"after"] if mutants else [b"x", b"after"]), "without its s-record, x is a duplicate"


@pytest.mark.parametrize("mutants", [(), ("held_unseen",)])
def test_held_mail_of_a_removed_station_is_awaited_without_an_s_record(make_network, mutants):
    """Q's mail to L supersedes x in B's header. B drops that s-record, but L still detects it by the vector."""
    net = make_network(4, mutants=frozenset(mutants))
    net.send(A, L, b"x")
    net.send(A, Q, b"to q")
    net.arrive(b"to q")
    net.send(Q, L, b"z")
    net.arrive(b"z")
    net.acknowledge()
    assert net.held(L) == [b"z"]
    net.send(Q, B, b"to b")
    assert net.mails[b"to b"].records == ((Q, L, 1),)
    net.arrive(b"to b")
    retire(net, B, A, L)
    assert net.records(B) == {}
    net.send(B, L, b"after")
    net.arrive(b"after")
    assert net.delivered(L) == ([b"after", b"z"] if mutants else [])
    net.arrive(b"x")
    assert mutants or net.delivered(L) == [b"x", b"z", b"after"]


def test_held_mail_of_a_removed_station_is_delivered_in_order_with_gaps(make_network):
    net = make_network(4)
    for body in (b"1", b"2", b"3", b"4"):
        net.send(Q, L, body)
    net.arrive(b"4", b"2")
    retire(net, L)
    assert net.delivered(L) == [b"2", b"4"] and net.held(L) == []


def test_late_mail_from_a_removed_station_is_refused(make_network):
    net = make_network(4)
    net.send(Q, L, b"late")
    retire(net, L)
    net.arrive(b"late")
    assert net.delivered(L) == [] and net.acked(L, Q) == [] and net.rejected(L) == ["mail-retired"]


def test_a_slot_is_never_reused_and_a_station_cannot_remove_itself(make_network):
    net = make_network(4)
    retire(net, A)
    with pytest.raises(InvariantError):
        net.up[A].add(Q)
    with pytest.raises(InvariantError):
        net.up[A].retire(A)


def test_a_removal_survives_a_restart_and_a_new_station_can_be_added(make_network):
    net = make_network(4)
    retire(net, A)
    net.crash(A)
    net.start(A)  # the driver names Q among the peers still
    net.send(Q, A, b"late")
    net.arrive(b"late")
    assert net.rejected(A) == ["mail-retired"]
    net.tick(A, MailStation.add, 9)
    assert net.tick(A, MailStation.send, 9, b"m") == 1
    net.slots.append(9)
    net.images[9], net.reported[9] = MailImage(), []
    net.start(9)
    net.settle(A, 9)
    assert net.delivered(9) == [b"m"] and net.images[A].outgoing[9] == {}
