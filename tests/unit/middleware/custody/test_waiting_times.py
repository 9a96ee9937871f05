"""The ages of the oldest waiting messages, and the latency of delivery to attached hosts."""

from __future__ import annotations

import pytest

from roamcast.middleware.custody import waiting
from roamcast.middleware.custody.latency import BOUNDS
from roamcast.middleware.model.host_frames import Data
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import SECOND
from tests.unit.middleware.conftest import WALL
from tests.unit.middleware.custody.on_topics import subscribe

pytestmark = pytest.mark.full


def ages(net, slot):
    """Return the whole seconds of the group's oldest message, and of the oldest in a session at this station."""
    survey, wall = net.cores[slot].retention.waiting, WALL + net.now
    return round(survey.oldest_age(wall) / SECOND), round(survey.attached_age(wall) / SECOND)


def patient(net, *hosts):
    """Give the hosts sessions that outlast a long silence."""
    for host in hosts:
        host.ping_s = 3_600
        host.arrive(host.last)
    net.run(12 * SECOND)


def send_expiring(host, to, lifetime_s):
    host.own += 1
    host.transmit(Data(host.last_epoch, host.own, host.received_to, to, b"brief", lifetime=lifetime_s * SECOND))


def test_an_absent_host_counts_everywhere_but_its_absence_never_counts_as_attached(net, crowd):
    a, b, _, p = crowd
    patient(net, *crowd)
    a.cut()
    b.cut()
    p.write(b"old", to="b")
    net.run(100 * SECOND)
    p.write(b"new", to="a")
    net.run(200 * SECOND)
    assert [ages(net, slot) for slot in net.slots] == [(300, 0)] * 3
    b.attach(1)
    b.ping()
    net.run(90 * SECOND)
    assert (ages(net, 1), ages(net, 2)) == ((390, 90), (390, 0))
    b.ack()
    net.run(70 * SECOND)
    assert [ages(net, slot) for slot in net.slots] == [(360, 0)] * 3


def test_the_attached_age_ends_with_the_session(net, crowd):
    a, _, _, p = crowd
    patient(net, *crowd)
    p.write(b"job", to="a")
    net.run(30 * SECOND)
    assert ages(net, 1) == (30, 30)
    a.cut()
    assert ages(net, 1) == (30, 0)


def test_broadcasts_and_topic_messages_count_for_their_audience_only(net, crowd):
    a, b, c, p = crowd
    patient(net, *crowd)
    subscribe(net, a)
    subscribe(net, b, "u")  # b never acknowledges its SUB, which is no message
    a.ack()
    a.cut()
    b.cut()
    net.run(100 * SECOND)
    assert ages(net, 3) == (0, 0)
    p.publish(Kind.TOPIC, "t", b"news")
    net.run(50 * SECOND)
    p.write(b"to all")
    c.ack()
    net.run(50 * SECOND)
    assert ages(net, 3) == (100, 0)
    a.arrive(1)
    net.run(70 * SECOND)
    assert ages(net, 3) == (120, 0)


def test_messages_that_are_kept_only_for_a_station_do_not_count(net, crowd):
    a, b, c, p = crowd
    patient(net, *crowd)
    net.crash(3)
    for _ in range(3):
        p.write(b"direct", to="a")
        p.write(b"to all")
        for host in (a, b, c):
            host.ack()
        net.run(30 * SECOND)
    assert len(net.backlog(1)) >= 6 and ages(net, 1) == ages(net, 2) == (0, 0)
    a.cut()
    p.write(b"waits", to="a")
    net.run(40 * SECOND)
    assert ages(net, 1) == ages(net, 2) == (40, 0)


def test_expired_messages_and_expired_hosts_do_not_count(net, crowd):
    a, _, _, p = crowd
    patient(net, *crowd)
    send_expiring(p, "a", 60)
    net.run(30 * SECOND)
    assert ages(net, 1) == (30, 30)
    p.write(b"lasting", to="a")
    net.run(100 * SECOND)
    assert ages(net, 1) == (100, 100)
    net.tick(2, lambda core: core.expire_host(a.number))
    net.run(20 * SECOND)
    assert ages(net, 1) == (0, 0)


def test_a_survey_reads_a_limited_part_of_many_expired_messages_and_the_next_goes_on(net, crowd, monkeypatch):
    monkeypatch.setattr(waiting, "READS_PER_SURVEY", 50)
    a, _, _, p = crowd
    patient(net, *crowd)
    a.cut()
    for _ in range(100):
        send_expiring(p, "a", 1)
    p.write(b"lasting", to="a")
    net.run(20 * SECOND)
    assert ages(net, 3) == (0, 0)
    net.run(280 * SECOND)
    assert ages(net, 3) == (300, 0)


def test_the_cost_of_a_survey_does_not_grow_with_the_sleeping_hosts(make_net):
    def steps(size):
        net = make_net(1)
        writer, *asleep = [net.enrol(f"h{number}") for number in range(size)]
        writer.arrive(1)
        for host in asleep:
            writer.send(b"waits", host.name)
        net.run(100 * SECOND)
        assert ages(net, 1) == (100, 0)
        net.now += waiting.SURVEY_INTERVAL
        costs = []
        net.tick(1, lambda core: costs.extend(core.retention.waiting.run()))
        return sum(costs)

    assert 0 < steps(200) == steps(20)


def samples(histogram):
    """Return the counts by the upper bound of their bucket, in seconds."""
    return {bound / SECOND: count for bound, count in zip(BOUNDS, histogram.counts, strict=False) if count}


def test_latency_is_sampled_once_per_acknowledgement_and_leaves_out_the_absence(net, crowd):
    a, _, _, p = crowd
    patient(net, *crowd)
    latency = net.cores[1].uplink.latency
    p.write(b"1", to="a")
    net.run(SECOND)
    p.write(b"2", b"3", to="a")
    net.run(SECOND // 2)
    a.ack()
    a.ack()
    assert (samples(latency.fresh), samples(latency.backlog)) == ({2: 1}, {})
    p.write(b"moves to the disk", to="a")
    net.run(40 * SECOND)
    a.ack()
    assert samples(latency.fresh) == {2: 1, 60: 1} and abs(latency.fresh.total / SECOND - 41.5) < 0.01
    a.cut()
    p.write(b"overnight", to="a")
    net.run(100 * SECOND)
    a.attach(1)
    net.run(SECOND // 5)
    a.ack()
    assert (samples(latency.fresh), samples(latency.backlog)) == ({2: 1, 60: 1}, {0.25: 1})
