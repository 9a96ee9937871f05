"""With `copies` = 2, a message counts only once a second serving station has stored it."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.host_frames import PROTOCOL_VERSION, Hello, Uack, Wait, Welcome
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import Claims, DataBatch, HandoffReq

MUTANTS = [(), ("no_copies",)]


@pytest.fixture
def alone(make_net):
    """A factory of two stations, with hosts a and b at the first, whose entries no longer reach the second."""

    def build(*mutants: str, copies: int = 2, tokenless: str = ""):
        net = make_net(1, 2, copies=copies, mutants=mutants, tokenless=tokenless)
        a, b = net.enrol("a"), net.enrol("b")
        for host in (a, b):
            host.attach(1)
            net.run(2 * SECOND)
            host.ack()
        net.run(2 * SECOND)
        net.lose = lambda source, target, frame: isinstance(frame, DataBatch)
        return net, a, b

    return build


@pytest.mark.parametrize("mutants", MUTANTS)
def test_nothing_is_acknowledged_or_delivered_before_the_second_copy(alone, mutants):
    net, a, b = alone(*mutants)
    a.send(b"x")
    net.run(SECOND)
    counts = bool(mutants)
    assert (b.got == [b"x"], bool(a.frames(Uack))) == (counts, counts)
    net.lose = lambda *flight: False
    net.run(5 * SECOND)
    assert b.got == [b"x"]
    assert a.last_frame(Uack).last_number == 1


def test_with_one_copy_nothing_waits_for_a_peer(alone):
    _, a, b = alone(copies=1)
    a.send(b"x")
    assert b.got == [b"x"]
    assert a.frames(Uack)


def test_of_several_those_that_have_a_copy_are_acknowledged_at_once(alone):
    net, a, _ = alone()
    net.lose = lambda *flight: False
    a.send(b"x")
    net.lose = lambda source, target, frame: isinstance(frame, DataBatch)
    net.deliver()
    a.send(b"y")
    net.run(SECOND)
    assert a.last_frame(Uack).last_number == 1


def test_a_host_without_a_token_is_not_admitted_elsewhere_while_its_messages_are_unreplicated(alone):
    net, a, _ = alone(tokenless="a")
    a.send(b"x")
    a.hello(2)
    net.run(5 * SECOND)
    assert net.frames(HandoffReq)
    assert a.frames(Wait) and not a.frames(Welcome)
    net.lose = lambda *flight: False
    net.run(10 * SECOND)
    assert a.last_frame(Welcome).last_number == 1


def test_a_welcome_counts_only_replicated_messages(alone):
    net, a, _ = alone()
    a.send(b"x")
    a.cut()
    assert a.attach(1).last_number == 0
    net.lose = lambda *flight: False
    net.run(5 * SECOND)
    a.resend()
    net.run(SECOND)
    assert a.last_frame(Uack).last_number == 1


def test_the_copy_of_a_station_that_does_not_serve_yet_does_not_count(alone):
    """The loss of such a station, before the others count it, must lose nothing."""
    net, a, b = alone()
    net.lose = lambda source, target, frame: target == 2 and isinstance(frame, DataBatch | Claims)
    net.join(1, 3)
    net.run(3 * SECOND)
    net.renewed(3)
    a.send(b"x")
    net.run(5 * SECOND)
    assert net.disks[3].streams[1].stored == net.disks[1].streams[1].stored
    assert not net.view(3).serving
    assert b.got == []
    net.lose = lambda *flight: False
    net.run(5 * SECOND)
    assert b.got == [b"x"]


def test_the_last_station_counts_its_own_copy_alone(alone):
    net, a, b = alone()
    net.lose_station(2)
    a.send(b"x")
    assert b.got == [b"x"]
    assert a.frames(Uack)


def test_the_loss_of_one_station_loses_nothing_that_was_acknowledged(make_net):
    net = make_net(1, 2, 3)
    a, w = net.enrol("a"), net.enrol("w", home=2)
    for host, slot in ((a, 1), (w, 2)):
        host.attach(slot)
        net.run(2 * SECOND)
        host.ack()
    net.run(2 * SECOND)
    net.hold = lambda source, target, frame: isinstance(frame, DataBatch) and target == 2
    a.send(b"x")
    net.run(SECOND)
    assert a.last_frame(Uack).last_number == 1, "the third has it"
    net.held.clear()
    net.release()
    net.lose_station(1)
    net.run(5 * SECOND)
    assert w.got == [b"x"]
    assert net.admit(a, 2, stands=((2, 0),), stored=(1,)).absent == ()


def test_a_late_first_hello_is_no_join_though_the_binding_has_no_copy_yet(make_net):
    net = make_net(1, 2)
    net.run(2 * SECOND)
    c = net.enrol("c")
    net.run(2 * SECOND)
    net.lose = lambda source, target, frame: isinstance(frame, DataBatch)
    c.hello(2)
    net.deliver()
    late = net.connect(c, 1)
    hello = Hello(PROTOCOL_VERSION, c.name, c.incarnation, False, 1, 1, 0, 0, 1, 60)
    net.tick(1, lambda core: core.receive_host(late, c.number, hello))
    net.lose = lambda *flight: False
    net.run(5 * SECOND)
    c.ack()
    net.run(SECOND)
    assert c.frames(Welcome)
    assert (net.records(1, c), len(net.records(2, c))) == ([], 1)
