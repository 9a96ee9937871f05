"""Topic families and wildcards, with real agent cores: order, overlap, the backlog, and retained messages in pages."""

from __future__ import annotations

import pytest

from roamcast.middleware.mobile_host.backlog import BacklogMark
from roamcast.middleware.mobile_host.state import Unfinished
from roamcast.middleware.model.backlog import MemoryBacklog
from roamcast.middleware.model.host_frames import Msg, RetainedAck, RetainedPage
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.topics import Topic
from roamcast.middleware.state.stream import backlog_size
from tests.unit.middleware.custody.fixtures import with_and_without_token
from tests.unit.middleware.failover.fleet import FLEET, POS, Fleet, report
from tests.unit.middleware.failover.group import COLLECTED

SMALL = {"window_entries": 4}
"""Settings with one retained message per page."""


@pytest.fixture
def make_net() -> type[Fleet]:
    return Fleet


def retained(couriers) -> list[str]:
    return [f"={host.name}" for host in couriers]


def reasons(host) -> list[str]:
    return [delivery.body.decode() for delivery in host.deliveries if delivery.kind is Kind.NOSUB]


def stall(host, couriers) -> None:
    """Subscribe to the wildcard without acknowledging, so that only some of the retained messages arrive."""
    host.acknowledges = False
    host.subscribe("pos.*")
    assert 2 < len(host.got) < len(couriers)


# ---- the stream ----


def test_a_wildcard_follows_present_and_future_hosts_in_the_one_order(net):
    a, ada = net.attach(a=1, ada=2)
    report(ada, "before")
    a.subscribe("pos.*")
    (bob,) = net.attach(bob=3)
    report(ada, "first")
    bob.send("second")
    report(bob, "third")
    ada.publish("an ordinary topic", "pos.all")
    ada.do(lambda core: core.send_live(b"live", SECOND // 2, "pos.ada", Kind.TOPIC))
    net.run(SECOND)
    assert a.got == ["+pos.*", "first", "second", "third", "live"]
    assert [delivery.topic for delivery in a.deliveries[1:]] == ["pos.ada", "", "pos.bob", "pos.ada"]
    assert net.cores[1].topic_totals()["subscriptions"] == 1
    net.drain()


@pytest.mark.parametrize("topic", ["pos.ada", "pos.*", "pos.nobody", "pos.<host>"])
def test_a_host_sends_only_on_its_own_member(net, topic):
    ada, bob = net.attach(ada=1, bob=2)
    ada.subscribe("pos.*")
    bob.publish("forged", topic, retain=True)
    bob.do(lambda core: core.send_live(b"forged", SECOND // 2, topic, Kind.TOPIC))
    net.run(SECOND)
    assert sorted(bob.receipts.values()) == ["dropped", "refused"] and ada.got == ["+pos.*"]


def test_a_wildcard_without_a_family_is_refused_with_the_remedy(net):
    (a,) = net.attach(a=1)
    for topic in ("jobs.*", "*", "pos.*.x", "$presence/*", "pos.#"):
        a.subscribe(topic)
    missing, everything, inner, presence, mqtt = reasons(a)
    assert "mss-station topics add DIR 'jobs.<host>'" in missing
    assert everything == inner == mqtt and "as in 'pos.*'" in inner
    assert "settings/presence is off" in presence


@pytest.mark.parametrize(("ended", "left"), [("pos.*", ["ada 2"]), ("pos.ada", ["ada 2", "bob 2"])])
def test_overlapping_subscriptions_deliver_once_and_end_separately(net, ended, left):
    a, ada, bob = net.attach(a=1, ada=2, bob=3)
    a.subscribe("pos.ada")
    a.subscribe("pos.*")
    report(ada, "ada 1")
    ada.do(lambda core: core.send_live(b"live", SECOND // 2, "pos.ada", Kind.TOPIC))
    net.run(SECOND)
    a.unsubscribe(ended)
    report(ada, "ada 2")
    report(bob, "bob 2")
    assert a.got == ["+pos.ada", "+pos.*", "ada 1", "live", f"-{ended}", *left]
    net.drain()


def overlap_while_away(net, away: int) -> None:
    a, ada, bob = net.attach(a=1, ada=2, bob=3)
    a.subscribe("pos.*")
    a.misses = (Msg,)
    a.subscribe("pos.ada")
    report(ada, "both")
    report(bob, "wildcard")
    a.unsubscribe("pos.*")
    report(bob, "neither")
    report(ada, "member")
    a.suspend()
    net.run(away)
    a.misses = ()
    a.boot(2)
    assert a.got == ["+pos.*", "+pos.ada", "both", "wildcard", "-pos.*", "member"]
    net.drain()


@pytest.mark.rules("overlap_in_table")
def test_overlapping_subscriptions_deliver_once_from_memory(net):
    overlap_while_away(net, 0)


@pytest.mark.rules("overlap_in_backlog", "wildcard_not_kept")
def test_overlapping_subscriptions_deliver_once_from_the_backlog(net):
    overlap_while_away(net, COLLECTED)


def test_the_backlog_of_a_wildcard_is_one_queue_also_after_a_restart(net, monkeypatch):
    a, late = net.attach(a=1, late=2)
    couriers = net.couriers()
    for step, host in enumerate((a, late)):
        host.subscribe("pos.*")
        net.run(SECOND)
        host.suspend()
        for courier in couriers:
            report(courier, f"{courier.name} {step}")
        net.run(COLLECTED)
        net.kill(1)
        net.start(1)
    net.run(6 * SECOND)
    station, other = net.cores[1].station, net.cores[2].station
    sizes = [entry.row.size for entry in net.backlog(1) if entry.audience > POS]
    assert backlog_size(station, *station.records_of(a.number)) == (2 * FLEET, sum(sizes))
    assert backlog_size(other, *other.records_of(late.number)) == (FLEET, sum(sizes[FLEET:]))
    asked = []
    of_audience = MemoryBacklog.of_audience
    monkeypatch.setattr(MemoryBacklog, "of_audience", lambda *args: asked.append(args[1]) or of_audience(*args))
    a.boot(1)
    assert a.got[1 + FLEET :] == [f"{courier.name} {step}" for step in (0, 1) for courier in couriers]
    assert {audience for audience in asked if audience > 0} == {POS}
    late.boot(1)
    net.drain()
    assert not station.queues.families


# ---- retained messages ----


@pytest.mark.rules("pages_unbounded", "ret_always", **SMALL)
def test_retained_messages_keep_to_the_window_and_precede_the_stream(net):
    (a,) = net.attach(a=1)
    *couriers, moved, cleared = net.couriers(FLEET + 2)
    report(cleared, "", retain=True)
    stall(a, couriers)
    report(moved, "newer", retain=True)
    a.acknowledge()
    assert a.got == ["+pos.*", *retained(couriers), "newer"] and a.hellos == [1]
    assert a.disk.unfinished == Unfinished()


@pytest.mark.rules("pages_from_start", **SMALL)
@pytest.mark.parametrize("is_acknowledged", [False, True])
def test_retained_messages_continue_after_a_failover(net, is_acknowledged):
    (a,) = net.attach(a=1)
    couriers = net.couriers()
    stall(a, couriers)
    if is_acknowledged:
        a.do(lambda core: core.ack(a.deliveries[1].token))
    report(couriers[0], "update")
    net.kill(1)
    net.wait_for(lambda: a.station in (2, 3))
    a.acknowledge()
    assert a.got == ["+pos.*", *retained(couriers), "update"]


@pytest.mark.rules("pages_from_start", tokenless="a", **SMALL)
@pytest.mark.parametrize("slot", [1, 2])
@pytest.mark.parametrize("is_acknowledged", [False, True])
def test_retained_messages_continue_in_a_session_without_a_token(net, is_acknowledged, slot):
    (a,) = net.attach(a=1)
    couriers = net.couriers()
    stall(a, couriers)
    if is_acknowledged:
        a.do(lambda core: core.ack(a.deliveries[1].token))
    report(couriers[0], "update")
    a.suspend()
    a.move(slot)
    a.acknowledge()
    assert a.got == ["+pos.*", *retained(couriers), "update"]
    net.drain()


@with_and_without_token
def test_processes_that_each_acknowledge_a_few_retained_messages_get_them_all(make_net, tokenless):
    net = make_net(1, 2, 3, tokenless=tokenless, **SMALL)
    (a,) = net.attach(a=1)
    couriers = net.couriers()
    stall(a, couriers)
    report(couriers[0], "update")
    acknowledged = []
    for turn in range(FLEET // 2 + 1):
        acknowledged += a.got[:2]
        a.do(lambda core: core.ack(a.deliveries[1].token))
        net.run(COLLECTED if turn == 2 else 0)
        a.deliveries.clear()
        a.boot(1 + turn % 3)
    assert acknowledged == ["+pos.*", *retained(couriers), "update"] and a.got == []


@pytest.mark.rules(**SMALL)
@pytest.mark.parametrize("lost", [RetainedPage, RetainedAck])
def test_a_lost_frame_of_the_transfer_is_noticed(net, lost):
    (a,) = net.attach(a=1)
    couriers = net.couriers()
    a.misses = (lost,)
    a.subscribe("pos.*")
    a.misses = ()
    net.wait_for(lambda: len(a.got) > FLEET, 600 * SECOND)
    assert a.got == ["+pos.*", *retained(couriers)]


@pytest.mark.rules(**SMALL)
def test_new_sessions_bring_no_more_retained_messages_to_an_application_that_is_behind(net):
    (a,) = net.attach(a=1)
    stall(a, net.couriers())
    before = a.got
    for slot in (2, 3, 1):
        a.move(slot)
    assert a.got == before and a.hellos == [1, 2, 3, 1]


@pytest.mark.rules(**SMALL)
def test_a_host_has_not_read_its_backlog_while_retained_messages_are_missing(net):
    (a,) = net.attach(a=1)
    couriers = net.couriers()

    def is_drained() -> bool:
        mark = BacklogMark(a.core.session)
        for _ in range(3):
            a.do(lambda core: core.probe())
        return mark.update() and mark.is_acknowledged

    a.misses = (RetainedAck,)
    a.subscribe("pos.*")
    assert not is_drained() and len(a.got) < FLEET
    a.misses = ()
    net.wait_for(is_drained, 600 * SECOND)
    assert a.got == ["+pos.*", *retained(couriers)]


@pytest.mark.rules(**SMALL)
def test_a_revocation_stops_the_retained_messages_and_ends_wildcard_and_member(net):
    (a,) = net.attach(a=1)
    couriers = net.couriers()
    a.subscribe("pos.a")
    stall(a, couriers)
    before = a.got
    net.configure(Topic(POS, "pos.<host>", receive=frozenset()))
    a.acknowledge()
    report(couriers[0], "secret")
    couriers[0].send("after")
    assert a.got == [*before, "SubscriptionEnded", "SubscriptionEnded", "after"]
    assert {delivery.topic for delivery in a.deliveries[-3:-1]} == {"pos.*", "pos.a"}
    assert a.disk.unfinished == Unfinished()


@pytest.mark.parametrize("is_attached", [False, True])
def test_the_end_of_a_member_is_reported_once_the_station_knows_its_owner(net, is_attached):
    a, ada = net.attach(a=1, ada=2)
    a.subscribe("pos.ada")
    del net.cores[1].station.names[ada.number]  # as if the host had subscribed at a station that knew more
    if not is_attached:
        a.suspend()
    net.configure(Topic(POS, "pos.<host>", receive=frozenset()))
    a.move(1)
    assert a.got == ["+pos.ada"] and a.station == 1
    net.tick(1, lambda core: core.learn_host(ada.number, "ada"))
    net.wait_for(lambda: len(a.got) > 1, 600 * SECOND)
    assert a.got == ["+pos.ada", "SubscriptionEnded"] and a.deliveries[-1].topic == "pos.ada"


def test_removing_a_family_ends_its_subscriptions_and_deletes_its_retained_messages(net):
    (a,) = net.attach(a=1)
    couriers = net.couriers(2)
    a.subscribe("pos.*")
    net.run(COLLECTED)
    net.configure()
    assert a.got == ["+pos.*", *retained(couriers), "SubscriptionEnded"] and a.deliveries[-1].topic == "pos.*"
    assert not any(disk.last or disk.items for disk in net.disks.values())


def test_the_retained_message_of_a_host_that_is_gone_is_deleted_and_frees_the_quota(net):
    (a,) = net.attach(a=1)
    staying, leaving, revoked = net.couriers(3)
    used = net.cores[2].station.retained.size_of(POS | staying.number)
    leaving.closed = revoked.closed = revoked.receive = leaving.receive = lambda *_: None  # their agents are gone too
    leaving.do(lambda core: core.leave())
    net.tick(1, lambda core: core.revoke(revoked.number))
    report(revoked, "in transit", retain=True)
    for slot in (2, 3):
        net.tick(slot, lambda core: core.revoke(revoked.number))
    a.subscribe("pos.*")
    assert a.got == ["+pos.*", *retained([staying])]
    assert [core.station.retained.bytes for core in net.cores.values()] == [used] * 3


def test_a_joining_station_serves_the_retained_messages_and_the_backlog_of_a_wildcard(net):
    a, b = net.attach(a=1, b=1)
    couriers = net.couriers(3)
    a.subscribe("pos.*")
    net.run(SECOND)
    a.suspend()
    for courier in couriers:
        report(courier, f"{courier.name} moves")
    net.run(COLLECTED)
    net.join(1, 4)
    net.run(10 * SECOND)
    net.renewed(4)
    for host in (a, b):
        host.reach = {4}
        host.boot(4)
    b.subscribe("pos.*")
    assert (a.station, b.station) == (4, 4)
    assert a.got[4:] == [f"{courier.name} moves" for courier in couriers]
    assert b.got == ["+pos.*", *retained(couriers)]


def test_the_presence_wildcard_reports_every_host(net):
    net.configure(presence=True)
    a, ada = net.attach(a=1, ada=2)
    a.subscribe("$presence/*")
    net.attach(bob=3)
    ada.suspend()
    net.run(COLLECTED)
    assert [(delivery.sender, delivery.kind, delivery.retained) for delivery in a.deliveries[1:]] == [
        ("a", Kind.ONLINE, True),
        ("ada", Kind.ONLINE, True),
        ("bob", Kind.ONLINE, False),
        ("ada", Kind.OFFLINE, False),
    ]
