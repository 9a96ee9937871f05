"""Backpressure in the station core: its causes, the replies to hosts, and recovery; also clocks and status."""

from __future__ import annotations

import json

from roamcast.middleware.model.host_frames import Data, LinkOptions, Uack, Wait, Welcome
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import DataBatch, HandoffReq


def waits(words) -> list[str]:
    return [word.reason for word in words if isinstance(word, Wait)]


def fill(net, *slots) -> None:
    """Close the uplinks of these stations. A station keeps its hosts only while no peer is fitter."""
    for slot in slots:
        net.tick(slot, lambda core: core.set_uplinks("disk full"))


# ---- closed by the driver ----


def test_closed_uplinks_accept_nothing_and_give_the_reason(duo):
    net, a, w = duo()
    net.tick(1, lambda core: core.set_uplinks("disk full"))
    assert waits(w.send(b"x")) == ["disk full"]
    assert not w.frames(Uack) and a.got == []
    assert net.cores[1].status()["uplinks"] == "disk full"
    net.tick(1, lambda core: core.set_uplinks(None))
    w.resend()
    net.deliver()
    assert not w.outbox and a.got == [b"x"]
    assert net.cores[1].status()["uplinks"] == "open"


def test_the_reason_is_repeated_but_not_for_every_frame(duo):
    net, _, w = duo()
    fill(net, 1, 2)
    said = [waits(w.transmit(Data(w.last_epoch, 1, 0, None, b"x"))) for _ in range(10)]
    assert said == [["disk full"], *[[]] * 9]
    net.run(net.settings.wait_interval)
    assert waits(w.transmit(Data(w.last_epoch, 1, 0, None, b"x"))) == ["disk full"]


def test_closed_uplinks_close_nothing_else(duo):
    """Acknowledgements, attachments, handoffs and messages from peers continue."""
    net, a, w = duo()
    w.arrive(2)
    fill(net, 1)
    w.send(b"m")
    net.deliver()
    fill(net, 2)
    a.ack()
    w.ack()
    net.run(12 * SECOND)
    assert a.got == [b"m"] and not any(disk.rows for disk in net.disks.values())
    a.hello(1)
    assert [type(word) for word in a.received[:3]] == [LinkOptions, Welcome, Wait]
    net.tick(2, lambda core: core.set_uplinks(None))
    a.arrive(2)
    a.write(b"n")
    assert w.got[-1] == b"n"


# ---- nothing new before a peer has answered ----


def test_no_number_before_a_peer_has_answered(make_net):
    """The store may have been rolled back, and numbers that a peer knows must not be assigned twice."""
    net = make_net(1, 2)
    a = net.enrol("a")
    a.arrive(1)
    net.run(12 * SECOND)
    stored = net.disks[1].streams[1].stored
    fill(net, 2)
    net.crash(1)
    net.start(1, linked=False)
    a.hello(1)
    assert a.frames(Welcome) and len(waits(a.received)) == 1
    a.ack()
    a.send(b"x")
    net.run(2 * SECOND)
    assert net.disks[1].streams[1].stored == stored
    net.tick(1, lambda core: core.set_linked())
    a.resend()
    net.run(2 * SECOND)
    assert not a.outbox and net.disks[2].streams[1].stored == stored + 1


def test_a_first_attach_waits_for_a_number(make_net):
    """Its BIND entry needs a number. The host gets WAIT, and WELCOME once a peer has answered."""
    net = make_net(1, 2)
    a = net.enrol("a")
    fill(net, 2)
    net.crash(1)
    net.start(1, linked=False)
    net.run(2 * SECOND)  # the peer's heartbeat rules out a rival device
    a.hello(1)
    assert not a.frames(Welcome) and len(waits(a.received)) == 1
    net.run(11 * SECOND)
    assert len(waits(a.received)) == 3, "WAIT is repeated every five seconds"
    net.tick(1, lambda core: core.set_linked())
    net.deliver()
    assert a.frames(Welcome)
    a.ack()
    net.run(2 * SECOND)
    assert net.disks[2].hosts[a.number].incarnation == a.incarnation


def test_a_first_attach_that_may_have_a_rival_is_confirmed_once_a_peer_has_answered(make_net):
    """The host gets a join order and WELCOME at once, but its JOIN entry needs a number."""
    net = make_net(1, 2)
    a = net.enrol("a")
    stored = net.disks[1].streams[1].stored
    net.crash(1)
    net.start(1, linked=False)
    a.arrive(1)
    assert waits(a.received) and net.disks[1].streams[1].stored == stored
    net.tick(1, lambda core: core.set_linked())
    a.ack()
    net.run(2 * SECOND)
    assert net.disks[2].hosts[a.number].incarnation == a.incarnation


def test_a_held_hello_goes_with_its_channel(make_net):
    net = make_net(1, 2)
    a = net.enrol("a")
    fill(net, 2)
    net.crash(1)
    net.start(1, linked=False)
    net.run(2 * SECOND)  # the peer's heartbeat rules out a rival device
    a.hello(1)
    a.cut()
    net.tick(1, lambda core: core.set_linked())
    assert not a.frames(Welcome)
    assert [record.host_id.incarnation for record in net.records(1, a)] == [0]


# ---- log full ----


def test_a_full_log_makes_hosts_wait_for_the_station_that_holds_it(duo):
    """Recent entries for a stopped station fill the log. WAIT names that station, and its return ends the wait."""
    net, a, w = duo(retain_rows=20, spool_grace=600 * SECOND)
    net.crash(2)
    net.wait_for_one_copy(1)
    for i in range(40):
        w.send(b"%d" % i)
        w.ack()
        a.ack()
    net.run(6 * SECOND)
    w.send(b"last")
    (wait,) = w.frames(Wait)
    assert (wait.reason, wait.station) == ("the log is full; a station holds back its collection", 2)
    stored = len(net.disks[1].rows)
    w.resend()
    net.run(20 * SECOND)
    assert len(net.disks[1].rows) == stored
    net.start(2)
    net.run(20 * SECOND)
    assert not net.disks[1].rows
    w.resend()
    net.deliver()
    assert not w.outbox and w.got == a.got == [b"%d" % i for i in range(40)] + [b"last"]


# ---- a former station that is down ----


def test_a_host_without_a_token_waits_for_the_former_station(duo):
    """WAIT(former station) at once and every five seconds; welcomed soon after its return."""
    net, a, _ = duo(tokenless="a")
    net.crash(1)
    net.run(20 * SECOND)
    since = net.now
    a.hello(2)
    first = a.last_frame(Wait)
    assert (first.reason, first.station) == ("former station", 1) and first.since > since
    net.run(11 * SECOND)
    assert len(a.frames(Wait)) == 3 and not a.frames(Welcome)
    net.start(1)
    net.run(SECOND)
    assert a.frames(Welcome)


def test_a_slow_former_station_is_asked_again_with_growing_pauses(duo):
    """250 ms doubling to 5 s. A host with a token would be admitted after a second."""
    net, a, _ = duo(tokenless="a")
    net.lose = lambda source, target, frame: isinstance(frame, HandoffReq)
    net.sent.clear()
    a.hello(2)
    net.run(30 * SECOND)
    assert 8 <= len(net.frames(HandoffReq)) <= 12
    net.lose = lambda source, target, frame: False
    net.run(6 * SECOND)
    assert a.frames(Welcome)


# ---- silence ----


def test_a_silent_channel_is_closed(duo):
    """After twice its ping interval and ten seconds. The host can resume."""
    net, a, _ = duo()
    a.ping_s = 5
    a.arrive(1)
    channel = a.channel
    net.run(19 * SECOND)
    assert channel not in net.closed
    net.run(8 * SECOND)
    assert net.closed[channel] == "silent"
    assert "a" not in net.cores[1].status()["attached"]
    assert a.attach(1).gap is False


# ---- rolled back, restarted ----


def test_a_tick_that_could_not_be_stored_is_as_if_it_had_not_been(duo):
    """After a failed commit the core is rebuilt from the store, and the unacknowledged input is retransmitted."""
    net, a, w = duo()
    core = net.cores[1]
    core.begin(net.now, net.now)
    core.receive_host(w.channel, w.number, Data(w.last_epoch, 1, w.received_to, None, b"x"))
    core.flush()
    net.restart(1)
    assert net.disks[1].streams[1].stored == net.disks[1].streams[1].floor
    w.own, w.outbox[1] = 1, (None, b"x")
    for host in (a, w):
        host.attach(1)
    w.resend()
    net.deliver()
    assert a.got == w.got == [b"x"]


def test_a_start_on_an_emptied_log(duo):
    """Both stations restart after all entries were collected. Numbers and positions continue without duplicates."""
    net, a, w = duo()
    w.write(b"1")
    a.ack()
    net.run(12 * SECOND)
    assert not net.disks[1].rows and not net.disks[2].rows
    position = net.disks[1].last_position
    for slot in (1, 2):
        net.restart(slot)
    for host in (a, w):
        host.attach(1)
    w.send(b"2")
    net.deliver()
    assert a.got == w.got == [b"1", b"2"]
    assert net.disks[1].last_position == position + 1


def test_the_hybrid_clock_never_decreases(duo):
    """A wall clock that is set back makes no row older than the one before."""
    net, _a, w = duo()
    w.send(b"1")
    net.skews[1] = -3_600 * SECOND
    w.send(b"2")
    net.restart(1)
    w.attach(1)
    w.send(b"3")
    rows = [net.disks[1].rows[key] for key in sorted(net.disks[1].rows)]
    assert [row.hlc for row in rows] == sorted({row.hlc for row in rows})


def test_the_hybrid_clock_follows_delivered_messages(duo):
    """A row is not older than what its station had delivered, however far its clock is behind."""
    net, a, w = duo()
    net.skews[2] = -3_600 * SECOND
    w.arrive(2)
    a.send(b"1")
    net.deliver()
    w.send(b"2")
    assert net.disks[2].rows[2, 1].hlc > net.disks[1].rows[1, net.disks[1].streams[1].stored].hlc


def test_the_hybrid_clock_travels_with_the_host(duo):
    """A message sent at a station with a slow clock is not older than the host's previous one."""
    net, a, _ = duo()
    net.skews[2] = -3_600 * SECOND
    net.hold = lambda source, target, frame: isinstance(frame, DataBatch) and source == 1
    a.send(b"1")
    first = net.disks[1].rows[1, net.disks[1].streams[1].stored].hlc
    a.hello(2)
    net.deliver()
    net.release()
    a.write(b"2")
    assert net.disks[2].rows[2, 1].hlc > first and a.got == [b"1", b"2"]


# ---- status ----


def test_status_names_what_an_operator_asks(make_net):
    """The status is plain data: attached hosts, records, streams, the oldest undelivered message and retention."""
    net = make_net(1, 2, 3)
    a, w = net.enrol("a"), net.enrol("w", 2)
    a.arrive(1)
    w.arrive(2)
    net.run(12 * SECOND)
    net.hold = lambda source, target, frame: (source, target) == (1, 3) and isinstance(frame, DataBatch)
    a.send(b"first")
    net.deliver()
    w.send(b"second")
    net.deliver()
    status = json.loads(json.dumps(net.cores[3].status()))
    first = net.disks[1].streams[1].stored
    second = net.disks[2].streams[2].stored
    assert status["oldest_undelivered"] == {"message": [2, second], "waits_for": [1, first]}
    assert [stream["waiting"] for stream in status["streams"]] == [0, 1, 0]
    assert [(peer["slot"], peer["live"]) for peer in status["peers"]] == [(1, True), (2, True)]
    net.release()
    status = net.cores[1].status()
    assert status["attached"] == ["a"] and status["oldest_undelivered"] is None
    assert [(record["host"], record["state"]) for record in status["records"]] == [("a", "open")]
    assert status["rows"] == 2
    assert status["collection_held_by"] in (1, 2, 3)


def test_idle_stations_send_only_heartbeats(duo):
    """An idle station sends one CLAIMS per heartbeat and nothing else, even with a backlog for absent hosts."""
    net, a, w = duo()
    a.cut()
    w.write(b"m")
    net.run(60 * SECOND)
    net.sent.clear()
    net.run(100 * SECOND)
    kinds = {type(frame).__name__ for _, _, frame in net.sent}
    assert kinds == {"Claims"}
    assert len(net.sent) <= 2 * (100 * SECOND // net.settings.heartbeat + 1)
