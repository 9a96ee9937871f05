"""A station crashes before each of its effects in turn. This tests the durability table of the custody page."""

from __future__ import annotations

import pytest

from roamcast.middleware.errors import InvariantError
from roamcast.middleware.model.effects import Persist
from roamcast.middleware.model.host_frames import Ack, Msg, Welcome
from roamcast.middleware.model.rows import Kind
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import DataBatch
from roamcast.middleware.model.writes import PlaceRow, PutHost, PutHostState
from tests.unit.middleware.incarnations import newest

pytestmark = pytest.mark.full


def revive(net) -> None:
    for slot in net.slots:
        if slot not in net.cores:
            net.start(slot)


def attach(net, host, slot: int) -> None:
    """Attach with retries, then retransmit the outbox and acknowledge what has arrived."""
    for _ in range(6):
        revive(net)
        host.hello(slot)
        net.deliver()
        revive(net)
        net.run(2 * SECOND)
        if host.frames(Welcome):
            host.resend()
            host.ack()
            net.deliver()
            if host.channel in net.links:
                return
    raise AssertionError(f"{host.name} cannot attach at {slot}")


def send(net, host, slot: int, body: bytes, to: str | None = None) -> None:
    """Send until acknowledged."""
    host.send(body, to)
    net.deliver()
    for _ in range(5):
        if host.outbox:
            attach(net, host, slot)
    assert not host.outbox, f"{host.name} sends again and again"
    host.ack()
    net.deliver()


def scenario(net) -> bool:
    """Play messages, a handoff and return, and an absence with a backlog. Return whether no crash occurred."""
    a, b = net.enrol("a"), net.enrol("b")
    for host in (a, b):
        host.arrive(1)
    net.run(12 * SECOND)
    net.crash_after = dict(net.plan)
    send(net, b, 1, b"1")
    attach(net, a, 2)
    send(net, b, 1, b"2", "a")
    send(net, a, 2, b"3")
    if a.channel in net.links:
        a.cut()
    revive(net)
    send(net, b, 1, b"4")
    net.run(20 * SECOND)
    revive(net)
    attach(net, a, 1)
    send(net, a, 1, b"5", "b")
    alive = bool(net.crash_after)
    net.crash_after = {}
    revive(net)
    for host in (a, b):
        attach(net, host, 1)
    net.run(15 * SECOND)
    for host in (a, b):
        attach(net, host, 1)
    net.run(15 * SECOND)
    assert a.got == [b"1", b"2", b"3", b"4"]
    assert b.got == [b"1", b"3", b"4", b"5"]
    for host in (a, b):
        assert [len(net.records(slot, host)) for slot in net.slots] == [1, 0]
    assert not any(disk.rows or disk.items or net.backlog(slot) for slot, disk in net.disks.items())
    return alive


def crash_everywhere(make_net, slot: int, mutants: tuple[str, ...] = (), tokenless: str = "") -> int:
    """Play the scenario with a crash before each effect of the station in turn. Return the number of effects."""
    for n in range(1_000):
        net = make_net(1, 2, mutants=mutants, tokenless=tokenless)
        net.plan = {slot: n}
        if scenario(net):
            return n
    raise AssertionError("the scenario does not end")


@pytest.mark.parametrize(("slot", "tokenless"), [(1, ""), (2, ""), (2, "a")])
def test_a_crash_before_any_effect_loses_and_duplicates_nothing(make_net, slot, tokenless):
    assert crash_everywhere(make_net, slot, tokenless=tokenless) > 30


@pytest.mark.parametrize(("mutant", "slot", "tokenless"), [("evict_split", 1, ""), ("save:open", 2, "a")])
def test_a_missing_durable_write_is_detected(make_net, mutant, slot, tokenless):
    with pytest.raises((AssertionError, InvariantError)):
        crash_everywhere(make_net, slot, (mutant,), tokenless)


# ---- atomic writes ----


def test_membership_changes_atomically_with_the_position_of_its_entry(make_net):
    """A crash between the two writes would lose or repeat the entry's effect."""
    net = make_net(1, 2)
    a = net.enrol("a")
    a.arrive(1)
    net.run(2 * SECOND)
    a.renew()
    net.hold = lambda source, target, frame: isinstance(frame, DataBatch)
    a.attach(1)
    a.ack()
    net.deliver()
    for source, target, frame in net.held:
        for effect in net.tick(target, lambda core, s=source, f=frame: core.receive_peer(s, f)):
            if isinstance(effect, Persist) and any(isinstance(write, PlaceRow) for write in effect.writes):
                assert [type(write) for write in effect.writes] in ([PlaceRow], [PlaceRow, PutHost, PutHostState])
                row = net.disks[target].rows[effect.writes[0].slot, effect.writes[0].n]
                assert (len(effect.writes) == 3) == (row.kind in (Kind.ENROL, Kind.BIND, Kind.JOIN, Kind.LEAVE))
    net.deliver()
    assert newest(net, a) == [a.incarnation] * 2


def test_a_join_survives_a_crash_before_any_effect(make_net):
    """The host tries again after each crash, and ends with one record and every message once."""
    for n in range(60):
        net = make_net(1, 2)
        a, w = net.enrol("a"), net.enrol("w", 2)
        for host, slot in ((a, 1), (w, 2)):
            host.arrive(slot)
        a.cut()
        w.write(b"1")
        net.run(20 * SECOND)
        a.renew()
        net.crash_after = {1: n}
        for _ in range(3):
            a.hello(1)
            net.deliver()
            a.ack()
            net.deliver()
            if 1 not in net.cores:
                net.start(1)
        alive, net.crash_after = bool(net.crash_after), {}
        w.write(b"2")
        attach(net, a, 1)
        net.run(30 * SECOND)
        a.attach(1)
        a.ack()
        assert [body for body in a.got if body in (b"1", b"2")] == [b"1", b"2"]
        assert newest(net, a) == [a.incarnation] * 2
        assert [record.host_id for slot in (1, 2) for record in net.records(slot, a)] == [a.host_id]
        if alive:
            break
    assert alive, "every effect was covered"


def test_a_crash_before_the_move_is_published_leaves_no_record_at_the_former_station(make_net):
    """The host stays away, so no acknowledgement triggers the PROGRESS entry."""
    for dies_after in range(12):
        net = make_net(1, 2)
        a, w = net.enrol("a"), net.enrol("w", home=2)
        a.arrive(1)
        w.arrive(2)
        net.run(12 * SECOND)
        a.misses = (Msg,)
        w.write(b"x")
        a.attach(2)
        a.transmit(Ack(a.last_epoch, a.cursor))
        a.cut()
        net.crash_after[2] = dies_after
        net.run(20 * SECOND)
        net.crash_after.clear()
        net.restart(2)
        net.run(40 * SECOND)
        assert net.rows == 0, dies_after
        assert net.records(1, a) == []
        assert net.spooled(2, a) == [b"x"]
