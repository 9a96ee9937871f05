"""Receipts of refused messages whose sender misses REJECTED, and expires before the refusal arrives in its stream."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.host_frames import Msg, Rejected, Uack
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import SECOND
from tests.unit.middleware.failover.group import COLLECTED, Group


def send_unheard(ada, *, is_stored):
    """Send one message that is accepted and two that are refused. Another session may confirm all three."""
    ada.misses = (Rejected, Uack, Msg)
    ada.send("lost cause", to="nobody")
    ada.send("fine", to="bob")
    ada.subscribe("no such topic")
    if is_stored:
        ada.suspend()
        ada.move(1)
        ada.net.run(SECOND // 2)
        assert ada.receipts == {1: "stored", 2: "stored", 3: "stored"}
    ada.suspend()
    ada.misses = ()


def expire(net, host):
    net.tick(1, lambda core: core.expiry.expire(core.station.registry.state(host.number), "of the test"))
    net.deliver()


@pytest.mark.rules("hidden_refusals_unlisted")
@pytest.mark.parametrize(("is_stored", "outcome"), [(False, "unknown"), (True, "lost")])
@pytest.mark.parametrize("waited", [0, 2 * COLLECTED], ids=["in the log", "in the backlog"])
@pytest.mark.parametrize("is_deleted", [False, True])
def test_no_refused_message_stays_stored(net, is_stored, outcome, waited, is_deleted):
    ada, bob = net.attach(ada=1, bob=2)
    send_unheard(ada, is_stored=is_stored)
    net.run(waited)
    assert bool(net.backlog(2)) == bool(waited)
    expire(net, ada)
    if is_deleted:
        net.run(2 * COLLECTED)
        assert net.kept() == {}
        net.restart(2)
    ada.move(2)
    net.wait_for(lambda: "Discontinuity" in ada.got)
    assert ada.receipts == {1: outcome, 2: "stored", 3: outcome}
    assert bob.got == ["fine"]
    net.drain()
    assert not any(disk.host_states[ada.number].discarded_refusals for disk in net.disks.values())


def test_a_refusal_that_the_sender_has_heard_keeps_its_receipt():
    net = Group(1, 2)
    [ada] = net.attach(ada=1)
    ada.misses = (Msg,)
    ada.send("lost cause", to="nobody")
    ada.suspend()
    ada.misses = ()
    expire(net, ada)
    net.run(2 * COLLECTED)
    ada.move(2)
    net.wait_for(lambda: "Discontinuity" in ada.got)
    assert ada.receipts == {1: "refused"}


def test_many_refusals_that_the_sender_has_heard_are_not_reported_again(net):
    [ada] = net.attach(ada=1)
    ada.misses = (Msg,)
    for _ in range(11):
        ada.do(lambda core: [core.submit(b"", "nobody", Kind.MAIL) for _ in range(100)])
    ada.suspend()
    ada.misses = ()
    expire(net, ada)
    ada.move(2)
    net.wait_for(lambda: "Discontinuity" in ada.got)
    assert list(ada.receipts.values()) == ["refused"] * 1_100


def test_refused_subscriptions_are_found_although_the_state_remembers_only_a_few(net):
    [ada] = net.attach(ada=1)
    ada.misses = (Rejected, Uack, Msg)
    for _ in range(20):
        ada.subscribe("no such topic")
    ada.suspend()
    ada.misses = ()
    expire(net, ada)
    ada.move(2)
    net.wait_for(lambda: "Discontinuity" in ada.got)
    assert list(ada.receipts.values()) == ["unknown"] * 20
