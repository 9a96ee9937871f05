"""Events drive the wake-up reports: a host is reported promptly, and nobody is examined without a cause."""

from __future__ import annotations

from random import Random
from types import SimpleNamespace

import pytest

from roamcast.middleware.model.host_frames import Ping
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.station import absence_watch
from roamcast.middleware.station.absence import AWAY_AFTER, OVERDUE_AFTER, PRECISION
from roamcast.mss_station.services.waiting import WaitingHosts
from roamcast.mss_station.services.wakeup import Wakeups, next_report
from roamcast.mss_station.system.metrics import Metrics
from tests.tiers import sample_size
from tests.unit.middleware.custody.on_topics import configure, subscribe
from tests.unit.middleware.failover.group import Group
from tests.unit.mss_station.services.absent_host import INTERVAL, Scene


class Service:
    """The wake-up service of one station, with an engine whose ticks are those of `net`."""

    def __init__(self, net, slot=2, interval=INTERVAL):
        self.net = net
        self.reports = []
        self.examined = 0
        core, after_timers = net.cores[slot], []
        engine = SimpleNamespace(
            core=core,
            clock=SimpleNamespace(now=lambda: net.now),
            loop=SimpleNamespace(every_second=id, add_deadline=id, after_poll=id),
            on_first_tick=lambda callback: callback(),
            after_timers=after_timers.append,
            after_commit=lambda callback: callback(True),
        )
        expire, of = core.expire, core.absences().of

        def counted(*arguments):
            self.examined += 1
            return of(*arguments)

        core.expire = lambda: [step() for step in (expire, *after_timers)]
        core.absences().of = counted
        self.waiting = WaitingHosts(engine, lambda *message: net._load(slot, *message))
        sender = SimpleNamespace(add=lambda hosts: self.reports.extend(hosts.items()))
        self.wakeups = Wakeups(engine=engine, waiting=self.waiting, sender=sender, interval=interval, metrics=Metrics())
        self.run(OVERDUE_AFTER + SECOND)  # the passes after a start
        self.examined = 0

    def run(self, duration):
        self.net.run(duration)


@pytest.fixture
def scene(monkeypatch):
    """As in a large fleet, a pass over all hosts never reaches the recipient."""
    monkeypatch.setattr(absence_watch, "SHARED_PER_ROUND", 0)
    return Scene(spool_grace=SECOND)


def test_a_host_that_left_just_before_its_message_is_reported_when_it_counts_as_absent(scene):
    service = Service(scene.net)
    scene.bob.attach(2)
    scene.bob.ack()
    scene.bob.cut()
    scene.writer.write(b"m", to="bob")
    service.run(AWAY_AFTER - SECOND)
    assert service.reports == []
    service.run(SECOND + PRECISION)
    assert service.reports == [("bob", True)]


def test_a_frozen_app_is_reported_once_its_message_is_overdue(scene):
    service = Service(scene.net)
    scene.bob.attach(2, ping_s=240)
    scene.bob.ack()
    scene.writer.write(b"m", to="bob")
    service.run(OVERDUE_AFTER - SECOND)
    assert service.reports == []
    service.run(2 * SECOND)
    assert service.reports == [("bob", True)]
    service.run(OVERDUE_AFTER)
    assert service.reports == [("bob", True)]


@pytest.mark.parametrize("gap_s", [5, 20])
def test_the_report_of_an_earlier_broadcast_does_not_replace_that_of_a_direct_message(gap_s):
    scene = Scene(spool_grace=SECOND)
    service = Service(scene.net)
    scene.bob.attach(2, ping_s=240)
    scene.bob.ack()
    scene.writer.write(b"to all")
    service.run(gap_s * SECOND)
    scene.writer.write(b"m", to="bob")
    service.run(OVERDUE_AFTER + 2 * SECOND)
    assert service.reports == [("bob", False), ("bob", True)]


@pytest.mark.parametrize("ending", ["silence", "disconnection"])
@pytest.mark.parametrize("slot", [2, 3])
def test_a_host_is_reported_however_late_and_wherever_it_becomes_absent(scene, slot, ending):
    service = Service(scene.net, slot)
    scene.bob.attach(2, ping_s=240)
    scene.writer.write(b"m", to="bob")
    for step in range(24):
        if step == 12:
            scene.bob.attach(slot, ping_s=240)
        scene.bob.transmit(Ping(scene.bob.last_epoch, scene.bob.cursor))
        service.run(5 * SECOND)
    assert service.reports == [] and service.examined <= 15
    if ending == "disconnection":
        scene.bob.cut()
    service.run(SECOND // 2 + (AWAY_AFTER if ending == "disconnection" else OVERDUE_AFTER - 5 * SECOND))
    assert service.reports == [("bob", True)]


def test_a_reported_host_that_pings_and_freezes_again_is_reported_again():
    scene = Scene()
    service = Service(scene.net, interval=40 * SECOND)
    scene.bob.attach(2, ping_s=240)
    scene.bob.ack()
    scene.writer.write(b"m", to="bob")
    service.run(70 * SECOND)
    scene.bob.transmit(Ping(scene.bob.last_epoch, scene.bob.cursor))
    assert len(service.reports) == 1
    service.run(OVERDUE_AFTER + SECOND)
    assert len(service.reports) == 2


def test_a_message_that_moves_to_the_backlog_at_once_is_reported():
    scene = Scene(spool_grace=0, collect_rows=1)
    service = Service(scene.net)
    scene.bob.attach(2, ping_s=240)
    scene.writer.write(b"m", to="bob")
    service.run(10 * SECOND)
    assert scene.net.spooled(2, scene.bob) == [b"m"]
    service.run(6 * SECOND)
    assert service.reports == [("bob", True)]


@pytest.mark.parametrize("is_attached", [False, True])
def test_nobody_is_examined_once_a_message_is_reported_or_acknowledged(is_attached):
    scene = Scene()
    service = Service(scene.net)
    if is_attached:
        scene.bob.attach(2, ping_s=240)
    scene.writer.write(b"m", to="bob")
    if is_attached:
        scene.bob.ack()
    service.run(2 * OVERDUE_AFTER)
    assert service.examined <= 5 and service.reports == ([] if is_attached else [("bob", True)])
    service.examined = 0
    service.run(10 * OVERDUE_AFTER)
    assert service.examined <= 1  # the writer's session has timed out


def test_the_subscriber_of_a_topic_does_not_wait_for_the_recipients_of_a_broadcast(monkeypatch):
    monkeypatch.setattr(absence_watch, "SHARED_PER_ROUND", 1)
    monkeypatch.setattr(absence_watch, "HOSTS_PER_TICK", 1)
    scene = Scene()
    net = scene.net
    configure(net)
    for number in range(40):
        net.enrol(f"user-{number}", home=1)
    scene.bob.attach(2)
    subscribe(net, scene.bob)
    scene.bob.ack()
    scene.bob.cut()
    service = Service(net)
    service.run(2 * OVERDUE_AFTER)
    scene.writer.attach(1)
    scene.writer.write(b"to all")
    scene.writer.publish(Kind.TOPIC, "t", b"m")
    service.run(SECOND)
    assert service.reports == [("bob", False)]


@pytest.mark.parametrize("run", range(sample_size(full=3, long=60)))
def test_no_report_is_missed_that_a_search_of_all_hosts_would_find(seed, run):
    rng = Random(f"{seed} {run}")
    net = Group(1, 2, 3)
    hosts = net.attach(a=1, b=2, c=3, d=1)
    interval = 40 * SECOND
    services = {slot: Service(net, slot, interval) for slot in net.slots}

    def restart(slot):
        net.kill(slot)
        net.run(rng.choice([0, 20]) * SECOND)
        check()
        net.start(slot)
        services[slot] = Service(net, slot, interval)

    def due():
        return {
            (slot, host.name)
            for slot, core in net.cores.items()
            for host in hosts
            if core.absences().is_responsible(host.number, net.now)
            and (absence := services[slot].waiting.absence(host.number))
            and next_report(absence, services[slot].wakeups._reports.get(host.number), net.now, interval)
        }

    def check():
        before = due()
        net.run(SECOND)
        assert not before & due()

    def act(host, slot):
        steps = [
            lambda: host.send("m", rng.choice([None, *net.hosts])),
            lambda: host.send("m", rng.choice([None, *net.hosts])),
            lambda: host.publish("m"),
            host.subscribe,
            host.suspend,
            lambda: host.boot(slot),
            lambda: setattr(host, "acknowledges", rng.random() < 0.5),
            lambda: setattr(host, "misses", rng.choice([(), (object,)])),
            lambda: net.tick(slot, lambda core: core.set_uplinks(rng.choice([None, None, "full"]))),
            lambda: rng.random() < 0.3 and restart(slot),
        ]
        rng.choice(steps)()

    for _ in range(60):
        act(rng.choice(hosts), rng.choice(net.slots))
        for _ in range(rng.choice([0, 1, 3, 20])):
            check()
    hosts[0].misses = ()
    hosts[0].boot(1)
    hosts[1].suspend()
    hosts[0].send("last", hosts[1].name)
    for _ in range(20):
        check()
