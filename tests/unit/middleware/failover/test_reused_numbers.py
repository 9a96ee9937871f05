"""A sender whose state is restored during a partition, and that gives a sequence number to a second message."""

from __future__ import annotations

from copy import deepcopy

import pytest

from roamcast.middleware.custody import reuse
from roamcast.middleware.mobile_host.optional_facts import SentTo
from roamcast.middleware.mobile_host.state import AgentImage, from_plain, to_plain
from roamcast.middleware.model.backlog import MemoryBacklog
from roamcast.middleware.model.host_frames import Data, DataRun, Uack
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import DataBatch
from roamcast.middleware.model.topics import Senders, Topic, Topics
from roamcast.middleware.simulator.engine.items import with_request
from roamcast.middleware.state.session import SentBefore
from tests.unit.middleware.failover.group import COLLECTED, Group, nothing
from tests.unit.middleware.failover.operations import events, lose

OLD, NEW = (b"old", "ada", Kind.MAIL), (b"new", "bob", Kind.MAIL)
JOB = (b"job", "ada", Kind.MAIL)
OTHERS = {
    "body": (b"old", "ada", Kind.MAIL),
    "broadcast": (b"job", None, Kind.BROADCAST),
    "topic": (b"job", "t", Kind.TOPIC),
    "request": (with_request(b"job"), "ada", Kind.MAIL),
}
"""Messages that reach ada and differ from `JOB` in one respect."""
SUB = (b"", "t", Kind.SUB)
REFUSED = (b"new", "nobody", Kind.MAIL)


def store(net, office, *messages):
    """Send messages that get the numbers from 1 on."""
    office.do(lambda core: [core.submit(*message) for message in messages])
    net.wait_for(lambda: len(messages) in office.receipts, COLLECTED)


def reuse_a_number(net, office, forgotten, new):
    """Send messages at station 1, restore the sender, and send others at station 2, which does not hear station 1."""
    backup = deepcopy(office.disk)
    net.lose = lambda *_: True
    store(net, office, *forgotten)
    office.disk, office.receipts, office.reach = backup, {}, {2}
    office.boot(2)
    store(net, office, *new)


def restart_all(net):
    for slot in net.slots:
        net.kill(slot)
        net.start(slot)


@pytest.mark.parametrize("homes", [(1, 1), (1, 2), (2, 1), (2, 2)], ids=str)
def test_both_messages_arrive_once_in_either_order_of_their_entries(homes):
    net = Group(1, 2)
    office, ada, bob = net.attach(office=1, ada=homes[0], bob=homes[1])
    reuse_a_number(net, office, [OLD], [NEW])
    net.drain()
    assert (ada.got, bob.got, office.receipts) == (["old"], ["new"], {1: "stored"})
    assert "host-reused-number" in events(net)


@pytest.mark.parametrize("other", OTHERS.values(), ids=OTHERS)
def test_a_host_that_gets_both_is_notified_before_the_second(other):
    net = Group(1, 2)
    office, ada, bob = net.attach(office=1, ada=2, bob=1)
    ada.subscribe()
    reuse_a_number(net, office, [other], [JOB])
    net.drain()
    assert ada.got == ["+t", "job", "Discontinuity", other[0][-3:].decode()]
    assert "Discontinuity" not in bob.got


@pytest.mark.rules("reused_number_unnoticed", "twins_without_gap", "twin_sender_continues", slots=(1, 2))
def test_absent_hosts_are_notified_after_a_restart(net):
    office, ada = net.attach(office=1, ada=1)
    ada.suspend()
    reuse_a_number(net, office, [OLD], [JOB])
    office.suspend()
    net.lose = nothing
    net.run(5 * SECOND)
    restart_all(net)
    ada.move(2)
    office.move(2)
    net.drain()
    ada.move(1)
    assert (ada.got, office.got) == (["Discontinuity", "job", "old"], ["StateLost"])


@pytest.mark.rules("refusal_hides_twin", slots=(1, 2))
def test_a_refusal_does_not_hide_the_forgotten_message(net):
    office, ada = net.attach(office=1, ada=2)
    reuse_a_number(net, office, [OLD], [REFUSED])
    net.drain()
    assert (ada.got, office.receipts) == (["old"], {1: "refused"})


def test_a_subscription_does_not_hide_the_forgotten_message():
    net = Group(1, 2)
    office, ada = net.attach(office=1, ada=2)
    reuse_a_number(net, office, [OLD], [SUB])
    net.drain()
    assert ada.got == ["old"]


def test_a_message_in_transit_is_not_confirmed_by_a_forgotten_one():
    net = Group(1, 2)
    office, ada, bob = net.attach(office=1, ada=2, bob=1)
    reuse_a_number(net, office, [OLD] * 3, [NEW])
    net.lose = nothing
    office.misses = (Data, DataRun)
    office.send("in transit", to="bob")
    net.wait_for(lambda: 2 in office.receipts)
    net.drain()
    assert (ada.got, bob.got, office.receipts) == (["old"] * 3, ["new"], {1: "stored", 2: "unknown"})


def restore_and_send_in_vain(net, office):
    """Send a message at station 1, restore the sender, and let it send one that does not reach station 2."""
    backup = deepcopy(office.disk)
    net.lose = lambda *_: True
    store(net, office, OLD)
    office.disk, office.receipts, office.reach = backup, {}, {2}
    office.boot(2)
    net.wait_for(lambda: office.station == 2, COLLECTED)
    office.misses = (Data, DataRun)
    office.do(lambda core: core.submit(*NEW))


@pytest.mark.rules("forgotten_entry_confirms_in_session", "forgotten_entry_confirms_in_welcome", slots=(1, 2))
def test_the_first_new_message_is_not_confirmed_by_a_forgotten_one(net):
    office, ada = net.attach(office=1, ada=2)
    restore_and_send_in_vain(net, office)
    net.lose = nothing
    net.wait_for(lambda: office.receipts, COLLECTED)
    net.drain()
    assert (ada.got, office.receipts, office.got) == (["old"], {1: "unknown"}, ["StateLost"])


@pytest.mark.parametrize("station", [1, 2])
def test_no_later_session_confirms_it_either(station):
    net = Group(1, 2)
    office, ada, _ = net.attach(office=1, ada=2, bob=2)
    restore_and_send_in_vain(net, office)
    office.suspend()
    net.lose = nothing
    net.run(3 * COLLECTED)
    restart_all(net)
    office.reach = {station}
    office.boot(station)
    net.drain()
    assert (ada.got, office.receipts, office.got) == (["old"], {1: "unknown"}, ["StateLost"])


@pytest.mark.rules("undelivered_entry_unchecked", slots=(1, 2))
def test_a_forgotten_message_that_awaits_its_second_copy_confirms_nothing(net):
    office, ada, bob = net.attach(office=1, ada=1, bob=1)
    backup = deepcopy(office.disk)
    net.hold = lambda *_: True
    office.do(lambda core: core.submit(*OLD))
    office.disk = backup
    office.boot(1)
    office.do(lambda core: core.submit(*NEW))
    net.drain()
    assert (ada.got, bob.got, office.got) == (["old"], ["new"], ["StateLost"])


def restore_after_a_loss(net, office):
    """Lose the sender's message with station 1, let it report that at 2, and restore it at 3, which does not hear 2."""
    backup = deepcopy(office.disk)
    net.lose = lambda source, target, frame: 1 in (source, target)
    store(net, office, OLD)
    office.suspend()
    lose(net, 1)
    del net.disks[1]
    net.lose = lambda *_: True
    office.move(2)
    net.wait_for(lambda: office.receipts == {1: "lost"}, COLLECTED)
    office.disk, office.receipts, office.reach = backup, {}, {3}
    office.boot(3)
    net.wait_for(lambda: office.station == 3, COLLECTED)


@pytest.mark.rules("lost_number_hides_message", copies=1)
def test_a_lost_number_does_not_hide_a_new_message(net):
    office, _, bob = net.attach(office=1, ada=2, bob=2)
    restore_after_a_loss(net, office)
    store(net, office, NEW)
    net.drain()
    assert (bob.got, office.receipts) == (["Discontinuity", "new"], {1: "stored"})


@pytest.mark.rules("lost_number_confirms_in_session", "lost_number_confirms_in_welcome", copies=1)
def test_a_lost_number_does_not_confirm_a_message_in_transit(net):
    office, _, bob = net.attach(office=1, ada=2, bob=2)
    restore_after_a_loss(net, office)
    office.misses = (Data, DataRun)
    office.do(lambda core: core.submit(*NEW))
    net.lose = nothing
    net.wait_for(lambda: net.cores[3].station.registry.delivered, COLLECTED)
    office.misses = ()
    office.send("next", to="bob")
    net.drain()
    assert ("StateLost" in office.got, bob.got) == (True, ["Discontinuity", "next"])


def test_the_search_goes_through_the_backlog_in_many_ticks(monkeypatch):
    monkeypatch.setattr(reuse, "PAGE", 2)
    monkeypatch.setattr(reuse, "TICK_BUDGET", 1)
    net = Group(1, 2)
    office, ada, bob = net.attach(office=1, ada=2, bob=1)
    reuse_a_number(net, office, [OLD] * 5, [NEW] * 4 + [OLD])
    net.run(2 * COLLECTED)
    assert all(sum(one.row.kind is Kind.MAIL for one in net.backlog(slot)) == 5 for slot in net.slots)
    restart_all(net)
    net.drain()
    assert (ada.got, bob.got) == (["old"] * 5, ["new"] * 4)


def test_a_restart_during_the_search_repeats_it(monkeypatch):
    monkeypatch.setattr(reuse, "PAGE", 1)
    monkeypatch.setattr(reuse, "TICK_BUDGET", 1)
    net = Group(1, 2)
    office, ada, bob = net.attach(office=1, ada=2, bob=1)
    backup = deepcopy(office.disk)
    net.lose = lambda *_: True
    store(net, office, OLD, OLD)
    for _ in range(20):
        ada.send("between", to="ada")
    office.disk, office.receipts, office.reach = backup, {}, {2}
    office.boot(2)
    store(net, office, NEW, OLD)
    net.lose = nothing
    net.wait_for(lambda: net.cores[2]._delivery.searching)
    restart_all(net)
    net.drain()
    assert (ada.got.count("old"), bob.got) == (2, ["new"])


@pytest.mark.rules("alias_covers_twin", copies=1)
def test_a_duplicate_of_one_message_does_not_stand_for_the_other(net):
    office, ada = net.attach(office=1, ada=3)
    net.lose = lambda *_: True
    backup = deepcopy(office.disk)
    store(net, office, OLD)
    office.disk, office.receipts, office.reach, office.misses = backup, {}, {2}, (Uack,)
    office.boot(2)
    net.wait_for(lambda: office.station == 2)
    office.do(lambda core: core.submit(*JOB))
    office.move(3)
    net.wait_for(lambda: ada.got == ["job"])
    ada.suspend()
    net.lose = lambda source, target, frame: 3 in (source, target)
    net.run(5 * SECOND)
    net.lose = nothing
    net.run(5 * SECOND)
    ada.move(1)
    net.drain()
    assert ada.got.count("old") == 1


# ---- true duplicates ----


def test_a_resend_to_a_topic_that_has_two_numbers_is_a_duplicate():
    net = Group(1, 2)
    [office] = net.attach(office=1)
    for slot in net.slots:
        net.tick(slot, lambda core, slot=slot: core.set_topics(Topics([Topic(10 + slot, "new")])))
    resend(net, office, (b"job", "new", Kind.TOPIC))


@pytest.mark.parametrize("message", [*OTHERS.values(), SUB, REFUSED, (b"job", "t", Kind.RETAINED)])
def test_a_message_that_is_only_resent_is_a_duplicate(message):
    net = Group(1, 2)
    office, _ = net.attach(office=1, ada=1)
    resend(net, office, message)


@pytest.mark.parametrize("message", OTHERS.values(), ids=OTHERS)
def test_a_resent_message_that_one_station_refuses_is_a_duplicate(message):
    net = Group(1, 2)
    office, _ = net.attach(office=1, ada=1)
    net.tick(2, lambda core: core.set_topics(Topics(senders=Senders(frozenset(), frozenset()))))
    resend(net, office, message)
    assert office.receipts == {1: "refused"}


@pytest.mark.parametrize("state", ["as written", "compacted", "of 0.6.0"])
def test_an_entry_from_any_earlier_session_confirms_the_message(state):
    net = Group(1, 2, 3)
    office, ada = net.attach(office=1, ada=3)
    net.lose = lambda source, target, frame: 1 in (source, target)
    office.misses = (Uack,)
    office.do(lambda core: core.submit(*JOB))
    office.misses = (Data, DataRun)
    office.move(2)
    net.wait_for(lambda: office.station == 2, COLLECTED)
    office.suspend()
    if state != "as written":
        facts, office.disk = office.disk.snapshot(), AgentImage()
        for fact in facts:
            if state == "compacted" or not isinstance(fact, SentTo):
                office.disk.apply(from_plain(to_plain(fact)))
    net.lose = nothing
    net.wait_for(lambda: ada.got, COLLECTED)
    office.reach = {3}
    office.boot(3)
    net.drain()
    assert (ada.got, office.got, office.receipts) == (["job"], [], {1: "stored"})


def test_an_agent_may_take_a_station_for_the_lost_one_that_it_replaces():
    sent = SentBefore(5, (0, 6))
    assert [sent.disowns(slot, 6, {1: 4, 3: 4}) for slot in (1, 2, 3, 4)] == [False, True, False, False]
    assert sent.disowns(4, 7, {1: 4}) and sent.disowns(4, 6, {})


def resend(net, office, message):
    """Let both stations enter a message during a partition, and check that both take it for one message."""
    net.lose = lambda *_: True
    office.misses = (Uack,)
    office.do(lambda core: core.submit(*message))
    office.misses = ()
    office.move(2)
    net.wait_for(lambda: office.receipts and office.station == 2, COLLECTED)
    net.lose = nothing
    net.wait_for(lambda: net.duplicates == 2, 5 * SECOND)
    assert "host-reused-number" not in events(net)


# ---- the cost of the search ----


def watch_reads(monkeypatch):
    """Return a list that receives the id of each message that is read in a page of a backlog."""
    read, of_stream = [], MemoryBacklog.of_stream

    def query(backlog, slot, first, limit):
        page = of_stream(backlog, slot, first, limit)
        read.extend(one.row.id for one in page if limit == reuse.PAGE and one.row.kind is Kind.MAIL)
        return page

    monkeypatch.setattr(MemoryBacklog, "of_stream", query)
    return read


def send_many(net, sender, count):
    sender.do(lambda core: [core.submit(*JOB) for _ in range(count)])
    net.wait_for(lambda: not sender.core.status()["outbox"], COLLECTED)


@pytest.mark.rules("search_ignores_timestamp", copies=1)
def test_a_failover_does_not_read_what_a_long_outage_of_another_station_has_left(net, monkeypatch):
    office, ada = net.attach(office=1, ada=2)
    net.kill(3)
    send_many(net, office, 50)
    net.run(2 * COLLECTED)
    assert len(net.backlog(2)) >= 50
    read = watch_reads(monkeypatch)
    resend(net, office, OLD)
    assert (read, ada.got) == ([], ["job"] * 50 + ["old"])


def test_duplicates_in_many_batches_read_the_backlog_once(monkeypatch):
    monkeypatch.setattr(reuse, "PAGE", 2)
    net = Group(1, 2, copies=1)
    ada, *senders = net.attach(ada=2, a=1, b=1, c=1, d=1)
    net.hold = lambda *_: True
    for sender in senders:
        sender.misses = (Uack,)
        sender.do(lambda core: [core.submit(*JOB) for _ in range(5)])
        sender.misses = ()
        sender.move(2)
        send_many(net, sender, 0)
    net.run(2 * COLLECTED)
    read = watch_reads(monkeypatch)
    for flight in [one for one in net.held if one[0] == 1 and isinstance(one[2], DataBatch)]:
        net.held.remove(flight)
        net.hand(*flight)
    assert len(net.disks[2].duplicates) == len(read) == 20
    net.drain()
    assert ada.got == ["job"] * 20
    assert not any(core._delivery.reuse.indexes for core in net.cores.values())
