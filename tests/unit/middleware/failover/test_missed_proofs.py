"""A sender at a lone station that has missed the UACK with the proof of a receipt."""

from __future__ import annotations

from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.model.host_frames import Data, Uack
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.simulator.engine.disk import copy_state
from tests.unit.middleware.failover.group import Group
from tests.unit.middleware.failover.operations import events


def roll_back_after(step):
    """Run `step` while UACKs are lost, roll the station back, refill its log, and let the sender return."""
    net = Group(1)
    office, ada = net.attach(office=1, ada=1)
    ada.suspend()
    copy = copy_state(net.disks[1])
    office.misses, office.acknowledges = (Uack,), False
    step(net, office)
    assert office.receipts == {1: "stored"}
    office.suspend()
    net.kill(1)
    net.disks[1], office.misses = copy, ()
    net.start(1)
    ada.move(1)
    for _ in range(9):
        ada.send("refill", to="ada")
    office.acknowledges = True
    office.move(1)
    return net, office, ada


def echo_at_0_6_0(net, office):
    office.core._session.is_station_alone = False
    office.send("lost")


def test_an_own_message_gives_no_receipt_without_a_proof():
    def echo(net, office):
        office.send("lost")
        net.wait_for(lambda: office.receipts)

    assert "store-went-back" in events(roll_back_after(echo)[0])


def test_a_repeated_uack_repeats_the_proof():
    def resend(net, office):
        office.send("lost", to="ada")
        office.misses = ()
        net.up(office.channel, Data(office.core.status()["epoch"], 1, 0, "ada", b"lost"))
        net.deliver()

    assert "store-went-back" in events(roll_back_after(resend)[0])


def test_a_pong_repeats_the_proof_that_a_full_queue_has_dropped():
    def ping(net, office):
        echo_at_0_6_0(net, office)
        net.tick(1, lambda core: core.channel_full(office.channel))
        office.do(AgentCore.probe)

    assert "store-went-back" in events(roll_back_after(ping)[0])


def test_a_sender_without_the_proof_can_send_again():
    net, office, ada = roll_back_after(echo_at_0_6_0)
    office.send("next", to="ada")
    net.run(10 * SECOND)
    assert (ada.got[-1], sorted(office.got[1:])) == ("next", ["Discontinuity", "StateLost"])


def test_a_live_message_does_not_put_an_own_message_ahead_of_its_uack():
    net = Group(1)
    office, ada = net.attach(office=1, ada=1)
    office.tick(lambda core: (core.submit(b"durable"), core.send_live(b"live", SECOND // 2, "ada", Kind.MAIL)))
    frames = []
    net.up, up = lambda channel, frame: frames.append(frame), net.up
    net.deliver()
    net.up = up
    net.tick(
        1, *(lambda core, frame=frame: core.receive_host(office.channel, office.number, frame) for frame in frames)
    )
    net.run(SECOND)
    assert (ada.got, office.got, office.hellos) == (["durable", "live"], ["durable"], [1])
