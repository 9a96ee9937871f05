"""Steps for tests in which two stations deliver different entries of one message first."""

from __future__ import annotations

from roamcast.middleware.model.host_frames import Uack


def enter_twice(net, sender, receiver):
    """Let stations 1 and 2 each accept the sender's message and deliver their own entry first, to the receiver at 1."""
    receiver.acknowledges = False
    net.hold = lambda source, target, frame: 1 in (source, target)
    sender.misses = (Uack,)
    sender.send("m", to=receiver.name)
    sender.misses = ()
    sender.move(2)
    net.wait_for(lambda: sender.receipts == {1: "stored"})
    net.release()
    assert (receiver.got, net.duplicates) == (["m"], 3)
    assert receiver.deliveries[0].id[0] == 1


def assert_once_after_a_move(net, sender, receiver):
    """Move the receiver to station 2, and check that it does not get the message again."""
    receiver.move(2)
    sender.send("next", to=receiver.name)
    net.drain()
    assert receiver.got == ["m", "next"]
