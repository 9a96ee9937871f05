"""A sender that has learnt of its message's receipt from its own stream, because the UACK with the proof was lost."""

from __future__ import annotations

from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.model.host_frames import Uack
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.simulator.engine.disk import copy_state
from tests.unit.middleware.failover.group import Group
from tests.unit.middleware.failover.operations import events


def roll_back_after(step):
    net = Group(1)
    office, ada = net.attach(office=1, ada=1)
    ada.suspend()
    copy = copy_state(net.disks[1])
    office.misses, office.acknowledges = (Uack,), False
    office.send("lost")
    assert office.receipts == {1: "stored"}
    step(net, office)
    office.suspend()
    net.kill(1)
    net.disks[1], office.misses = copy, ()
    net.start(1)
    ada.move(1)
    for _ in range(5):
        ada.send("refill", to="ada")
    office.acknowledges = True
    office.move(1)
    return net, office, ada


def test_it_can_send_again_after_a_rollback():
    net, office, ada = roll_back_after(lambda net, office: None)
    office.send("next", to="ada")
    net.run(10 * SECOND)
    assert (ada.got[-1], sorted(office.got[1:])) == ("next", ["Discontinuity", "StateLost"])


def test_a_pong_repeats_the_proof_that_a_full_queue_has_dropped():
    def ping(net, office):
        net.tick(1, lambda core: core.channel_full(office.channel))
        office.do(AgentCore.probe)

    net, _, _ = roll_back_after(ping)
    assert "store-went-back" in events(net)
