"""A host that has only received the lost messages of a rolled-back station never skips new ones in silence."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.host_frames import Uack
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.simulator.engine.disk import copy_state
from roamcast.middleware.station.core import StationCore
from tests.unit.middleware.failover.group import Group

NEW = [f"new {number}" for number in range(8)]


def rolled_back(net, misses=()):
    """Take a lone station back to before three messages to bob. Return bob and a third host."""
    ada, bob, cy = net.attach(ada=1, bob=1, cy=1)
    cy.suspend()
    net.run(600 * SECOND)
    copy = copy_state(net.disks[1])
    bob.misses = misses
    for number in range(3):
        ada.send(f"old {number}", to="bob")
    ada.suspend()
    bob.reach, bob.misses, bob.deliveries = set(), (), []
    net.kill(1)
    net.disks[1] = copy
    return bob, cy


def refill_and_return(net, bob, cy):
    net.start(1)
    cy.move(1)
    for body in NEW:
        cy.send(body, to="bob")
    net.run(6 * SECOND)
    bob.move(1)
    net.run(30 * SECOND)


@pytest.mark.rules("recipient_without_proof", slots=(1,))
def test_an_idle_recipient_stops_the_station(net):
    bob, cy = rolled_back(net)
    refill_and_return(net, bob, cy)
    assert "store-went-back" in net.rejected()


@pytest.mark.rules("unproven_position_trusted", slots=(1,))
def test_a_recipient_without_a_proof_gets_a_gap_and_every_new_message(net):
    bob, cy = rolled_back(net, misses=(Uack,))
    refill_and_return(net, bob, cy)
    assert bob.got == ["StateLost", "Discontinuity", *NEW] and "store-went-back" not in net.rejected()


def test_a_station_in_doubt_tells_a_recipient_that_is_ahead_of_it():
    net = Group(1)
    bob, _ = rolled_back(net, misses=(Uack,))
    net.start(1, linked=False)
    net.tick(1, StationCore.doubt_store)
    net.tick(1, StationCore.set_linked)
    bob.move(1)
    net.run(30 * SECOND)
    assert (bob.station, bob.got) == (1, ["StateLost", "Discontinuity"])


@pytest.mark.parametrize(("slots", "expected"), [((1,), 4), ((1, 2, 3), 0)])
def test_proofs_follow_deliveries_only_with_one_copy_and_once_a_second(slots, expected, monkeypatch):
    net = Group(*slots)
    ada, bob = net.attach(ada=1, bob=1)
    frames, receive = [], bob.receive
    monkeypatch.setattr(bob, "receive", lambda channel, frame: (frames.append(frame), receive(channel, frame)))
    for _ in range(16):
        ada.send("news", to="bob")
        net.run(SECOND // 4)
    assert sum(isinstance(frame, Uack) for frame in frames) == expected
