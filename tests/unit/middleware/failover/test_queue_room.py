"""A queue that is too large for the disk refuses new messages, discards none, and stops no other queue."""

from __future__ import annotations

import random

import pytest

from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.topics import Topic, Topics
from roamcast.middleware.state import queue_room, quotas
from tests.unit.middleware.failover.fleet import POS
from tests.unit.middleware.failover.group import COLLECTED, Group
from tests.unit.middleware.failover.senders import KILOBYTE, flood, numbered, outcomes, set_capacity

CAPACITY = 100_000


@pytest.fixture(autouse=True)
def small_queues(monkeypatch):
    monkeypatch.setattr(queue_room, "QUEUE_BYTES_MIN", 2_000)
    monkeypatch.setattr(quotas, "QUEUE_BYTES_MIN", 2_000)


def full_queues(net, slot=1):
    return [(full["queue"], full["hosts"], full["station"]) for full in net.cores[slot].status()["full_queues"]]


def run_within_capacity(net, duration):
    for _ in range(duration // SECOND):
        net.run(SECOND)
        assert all(
            queue_room.footprint(core.stored_bytes, core.backlog_bytes) < CAPACITY for core in net.cores.values()
        )


@pytest.mark.parametrize(("kind", "name"), [("direct", "host bob"), ("broadcast", "broadcasts"), ("topic", "topic t")])
@pytest.mark.rules("queue_unbounded")
def test_a_flood_is_refused_before_it_takes_half_of_the_disk(net, kind, name):
    w, ada, bob = net.attach(w=1, ada=1, bob=2)
    set_capacity(net, CAPACITY)
    bob.subscribe()
    bob.suspend()
    ada.send("important", "bob")
    for count in (50, *[5] * 6):
        for _ in range(count):
            w.publish(KILOBYTE) if kind == "topic" else w.send(KILOBYTE, "bob" if kind == "direct" else None)
        run_within_capacity(net, COLLECTED)
    stored = outcomes(w)["stored"]
    assert 40 <= stored <= 48 and outcomes(w)["refused"] == 80 - stored
    assert all(full_queues(net, slot) == [(name, ["bob"], None)] for slot in net.slots)
    w.send("another queue", "ada")
    assert ada.got[-1] == "another queue" and w.hellos == [1]
    bob.boot(2)
    assert bob.got == ["+t", "important", *[KILOBYTE] * stored]
    net.run(COLLECTED)
    w.send("open again", "bob")
    assert bob.got[-1] == "open again" and not full_queues(net)


@pytest.mark.parametrize("limit", ["disk", "quota"])
def test_an_abandoned_subscriber_never_delays_the_other_messages_of_a_publisher(limit):
    net = Group(1, sender_backlog_max=40_000 if limit == "quota" else 0)
    w, gone, backend = net.attach(w=1, gone=1, backend=1)
    if limit == "disk":
        set_capacity(net, CAPACITY)
    gone.subscribe()
    gone.suspend()
    for body in numbered(150):
        w.publish(KILOBYTE)
        w.send(body, "backend")
        assert backend.got[-1] == body
        net.run(SECOND)
    assert 35_000 < net.cores[1].station.queues.bytes_in(7) < 50_000 and full_queues(net) == [
        ("topic t", ["gone"], None)
    ]


@pytest.mark.rules("recent_refused")
def test_a_flood_that_is_read_is_slowed_but_never_refused(net):
    w, reader = net.attach(w=1, reader=2)
    set_capacity(net, CAPACITY)
    flood(w, numbered(100, KILOBYTE), "reader")
    run_within_capacity(net, 3 * COLLECTED)
    assert reader.got == numbered(100, KILOBYTE) and outcomes(w) == {"stored": 100}


def test_the_members_of_a_family_share_one_queue():
    net = Group(1)
    gone, *phones = net.attach(gone=1, **{f"p{number}": 1 for number in range(10)})
    net.tick(1, lambda core: core.set_topics(Topics([Topic(POS, "pos.<host>")])))
    set_capacity(net, CAPACITY)
    gone.subscribe("pos.*")
    gone.suspend()
    for _ in range(8):
        for phone in phones:
            phone.publish(KILOBYTE, f"pos.{phone.name}")
        run_within_capacity(net, COLLECTED)
    assert 40_000 < net.cores[1].backlog_bytes < 50_000
    assert full_queues(net) == [("topic pos.*", ["gone"], None)]
    size = net.cores[1].station.queues.bytes_in(POS)
    net.kill(1)
    net.start(1)
    assert net.cores[1].station.queues.bytes_in(POS) == size > 40_000


def test_a_quota_names_the_holder_of_the_member_and_not_that_of_its_family():
    net = Group(1, sender_backlog_max=10_000)
    a, b, c, gone, napping = net.attach(a=1, b=1, c=1, gone=1, napping=1)
    net.tick(1, lambda core: core.set_topics(Topics([Topic(POS, "pos.<host>")])))
    gone.subscribe("pos.a")
    napping.subscribe("pos.b")
    napping.subscribe("pos.c")
    gone.suspend()
    napping.suspend()
    for host, count in ((a, 9), (b, 6), (c, 6), (a, 1)):
        for _ in range(count):
            host.publish(KILOBYTE, f"pos.{host.name}")
        net.run(COLLECTED)
    assert full_queues(net) == [("topic pos.a", ["gone"], None)]
    assert [net.cores[1].inspect().holders_of(topic) for topic in ("pos.a", "pos.b")] == [["gone"], []]


def test_the_holders_are_the_stopped_readers_that_lack_half_of_the_queue():
    net = Group(1)
    w, gone, also_gone, napping, slow = net.attach(w=1, gone=1, also_gone=1, napping=1, slow=1)
    set_capacity(net, CAPACITY)
    for host in (gone, also_gone, napping, slow):
        host.subscribe()
    gone.suspend()
    net.run(COLLECTED)
    also_gone.suspend()
    slow.acknowledges = False
    for number in range(50):
        if number == 35:
            napping.suspend()
        if number % 5 == 0:
            slow.do(lambda core, number=number: core.ack(slow.deliveries[number // 5].token))
        w.publish(KILOBYTE)
        net.run(5 * SECOND)
    (full,) = net.cores[1].status()["full_queues"]
    assert full["hosts"] == net.cores[1].inspect().holders_of("t") == ["gone", "also_gone"]
    assert full["command"] == "mss-station hosts expire DIR --topic 't'"
    assert net.rejected().count("queue-full") == 1


def test_a_station_that_is_down_is_named_as_the_holder():
    net = Group(1, 2, 3)
    w, _ = net.attach(w=1, reader=2)
    set_capacity(net, CAPACITY)
    net.kill(3)
    flood(w, numbered(60, KILOBYTE), "reader")
    run_within_capacity(net, 4 * COLLECTED)
    assert full_queues(net) == [("host reader", [], 3)]


def test_a_sender_that_reads_no_refusals_cannot_fill_the_disk_with_them():
    net = Group(1)
    w, other = net.attach(w=1, other=1)
    set_capacity(net, CAPACITY)
    w.acknowledges = False
    other.send("never acknowledged", "w")
    for _ in range(12):
        flood(w, numbered(80), "stranger")
        net.run(COLLECTED)
    assert net.cores[1].backlog_bytes < 0.6 * CAPACITY and outcomes(w)["refused"] < 960
    w.acknowledges = True
    w.acknowledge()
    net.wait_for(lambda: outcomes(w) == {"refused": 960}, 8 * COLLECTED)


def test_random_floods_and_crashes_lose_no_stored_message(seed):
    rng = random.Random(seed)
    net = Group(1, 2, 3)
    *senders, bob = net.attach(w=1, v=2, bob=3)
    bob.suspend()
    sent = {sender: [] for sender in senders}
    for _ in range(40):
        set_capacity(net, CAPACITY)
        sender, action = rng.choice(senders), rng.random()
        if action < 0.7:
            bodies = [f"{sender.name}{len(sent[sender]) + i} " + "x" * rng.randrange(2_000) for i in range(6)]
            sent[sender] += bodies
            flood(sender, bodies, rng.choice(["bob", None]))
        elif action < 0.85:
            sender.move(rng.choice(net.slots))
        else:
            net.kill(slot := rng.choice(net.slots))
            net.start(slot)
            set_capacity(net, CAPACITY)
        net.run(rng.randrange(12 * SECOND))
    net.wait_for(lambda: not any(sender.core.status()["outbox"] for sender in senders), 600 * SECOND)
    assert all(core.backlog_bytes < 0.8 * CAPACITY for core in net.cores.values())
    bob.boot(3)
    net.drain()
    for sender, bodies in sent.items():
        stored = [body for number, body in enumerate(bodies, 1) if sender.receipts[number] == "stored"]
        assert [body for body in bob.got if body[0] == sender.name] == stored
        assert set(outcomes(sender)) == {"stored", "refused"}
