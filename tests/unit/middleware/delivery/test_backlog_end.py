"""The positions with which WELCOME and PONG tell a drain where the backlog ends."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.host_frames import Data, Msg, Ping, Pong, TopicData
from roamcast.middleware.model.rows import Kind
from tests.unit.middleware.custody.on_topics import configure, subscribe


@pytest.fixture
def trio(make_net):
    """One station with the hosts a, b and c. Only a is subscribed to the topic t."""
    net = make_net(1, window_entries=4)
    hosts = [net.enrol(name) for name in "abc"]
    configure(net)
    for host in hosts:
        host.arrive(1)
    subscribe(net, hosts[0])
    hosts[0].ack()
    return net, *hosts


@pytest.mark.parametrize(("waiting", "accompanying"), [(0, 0), (3, 3), (6, 4)])
def test_welcome_names_the_end_of_the_messages_that_accompany_it(trio, waiting, accompanying):
    _, _, b, c = trio
    c.cut()
    b.write(*[b"m"] * waiting, to="c")
    welcome = c.attach(1)
    assert len(c.entries()) == accompanying
    assert welcome.sent == (c.last_frame(Msg).last if c.frames(Msg) else None)


@pytest.mark.parametrize(
    ("to", "is_for_a"), [("c", False), ("topic u", False), ("a", True), ("topic t", True), (None, True)]
)
def test_the_end_in_a_pong_covers_an_entry_of_its_tick_only_if_that_is_for_the_host(trio, to, is_for_a):
    net, a, b, _ = trio
    message = Data(b.last_epoch, 1, b.received_to, to, b"m")
    if to is not None and to.startswith("topic"):
        message = TopicData(b.last_epoch, 1, b.received_to, Kind.TOPIC, to[-1], b"m")
    before = a.received_to
    net.tick(
        1,
        lambda core: core.receive_host(b.channel, b.number, message),
        lambda core: core.receive_host(a.channel, a.number, Ping(a.last_epoch, before)),
    )
    assert (b"m" in a.got, a.received_to > before) == (is_for_a, is_for_a)
    assert a.last_frame(Pong).end == a.received_to
