"""A stored host without a resume token gets its whole backlog, then a token, and can fail over from then on."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.host_frames import Msg
from tests.unit.middleware.failover.group import COLLECTED


@pytest.mark.parametrize("slot", [1, 2], ids=["its station", "another station"])
def test_a_host_that_slept_without_a_token_gets_each_message_once_and_then_a_token(net, slot):
    a, w = net.attach(a=1, w=3, tokenless="a")
    a.acknowledges = False
    w.send("unacknowledged", to="a")
    a.misses = (Msg,)
    w.send("in flight", to="a")
    a.suspend()
    a.misses = ()
    w.send("waiting", to="a")
    net.run(COLLECTED)
    net.tokenless.clear()
    for each in net.slots:
        net.restart(each)
    w.move(3)
    a.move(slot)
    assert not a.disk.token.acked, "a token would not cover the message from the earlier session"
    a.acknowledge()
    assert a.disk.token.acked
    a.reach = {3}
    net.kill(slot)
    w.send("after the failover", to="a")
    net.wait_for(lambda: len(a.got) == 4)
    net.start(slot)
    net.drain()
    assert a.got == ["unacknowledged", "in flight", "waiting", "after the failover"]
