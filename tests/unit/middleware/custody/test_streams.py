"""A host's stream is complete and in causal order across lost frames, handoffs and crashes."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.host_frames import (
    Data,
    DataRun,
    LinkOptions,
    Msg,
    Uack,
    Wait,
    Welcome,
)
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import DataBatch
from tests.unit.middleware.custody.fixtures import with_and_without_token


@pytest.mark.rules("no_acked")
def test_a_message_lost_on_the_host_link_is_kept(net, pair):
    """A message that was sent to a host but not acknowledged is not collected."""
    a, b = pair
    a.misses = (Msg,)
    b.write(b"m")
    net.run(12 * SECOND)
    a.misses = ()
    a.attach(1)
    assert a.got == [b"m"]


@pytest.mark.rules("late_data")
def test_late_data_of_the_old_session(net, pair):
    """It arrives after STATE has left, and the host repeats it at the new station."""
    a, b = pair
    old, e, c = a.channel, a.last_epoch, a.received_to
    a.own, a.outbox[1] = 1, (None, b"x")
    a.arrive(2)
    net.tick(1, lambda core: core.receive_host(old, a.number, Data(e, 1, c, None, b"x")))
    net.deliver()
    assert b.got == [], "the old session is closed"
    a.resend()
    net.deliver()
    assert b.got == [b"x"]


@with_and_without_token
@pytest.mark.rules()
def test_a_lost_uack_before_a_handoff(net, pair):
    """The new station knows the host's last sequence number from the log."""
    a, b = pair
    a.misses = (Uack, Msg)
    a.send(b"x")
    a.misses = ()
    assert a.attach(2).last_number == 1
    a.resend()
    net.deliver()
    assert b.got == [b"x"]


@with_and_without_token
@pytest.mark.rules("past_not_awaited")
def test_messages_received_elsewhere_come_first(net, pair):
    """A message that a host sends at the new station follows those that it received at the former one."""
    a, b = pair
    c = net.enrol("c", 2)
    c.arrive(2)
    net.run(6 * SECOND)
    net.hold = lambda source, target, frame: target == 2 and isinstance(frame, DataBatch)
    b.write(b"first")
    assert a.got == [b"first"]
    a.hello(2)
    net.run(SECOND)
    assert a.frames(Wait) and not a.frames(Welcome)
    net.release()
    a.send(b"second")
    net.deliver()
    assert c.got == [b"first", b"second"]


@with_and_without_token
@pytest.mark.rules("no_sent")
def test_the_causal_past_of_a_host_survives_a_crash(net, pair):
    """Both stations crash while the host waits for its own message, which only STATE names, to arrive."""
    a, _ = pair
    c = net.enrol("c", 3)
    c.arrive(3)
    net.run(6 * SECOND)
    net.hold = lambda source, target, frame: target == 2 and isinstance(frame, DataBatch)
    a.write(b"first", to="c")
    a.hello(2)
    net.deliver()
    net.restart(1)
    net.restart(2)
    a.hello(2)
    net.deliver()
    assert not a.frames(Welcome) and "host-knows-more" not in net.rejected()
    net.release()
    a.send(b"second")
    net.run(SECOND)
    assert c.got == [b"first", b"second"]


@pytest.mark.rules("mail_apart")
def test_direct_messages_and_broadcasts_share_one_order(net, pair):
    """u sends to g, then broadcasts; x receives the broadcast and sends to g. g receives all three in that order."""
    a, _b = pair
    g, x = net.enrol("g", 2), net.enrol("x", 3)
    g.arrive(2)
    x.arrive(3)
    net.run(6 * SECOND)
    net.hold = lambda source, target, frame: (source, target) == (1, 2) and isinstance(frame, DataBatch)
    a.send(b"u", to="g")
    a.send(b"b")
    net.deliver()
    assert x.got == [b"b"]
    x.send(b"v", to="g")
    net.deliver()
    net.release()
    assert g.got == [b"u", b"b", b"v"]


@pytest.mark.rules()
def test_a_direct_message_to_a_host_that_never_attached(net, pair):
    """It waits in the backlog, in one order with the broadcasts."""
    _, b = pair
    c = net.enrol("c", 2)
    b.send(b"mail", to="c")
    b.write(b"all")
    net.run(60 * SECOND)
    assert not net.rows
    c.arrive(3)
    assert c.got == [b"mail", b"all"]


@pytest.mark.rules("mail_shared")
def test_a_direct_message_goes_beside_the_shared_frame(net, pair):
    """In a tick with both, the addressee's frame has both messages, and the shared frame only the broadcast."""
    a, b = pair
    channel, c = b.channel, b.received_to
    net.tick(
        1,
        lambda core: core.receive_host(channel, b.number, Data(b.last_epoch, 1, c, "a", b"mail")),
        lambda core: core.receive_host(channel, b.number, Data(b.last_epoch, 2, c, None, b"all")),
    )
    net.deliver()
    assert a.got == [b"mail", b"all"]
    assert b.got == [b"all"]
    b.ack()
    b.own = 2
    b.write(b"next")
    assert a.got == [b"mail", b"all", b"next"] and b.got == [b"all", b"next"]


@pytest.mark.rules()
def test_a_run_that_overlaps_stored_messages_adds_only_the_new_ones(net, pair):
    a, b = pair
    a.write(b"1", to="b")
    a.transmit(DataRun(a.last_epoch, 1, a.received_to, "b", (b"1", b"2", b"3")))
    net.deliver()
    assert [frame.last_number for frame in a.frames(Uack)] == [1, 1, 3]
    assert b.got == [b"1", b"2", b"3"]


@pytest.mark.rules()
def test_a_run_after_a_gap_is_not_stored(net, pair):
    a, b = pair
    answers = a.transmit(DataRun(a.last_epoch, 2, a.received_to, "b", (b"2", b"3")))
    net.deliver()
    assert [(type(frame), frame.last_number) for frame in answers] == [(Uack, 0)]
    assert b.got == []


def test_a_session_has_the_features_that_agents_look_for(pair):
    a, _ = pair
    welcome, options = a.attach(1), a.last_frame(LinkOptions)
    assert (options.runs, options.properties, welcome.lifetimes, welcome.grant is not None) == (True,) * 4
