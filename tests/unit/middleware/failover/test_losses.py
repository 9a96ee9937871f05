"""Deliveries after a station is lost with the only copy of a message, or returns with an old store."""

from __future__ import annotations

from copy import deepcopy
from dataclasses import replace

import pytest

from roamcast.middleware.model.delivery_log import CLOSED, LOSSY, RETIRED, Logged
from roamcast.middleware.model.host_frames import (
    PROTOCOL_VERSION,
    Ack,
    Detach,
    Hello,
    Msg,
    Ping,
    ResumeToken,
    Seen,
    Uack,
    Welcome,
)
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.simulator.engine.disk import copy_state
from roamcast.middleware.state.restatement import Restatement
from tests.unit.middleware.failover.device import Device
from tests.unit.middleware.failover.group import COLLECTED, Group, entries
from tests.unit.middleware.failover.operations import events, lose


def split(net):
    """Cut the link of a pair, and wait until the first station goes on with one copy."""
    net.lose = lambda *flight: True
    net.wait_for_one_copy(1)


@pytest.mark.parametrize("restarts", [False, True])
def test_a_message_that_is_resent_after_the_loss_of_its_only_copy_is_not_repeated(restarts):
    net = Group(1, 2)
    ada, bob, cy = net.attach(ada=1, bob=1, cy=2)
    split(net)
    ada.misses = (Uack, Msg)
    ada.send("question")
    ada.suspend()
    assert bob.got == ["question"]
    lose(net, 1)
    if restarts:
        bob.boot(2)
    bob.send("answer")
    ada.misses = ()
    ada.move(2)
    ada.send("thanks")
    net.run(COLLECTED)
    assert bob.got == ["question", "Discontinuity", "answer", "thanks"]
    assert cy.got == ["Discontinuity", "answer", "question", "thanks"]


def test_a_sender_that_was_restored_with_the_station_reuses_numbers_and_nothing_is_dropped():
    net = Group(1, 2)
    ada, bob = net.attach(ada=1, bob=1)
    copy = deepcopy(ada.disk)
    split(net)
    ada.send("old 1")
    ada.send("old 2")
    ada.suspend()
    lose(net, 1)
    ada.disk = copy
    ada.boot(2)
    ada.send("new 1")
    ada.send("new 2")
    net.run(COLLECTED)
    assert bob.got == ["old 1", "old 2", "Discontinuity", "new 1", "new 2"]


def test_a_resent_message_below_an_orphan_reaches_a_new_subscriber():
    net = Group(1, 2)
    ada, bob = net.attach(ada=1, bob=1)
    split(net)
    ada.misses = (Uack, Msg)
    ada.publish("value", retain=True)
    ada.send("hi")
    ada.suspend()
    lose(net, 1)
    bob.subscribe()
    ada.misses = ()
    ada.move(2)
    net.run(COLLECTED)
    assert bob.got == ["hi", "Discontinuity", "+t", "value"]


@pytest.mark.parametrize("was_heard", [False, True])
def test_a_loss_is_reported_if_the_second_copy_came_into_force_after_the_failure(was_heard):
    net = Group(1, 2, 3, copies=1)
    (cy,) = net.attach(cy=2)
    if not was_heard:
        net.crash(1)
    for slot in net.cores:
        net.tick(slot, lambda core: core.configure(replace(net.settings, copies=2)))
    net.run(5 * SECOND)
    lose(net, 1)
    assert cy.got == ([] if was_heard else ["Discontinuity"])


@pytest.mark.rules("lost_numbers_replaced", "end_told_to_abandoned_attempt", slots=(1, 2))
def test_a_host_learns_of_all_its_losses_although_an_abandoned_attempt_was_answered_first(net):
    (ada,) = net.attach(ada=1)
    split(net)
    ada.subscribe()
    ada.move(2)
    net.links[ada.channel] = (2, Device(net, "ada", ada.number))  # station 2 does not see this connection close
    ada.channel = 0
    ada.move(1)
    ada.send("later", to="ada")
    assert ada.receipts == {1: "stored", 2: "stored"}
    ada.suspend()
    lose(net, 1)
    ada.move(2)
    net.run(SECOND)
    assert ada.receipts == {1: "lost", 2: "lost"}
    assert "SubscriptionEnded" in ada.got


def test_with_two_copies_a_loss_is_no_discontinuity():
    net = Group(1, 2, 3)
    ada, cy = net.attach(ada=1, cy=2)
    ada.send("before", to="cy")
    lose(net, 1)
    ada.send("after", to="cy")
    net.run(SECOND)
    assert (ada.got, cy.got) == ([], ["before", "after"])


def test_a_loss_is_reported_once_and_not_to_later_hosts():
    net = Group(1, 2, 3, copies=1)
    (cy,) = net.attach(cy=2)
    lose(net, 1)
    (late,) = net.attach(late=2)
    for slot in (3, 2):
        for host in (cy, late):
            host.move(slot)
        net.run(COLLECTED)
    assert (cy.got, late.got) == (["Discontinuity"], [])


@pytest.mark.parametrize("slot", [2, 3])
def test_a_gap_is_not_repeated_if_only_the_next_hello_confirms_it(slot):
    net = Group(1, 2, 3, copies=1)
    (cy,) = net.attach(cy=2)
    cy.suspend()
    lose(net, 1)
    cy.misses = (Ack, Ping, Detach)
    cy.move(2)
    cy.suspend()
    cy.misses = ()
    cy.move(slot)
    net.run(COLLECTED)
    assert cy.got == ["Discontinuity"]


def test_a_quiet_station_notices_that_it_lacks_entries_which_it_has_acknowledged():
    net = Group(1, 2, 3)
    (ada,) = net.attach(ada=1)
    net.run(COLLECTED)
    copy = copy_state(net.disks[3])
    ada.send("m")
    net.run(COLLECTED)
    net.disks[3] = copy
    net.restart(3)
    net.wait_for(lambda: "store-went-back" in events(net))


@pytest.mark.parametrize("owner", ["ada", "bob"])
def test_a_proof_stops_a_station_that_its_peers_vouch_for_unless_it_is_another_hosts(owner):
    net = Group(1, 2, 3, copies=1)
    ada, bob = net.attach(ada=1, bob=1)
    copy = copy_state(net.disks[1])
    net.lose = lambda source, target, frame: source == 1
    ada.send("only at 1", to="ada")
    for host in (ada, bob):
        host.suspend()
    proof = ada.disk.proof
    net.disks[1] = copy
    net.restart(1)
    host = net.hosts[owner]
    hello = Hello(PROTOCOL_VERSION, owner, host.disk.incarnation, False, 9, 1, 1, 0, 1, 240)
    net.up(net.connect(host, 1), replace(hello, proof=proof))
    assert ("store-went-back" in events(net)) == (owner == "ada")


@pytest.mark.parametrize(("token", "code"), [(ResumeToken((), (), ()), "bad-hello"), (None, "bad-seen")])
def test_a_host_of_a_lost_station_cannot_claim_a_number_that_would_overflow(token, code):
    net = Group(1, 2, 3)
    (ada,) = net.attach(ada=3)
    ada.suspend()
    lose(net, 3)
    channel, last, answers = net.connect(ada, 1), (1 << 63) - 1, []
    ada.receive = lambda channel, frame: answers.append(frame)
    net.up(
        channel,
        Hello(PROTOCOL_VERSION, "ada", ada.disk.incarnation, False, 9, 3, 8, 0, last if token else 1, 240, token),
    )
    net.up(channel, Seen(9, (), last, last, ()))
    net.run(SECOND)
    assert getattr(answers[-1], "code", answers) == code


def test_a_proof_stops_a_lone_station_that_was_rolled_back_in_place():
    net = Group(1)
    (ada,) = net.attach(ada=1)
    copy = copy_state(net.disks[1])
    ada.send("lost", to="ada")
    net.disks[1] = copy
    net.restart(1)
    net.wait_for(lambda: "store-went-back" in events(net))


def test_the_log_explains_a_gap_while_the_removal_waits_for_another_station():
    def losses(effects):
        return [each for each in effects if isinstance(each, Logged) and each.event in (LOSSY, CLOSED)]

    net = Group(1, 2, 3, copies=1)
    [ada] = net.attach(ada=1)
    net.kill(2)
    net.kill(3)
    assert losses(net.tick(1, lambda core: core.close_station(2, 0))) == [Logged(LOSSY, (2,))]
    net.run(20 * SECOND)
    assert ada.got == ["Discontinuity"]
    assert losses(net.cores[1].restate(Restatement(), 100)) == [Logged(LOSSY, (2,))]
    net.start(3)
    net.run(20 * SECOND)
    assert losses(net.cores[1].restate(Restatement(), 100)) == []


def test_the_log_announces_a_retirement_while_the_removal_waits_for_another_station():
    def removals(effects):
        return [each for each in effects if isinstance(each, Logged) and each.event in (RETIRED, LOSSY, CLOSED)]

    net = Group(1, 2, 3)
    net.kill(2)
    net.kill(3)
    assert removals(net.tick(1, lambda core: core.close_station(2, 1))) == [Logged(RETIRED, (2,))]
    assert removals(net.cores[1].restate(Restatement(), 100)) == [Logged(RETIRED, (2,))]
    net.start(3)
    net.run(20 * SECOND)
    assert removals(net.cores[1].restate(Restatement(), 100)) == []


def test_a_host_whose_enrolment_was_lost_is_a_member_from_its_first_attempt_to_attach():
    net = Group(1, 2, 3, copies=1)
    [office] = net.attach(office=2)
    net.lose = entries(of=1)
    [phone] = net.attach(phone=1)
    phone.send("lost with the enrolment", to="office")
    phone.suspend()
    lose(net, 1)
    phone.misses = (Welcome,)
    phone.move(2)
    phone.suspend()
    net.run(COLLECTED)
    for slot in (2, 3):
        assert net.disks[slot].hosts.keys() == net.disks[slot].host_states.keys() == {office.number, phone.number}
    phone.misses = ()
    phone.move(3)
    net.run(COLLECTED)
    office.send("job", to="phone")
    assert phone.got == ["Discontinuity", "SubscriptionEnded", "job"]
