"""The rules of push wake-up, on station cores in memory: which hosts are absent, who reports them, and when."""

from __future__ import annotations

import pytest

from roamcast.middleware.mobile_host.core import AgentCore
from roamcast.middleware.model.host_frames import Ping
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.topics import Topic, Topics
from roamcast.middleware.station.absence import AWAY_AFTER, OVERDUE_AFTER
from tests.unit.middleware.failover.group import Group
from tests.unit.mss_station.services.absent_host import INTERVAL, Scene, absence_of


@pytest.mark.parametrize("on_disk", [False, True])
@pytest.mark.parametrize("to, kind", [("bob", "direct"), (None, "other"), ("w", None)])
def test_the_messages_of_an_absent_host_wait_until_it_acknowledges_them(to, kind, on_disk):
    scene = Scene(spool_grace=SECOND)
    assert scene.waiting() is None
    scene.writer.write(b"m", to=to)
    if on_disk:
        scene.net.run(20 * SECOND)
        assert scene.net.spooled(2, scene.bob) == ([b"m"] if kind else [])
    assert scene.waiting() == kind
    scene.visit(acknowledges=False)
    assert scene.waiting() == kind
    scene.visit()
    assert scene.waiting() is None


def test_a_topic_message_waits_only_for_a_subscriber():
    scene = Scene()
    for slot in scene.net.slots:
        scene.net.tick(slot, lambda core: core.set_topics(Topics([Topic(1, "jobs"), Topic(2, "news")])))
    scene.bob.attach(2)
    scene.bob.publish(Kind.SUB, "jobs")
    scene.net.deliver()
    scene.visit()
    for topic, kind in (("news", None), ("jobs", "other")):
        scene.writer.publish(Kind.TOPIC, topic, b"m")
        scene.net.deliver()
        assert scene.waiting() == kind


@pytest.mark.parametrize("followed", ["bob", "*"])
def test_presence_wakes_nobody_because_waking_changes_it(followed):
    net = Group(1, 2, 3)
    for slot in net.slots:
        net.tick(slot, lambda core: core.set_topics(Topics([], presence=True)))
    ada, bob = net.attach(ada=1, bob=2)
    bob.subscribe(f"$presence/{followed}")
    net.run(2 * SECOND)
    bob.do(AgentCore.detach)
    for _ in range(30):  # the event is first in the log, then on disk
        net.run(AWAY_AFTER)
        assert not absence_of(net, 2, bob).has_messages()
    ada.send("job", to="bob")
    assert absence_of(net, 2, bob).has_messages()
    bob.boot(2)
    net.run(2 * SECOND)
    assert Kind.OFFLINE in [delivery.kind for delivery in bob.deliveries]


@pytest.mark.parametrize("slot", [2, 3])
def test_a_message_that_an_earlier_session_delivered_waits_until_it_is_acknowledged(slot):
    net = Group(1, 2, 3)
    ada, bob = net.attach(ada=1, bob=2)
    bob.acknowledges = False
    ada.send("job", to="bob")
    bob.do(AgentCore.detach)
    for waits in (True, False):
        bob.move(slot)
        net.run(SECOND)
        assert (bob.station, bob.got) == (slot, ["job"])
        if not waits:
            bob.acknowledge()
        bob.do(AgentCore.detach)
        net.run(AWAY_AFTER)
        absence = absence_of(net, slot, bob)
        assert (absence.has_messages(), absence.has_direct()) == (waits, waits)


def test_a_host_that_reconnects_at_once_is_never_absent():
    scene = Scene()
    scene.bob.attach(2)
    scene.writer.write(b"m", to="bob")
    assert scene.absence() is None
    scene.bob.cut()
    scene.net.run(AWAY_AFTER - 1)
    assert scene.absence() is None
    scene.net.run(1)
    assert scene.waiting() == "direct"


def test_a_silent_session_is_absent_once_a_message_is_overdue():
    scene = Scene()
    scene.bob.attach(2, ping_s=240)
    scene.bob.ack()
    scene.net.run(OVERDUE_AFTER)
    scene.writer.write(b"m", to="bob")
    scene.net.run(OVERDUE_AFTER - 1)
    assert scene.waiting() is None
    scene.net.run(SECOND)
    assert scene.net.cores[2].status()["attached"] == ["bob"]
    assert scene.waiting() == "direct"
    scene.bob.transmit(Ping(scene.bob.last_epoch, scene.bob.cursor))
    assert scene.waiting() is None


def test_another_station_sees_overdue_messages_through_the_replicated_floor():
    scene = Scene()
    scene.writer.write(b"m", to="bob")
    assert scene.waiting(3) is None
    scene.net.run(OVERDUE_AFTER + SECOND)
    assert scene.waiting(3) == "direct"
    scene.visit()
    scene.net.run(OVERDUE_AFTER)
    assert scene.waiting(3) is None


def test_messages_wait_for_a_host_that_has_never_attached():
    scene = Scene()
    scene.bob = scene.net.enrol("new", home=3)
    scene.writer.write(b"m", to="new")
    scene.net.run(AWAY_AFTER)
    assert scene.responsible() == [3] and scene.waiting(3) == "direct"


def test_one_station_reports_a_host_and_another_stands_in():
    scene = Scene()
    assert scene.responsible() == [2]
    scene.net.crash(2)
    scene.net.run(2 * scene.net.settings.down_after)
    assert scene.responsible() == [1]


def test_further_messages_are_coalesced_until_the_interval_has_passed():
    scene = Scene()
    scene.writer.write(b"1", b"2", to="bob")
    assert [scene.report(), scene.report()] == ["direct", None]
    scene.writer.write(b"3", to="bob")
    assert scene.report() is None
    scene.net.run(INTERVAL)
    assert scene.report() == "direct"
    scene.net.run(INTERVAL)
    assert scene.report() is None


def test_a_direct_message_does_not_wait_behind_the_report_of_a_broadcast():
    scene = Scene()
    reports = []
    for to in (None, None, "bob", None):
        scene.writer.write(b"m", to=to)
        reports.append(scene.report())
    assert reports == ["other", None, "direct", None]


def test_a_new_message_after_a_visit_is_reported_at_once():
    scene = Scene()
    for _ in range(2):
        scene.writer.write(b"m", to="bob")
        assert scene.report() == "direct"
        scene.visit()
        assert scene.report() is None


def test_messages_that_a_visit_left_unacknowledged_are_reported_again_after_the_interval():
    scene = Scene()
    scene.writer.write(b"m", to="bob")
    assert scene.report() == "direct"
    scene.visit(acknowledges=False)
    assert scene.report() is None
    scene.net.run(INTERVAL)
    assert scene.report() == "direct"
