"""Packs between real cores: each message keeps its identity and outcome, whoever fails in the middle of a pack."""

from __future__ import annotations

from copy import deepcopy
from dataclasses import replace

import pytest

from roamcast.middleware.mobile_host import attachment
from roamcast.middleware.mobile_host.lifetimes import Instant, Lifetime
from roamcast.middleware.mobile_host.state import AgentImage, from_plain, to_plain
from roamcast.middleware.model import packs, payloads
from roamcast.middleware.model.host_frames import PACKS_VERSION, Data, Msg, Rejected, Uack
from roamcast.middleware.model.rows import MESSAGE_KINDS, Kind
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.simulator.engine.items import with_request
from tests.unit.middleware.failover.group import COLLECTED, Group, entries, nothing
from tests.unit.middleware.failover.operations import events, lose


def group(*slots, **settings):
    return Group(*slots or (1, 2, 3), **{"lowest_version": PACKS_VERSION} | settings)


def labels(count, prefix="m"):
    return [f"{prefix}{index}" for index in range(count)]


def send(host, bodies, to="ada", kind=Kind.MAIL, ttl=0):
    lifetime = Lifetime(ttl, Instant("", host.net.now, 0)) if ttl else None
    bodies = [body.encode() if isinstance(body, str) else body for body in bodies]
    host.do(lambda core: core.submit_many(bodies, to, kind, lifetime))


def counts(net, slot=1):
    """Return the number of messages in each of a station's entries that hosts have caused."""
    rows = sorted(net.disks[slot].rows.values(), key=lambda row: row.number)
    return [row.count for row in rows if row.kind in {*MESSAGE_KINDS, Kind.REFUSED}]


def reads(host, count, acknowledged=None):
    """Let the application take only `count` more events, of which it acknowledges the first `acknowledged`."""
    core, left = host.core, iter(range(count))
    take, host.acknowledges = type(core).take, False

    def limited():
        return take(core) if core.session.inbox.buffered and next(left, None) is not None else None

    core.take = limited
    host.tick()
    if acknowledged:
        host.do(lambda core: core.ack(host.deliveries[acknowledged - count - 1].token))


def restart(host, slot):
    """Start a new process from a compacted state."""
    image = AgentImage()
    for fact in host.disk.snapshot():
        image.apply(from_plain(to_plain(fact)))
    host.disk, host.reach, host.acknowledges = image, {slot}, True
    host.boot(slot)


def test_a_call_is_cut_into_packs_and_each_message_keeps_its_identity():
    net = group()
    office, ada = net.attach(office=1, ada=2)
    ada.subscribe()
    send(office, labels(300), "t", Kind.TOPIC)
    office.publish("last")
    assert counts(net) == [128, 128, 44, 1]
    assert ada.got == ["+t", *labels(300), "last"]
    got = ada.deliveries[1:]
    assert [one.number for one in got] == list(range(1, 302))
    assert len({one.id for one in got}) == 301
    assert [one.hlc for one in got] == sorted({one.hlc for one in got})
    assert office.receipts == dict.fromkeys(range(1, 302), "stored")
    net.drain()


def test_only_neighbours_with_the_same_addressee_and_options_share_a_pack():
    net = group(message_bytes_max=100)
    office, ada, bob = net.attach(office=1, ada=1, bob=1)
    office.suspend()
    office.core.session.outbox.message_bytes_max = 1_000  # as before the first WELCOME
    for bodies, to, ttl in (
        ([b"a", b"b"], "ada", 0),
        ([payloads.join(b"", payloads.MARKER), b""], "ada", 0),
        ([b"c", b"d"], "bob", 0),
        ([b"e"], "bob", 60 * SECOND),
        ([b"f"], "bob", 60 * SECOND - 1_000),
        ([b"longer"], "bob", 61 * SECOND),
        ([with_request(b"g"), with_request(b"h")], "ada", 0),
        ([b"i", b"j", bytes(101), b"k", b"l"], "ada", 0),
    ):
        send(office, bodies, to, ttl=ttl)
    office.move(1)
    net.wait_for(lambda: len(office.receipts) == 16)
    assert counts(net) == [4, 2, 2, 1, 1, 1, 2, 1, 2]
    assert [number for number, state in office.receipts.items() if state != "stored"] == [14]
    assert len(ada.deliveries) == 10
    assert bob.deliveries[4].expires - bob.deliveries[2].expires == SECOND + 1_000


def test_a_group_that_admits_older_agents_gets_no_packs():
    net = Group(1, 2, 3)
    office, ada = net.attach(office=1, ada=2)
    send(office, labels(3))
    assert (counts(net), ada.got) == ([1, 1, 1], labels(3))
    pack = Data(office.core.status()["epoch"], 5, -1, "ada", packs.pack([b"x", b"y"]), count=2)
    office.misses = (Uack, Rejected, Msg)
    net.up(office.channel, pack)
    net.run(SECOND)
    assert [row.kind for row in net.disks[1].rows.values() if row.count == 2] == [Kind.REFUSED]
    assert ada.got == labels(3)


@pytest.mark.parametrize("is_absent", [False, True])
def test_a_station_that_still_admits_an_older_agent_refuses_it_in_place_of_a_pack(monkeypatch, is_absent):
    net = group()
    office, ada = net.attach(office=1, ada=2)
    net.tick(2, lambda core: core.configure(replace(net.settings, lowest_version=(1, 7))))
    with monkeypatch.context() as patch:
        patch.setattr(attachment, "PROTOCOL_VERSION", (1, 7))
        ada.may_end = True
        restart(ada, 2)
        office.send("before", "ada")
        if is_absent:
            ada.suspend()
        send(office, labels(3))
        office.send("after", "ada")
        ada.move(2)
        net.wait_for(lambda: ada.ended)
    assert (ada.ended, ada.got) == ("version", ["before"])
    restart(ada, 2)
    net.drain()
    assert ada.got == ["before", *labels(3), "after"]


@pytest.mark.parametrize("tokenless", ["", "ada"])
@pytest.mark.parametrize("slot", [2, 3])
def test_a_recipient_that_is_killed_in_a_pack_continues_behind_its_acknowledgements(tokenless, slot):
    net = group()
    office, ada = net.attach(tokenless, office=1, ada=2)
    reads(ada, 0)
    send(office, labels(10))
    reads(ada, 6, acknowledged=4)
    assert ada.core.status()["unacknowledged"] == 6 and ada.core.status()["in_hand"] == 4
    net.run(COLLECTED)
    restart(ada, slot)
    net.drain()
    assert ada.got == [*labels(6), *labels(10)[4:]]
    assert not ada.disk.open_packs


@pytest.mark.parametrize("tokenless", ["", "ada"])
@pytest.mark.parametrize("read", [6, 10])
def test_a_recipient_that_moves_in_a_pack_gets_nothing_twice(tokenless, read):
    net = group()
    office, ada = net.attach(tokenless, office=1, ada=2)
    reads(ada, 0)
    send(office, labels(10))
    reads(ada, read, acknowledged=2)
    ada.move(3)
    del ada.core.take
    office.send("next", "ada")
    net.drain()
    assert ada.got == [*labels(10), "next"]


def test_open_packs_are_recognised_under_other_ids_and_in_another_order():
    net = group(copies=1)
    office, depot, ada = net.attach(office=1, depot=2, ada=1)
    reads(ada, 0)
    office.misses = (Uack,)
    net.lose = lambda *flight: entries(to=2)(*flight) or entries(of=2)(*flight)
    send(office, labels(5))
    net.wait_for(lambda: ada.core.status()["in_hand"])
    reads(ada, 3, acknowledged=2)
    ada.suspend()
    send(depot, labels(5, "d"))
    office.misses = ()
    office.move(2)
    net.run(3 * SECOND)
    net.lose = nothing
    net.run(5 * SECOND)
    assert net.duplicates
    restart(ada, 2)
    net.drain()
    assert ada.got == [*labels(3), *labels(5, "d"), *labels(5)[2:]]
    assert ada.deliveries[2].id != ada.deliveries[8].id


def test_a_sender_that_is_killed_resends_the_same_pack_at_another_station():
    net = group()
    office, ada, bob = net.attach(office=1, ada=3, bob=2)
    office.misses, net.lose = (Uack, Msg), entries(to=2)
    send(office, labels(5), None, Kind.BROADCAST)
    office.suspend()
    send(office, labels(3, "n"), None, Kind.BROADCAST)
    office.misses = ()
    net.kill(1)
    restart(office, 2)
    net.run(3 * SECOND)
    net.lose = nothing
    net.start(1)
    net.run(3 * SECOND)
    assert counts(net, 2) == [5, 5, 3]
    net.drain()
    assert ada.got == bob.got == [*labels(5), *labels(3, "n")]


@pytest.mark.parametrize("read", [3, 5])
def test_a_pack_whose_only_copy_is_lost_is_not_repeated_when_it_is_resent(read):
    net = group(copies=1)
    office, ada = net.attach(office=1, ada=1)
    reads(ada, 0)
    office.misses, net.lose = (Uack,), entries(of=1)
    send(office, labels(5))
    reads(ada, read, acknowledged=read)
    office.misses = ()
    net.kill(1)
    lose(net, 1)
    restart(ada, 2)
    office.move(2)
    office.send("next", "ada")
    net.wait_for(lambda: "next" in ada.got, COLLECTED)
    assert [one for one in ada.got if one != "Discontinuity"] == [*labels(5), "next"]


def test_the_rest_of_a_pack_expires():
    net = group()
    office, ada = net.attach(office=1, ada=2)
    reads(ada, 0)
    send(office, labels(5), ttl=5 * SECOND)
    office.send("next", "ada")
    reads(ada, 2, acknowledged=2)
    net.run(6 * SECOND)
    restart(ada, 3)
    net.drain()
    assert ada.got == [*labels(2), "next"] and not ada.disk.open_packs


@pytest.mark.parametrize("missed", [(), (Rejected,)])
def test_every_message_of_a_refused_pack_is_refused(missed):
    net = group()
    office, ada = net.attach(office=1, ada=2)
    office.misses = missed
    send(office, labels(4), "nobody")
    office.send("next", "ada")
    net.drain()
    assert office.receipts == dict.fromkeys(range(1, 5), "refused") | {5: "stored"}
    assert ada.got == ["next"]


def test_a_restored_state_sends_nothing_that_its_original_has_packed():
    net = group()
    office, ada = net.attach(office=1, ada=2)
    office.suspend()
    send(office, labels(4))
    backup = deepcopy(office.disk)
    send(office, labels(2, "n"))
    office.move(1)
    office.disk, office.receipts = backup, {}
    office.reach = set()
    office.boot(1)
    office.move(1)
    office.send("next", "ada")
    net.drain()
    assert ada.got == [*labels(4), *labels(2, "n"), "next"]
    assert [office.receipts[number] for number in (2, 3, 4)] == ["unknown"] * 3 and "StateLost" in office.got


def test_a_state_whose_pack_another_copy_has_split_starts_again():
    net = group()
    office, ada = net.attach(office=1, ada=2)
    office.suspend()
    send(office, labels(2))
    backup = deepcopy(office.disk)
    send(office, labels(4)[2:])
    office.misses = (Data,)
    office.move(1)
    original, office.disk, office.misses = office.disk, backup, ()
    office.disk.epoch, office.disk.last_epoch = original.epoch, original.last_epoch
    office.disk.cursor = original.cursor
    office.boot(1)
    assert ada.got == labels(2)
    original.epoch, original.last_epoch, original.cursor = office.disk.epoch, office.disk.last_epoch, office.disk.cursor
    office.disk, office.receipts = original, {}
    office.boot(1)
    net.drain()
    assert office.receipts == dict.fromkeys(range(1, 5), "unknown")


@pytest.mark.parametrize(("first", "second"), [(4, 6), (6, 4), (4, 1), (1, 4)])
@pytest.mark.parametrize("home", [1, 2])
def test_packs_of_two_copies_that_overlap_are_both_delivered_with_a_notice(first, second, home):
    net = group(1, 2)
    office, ada = net.attach(office=1, ada=home)
    backup = deepcopy(office.disk)
    net.lose = lambda *_: True
    send(office, labels(first))
    net.wait_for(lambda: first in office.receipts, COLLECTED)
    office.disk, office.receipts, office.reach = backup, {}, {2}
    office.boot(2)
    send(office, labels(second, "n"))
    net.wait_for(lambda: second in office.receipts, COLLECTED)
    net.drain()
    assert sorted(ada.got) == sorted([*labels(first), "Discontinuity", *labels(second, "n")])
    assert "host-reused-number" in events(net) and "StateLost" in office.got


@pytest.mark.parametrize("is_stored", [False, True])
def test_the_window_and_the_status_count_messages(is_stored):
    net = group(window_entries=300)
    office, ada = net.attach(office=1, ada=2)
    ada.suspend()
    send(office, labels(1_000))
    net.run(COLLECTED if is_stored else 0)
    assert net.cores[2].station.queues.entries == (1_000 if is_stored else 0)
    reads(ada, 0)
    ada.move(2)
    net.run(8 * SECOND)
    assert ada.core.status()["in_hand"] == 4 * 128, "three packs and the first message of another are below 300"
    reads(ada, 130, acknowledged=130)
    net.run(2 * SECOND)
    assert ada.core.status()["unacknowledged"] == 5 * 128 - 130
    del ada.core.take
    net.drain()
    assert ada.got == labels(1_000)


def test_a_rate_counts_each_message_and_keeps_packs_small():
    net = group(sender_rate=320)
    office, ada = net.attach(office=1, ada=2)
    send(office, labels(960))
    net.run(SECOND)
    assert 320 <= len(ada.got) <= 2 * 320 + 10 and set(counts(net)) == {10}
    net.drain()
    assert ada.got == labels(960)
