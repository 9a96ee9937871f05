"""The backlog on disk: one copy for all hosts, paged reads, trimming, expiry, and bounded work per tick."""

from __future__ import annotations

from collections import Counter

import pytest

from roamcast.middleware.custody.progress import HOSTS_PER_ENTRY
from roamcast.middleware.custody.retention import ARCHIVE_COST, TICK_BUDGET
from roamcast.middleware.delivery.downlink import BACKLOG_ENTRIES_PER_TICK
from roamcast.middleware.model.backlog import MemoryBacklog, PutBacklog
from roamcast.middleware.model.effects import Deliver, Notice, Persist
from roamcast.middleware.model.host_frames import Ack, Data, Msg, NoSession
from roamcast.middleware.model.host_state import unpack_progress
from roamcast.middleware.model.rows import CONTROL_KINDS, Kind
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import DataBatch
from roamcast.middleware.model.writes import PutHostState, PutRecord, PutRow
from roamcast.middleware.simulator.engine.items import decode_item
from roamcast.middleware.state.queues import PAGE_MAX
from tests.unit.middleware.conftest import record_ticks
from tests.unit.middleware.custody.on_topics import TOPIC, UNSUB, subscribe
from tests.unit.middleware.fake_host import GAP

pytestmark = pytest.mark.full


def numbered(count: int) -> list[bytes]:
    return [b"%d" % i for i in range(count)]


def archived(net, slot: int) -> list[bytes]:
    """Return the bodies of the messages in a station's backlog."""
    return [decode_item(kept.row.item).body for kept in net.backlog(slot) if kept.row.kind not in CONTROL_KINDS]


def broadcast(net, host, bodies: list[bytes]) -> None:
    """Send the bodies in one tick, and acknowledge their echoes."""
    frames = [Data(host.last_epoch, host.own + i, host.received_to, None, body) for i, body in enumerate(bodies, 1)]
    host.own += len(bodies)
    net.tick(host.last, *(lambda core, f=frame: core.receive_host(host.channel, host.number, f) for frame in frames))
    net.deliver()
    catch_up(host)
    net.deliver()


def catch_up(host) -> None:
    """Acknowledge until nothing more arrives."""
    while host.cursor != host.received_to:
        host.ack()


def writes(effects, kind: type) -> list:
    steps = (effect.writes for effect in effects if isinstance(effect, Persist))
    return [write for step in steps for write in step if isinstance(write, kind)]


@pytest.fixture
def pages(monkeypatch) -> list[int]:
    """The number of entries that each query of a core has read from a backlog."""
    sizes = []

    def counted(query):
        return lambda *arguments: sizes.append(len(page := query(*arguments))) or page

    for name in ("of_audience", "of_stream"):
        monkeypatch.setattr(MemoryBacklog, name, counted(getattr(MemoryBacklog, name)))
    return sizes


# ---- storage ----


@pytest.mark.rules("no_spool", "no_trim")
def test_a_message_is_stored_once_for_all_absent_hosts_until_the_last_has_it(net):
    *absent, w = hosts = [net.enrol(name) for name in "abcdew"]
    for host in hosts:
        host.arrive(1)
    for host in absent:
        host.cut()
    w.write(b"m1", b"m2")
    net.run(30 * SECOND)
    for slot, disk in net.disks.items():
        assert [decode_item(kept.row.item).body for kept in net.backlog(slot)] == [b"m1", b"m2"]
        assert not disk.rows and not disk.items and not any(disk.spools.values())
        status = net.cores[slot].status()
        assert (status["rows"], status["row_bytes"]) == (0, 0)
        assert status["backlog"] == {"entries": 2, "bytes": sum(kept.row.size for kept in net.backlog(slot))}
    for host, slot in zip(absent, (1, 2, 3, 1, 2), strict=True):
        assert [archived(net, slot) for slot in net.slots] == [[b"m1", b"m2"]] * 3
        host.arrive(slot)
        assert host.got == [b"m1", b"m2"]
        net.run(20 * SECOND)
    for slot, core in net.cores.items():
        assert not net.backlog(slot) and core.status()["backlog"] == {"entries": 0, "bytes": 0}


def test_an_absent_host_does_not_keep_the_messages_of_other_audiences(net, crowd):
    a, b, _, p = crowd
    subscribe(net, a, "t")
    subscribe(net, b, "u")
    a.ack()
    a.cut()
    for topic in "tu":
        p.publish(TOPIC, topic, topic.encode())
    p.write(b"for a", to="a")
    p.write(b"for b", to="b")
    b.ack()
    net.run(30 * SECOND)
    assert [archived(net, slot) for slot in net.slots] == [[b"t", b"for a"]] * 3


@pytest.mark.rules("ckpt_no_subs")
def test_subscription_changes_apply_at_their_position_in_the_backlog(net, crowd):
    """Host a has acknowledged only its first SUB. Host b keeps all messages of the topic in the backlog."""
    a, b, _, p = crowd
    for host in (a, b):
        subscribe(net, host)
        host.ack()
    b.cut()
    a.misses = (Msg,)
    for body, change in ((b"1", UNSUB), (b"2", Kind.SUB), (b"3", UNSUB), (b"4", UNSUB)):
        p.publish(TOPIC, "t", body)
        net.deliver()
        a.publish(change, "t")
        net.deliver()
    net.run(30 * SECOND)
    assert not net.rows
    net.restart(1)
    a.misses = ()
    a.arrive(1)
    b.arrive(3)
    assert a.got == [b"+t", b"1", b"-t", b"+t", b"3", b"-t", b"-t"]
    assert b.got == [b"+t", b"1", b"2", b"3", b"4"]


def test_a_restart_loads_none_of_the_backlog(duo, pages):
    net, a, w = duo()
    a.cut()
    broadcast(net, w, numbered(600))
    net.run(30 * SECOND)
    before = net.cores[1].status()["backlog"]
    pages.clear()
    net.restart(1)
    net.run(30 * SECOND)
    status = net.cores[1].status()
    assert status["rows"] == 0 and status["backlog"] == before and before["entries"] == 600
    assert sum(pages) < 10


# ---- reading and trimming ----


def test_an_acknowledgement_does_not_read_the_window_again(duo, pages):
    net, a, w = duo(window_entries=400)
    a.cut()
    bodies = numbered(1_500)
    broadcast(net, w, bodies)
    net.run(30 * SECOND)
    a.attach(2)
    pages.clear()
    a.transmit(Ack(a.last_epoch, net.backlog(2)[9].position))
    assert a.got == bodies[:410]
    assert sum(pages) <= 10 + 3  # and the next entry, and both ends of the window


def test_a_long_backlog_is_read_in_pages_and_trimmed_as_it_is_acknowledged(duo, pages):
    net, a, w = duo(window_entries=400)
    a.cut()
    bodies = numbered(1_500)
    broadcast(net, w, bodies)
    net.run(30 * SECOND)
    pages.clear()
    a.attach(2)
    assert a.got == bodies[:400]
    assert max(pages) == PAGE_MAX and sum(pages) <= 400 + 3
    w.write(b"new")
    a.ack()
    net.run(30 * SECOND)
    assert a.got == bodies[:800]
    assert archived(net, 1) == archived(net, 2) == [*bodies[400:], b"new"]
    catch_up(a)
    w.write(b"last")
    assert a.got == [*bodies, b"new", b"last"]


def test_a_stream_continues_while_its_entries_move_to_the_backlog(duo):
    """The host acknowledges more slowly than messages arrive, so it reads across the moving start of the log."""
    net, a, w = duo(window_entries=4, spool_grace=SECOND)
    bodies = numbered(60)
    for start in range(0, 60, 6):
        broadcast(net, w, bodies[start : start + 6])
        if start % 12:
            a.ack()
        net.run(4 * SECOND)
    assert archived(net, 1)
    catch_up(a)
    assert a.got == bodies


# ---- a station that is down ----


def test_a_station_catches_up_from_the_backlog_without_stalling_the_others(make_net):
    net = make_net(1, 2, 3, send_window=8, nack_rows_max=16)
    hosts = w, b, c = [net.enrol(name, slot) for slot, name in enumerate("wbc", start=1)]
    for slot, host in enumerate(hosts, start=1):
        host.arrive(slot)
    net.run(12 * SECOND)
    net.crash(3)
    net.run(net.settings.down_after)
    bodies = numbered(200)
    broadcast(net, w, bodies[:100])
    net.run(30 * SECOND)
    b.ack()
    net.run(30 * SECOND)
    assert not net.rows and archived(net, 1) == archived(net, 2) == bodies[:100]
    assert net.cores[1].status()["collection_held_by"] == 3

    net.lose = lambda source, target, frame: target == 3 and isinstance(frame, DataBatch)
    net.start(3)
    net.run(SECOND)
    assert all(peer["live"] for peer in net.cores[1].status()["peers"])
    broadcast(net, w, bodies[100:])
    net.run(2 * SECOND)
    assert b.got == bodies, "station 3 is live, but far behind"

    net.lose = lambda *flight: False
    net.run(10 * SECOND)
    c.arrive(3)
    b.ack()
    assert c.got == bodies
    net.run(30 * SECOND)
    assert not net.rows and not any(net.backlog(slot) for slot in net.slots)


def test_entries_for_a_station_that_is_down_leave_the_full_log(duo):
    """They move to the backlog, which ends the hosts' wait."""
    net, a, w = duo(retain_rows=20)
    net.crash(2)
    broadcast(net, w, numbered(40))
    a.ack()
    net.run(6 * SECOND)
    assert net.cores[1].backpressure_reason()
    net.run(20 * SECOND)
    w.write(b"more")
    assert a.got == [*numbered(40), b"more"]


# ---- an expiry by the operator ----


@pytest.mark.parametrize("slot", [1, 2])
def test_an_operator_discards_the_backlog_of_an_attached_host_at_any_station(net, pair, slot):
    """The host never acknowledges. The operator and the host are notified, and other hosts are unaffected."""
    a, b = pair
    b.write(bytes(600))
    b.write(bytes(601))
    net.run(40 * SECOND)
    net.tick(slot, lambda core: core.expire_host(a.number))
    net.run(40 * SECOND)
    notices = [fault for fault in net.faults if isinstance(fault, Notice) and fault.event == "backlog-discarded"]
    assert [(n.level, n.fields["host"], n.fields["messages"]) for n in notices] == [("warning", "a", 2)]
    assert notices[0].fields["bytes"] > 1_201 and "operator" in notices[0].fields["cause"]
    assert a.frames(NoSession) and a.channel in net.closed and b.channel not in net.closed
    assert not any(net.backlog(slot) for slot in net.slots)
    a.arrive(1)
    b.write(b"new")
    assert a.got[2:] == [GAP, b"new"] and b.got[2:] == [b"new"]


# ---- bounded work ----


@pytest.fixture
def many(net):
    """300 hosts attached at station 1."""
    hosts = [net.enrol(f"h{i}") for i in range(300)]
    for host in hosts:
        host.arrive(1)
    net.run(12 * SECOND)
    return hosts


@pytest.mark.rules("no_tick_budget", slots=(1,))
def test_the_progress_of_many_hosts_is_published_over_several_ticks(net, many):
    many[0].write(b"m")
    for host in many:
        host.ack()
    ticks = record_ticks(net)
    net.run(20 * SECOND)
    assert max(len(writes(effects, kind)) for effects in ticks for kind in (PutRecord, PutHostState)) <= HOSTS_PER_ENTRY
    updates = [u for effects in ticks for write in writes(effects, PutRow) for u in unpack_progress(write.row.item)]
    assert Counter(update.host for update in updates) == {host.number: 1 for host in many}
    assert not net.rows


@pytest.mark.rules("no_read_budget", slots=(1,), window_entries=20)
def test_many_absent_hosts_cost_no_writes_and_return_over_several_ticks(net, many):
    w, *absent = many
    for host in absent:
        host.cut()
    net.run(12 * SECOND)
    ticks = record_ticks(net)
    bodies = numbered(40)
    broadcast(net, w, bodies)
    net.run(30 * SECOND)
    assert archived(net, 1) == bodies
    assert sum(len(writes(effects, PutRecord | PutHostState)) for effects in ticks) < 10

    for host in absent:
        host.attach(1)
        host.cursor = host.received_to
    acks = [lambda core, h=host: core.receive_host(h.channel, h.number, Ack(h.epoch, h.cursor)) for host in absent]
    ticks.clear()
    net.tick(1, *acks)
    net.run(SECOND)
    assert all(host.got == bodies for host in absent)
    sent = [sum(len(effect.entries) for effect in effects if isinstance(effect, Deliver)) for effects in ticks]
    assert max(sent) <= BACKLOG_ENTRIES_PER_TICK + 20


def test_a_long_log_moves_to_the_backlog_over_several_ticks(make_net):
    net = make_net(1)
    net.enrol("absent")
    w = net.enrol("w")
    w.arrive(1)
    bodies = numbered(2_500)
    broadcast(net, w, bodies)
    ticks = record_ticks(net)
    net.run(30 * SECOND)
    moved = [sum(len(write.entries) for write in writes(effects, PutBacklog)) for effects in ticks]
    assert max(moved) <= TICK_BUDGET // ARCHIVE_COST < len(bodies)
    assert archived(net, 1) == bodies and not net.rows
