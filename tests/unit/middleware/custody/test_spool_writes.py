"""The writes of spools that random schedules do not need. Each test fails on a disk that loses one kind of write."""

from __future__ import annotations

from dataclasses import replace

import pytest

from roamcast.middleware.model.backlog import MemoryBacklog
from roamcast.middleware.model.rows import SpoolItem
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.writes import DropRecord, DurableState, Legacy, PutRecord, SpoolAdd
from roamcast.middleware.simulator.engine.disk import parse_disk_faults

MAIL = [b"m1", b"m2"]


@pytest.fixture
def net(make_net, mutant, monkeypatch):
    """One station, whose disk loses the writes that the `rules` marker names."""
    faults = parse_disk_faults([mutant] if mutant else [], "station")
    apply = DurableState.apply

    def lossy_apply(state, writes):
        apply(state, [write for write in writes if not any(fault.hits(write) for fault in faults)])

    monkeypatch.setattr(DurableState, "apply", lossy_apply)
    return make_net(1)


@pytest.fixture
def newcomer(net):
    """A host that has never attached. Its station is stopped, with MAIL in a spool as after a migration of format 4."""
    host, sender = net.enrol("a"), net.enrol("b")
    sender.arrive(1)
    sender.write(*MAIL, to="a")
    sender.cut()
    net.run(30 * SECOND)
    net.crash(1)
    disk = net.disks[1]
    rows = [entry.row for entry in net.backlog(1)]
    assert len(rows) == len(MAIL) and not net.rows
    for record in list(disk.records.values()):
        legacy = Legacy(True, False, sender.own if record.host_id == sender.host_id else 0, ())
        disk.apply([PutRecord(replace(record, base=(0, disk.streams[1].floor), legacy=legacy))])
    lines = tuple((entry.position, *entry.row.id, 0, (0, 0)) for entry in net.backlog(1))
    items = tuple(SpoolItem(*row.id, row.item, row.size) for row in rows)
    disk.apply([SpoolAdd(net.records(1, host)[0].key, lines, items)])
    disk.backlog = MemoryBacklog()
    disk.host_states.clear()
    return host


@pytest.mark.rules("disk:SpoolMove")
def test_a_migrated_spool_survives_a_crash_after_the_first_hello(net, newcomer):
    """That HELLO binds the incarnation, which changes the key of the record and of its spool."""
    net.start(1)
    net.run(12 * SECOND)
    newcomer.attach(1)
    net.restart(1)
    assert not newcomer.attach(1).gap
    assert newcomer.entries() == MAIL


@pytest.mark.rules("disk:DropSpoolItems")
def test_acknowledged_payloads_are_deleted_without_a_restart(net, newcomer):
    net.start(1)
    net.run(12 * SECOND)
    newcomer.arrive(1)
    net.run(12 * SECOND)
    assert newcomer.got == MAIL
    assert not net.disks[1].items


@pytest.mark.rules("disk:DropSpoolItems")
def test_a_start_deletes_payloads_without_a_reference(net, newcomer):
    """The migration leaves such payloads when it deletes the record of a finished handoff."""
    net.disks[1].apply([DropRecord(net.records(1, newcomer)[0].key)])
    assert len(net.disks[1].items) == len(MAIL)
    net.start(1)
    assert not net.disks[1].items
