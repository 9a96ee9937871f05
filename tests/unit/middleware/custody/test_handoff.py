"""The handoff, with and without races."""

from __future__ import annotations

from dataclasses import replace

import pytest

from roamcast.middleware.model.host_frames import PROTOCOL_VERSION, Ack, Hello, Msg, Stale, Welcome
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import DataBatch, HandoffNack, HandoffReq, State
from tests.unit.middleware.custody.fixtures import with_and_without_token


@with_and_without_token
def test_clean_handoff_is_two_frames(net, pair):
    """HANDOFF_REQ and STATE pass between the two stations. The log then ends the former station's record."""
    a, b = pair
    b.write(b"one")
    a.ack()
    net.run(1_000_000)
    net.sent.clear()
    a.arrive(2)
    net.run(60_000_000)
    custody = [(source, target, type(frame)) for source, target, frame in net.sent if hasattr(frame, "host_id")]
    assert custody == [(2, 1, HandoffReq), (1, 2, State)]
    assert net.records(1, a) == []
    (record,) = net.records(2, a)
    assert (record.last_epoch, record.moved_to) == (a.epoch, None)
    assert [disk.host_states[a.number].home for disk in net.disks.values()] == [2] * 3
    assert a.got == [b"one"]


@pytest.mark.rules("no_acked")
def test_a_confirmed_move_keeps_what_the_host_has_not_acknowledged(net, pair):
    """The entries were settled before the host moved."""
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


@pytest.mark.rules("no_acked")
def test_an_unconfirmed_move_keeps_what_the_host_has_not_acknowledged(net, pair):
    a, b = pair
    a.misses = (Msg,)
    b.write(b"m1", b"m2")
    net.run(6 * SECOND)
    a.attach(2)
    net.run(15 * SECOND)
    a.misses = ()
    a.attach(2)
    assert a.got == [b"m1", b"m2"]


@with_and_without_token
def test_a_partial_acknowledgement_after_a_move_keeps_the_rest(net, pair):
    a, b = pair
    a.cut()
    b.write(b"m1", b"m2")
    a.attach(2)
    a.cursor, first = a.frames(Msg)[0].entries[0]
    if a.token is not None:
        a.token = replace(a.token, acked=(0, first.n))
    a.transmit(Ack(a.last_epoch, a.cursor, () if a.token is None else a.token.acked))
    net.run(30 * SECOND)
    assert [net.spooled(slot, a) for slot in net.slots] == [[b"m2"]] * 3
    a.restart()
    a.attach(3)
    assert a.entries() == [b"m2"]


@with_and_without_token
@pytest.mark.rules()
def test_a_chain_of_moves_leaves_one_record(net, pair):
    """The host leaves the second station before that has published its session."""
    a, b = pair
    a.misses = (Msg,)
    b.write(b"m1", b"m2")
    a.attach(2)
    a.transmit(Ack(a.epoch, a.received_to))
    net.deliver()
    assert [record.moved_to for record in net.records(1, a)] == [(2, a.epoch)]
    a.attach(3)
    a.transmit(Ack(a.epoch, a.received_to))
    net.deliver()
    net.run(12 * SECOND)
    a.misses = ()
    a.attach(3)
    a.ack()
    net.run(2 * SECOND)
    assert a.got == [b"m1", b"m2"]
    assert [len(net.records(slot, a)) for slot in (1, 2, 3)] == [0, 0, 1]


@pytest.mark.rules()
def test_a_host_that_missed_its_welcome_returns_to_the_former_station(net, pair):
    """The former station keeps its record until the host has confirmed the new session."""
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
    """The request of attempt 2 reaches the old station after that of attempt 3."""
    a, _ = pair
    net.hold = lambda source, target, frame: source == 2 and isinstance(frame, HandoffReq)
    a.hello(2)
    a.arrive(3)
    net.sent.clear()
    net.release()
    assert net.frames(HandoffNack, State) == [HandoffNack(a.host_id, 2, "stale", 3)]
    net.run(5 * SECOND)
    assert [len(net.records(slot, a)) for slot in (1, 2, 3)] == [0, 0, 1]


@pytest.mark.rules()
def test_an_abandoned_handoff_holds_no_log(net, pair):
    """STATE is lost, the new station crashes and the host never returns. The logs are still collected."""
    a, b = pair
    net.lose = lambda source, target, frame: isinstance(frame, State)
    a.hello(2)
    net.deliver()
    net.restart(2)
    net.lose = lambda source, target, frame: False
    b.write(b"m")
    net.run(90 * SECOND)
    assert net.spooled(1, a) == [b"m"] and not net.rows
    a.arrive(1)
    assert a.got == [b"m"]


@pytest.mark.rules()
def test_the_record_of_an_abandoned_attempt_is_deleted(net, pair):
    """Its station learns of the host's later session from the log."""
    a, _ = pair
    a.misses = (Welcome, Msg)
    a.hello(2)
    net.deliver()
    a.misses = ()
    a.arrive(1)
    assert len(net.records(2, a)) == 1
    net.run(10 * SECOND)
    assert not net.records(2, a)
    assert len(net.records(1, a)) == 1


@pytest.mark.rules("save:moved")
def test_the_closed_session_is_durable_before_state(net, pair):
    """The former station crashes after STATE, and still refuses an older attempt."""
    a, _ = pair
    older = HandoffReq(a.host_id, 2, a.last_epoch, a.cursor, False)
    a.epoch = 2
    a.attach(2)
    net.restart(1)
    net.sent.clear()
    net.hand(3, 1, older)
    assert net.frames(HandoffNack, State) == [HandoffNack(a.host_id, 2, "stale", 3)]
    net.run(5 * SECOND)
    a.arrive(2)
    net.run(5 * SECOND)
    assert [len(net.records(slot, a)) for slot in (1, 2)] == [0, 1]


@with_and_without_token
def test_a_repeated_request_gets_the_same_position(net, pair):
    """STATE is lost, and the former station restarts before the request is repeated."""
    a, b = pair
    b.write(b"m1")
    a.ack()
    b.write(b"m2")
    a.restart()
    net.lose = lambda source, target, frame: isinstance(frame, State)
    a.hello(2)
    net.deliver()
    net.restart(1)
    net.lose = lambda *flight: False
    net.run(SECOND)
    first, second = net.frames(State)
    assert first.base == second.base and a.entries() == [b"m2"]


@pytest.mark.rules("save:confirm")
def test_a_confirmed_session_is_published_after_a_crash(net, pair):
    """The host does not return, so only the stored confirmation can end the former station's record."""
    a, _ = pair
    a.arrive(2)
    net.restart(2)
    net.run(12 * SECOND)
    assert [len(net.records(slot, a)) for slot in (1, 2)] == [0, 1]
    assert not a.attach(2).gap


@with_and_without_token
def test_a_host_that_stays_is_confirmed_without_a_write_and_loses_nothing_in_a_crash(net, pair):
    a, b = pair
    a.cut()
    b.write(b"one", to="a")
    a.arrive(1)
    (record,) = net.records(1, a)
    assert record.last_epoch < record.session_epoch == a.epoch
    net.restart(1)
    b.arrive(1)
    b.write(b"two", to="a")
    assert not a.attach(1).gap
    a.ack()
    assert a.got == [b"one", b"two"]
    net.run(12 * SECOND)
    assert [record.last_epoch for record in net.records(1, a)] == [a.epoch]


@pytest.mark.rules()
def test_a_published_session_ends_only_older_records(net, pair):
    """A -> B -> A -> C, and the PROGRESS entry of the first handoff arrives last."""
    a, _ = pair
    a.arrive(2)
    a.arrive(1)
    net.hold = lambda source, target, frame: (source, target) == (2, 1) and isinstance(frame, DataBatch)
    a.misses = (Welcome, Msg)
    a.hello(3)
    net.run(SECOND)
    assert net.held
    a.misses = ()
    net.release()
    assert [(record.arrival_epoch, record.moved_to) for record in net.records(1, a)] == [(3, (3, 4))]
    a.arrive(1)
    net.run(5 * SECOND)
    assert [len(net.records(slot, a)) for slot in (1, 2, 3)] == [1, 0, 0]


@with_and_without_token
@pytest.mark.rules()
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


@with_and_without_token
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
    late = Hello(PROTOCOL_VERSION, a.name, a.incarnation, False, 2, 1, 1, a.cursor, 1, 240)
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
    a.attach(2)
    assert [record.arrival_epoch for record in net.records(2, a)] == [tentative.arrival_epoch + 1]
    a.ack()
    net.run(2 * SECOND)
    (record,) = net.records(2, a)
    assert record.arrival_epoch == tentative.arrival_epoch + 1
    assert a.got == [b"m1"]


def test_the_clock_that_came_with_a_host_survives_a_crash(make_net):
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
    a.hello(2)
    net.deliver()
    net.release()
    assert a.frames(Welcome)
    net.restart(2)
    a.attach(2)
    a.send(b"next")
    net.deliver()
    assert max(row.hlc for row in net.disks[2].rows.values() if row.slot == 2) > delivered
