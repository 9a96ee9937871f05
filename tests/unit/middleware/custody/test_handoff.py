"""The handoff, with and without races."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.host_frames import Ack, Hello, Msg, Stale, Welcome
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import Accept, Cancel, DataBatch, HandoffReq, Released, State


def test_clean_handoff_is_four_messages(net, pair):
    """HANDOFF_REQ, STATE, ACCEPT and RELEASED pass between the two stations, and nothing else ever follows."""
    a, b = pair
    b.send(b"one")
    a.ack()
    net.run(1_000_000)
    net.sent.clear()
    a.arrive(2)
    net.run(60_000_000)
    custody = [(source, target, type(frame)) for source, target, frame in net.sent if hasattr(frame, "host_id")]
    assert custody == [(2, 1, HandoffReq), (1, 2, State), (2, 1, Accept), (1, 2, Released)]
    assert net.records(1, a) == []
    (record,) = net.records(2, a)
    assert (record.state, record.link, record.prev) == ("open", False, 1)
    assert a.got == [b"one"]


@pytest.mark.rules("accept_early", "moved_spool")
def test_accept_waits_until_the_host_is_past_its_arrival(net, pair):
    """The new station announced its GC watermark before custody came, so only the former one retains those entries."""
    a, b = pair
    a.misses = (Msg,)
    b.write(b"m1", b"m2", b"m3")
    net.run(6 * SECOND)
    a.attach(2)
    a.transmit(Ack(a.epoch, a.received_to))
    net.run(12 * SECOND)
    a.misses = ()
    a.attach(2)
    assert a.got == [b"m1", b"m2", b"m3"]


@pytest.mark.rules("moved_spool")
def test_an_unconfirmed_session_sends_no_accept(net, pair):
    """The former station keeps what the new one cannot serve alone."""
    a, b = pair
    a.misses = (Msg,)
    b.write(b"m1", b"m2")
    net.run(6 * SECOND)
    a.attach(2)
    net.run(15 * SECOND)
    a.misses = ()
    a.attach(2)
    assert a.got == [b"m1", b"m2"]


def test_accept_waits_for_the_last_entry_of_the_arrival(net, pair):
    """Acknowledging all but the last entry before the arrival position is not enough."""
    a, b = pair
    a.misses = (Msg,)
    b.write(b"m1", b"m2")
    a.misses = ()
    a.attach(2)
    positions = [position for frame in a.frames(Msg) for position, _ in frame.entries]
    a.transmit(Ack(a.last_epoch, positions[-2]))
    net.deliver()
    assert [record.state for record in net.records(1, a)] == ["moved"]
    a.ack()
    net.deliver()
    assert net.records(1, a) == []


@pytest.mark.rules("accept_early")
def test_the_third_station_releases_the_first(net, pair):
    """The host leaves the second station before that is ready. ACCEPT then passes back along the chain."""
    a, b = pair
    a.misses = (Msg,)
    b.write(b"m1", b"m2")
    a.attach(2)
    a.transmit(Ack(a.epoch, a.received_to))
    net.deliver()
    assert [record.state for record in net.records(1, a)] == ["moved"]
    a.attach(3)
    a.transmit(Ack(a.epoch, a.received_to))
    net.deliver()
    assert [record.state for record in net.records(1, a)] == ["moved"], "still needed"
    net.run(12 * SECOND)
    a.misses = ()
    a.attach(3)
    a.ack()
    net.run(2 * SECOND)
    assert a.got == [b"m1", b"m2"]
    assert [len(net.records(slot, a)) for slot in (1, 2, 3)] == [0, 0, 1]
    assert not net.records(3, a)[0].link


@pytest.mark.rules("accept_on_state")
def test_a_host_that_missed_its_welcome_returns_to_the_former_station(net, pair):
    """Custody is not released before the host has confirmed the new session."""
    a, b = pair
    a.misses = (Welcome, Msg)
    a.hello(2)
    net.deliver()
    a.misses = ()
    b.write(b"m")
    a.attach(1)
    a.ack()
    net.run(60 * SECOND)
    assert a.got == [b"m"]
    assert len(net.records(1, a)) == 1 and not net.records(2, a)


@pytest.mark.rules("no_epoch")
def test_a_superseded_request_moves_nothing(net, pair):
    """B5: the request of attempt 2 reaches the old station after that of attempt 3."""
    a, _ = pair
    net.hold = lambda source, target, frame: (
        (source == 2 and isinstance(frame, HandoffReq)) or isinstance(frame, Accept)
    )
    a.hello(2)
    a.arrive(3)
    net.sent.clear()
    net.release()
    assert Cancel(a.host_id, 2, 3) in net.frames(Cancel)
    net.run(5 * SECOND)
    assert [len(net.records(slot, a)) for slot in (1, 2, 3)] == [0, 0, 1]


@pytest.mark.rules("no_probe")
def test_custody_returns_if_the_new_station_has_no_record(net, pair):
    """STATE is lost, the new station crashes and the host never returns. The logs are still collected."""
    a, b = pair
    net.lose = lambda source, target, frame: isinstance(frame, State)
    a.hello(2)
    net.deliver()
    net.restart(2)
    net.lose = lambda source, target, frame: False
    b.write(b"m")
    net.run(90 * SECOND)
    (record,) = net.records(1, a)
    assert (record.state, record.moved_to) == ("open", None)
    assert net.spooled(1, a) == [b"m"] and not net.rows


@pytest.mark.rules("no_query", survivors=("no_cancel_push",))
def test_a_lost_cancel_is_repaired_by_query(net, pair):
    """The unconfirmed record at the abandoned station sends QUERY and is deleted."""
    a, _ = pair
    a.misses = (Welcome, Msg)
    a.hello(2)
    net.deliver()
    a.misses = ()
    net.lose = lambda source, target, frame: isinstance(frame, Cancel)
    a.arrive(1)
    net.lose = lambda source, target, frame: False
    assert len(net.records(2, a)) == 1
    net.run(10 * SECOND)
    assert not net.records(2, a)
    assert [record.state for record in net.records(1, a)] == ["open"]


@pytest.mark.rules("save:moved")
def test_moved_is_durable_before_state(net, pair):
    """The former station crashes after STATE, and still knows to which station it has promised custody."""
    a, _ = pair
    a.attach(2)
    net.restart(1)
    net.run(5 * SECOND)
    a.attach(2)
    a.ack()
    net.run(5 * SECOND)
    assert [len(net.records(slot, a)) for slot in (1, 2)] == [0, 1]


@pytest.mark.rules("save:confirm")
def test_confirmed_is_durable_before_accept(net, pair):
    """ACCEPT has released the former station, so the new one must still have custody after a crash."""
    a, _ = pair
    net.lose = lambda source, target, frame: isinstance(frame, Released)
    a.arrive(2)
    net.restart(2)
    net.lose = lambda source, target, frame: False
    net.run(5 * SECOND)
    a.attach(2)
    a.ack()
    net.run(5 * SECOND)
    assert [len(net.records(slot, a)) for slot in (1, 2)] == [0, 1]


@pytest.mark.rules("moving_by_h")
def test_accept_releases_only_its_own_record(net, pair):
    """A -> B -> A -> C, and the ACCEPT of the first handoff arrives last."""
    a, _ = pair
    net.hold = lambda source, target, frame: (source, target) == (2, 1) and isinstance(frame, Accept)
    a.arrive(2)
    a.arrive(1)
    a.misses = (Welcome, Msg)
    a.hello(3)
    net.deliver()
    a.misses = ()
    net.release()
    assert [(record.arrival_epoch, record.state, record.moved_to) for record in net.records(1, a)] == [
        (3, "moved", (3, 4))
    ]
    a.arrive(1)
    net.run(5 * SECOND)
    assert [len(net.records(slot, a)) for slot in (1, 2, 3)] == [1, 0, 0]


@pytest.mark.rules(survivors=("no_cancel_push",))
def test_there_and_back_within_one_round_trip(net, pair):
    """A -> B -> A and A -> B -> C before any answer end with one record and every message once."""
    a, b = pair
    b.write(b"m")
    a.hello(2)
    waiting = a.channel
    a.hello(2)
    assert waiting in net.closed, "one attempt of a host at a time"
    a.hello(1)
    a.hello(2)
    a.hello(3)
    net.run(SECOND)
    a.attach(3)
    a.ack()
    net.run(20 * SECOND)
    assert a.got == [b"m"]
    assert [len(net.records(slot, a)) for slot in (1, 2, 3)] == [0, 0, 1]


@pytest.mark.rules()
def test_a_second_attempt_at_the_same_station(net, pair):
    """The first WELCOME was lost, so the second HELLO names the older session, whose vector is still stored."""
    a, b = pair
    b.write(b"m1")
    a.ack()
    b.write(b"m2")
    a.misses = (Welcome, Msg)
    a.hello(1)
    b.write(b"m3")
    a.misses = ()
    a.attach(1)
    a.ack()
    assert a.got == [b"m1", b"m2", b"m3"]
    a.attach(1)
    assert a.entries() == []


@pytest.mark.rules("no_epoch")
def test_a_late_hello_of_an_abandoned_attempt(net, pair):
    """It arrives after the host has been elsewhere and has returned. The current session is unaffected."""
    a, b = pair
    late = Hello((1, 0), a.name, a.incarnation, False, 2, 1, 1, a.cursor, 1, 240)
    a.epoch = 2
    a.arrive(2)
    a.arrive(1)
    channel = net.connect(a, 1)
    effects = net.tick(1, lambda core: core.receive_host(channel, a.number, late))
    assert [e.frame for e in effects if hasattr(e, "frame") and isinstance(e.frame, Stale)] == [Stale(4)]
    b.write(b"m")
    assert a.got == [b"m"]


@pytest.mark.rules()
def test_an_unconfirmed_record_is_not_reused(net, pair):
    """A new attempt at the station of an abandoned one opens a new record."""
    a, b = pair
    b.write(b"m1")
    a.misses = (Welcome, Msg)
    a.hello(2)
    net.deliver()
    (tentative,) = net.records(2, a)
    a.misses = ()
    net.lose = lambda source, target, frame: isinstance(frame, Cancel)
    a.attach(2)
    assert [record.arrival_epoch for record in net.records(2, a)] == [tentative.arrival_epoch + 1]
    net.lose = lambda source, target, frame: False
    a.ack()
    net.run(2 * SECOND)
    (record,) = net.records(2, a)
    assert record.arrival_epoch == tentative.arrival_epoch + 1
    assert a.got == [b"m1"]


def test_the_clock_that_came_with_custody_survives_a_crash(make_net):
    """Otherwise the host's next message would have an earlier clock than one that it has received."""
    net = make_net(1, 2)
    a, w = net.enrol("a"), net.enrol("w")
    for host in (a, w):
        host.arrive(1)
    net.run(2 * SECOND)
    net.hold = lambda source, target, frame: isinstance(frame, DataBatch)
    net.skews[1] = 600 * SECOND
    w.write(b"late")
    delivered = max(row.hlc for row in net.disks[1].rows.values())
    a.ack()
    a.attach(2)
    net.restart(2)
    a.attach(2)
    a.send(b"next")
    net.deliver()
    assert max(row.hlc for row in net.disks[2].rows.values() if row.slot == 2) > delivered
