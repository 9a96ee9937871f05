"""A sender whose state is restored during a partition, and that gives a sequence number to a second message."""

from __future__ import annotations

from copy import deepcopy

import pytest

from roamcast.middleware.model.host_frames import Uack
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.topics import Topic, Topics
from roamcast.middleware.simulator.engine.items import with_request
from tests.unit.middleware.failover.group import COLLECTED, Group, nothing
from tests.unit.middleware.failover.operations import events

JOB = (b"job", "ada", Kind.MAIL)
OTHERS = {
    "body": (b"bob", "ada", Kind.MAIL),
    "recipient": (b"job", "bob", Kind.MAIL),
    "broadcast": (b"job", None, Kind.BROADCAST),
    "topic": (b"job", "t", Kind.TOPIC),
    "subscription": (b"", "t", Kind.SUB),
    "request": (with_request(b"job"), "ada", Kind.MAIL),
}


def reuse_a_number(net, forgotten, new, waited=0, forgotten_count=1):
    """Send a message at station 1, restore the sender, and send another at station 2, which does not hear station 1."""
    office, *_ = net.attach(office=1, ada=1, bob=1)
    backup = deepcopy(office.disk)
    net.lose = lambda *_: True
    office.do(lambda core: [core.submit(*forgotten) for _ in range(forgotten_count)])
    net.wait_for(lambda: office.receipts.get(forgotten_count) == "stored", COLLECTED)
    office.disk, office.receipts, office.reach = backup, {}, {2}
    office.boot(2)
    office.do(lambda core: core.submit(*new))
    net.wait_for(lambda: office.receipts == {1: "stored"}, COLLECTED)
    net.run(waited)
    net.lose = nothing
    return office


@pytest.mark.rules("reused_number_unnoticed", slots=(1, 2))
@pytest.mark.parametrize("forgotten", OTHERS.values(), ids=OTHERS)
def test_the_sender_is_told_that_its_message_may_be_lost(net, forgotten):
    office = reuse_a_number(net, forgotten, JOB)
    net.wait_for(lambda: office.receipts == {1: "refused"}, COLLECTED)
    assert "host-reused-number" in events(net)
    office.send("again", to="ada")
    net.drain()
    assert net.hosts["ada"].got[-1] == "again"


@pytest.mark.parametrize("restarts", [False, True])
def test_the_first_entry_is_found_in_the_backlog_and_after_a_restart(restarts):
    net = Group(1, 2)
    office = reuse_a_number(net, OTHERS["body"], JOB, waited=2 * COLLECTED)
    assert all(any(one.row.kind is Kind.MAIL for one in net.backlog(slot)) for slot in net.slots)
    if restarts:
        for core in net.cores.values():
            core.retention._reuse.check = lambda: iter(())
        net.wait_for(lambda: net.duplicates == 2)
        for slot in net.slots:
            net.kill(slot)
            net.start(slot)
    net.wait_for(lambda: office.receipts == {1: "refused"}, COLLECTED)


def test_the_refusals_reach_a_sender_that_has_learned_of_its_rollback_first():
    net = Group(1, 2)
    office = reuse_a_number(net, OTHERS["body"], JOB, forgotten_count=3)
    outcomes = office.core.session.outcomes
    key = outcomes.incarnation32, 1
    net.wait_for(lambda: outcomes.find(key)[1] == "refused", COLLECTED)
    assert "StateLost" in office.got and outcomes.not_stored() == list(outcomes.reused) == [key]


def test_a_resend_to_a_topic_that_has_two_numbers_is_not_refused():
    net = Group(1, 2)
    [office] = net.attach(office=1)
    for slot in net.slots:
        net.tick(slot, lambda core, slot=slot: core.set_topics(Topics([Topic(10 + slot, "new")])))
    resend(net, office, (b"job", "new", Kind.TOPIC))


@pytest.mark.parametrize("message", [JOB, *OTHERS.values(), (b"job", "t", Kind.RETAINED)])
def test_a_message_that_is_only_resent_is_not_refused(message):
    net = Group(1, 2)
    office, *_ = net.attach(office=1, ada=1, bob=1)
    resend(net, office, message)


def resend(net, office, message):
    """Let both stations accept a message during a partition, and check that it stays stored."""
    net.lose = lambda *_: True
    office.misses = (Uack,)
    office.do(lambda core: core.submit(*message))
    office.misses = ()
    office.move(2)
    net.wait_for(lambda: office.receipts == {1: "stored"}, COLLECTED)
    net.lose = nothing
    net.wait_for(lambda: net.duplicates == 2, 5 * SECOND)
    net.drain()
    assert office.receipts == {1: "stored"}
