"""What every station can tell about a host: its last contact, its waiting messages, and whether they were sent."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.host_frames import Data, Leave
from roamcast.middleware.model.host_state import (
    NO_CONTACT,
    Contact,
    HostProgress,
    HostState,
    Link,
    pack_progress,
    pack_state,
    unpack_progress,
    unpack_state,
)
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.station import host_report
from tests.unit.middleware.conftest import WALL
from tests.unit.middleware.custody.on_topics import configure, subscribe


@pytest.fixture
def net(make_net):
    return make_net(1, 2, 3)


@pytest.fixture
def hosts(net):
    """Host a at station 1, and the sender w at station 2."""
    configure(net)
    a, w = net.enrol("a"), net.enrol("w", 2)
    a.ping_s = w.ping_s = 3_600
    a.arrive(1)
    w.arrive(2)
    net.run(12 * SECOND)
    return a, w


def report(net, slot, host):
    return net.cores[slot].inspect_host(host.number, WALL + net.now)


def page(net, slot, host, after=(), limit=100):
    """Return the finished listing, and the `after` of the next one."""
    queries = report(net, slot, host)
    listing = queries.begin_listing(after, limit)
    while not listing.is_done:
        queries.advance(listing)
    return listing, queries.continuation(listing)


def waiting(net, slot, host):
    return [(message.key[2], message.is_sent) for message in page(net, slot, host)[0].messages]


def test_peers_know_when_a_session_ended_and_what_it_had_sent(net, hosts):
    a, w = hosts
    w.write(b"sent", to="a")
    a.ping()
    heard_at = WALL + net.now
    net.run(2 * SECOND)
    a.cut()
    w.write(b"unsent", to="a")
    net.run(20 * SECOND)
    assert waiting(net, 1, a) == [(1, True), (2, False)]
    net.crash(1)
    net.restart(3)
    for slot in (2, 3):
        home, contact = report(net, slot, a).contact()
        assert (home, contact.link, contact.heard_at) == (1, Link.DETACHED, heard_at)
        assert waiting(net, slot, a) == [(1, True), (2, False)]


@pytest.mark.parametrize("offset_s", range(0, 10, 2))
def test_peers_learn_of_an_attached_host_that_does_not_acknowledge(net, hosts, offset_s):
    a, w = hosts
    net.run(offset_s * SECOND)
    w.write(b"job", to="a")
    assert (waiting(net, 1, a), waiting(net, 3, a)) == ([(1, True)], [(1, False)])
    net.run(20 * SECOND)
    assert waiting(net, 3, a) == [(1, True)] and report(net, 3, a).contact()[1].link == Link.ATTACHED
    a.ack()
    assert waiting(net, 1, a) == []
    net.run(70 * SECOND)
    assert waiting(net, 3, a) == [] and net.disks[3].host_states[a.number].contact.sent == ()


@pytest.mark.full
def test_the_contact_of_such_a_host_is_renewed_only_if_it_has_changed(net, hosts):
    a, w = hosts
    w.write(b"job", to="a")
    net.run(100 * SECOND)
    entries = net.disks[3].last_position
    net.run(130 * SECOND)
    assert net.disks[3].last_position == entries
    for _ in range(30):
        a.ping()
        net.run(10 * SECOND)
    assert 2 <= net.disks[3].last_position - entries <= 6
    assert WALL + net.now - report(net, 3, a).contact()[1].heard_at <= 120 * SECOND


@pytest.mark.full
def test_renewed_contacts_do_not_save_a_host_that_never_acknowledges_from_expiry(make_net):
    net = make_net(1, 2, 3, away_max=300 * SECOND, clock_settle=SECOND)
    a, w = net.enrol("a"), net.enrol("w", 2)
    a.arrive(1)
    w.arrive(2)
    w.write(b"job", to="a")
    net.run(20 * SECOND)
    since = net.disks[1].host_states[a.number].since
    for step in range(34):
        a.ping()
        w.busy(10)
        assert step > 25 or net.disks[1].host_states[a.number].since == since
    assert report(net, 3, a).has_expired and waiting(net, 3, a) == []
    assert report(net, 3, a).contact()[1].link == Link.INTERRUPTED


def test_a_crash_interrupts_the_session_and_claims_nothing_as_sent(net, hosts):
    a, w = hosts
    before = report(net, 3, a).contact()[1]
    net.crash(1)
    w.write(b"job", to="a")
    net.start(1)
    net.run(5 * SECOND)
    assert report(net, 1, a).contact()[1].link == Link.INTERRUPTED
    net.run(100 * SECOND)
    for slot in net.slots:
        contact = report(net, slot, a).contact()[1]
        assert (contact.link, contact.heard_at) == (Link.INTERRUPTED, before.heard_at)
        assert waiting(net, slot, a) == [(1, False)]


def test_a_restart_keeps_the_known_end_of_a_session(net, hosts):
    a, _ = hosts
    a.cut()
    net.run(70 * SECOND)
    ended = report(net, 3, a).contact()
    net.restart(1)
    net.run(100 * SECOND)
    assert ended[1].link == Link.DETACHED
    assert [report(net, slot, a).contact() for slot in net.slots] == [ended] * 3


def test_a_late_report_of_an_earlier_session_does_not_hide_the_newest(net, hosts):
    a, _ = hosts
    net.hold = lambda source, target, frame: source == 1
    a.cut()
    net.collect(1)
    a.hello(2)
    net.run(10 * SECOND)
    a.ack()
    net.run(10 * SECOND)
    net.release()
    net.run(10 * SECOND)
    for slot in net.slots:
        home, contact = report(net, slot, a).contact()
        assert (home, contact.link, contact.epoch) == (2, Link.ATTACHED, a.epoch)


def test_a_new_device_has_been_sent_nothing(net, hosts):
    a, w = hosts
    w.write(b"job", to="a")
    a.cut()
    net.run(20 * SECOND)
    assert net.disks[3].host_states[a.number].contact.sent
    a.renew()
    a.attach(2)
    a.ping()
    net.deliver()
    assert net.disks[3].host_states[a.number].contact[:2] == (a.epoch, Link.ATTACHED)
    assert waiting(net, 3, a) == [(1, False)]


def test_all_kinds_of_message_are_listed_but_no_expired_one_and_no_subscription(net, hosts):
    a, w = hosts
    w.publish(Kind.TOPIC, "t", b"before the subscription")
    net.deliver()
    subscribe(net, a)
    a.send(b"lost", to="nobody")
    net.deliver()
    a.cut()
    w.write(b"direct", to="a")
    w.write(b"to all")
    w.publish(Kind.TOPIC, "t", b"news")
    w.publish(Kind.TOPIC, "u", b"not subscribed")
    w.own += 1
    w.transmit(Data(w.last_epoch, w.own, w.received_to, "a", b"brief", lifetime=2 * SECOND))
    net.run(3 * SECOND)
    sender = "w", w.incarnation & 0xFFFFFFFF
    expected = [
        (("a", a.incarnation & 0xFFFFFFFF, 2), Kind.REFUSED, None),
        ((*sender, 2), Kind.MAIL, None),
        ((*sender, 3), Kind.BROADCAST, None),
        ((*sender, 4), Kind.TOPIC, "t"),
    ]
    for _ in ("in memory", "in the backlog"):
        for slot in net.slots:
            listing, after = page(net, slot, a)
            assert [message[:3] for message in listing.messages] == expected
            assert (listing.waiting, after) == (4, None)
        net.run(30 * SECOND)


def test_pages_from_stations_with_different_orders_list_each_message_once(net, hosts):
    a, w = hosts
    v = net.enrol("v", 3)
    v.arrive(3)
    a.cut()
    for _ in range(6):
        for _ in range(5):
            w.send(b"-", "a")
            v.send(b"-", "a")
        net.run(4 * SECOND)
    orders = [[message.key for message in page(net, slot, a)[0].messages] for slot in (2, 3)]
    assert orders[0] != orders[1] and len(orders[0]) == 60
    keys, after, turn = [], (), 0
    while after is not None:
        listing, after = page(net, 2 + turn % 2, a, after, limit=7)
        assert turn or listing.waiting == 60
        keys += [message.key for message in listing.messages]
        turn += 1
    assert sorted(keys) == sorted(orders[0]) and turn == 9


def test_a_step_of_a_long_list_is_bounded(net, hosts, monkeypatch):
    monkeypatch.setattr(host_report, "ENTRIES_PER_STEP", 20)
    a, w = hosts
    a.cut()
    w.write(*[b"-"] * 400, to="a")
    net.run(30 * SECOND)
    queries = report(net, 3, a)
    listing, counts = queries.begin_listing((), 5), [0]
    while not listing.is_done:
        queries.advance(listing)
        counts.append(listing.waiting)
    assert counts[-1] == 400 and len(counts) > 19 and len(listing.messages) == 5
    later = queries.begin_listing(queries.continuation(listing), 5)
    queries.advance(later)
    assert later.is_done, "only the first page counts them all"


@pytest.mark.parametrize("end", ["erasure", "leave"])
def test_the_contact_goes_with_the_host_and_a_late_entry_does_not_bring_it_back(net, hosts, end):
    a, _ = hosts
    assert all(disk.host_states[a.number].contact.heard_at for disk in net.disks.values())
    if end == "leave":
        a.transmit(Leave(a.last_epoch))
    else:
        net.hold = lambda source, target, frame: source == 1
        a.cut()
        net.collect(1)
        assert net.held
        for slot in net.slots:
            net.tick(slot, lambda core: core.revoke(a.number), lambda core: core.erase(a.number))
        net.release()
    net.run(70 * SECOND)
    assert [disk.host_states[a.number].contact for disk in net.disks.values()] == [NO_CONTACT] * 3


def test_contacts_are_stored_and_earlier_forms_have_none():
    contact = Contact(3, Link.DETACHED, 20, 10, (0, 4, 5))
    state, update = HostState(7, contact=contact), HostProgress(7, 1, contact=contact.pack())
    assert unpack_state(pack_state(state)) == state and unpack_progress(pack_progress([update])) == [update]
    assert unpack_state(b"[7,[0,2],2,0,[0,0],1,2,1,false,99,[],[],[],0,[],[],[0,1,0]]").contact == NO_CONTACT
    for damaged in ((1, 2), ("x", 1, 2, 3)):
        with pytest.raises(ValueError, match="malformed PROGRESS"):
            unpack_progress(pack_progress([HostProgress(7, 1, contact=damaged)]))
