"""Presence at a station that has started, and that no peer has answered yet."""

from __future__ import annotations

from roamcast.middleware.model.settings import SECOND
from tests.unit.middleware.custody.on_topics import configure, subscribe


def test_a_host_that_attached_early_is_online_before_its_first_message(net, crowd):
    a, *_, b = crowd
    configure(net, presence=True)
    subscribe(net, b, "$presence/a")
    a.cut()
    net.run(12 * SECOND)
    assert b.got[-1] == b"off $presence/a"
    net.crash(1)
    net.start(1, linked=False)
    configure(net, 1, presence=True)
    a.hello(1)
    a.ack()
    net.tick(1, lambda core: core.set_linked())
    a.send(b"x")
    net.run(2 * SECOND)
    assert b.got[-2:] == [b"on $presence/a", b"x"]
