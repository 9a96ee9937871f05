"""With many topics and subscriptions, the fast paths give the same results as the general ones."""

from __future__ import annotations

from dataclasses import replace

import pytest

from roamcast.middleware.delivery import subscriptions
from roamcast.middleware.model.host_frames import TopicData
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import DataBatch
from roamcast.middleware.model.topics import Topic, Topics
from roamcast.middleware.state.stream import pending_entries, subs_after
from tests.unit.middleware.custody.on_topics import SUB, TOPIC

NAMES = [f"t{i}" for i in range(6)]


@pytest.fixture
def busy(make_net):
    """Hosts a, b and c at station 1, subscribed to t0-t1, t1-t4 and t1-t4, and publisher p at station 2."""
    net = make_net(1, 2)
    for slot in net.slots:
        net.tick(slot, lambda core: core.set_topics(Topics([Topic(i, name) for i, name in enumerate(NAMES, 1)])))
    hosts = [net.enrol(name) for name in "abc"]
    p = net.enrol("p", 2)
    for host, wanted in zip(hosts, (NAMES[:2], NAMES[1:5], NAMES[1:5]), strict=True):
        host.arrive(1)
        for name in wanted:
            host.publish(SUB, name)
        net.deliver()
        host.ack()
    p.arrive(2)
    p.write(b"all are now up to date")
    net.run(12 * SECOND)
    for host in hosts:
        host.got.clear()
    return net, hosts, p


def publish_in_one_tick(net, p, *topics_sent):
    """Let p's messages (a topic, or "" for a broadcast) reach station 1 in one tick."""
    net.hold = lambda source, target, frame: isinstance(frame, DataBatch) and target == 1
    for i, topic in enumerate(topics_sent):
        body = f"{topic}.{i}".encode()
        if topic:
            p.publish(TOPIC, topic, body)
        else:
            p.send(body)
    flights, net.held = net.held, []
    net.hold = lambda source, target, frame: False
    return net.tick(1, *(lambda core, f=frame: core.receive_peer(2, f) for _, _, frame in flights))


@pytest.mark.parametrize("broadcast", [False, True])
def test_each_host_gets_its_topics_in_order_and_equal_subscribers_share_a_frame(busy, broadcast):
    net, (a, b, c), p = busy
    topics_sent = ["t0", "t4", "t1", *([""] if broadcast else []), "t5", "t0", "t2"]
    effects = publish_in_one_tick(net, p, *topics_sent)
    names = [f"{topic}.{i}".encode() for i, topic in enumerate(topics_sent)]
    for host, wanted in ((a, ("", "t0", "t1")), (b, ("", "t1", "t2", "t4")), (c, ("", "t1", "t2", "t4"))):
        assert host.got == [name for name, topic in zip(names, topics_sent, strict=True) if topic in wanted]
    frames = [effect.channels for effect in effects if type(effect).__name__ == "Deliver"]
    assert sorted(map(len, frames)) == [1, 2]
    publish_in_one_tick(net, p, "t1", "")
    assert [host.got[-2:] for host in (a, b, c)] == [[b"t1.0", b".1"]] * 3


def test_a_subscription_in_the_same_tick_counts_from_its_position(busy):
    net, (a, _, _), p = busy
    net.hold = lambda source, target, frame: isinstance(frame, DataBatch)
    p.publish(TOPIC, "t5", b"before")
    (first,), net.held = net.held, []
    net.hold = lambda source, target, frame: target == 1
    a.publish(SUB, "t5")
    net.deliver()
    p.publish(TOPIC, "t5", b"behind")
    second_copy, second = net.held
    net.tick(
        1,
        lambda core: core.receive_peer(*first[::2]),
        lambda core: core.receive_peer(*second_copy[::2]),
        lambda core: core.receive_peer(*second[::2]),
    )
    assert a.got == [b"+t5", b"behind"]


def test_scanning_by_message_and_by_topic_give_the_same_stream(busy):
    net, (a, b, _), p = busy
    core = net.cores[1]
    for count in (1, 9):
        publish_in_one_tick(net, p, *(f"t{i % 6}" for i in range(count)), "")
        for host in (a, b):
            (record,) = core.station.records_of(host.number)
            after = record.stream.acked_cursor
            found = [
                (position, holder.topic)
                for position, holder in pending_entries(core.station, record, after)
                if not _is_row(holder)
            ]
            log = [(at, core.station.table.row_at(at)) for at in range(after + 1, core.station.table.last_position + 1)]
            spoken = [(at, row.addressee) for at, row in log if row is not None and row.kind is TOPIC]
            assert found == [(at, topic) for at, topic in spoken if topic in subs_after(core.station, record, at)]
            assert len(found) >= count // 6


def _is_row(holder):
    return not hasattr(holder, "topic")


def test_hosts_with_many_subscriptions_lose_a_removed_topic_over_several_ticks(make_net, monkeypatch):
    monkeypatch.setattr(subscriptions, "WEIGHT_PER_ENTRY", 2 * (subscriptions.HOST_WEIGHT + 100))
    net = make_net(1)
    topics = [Topic(i, f"t{i}") for i in range(1, 101)]
    net.tick(1, lambda core: core.set_topics(Topics(topics)))
    hosts = [net.enrol(f"h{i}") for i in range(5)]
    for host in hosts:
        host.arrive(1)
        frames = [TopicData(host.last_epoch, t.number, host.received_to, SUB, t.name, b"") for t in topics]
        net.tick(1, *(lambda core, h=host, f=frame: core.receive_host(h.channel, h.number, f) for frame in frames))
    core = net.cores[1]
    net.tick(1, lambda core: core.set_topics(Topics(topics[1:])))
    assert core.subscriber_count(1) == len(hosts) - 2
    net.run(SECOND)
    assert (core.subscriber_count(1), core.subscriber_count(2)) == (0, len(hosts))


def test_the_topics_that_a_configuration_change_affects():
    first = Topics([Topic(1, "a"), Topic(2, "b", receive=frozenset({7})), Topic(3, "c")])
    same = Topics([Topic(1, "a"), Topic(2, "b", receive=frozenset({7})), Topic(3, "c")])
    assert same.changed(first) == set()
    narrower = replace(Topic(1, "a"), receive=frozenset())
    assert Topics([narrower, Topic(2, "b", receive=frozenset({7}))]).changed(first) == {1, 3}
    assert Topics([*[Topic(1, "a"), Topic(3, "c")], Topic(4, "d")]).changed(first) == {2, 4}
    assert Topics(presence=True).changed(first) is None


@pytest.mark.parametrize("skips_a_snapshot", [False, True])
def test_only_a_host_that_has_left_a_shared_set_is_checked_and_unsubscribed(busy, skips_a_snapshot):
    net, (a, b, c), _ = busy
    checked = set()

    class Members(set):
        def __contains__(self, host):
            checked.add(host)
            return super().__contains__(host)

    members = Members(host.number for host in (a, b, c))
    listed = [Topic(i, name, receive=members) for i, name in enumerate(NAMES, 1)]
    topics = Topics(listed)
    net.tick(1, lambda core: core.set_topics(topics))
    checked.clear()
    members.remove(b.number)
    topics = Topics(listed, before=topics, departed={b.number})
    if skips_a_snapshot:
        topics = Topics(listed, before=topics, departed={a.number})
    net.tick(1, lambda core: core.set_topics(topics))
    assert skips_a_snapshot or checked == {b.number}
    net.run(SECOND)
    assert [net.cores[1].subscriber_count(topic) for topic in range(1, 6)] == [1, 2, 1, 1, 1]
