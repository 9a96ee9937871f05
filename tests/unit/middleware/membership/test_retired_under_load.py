"""A retirement completes under continuous traffic, and concurrent retirements do not interfere."""

from __future__ import annotations

from roamcast.middleware.model import effects as fx
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.model.station_frames import Adopt, Adopted


def asleep(make_net, **settings):
    """Return three stations, with a absent from the first and w sending at the third."""
    net = make_net(1, 2, 3, **settings)
    a, w = net.enrol("a"), net.enrol("w", home=3)
    a.arrive(1)
    w.arrive(3)
    a.cut()
    return net, a, w


def write_on(net, writer, seconds: float, late: int = 0) -> None:
    """Send a message every 300 ms. The station `late` always lacks the newest."""
    net.hold = lambda source, target, frame: target == late
    for _ in range(int(seconds / 0.3)):
        before, net.held = net.held, []
        writer.write(b"x")
        for flight in before:
            net.hand(*flight)
        net.run(300 * MS)
    net.release()


def test_an_absent_host_is_handed_over_under_continuous_traffic(make_net):
    """Under this traffic the last collection never covers all messages."""
    net, a, w = asleep(make_net)
    net.tick(1, lambda core: core.retire(2))
    write_on(net, w, 14)
    assert [effect for _, effect in net.group_effects(fx.HandedOver)] == [fx.HandedOver(2)]
    net.end(1, 2)
    a.attach(2)
    net.deliver()
    assert a.got == [b"x"] * w.own


def test_a_host_that_has_just_gone_is_given_time_to_arrive_elsewhere(make_net):
    net, a, w = asleep(make_net)
    w.write(b"x")
    net.tick(1, lambda core: core.retire(2))
    net.run(900 * MS)
    assert net.cores[1].drain.obstacles() == ["a is on its way to another station"]
    a.attach(3)
    net.deliver()
    assert a.got == [b"x"]


def test_others_may_always_lack_the_newest_messages(make_net):
    """They need only the messages that were stored here when this station stopped serving."""
    net, _, w = asleep(make_net)
    w.arrive(2)
    write_on(net, w, 12)
    net.tick(1, lambda core: core.retire(2))
    write_on(net, w, 6, late=3)
    assert [effect for _, effect in net.group_effects(fx.HandedOver)] == [fx.HandedOver(2)]


def test_a_station_that_lacks_what_was_here_is_waited_for(make_net):
    net, _, w = asleep(make_net)
    net.run(12 * SECOND)
    net.lose = lambda source, target, frame: target == 2
    w.write(b"x")
    net.tick(1, lambda core: core.retire(3))
    net.run(20 * SECOND)
    assert "some station lacks messages that this one has" in net.cores[1].drain.obstacles()
    assert not net.group_effects(fx.HandedOver)
    net.lose = lambda source, target, frame: False
    net.run(20 * SECOND)
    assert net.group_effects(fx.HandedOver)


def test_a_retiring_station_cannot_be_a_successor(make_net):
    net, _, w = asleep(make_net)
    net.hold = lambda source, target, frame: target == 2
    net.tick(2, lambda core: core.retire(3))
    w.write(b"x")
    net.tick(1, lambda core: core.retire(2))
    net.run(20 * SECOND)
    net.release()
    net.run(5 * SECOND)
    assert net.frames(Adopt) and not net.frames(Adopted)


def test_a_successor_retires_only_after_the_removal_of_its_predecessor_is_final(make_net):
    net, a, w = asleep(make_net)
    w.write(b"x")
    net.run(12 * SECOND)
    net.hand_over(1, 2)
    net.tick(2, lambda core: core.retire(3))
    net.run(20 * SECOND)
    assert net.cores[2].drain.obstacles() == [
        "this station is the successor of station 1, whose retirement is not final"
    ]
    net.end(1, 2)
    net.run(20 * SECOND)
    assert [slot for slot, _ in net.group_effects(fx.HandedOver)] == [1, 2]
    net.end(2, 3)
    a.attach(3)
    net.deliver()
    assert a.got == [b"x"]
