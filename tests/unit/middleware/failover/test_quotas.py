"""Permissions and quotas of senders, with real agent cores."""

from __future__ import annotations

import random

import pytest

from roamcast.middleware.custody import slowed
from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.model.host_frames import Data
from roamcast.middleware.model.rows import MESSAGE_KINDS, Kind
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.state import queues, quotas
from tests.unit.middleware.failover.device import Device
from tests.unit.middleware.failover.group import COLLECTED, Group, entries, nothing
from tests.unit.middleware.failover.senders import (
    KILOBYTE,
    configure,
    flood,
    numbered,
    outcomes,
    permit,
    set_capacity,
    warnings,
)


def assert_counts_match_the_disks(net: Group) -> None:
    for slot, core in net.cores.items():
        for host in net.hosts.values():
            rows = (kept.row for kept in net.backlog(slot))
            size = sum(row.size for row in rows if row.host == host.number and row.kind in MESSAGE_KINDS)
            assert core.station.queues.bytes_of(host.number) == size


# ---- permissions ----


def test_phones_may_write_only_to_the_backend():
    net = Group(1, 2)
    w, peer, backend = net.attach(w=1, peer=2, backend=2)
    permit(net, broadcast=[backend], direct=[backend], open_recipients=[backend])
    for body, to in [("all", None), ("chat", "peer"), ("probe", "stranger"), ("report", "backend")]:
        w.send(body, to)
    backend.send("reply", "w")
    backend.send("news")
    net.run(SECOND)
    assert list(w.receipts.values()) == ["refused", "refused", "refused", "stored"]
    assert (peer.got, backend.got[0], w.got[-2:]) == (["news"], "report", ["reply", "news"])
    assert warnings(net) == {("sender-refused", "w", "may-broadcast"), ("sender-refused", "w", "may-send-direct")}


def test_live_messages_need_the_same_permissions():
    net = Group(1)
    w, peer, backend = net.attach(w=1, peer=1, backend=1)
    permit(net, broadcast=[], direct=[], open_recipients=[backend])
    w.do(lambda core: core.send_live(b"all", SECOND // 2, None, Kind.BROADCAST))
    w.send_live("chat", "peer")
    w.send_live("report", "backend")
    net.run(SECOND)
    assert (peer.got, backend.got) == ([], ["report"])
    assert outcomes(w)["dropped"] == 2


# ---- rates ----


@pytest.mark.full
def test_a_slowed_sender_keeps_its_session_and_order_and_delays_nobody():
    net = Group(1, 2, sender_rate=10)
    w, other, reader = net.attach(w=1, other=1, reader=2)
    flood(w, numbered(600), "reader")
    net.run(30 * SECOND)
    assert 300 <= len(reader.got) <= 311
    other.send("to the slowed host", "w")
    assert w.got == ["to the slowed host"] and other.receipts == {1: "stored"}
    assert net.cores[1].limited_senders() == [{"host": "w", "action": "slowed", "setting": "sender-rate"}]
    net.run(30 * SECOND)
    assert reader.got == numbered(600) and w.hellos == [1]
    assert warnings(net) == {("sender-slowed", "w", "sender-rate")}
    net.run(61 * SECOND)
    assert net.cores[1].limited_senders() == [] and net.cores[1].uplink.slowed.size == 0


@pytest.mark.parametrize(("size", "burst"), [(16 << 10, 200), (100, 20)])
def test_a_sender_saves_up_its_rate_for_a_burst_and_then_goes_on_evenly(monkeypatch, size, burst):
    monkeypatch.setattr(slowed, "SESSION_BYTES_MAX", 5 * size)
    net = Group(1, sender_rate=10, sender_burst=20 * SECOND)
    w, reader = net.attach(w=1, reader=1)
    flood(w, numbered(300, "x" * size), "reader")
    assert len(reader.got) == burst
    for second in range(1, 9):
        net.run(SECOND)
        assert abs(len(reader.got) - burst - 10 * second) <= 11


def test_a_small_message_follows_a_file_at_once():
    net = Group(1, sender_rate=10, sender_burst=20 * SECOND)
    w, reader = net.attach(w=1, reader=1)
    flood(w, [*numbered(150, "x" * (16 << 10)), "done"], "reader")
    assert reader.got[-1] == "done"


def test_a_wait_longer_than_every_timeout_causes_no_reconnect():
    net = Group(1, sender_byte_rate=20)
    w, reader = net.attach(w=1, reader=1)
    flood(w, numbered(3, KILOBYTE), "reader")
    net.run(45 * SECOND)
    assert len(reader.got) == 1
    net.run(60 * SECOND)
    assert reader.got == numbered(3, KILOBYTE) and w.hellos == [1]


def test_an_outbox_that_fits_the_queue_is_sent_once(monkeypatch):
    net = Group(1, sender_rate=50)
    w, reader = net.attach(w=1, reader=1)
    frames, up = [], net.up
    monkeypatch.setattr(net, "up", lambda channel, frame: (frames.append(frame), up(channel, frame)))
    flood(w, numbered(500), "reader")
    net.run(10 * SECOND)
    assert len(reader.got) == sum(isinstance(frame, Data) for frame in frames) == 500


@pytest.mark.parametrize(("limit", "size"), [("SESSION_BYTES_MAX", 5_000), ("STATION_BYTES_MAX", 0)])
def test_messages_without_room_are_requested_again(monkeypatch, limit, size):
    monkeypatch.setattr(slowed, limit, size)
    net = Group(1, sender_rate=20)
    w, reader = net.attach(w=1, reader=1)
    flood(w, numbered(200), "reader")
    for _ in range(110):
        assert net.cores[1].uplink.slowed.size <= max(size, 300)
        net.run(100 * MS)
    assert reader.got == numbered(200) and w.hellos == [1]


def test_reconnecting_gives_no_new_burst():
    net = Group(1, sender_rate=10)
    w, reader = net.attach(w=1, reader=1)
    flood(w, numbered(50), "reader")
    for _ in range(5):
        w.boot(1)
    assert len(w.hellos) == 6 and len(reader.got) <= 11
    net.run(5 * SECOND)
    assert reader.got == numbered(50) and net.cores[1].uplink.slowed.size == 0


def test_lifting_the_rate_releases_the_waiting_messages_in_order():
    net = Group(1, sender_rate=1)
    w, reader = net.attach(w=1, reader=1)
    flood(w, numbered(700), "reader")
    configure(net, sender_rate=0)
    w.send("last", "reader")
    net.run(3 * SECOND)
    assert reader.got == [*numbered(700), "last"] and w.hellos == [1]


def test_waiting_messages_survive_closed_uplinks():
    net = Group(1, sender_rate=5)
    w, reader = net.attach(w=1, reader=1)
    flood(w, numbered(30), "reader")
    net.tick(1, lambda core: core.set_uplinks("disk full"))
    net.run(4 * SECOND)
    assert len(reader.got) <= 6
    net.tick(1, lambda core: core.set_uplinks(None))
    net.run(6 * SECOND)
    assert reader.got == numbered(30) and w.hellos == [1]


def test_brief_backpressure_does_not_stall_a_slowed_sender():
    net = Group(1, sender_rate=10)
    w, reader = net.attach(w=1, reader=1)
    flood(w, numbered(700), "reader")
    net.tick(1, lambda core: core.set_uplinks("disk full"))
    while not any(session.wait_sent_at for session in net.cores[1].station.channels.values()):
        net.run(10 * MS)
    net.tick(1, lambda core: core.set_uplinks(None))
    net.run(5 * SECOND)
    assert len(reader.got) >= 55 and reader.got == numbered(len(reader.got)) and w.hellos == [1]


def test_leave_does_not_overtake_waiting_messages(monkeypatch):
    net = Group(1, sender_rate=1)
    w, reader = net.attach(w=1, reader=1)
    flood(w, numbered(5), "reader")
    monkeypatch.setattr(w.core, "take", lambda: None)  # the test device treats the end of its agent as a fault
    w.do(AgentCore.leave)
    net.run(5 * SECOND)
    assert reader.got == numbered(5) and net.cores[1].station.has_left(w.number)


def test_live_messages_beyond_the_rate_are_dropped():
    net = Group(1, sender_rate=3)
    w, reader = net.attach(w=1, reader=1)
    for body in numbered(10):
        w.send_live(body, "reader")
    net.run(SECOND)
    assert reader.got == numbered(3) and outcomes(w)["dropped"] == 7
    assert warnings(net) == {("sender-refused", "w", "sender-rate")}


def test_no_quota_applies_to_an_exempt_host():
    net = Group(1, sender_rate=1, sender_byte_rate=1, sender_backlog_max=1, retained_bytes_max=1)
    backend, reader = net.attach(backend=1, reader=1)
    permit(net, exempt=[backend])
    flood(backend, numbered(20), "reader")
    backend.publish("kept", retain=True)
    assert outcomes(backend) == {"stored": 21} and reader.got == numbered(20) and not warnings(net)


# ---- the backlog ----


@pytest.mark.parametrize("kind", ["direct", "broadcast", "topic"])
def test_a_flood_is_refused_at_the_quota(kind):
    net = Group(1, 2, sender_backlog_max=10_000)
    w, ada, bob = net.attach(w=1, ada=2, bob=2)
    bob.subscribe()
    bob.suspend()
    ada.send("important", "bob")
    for _ in range(40):
        w.publish(KILOBYTE) if kind == "topic" else w.send(KILOBYTE, "bob" if kind == "direct" else None)
    net.run(3 * COLLECTED)
    bob.boot(2)
    assert bob.got == ["+t", "important", *[KILOBYTE] * 9] and outcomes(w) == {"stored": 9, "refused": 31}
    assert ("sender-refused", "w", "sender-backlog-max") in warnings(net) and w.hellos == [1]


def test_an_abandoned_subscriber_stops_only_its_topic():
    net = Group(1, 2, sender_backlog_max=10_000)
    w, gone, backend = net.attach(w=1, gone=2, backend=2)
    gone.subscribe()
    gone.suspend()
    for _ in range(20):
        w.publish(KILOBYTE)
    net.run(COLLECTED)
    assert outcomes(w) == {"stored": 9, "refused": 11}
    for body in numbered(3, KILOBYTE):
        w.publish(KILOBYTE)
        w.send(body, "backend")
    assert backend.got == numbered(3, KILOBYTE) and outcomes(w) == {"stored": 12, "refused": 14}
    assert [(full["queue"], full["hosts"]) for full in net.cores[1].status()["full_queues"]] == [("topic t", ["gone"])]


def test_many_queues_together_hold_less_than_twice_the_quota():
    net = Group(1, sender_backlog_max=10_000)
    w, *absent = net.attach(w=1, a=1, b=1, c=1, d=1, e=1)
    sizes = []
    for host in absent:
        host.suspend()
        flood(w, [KILOBYTE] * 12, host.name)
        net.run(3 * COLLECTED)
        sizes.append(len([kept for kept in net.backlog(1) if kept.audience == -host.number]))
    assert sizes == [9, 5, 2, 1, 1] and net.cores[1].backlog_bytes < 20_000


@pytest.mark.parametrize("kind", ["direct", "topic"])
@pytest.mark.rules("read_counts_as_unread", sender_backlog_max=10_000)
def test_what_has_been_read_uses_no_quota_while_a_station_is_down(net, kind):
    w, backend = net.attach(w=1, backend=2)
    backend.subscribe()
    net.kill(3)
    for _ in range(5):
        for _ in range(8):
            w.publish(KILOBYTE) if kind == "topic" else w.send(KILOBYTE, "backend")
        assert set(outcomes(w)) == {"stored"} and not w.core.status()["outbox"]
        net.run(COLLECTED)
    assert net.cores[1].station.queues.bytes_of(w.number) > 40_000 and backend.got[1:] == [KILOBYTE] * 40


@pytest.mark.rules("outage_unbounded", sender_backlog_max=10_000)
def test_a_flood_that_is_read_waits_at_its_share_of_the_disk_until_the_station_returns(net):
    w, other, backend = net.attach(w=1, other=1, backend=2)
    set_capacity(net, 1_000_000)
    net.kill(3)
    flood(w, numbered(60, KILOBYTE), "backend")
    net.run(8 * COLLECTED)
    assert 25 <= len(backend.got) <= 30
    other.send("goes on", "backend")
    assert backend.got.pop() == "goes on"
    net.start(3)
    net.wait_for(lambda: outcomes(w) == {"stored": 60}, 8 * COLLECTED)


def test_the_quota_holds_for_an_absent_recipient_while_a_station_is_down():
    net = Group(1, 2, 3, sender_backlog_max=10_000)
    w, bob = net.attach(w=1, bob=2)
    bob.suspend()
    net.kill(3)
    flood(w, [KILOBYTE] * 20, "bob")
    net.run(2 * COLLECTED)
    assert outcomes(w) == {"stored": 9, "refused": 11}


def test_a_host_expires_only_by_its_absence():
    net = Group(1, away_max=5 * COLLECTED, clock_settle=SECOND)
    w, bob, gone = net.attach(w=1, bob=1, gone=1)
    bob.suspend()
    gone.suspend()
    flood(w, numbered(10, KILOBYTE), None)
    net.run(3 * COLLECTED)
    bob.boot(1)
    assert bob.got == numbered(10, KILOBYTE) and not warnings(net)
    net.run(2 * COLLECTED + 70 * SECOND)
    assert warnings(net) == {("backlog-discarded", "gone", "")}


def test_a_sender_that_reads_no_refusals_waits_until_it_does(monkeypatch):
    monkeypatch.setattr(quotas, "REFUSAL_BYTES_MIN", 0)
    net = Group(1, sender_backlog_max=2_000)
    w, backend = net.attach(w=1, backend=1)
    permit(net, broadcast=[])
    w.acknowledges = False
    backend.send("never acknowledged", "w")
    flood(w, numbered(50), None)
    net.run(2 * COLLECTED)
    assert 2_000 < sum(kept.row.size for kept in net.backlog(1) if kept.row.kind is Kind.REFUSED) < 2_100
    w.acknowledge()
    w.send("allowed", "backend")
    net.wait_for(lambda: backend.got == ["allowed"], 5 * COLLECTED)
    assert outcomes(w) == {"refused": 50, "stored": 1} and w.hellos == [1]


def test_a_fast_sender_whose_messages_are_read_is_slowed_but_never_refused():
    net = Group(1, 2, sender_backlog_max=10_000)
    w, reader = net.attach(w=1, reader=2)
    flood(w, numbered(40, KILOBYTE), "reader")
    net.run(5 * COLLECTED)
    assert reader.got == numbered(40, KILOBYTE) and outcomes(w) == {"stored": 40}


def test_the_quota_follows_the_sender_across_stations_and_restarts_until_its_mail_is_read(monkeypatch):
    monkeypatch.setattr(queues, "COUNTED_PER_TICK", 2)
    net = Group(1, 2)
    w, bob = net.attach(w=1, bob=1)
    bob.suspend()
    flood(w, [KILOBYTE] * 9, "bob")
    net.run(COLLECTED)
    configure(net, sender_backlog_max=10_000)
    w.move(2)
    w.send(KILOBYTE, "bob")
    net.wait_for(lambda: w.receipts.get(10) == "refused")
    net.kill(2)
    net.start(2)
    w.boot(2)
    w.send(KILOBYTE, "bob")
    net.wait_for(lambda: w.receipts.get(11) == "refused")
    bob.boot(1)
    net.run(COLLECTED)
    w.send(KILOBYTE, "bob")
    assert w.receipts[12] == "stored" and len(bob.got) == 10


def test_nothing_is_accepted_until_the_backlog_is_counted(monkeypatch):
    monkeypatch.setattr(queues, "COUNTED_PER_TICK", 1)
    net = Group(1)
    w, bob = net.attach(w=1, bob=1)
    bob.suspend()
    flood(w, [KILOBYTE] * 30, "bob")
    net.run(COLLECTED)
    configure(net, sender_backlog_max=20_000)
    w.send(KILOBYTE, "bob")
    assert 31 not in w.receipts
    net.wait_for(lambda: w.receipts.get(31) == "refused")


def test_random_traffic_roaming_and_crashes_respect_every_quota(seed, monkeypatch):
    monkeypatch.setattr(queues, "COUNTED_PER_TICK", 3)
    monkeypatch.setattr(slowed, "SESSION_BYTES_MAX", 4_000)
    rng = random.Random(seed)
    quota = 8_000
    net = Group(1, 2, 3, sender_rate=4, sender_byte_rate=2_000, sender_backlog_max=quota)
    *senders, bob = net.attach("w", w=1, v=2, bob=3)
    bob.suspend()
    sent: dict[Device, list[str]] = {sender: [] for sender in senders}
    for _ in range(60):
        sender, action = rng.choice(senders), rng.random()
        if action < 0.6:
            bodies = [f"{sender.name}{len(sent[sender]) + i} " + "x" * rng.randrange(900) for i in range(5)]
            sent[sender] += bodies
            flood(sender, bodies, rng.choice(["bob", None]))
        elif action < 0.8:
            sender.move(rng.choice(net.slots))
        elif action < 0.9:
            net.kill(slot := rng.choice(net.slots))
            net.start(slot)
        else:
            bob.boot(3)
            net.run(2 * SECOND)
            bob.suspend()
        net.run(rng.randrange(6 * SECOND))
        for core in net.cores.values():
            assert all(core.station.queues.bytes_of(each.number) <= 2 * quota for each in senders)
            assert all(
                size <= quota + 200 for each in senders for size in core.station.queues.sums_of(each.number).values()
            )
    net.wait_for(lambda: not any(sender.core.status()["outbox"] for sender in senders), 600 * SECOND)
    assert_counts_match_the_disks(net)
    bob.boot(3)
    net.drain()
    assert_counts_match_the_disks(net)
    for sender, bodies in sent.items():
        stored = [body for number, body in enumerate(bodies, 1) if sender.receipts[number] == "stored"]
        assert stored and [body for body in bob.got if body[0] == sender.name] == stored
        assert set(outcomes(sender)) <= {"stored", "refused"}


# ---- retained messages ----


def retain(host: Device, topic: str, size: int) -> str | None:
    host.do(lambda core: core.submit(b"x" * size, topic, Kind.RETAINED))
    return host.receipts.get(host.core.session.outbox.highest)


def test_retained_messages_may_shrink_but_not_grow_beyond_their_quota():
    net = Group(1, 2, retained_bytes_max=2_500)
    w, v = net.attach(w=1, v=2)
    assert [retain(w, "t", 2_000), retain(v, "u", 1_000), retain(v, "u", 200)] == ["stored", "refused", "stored"]
    net.run(COLLECTED)
    configure(net, retained_bytes_max=100)
    net.kill(1)
    net.start(1)
    w.boot(1)
    assert [retain(w, "t", size) for size in (2_001, 2_000, 1_000, 0)] == ["refused", "stored", "stored", "stored"]
    assert len({core.station.retained.bytes for core in net.cores.values()}) == 1
    assert 200 < net.cores[1].station.retained.bytes < 400


def test_retained_messages_that_await_their_second_copy_count():
    net = Group(1, 2, 3, retained_bytes_max=2_500)
    (w,) = net.attach(w=1)
    net.hold = entries(of=1)
    for topic in "ttu":
        retain(w, topic, 2_000)
    net.hold = nothing
    net.drain()
    assert [w.receipts[number] for number in (1, 2, 3)] == ["stored", "stored", "refused"]


def test_stations_that_concurrently_exceed_the_retained_quota_still_agree():
    net = Group(1, 2, retained_bytes_max=2_500)
    w, v = net.attach(w=1, v=2)
    net.hold = entries()
    retain(w, "t", 2_000)
    retain(v, "u", 2_000)
    net.drain()
    assert w.receipts == v.receipts == {1: "stored"}
    assert net.disks[1].last.keys() == net.disks[2].last.keys() == {7, 8}
