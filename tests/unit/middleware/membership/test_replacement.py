"""Hosts that name a lost station whose address and key another station has taken."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.host_frames import Ask, Welcome
from roamcast.middleware.model.settings import SECOND
from tests.unit.middleware.custody.fixtures import with_and_without_token


@pytest.fixture
def replaced(three):
    """Station 1 is lost, and station 3 has its key. Host a was at station 1, and w is at station 2."""
    net, a, w = three
    stands = tuple(enumerate(net.cores[1].station.vector()))
    net.lose_station(1)
    net.run(12 * SECOND)
    for slot in (2, 3):
        net.tick(slot, lambda core: core.set_replacements({1: 3}))
    w.arrive(2)
    return net, a, w, stands


@with_and_without_token
@pytest.mark.parametrize("slot", [2, 3])
def test_a_session_at_the_lost_station_is_recovered(replaced, slot):
    net, a, w, stands = replaced
    w.write(b"waiting")
    assert not net.admit(a, slot, stands=stands).gap
    assert a.got == [b"waiting"]


@with_and_without_token
@pytest.mark.parametrize("slot", [2, 3])
def test_a_session_at_the_replacement_is_handed_off_without_loss(replaced, slot):
    net, a, w, stands = replaced
    net.admit(a, 3, stands=stands)
    a.last = 1  # as an agent of release 0.1.0 records it
    net.hold = lambda source, target, frame: source == 3
    a.ack()
    a.send(b"one")
    a.send(b"two")
    a.hello(slot)
    net.deliver()
    net.release()
    net.run(5 * SECOND)
    assert not a.frames(Ask)
    assert a.last_frame(Welcome).absent == ()
    a.ack()
    a.write(b"three")
    assert w.got == [b"one", b"two", b"three"]
