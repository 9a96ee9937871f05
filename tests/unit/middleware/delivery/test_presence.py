"""The publication of hosts' presence."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.host_frames import Msg, Welcome
from roamcast.middleware.model.rows import PRESENCE, PRESENCE_KINDS
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.station_frames import DataBatch
from tests.unit.middleware.custody.on_topics import configure, subscribe


def published(net, host):
    """Return the presence entries about the host that the stations have sent to each other."""
    rows = {row.id: row for frame in net.frames(DataBatch) for row in frame.rows if row.kind in PRESENCE_KINDS}
    return [(row.kind.name, row.number) for row in rows.values() if row.addressee == PRESENCE | host.number]


def value(net, slot, host):
    last = net.disks[slot].last[PRESENCE | host.number]
    _, epoch, _ = last.order
    return epoch, not last.is_offline


def test_presence_is_published_on_attachment_and_after_the_grace_period(net, crowd):
    a, b, _, p = crowd
    configure(net, presence=True)
    subscribe(net, b, "$presence/a")
    assert b.got == [b"+$presence/a", b"on $presence/a"] or b.got[0] == b"+$presence/a"
    b.ack()
    a.cut()
    net.run(9 * SECOND)
    assert value(net, 3, a)[1]
    net.run(3 * SECOND)
    assert value(net, 3, a) == (a.epoch, False) and b.got[-1] == b"off $presence/a"
    a.arrive(2)
    assert value(net, 3, a) == (a.epoch, True) and b.got[-1] == b"on $presence/a"
    del p


def test_a_host_that_never_confirms_its_next_session_goes_offline(net, crowd):
    a, *_ = crowd
    configure(net, presence=True)
    a.misses = (Welcome, Msg)
    a.hello(2)
    net.deliver()
    a.cut()
    net.run(12 * SECOND)
    assert published(net, a) == [("ONLINE", a.epoch - 1), ("OFFLINE", a.epoch - 1)]
    assert value(net, 3, a) == (a.epoch - 1, False)


def test_a_move_shows_no_absence_even_to_a_station_with_a_full_disk(net, crowd):
    a, *_ = crowd
    configure(net, presence=True)
    for slot in net.slots:
        net.tick(slot, lambda core: core.set_uplinks("the disk is full"))
    a.arrive(2)
    net.run(20 * SECOND)
    assert published(net, a) == [("ONLINE", a.epoch - 1), ("ONLINE", a.epoch)]
    a.cut()
    net.run(12 * SECOND)
    assert value(net, 3, a) == (a.epoch, False)


@pytest.mark.rules("p_sum")
def test_a_late_entry_about_an_old_session_changes_nothing(net, crowd):
    """Offline for attempt 1, with a clock that is ahead, follows online for attempt 2 at another station."""
    a, *_ = crowd
    configure(net, presence=True)
    net.skews[1] = 100 * SECOND
    net.hold = lambda source, target, frame: target == 1 and isinstance(frame, DataBatch)
    a.arrive(2)
    net.run(12 * SECOND)
    net.release()
    net.run(10 * SECOND)
    assert ("OFFLINE", a.epoch - 1) in published(net, a)
    assert [value(net, slot, a) for slot in net.slots] == [(a.epoch, True)] * 3


def test_presence_is_off_by_default(net, crowd):
    a, b, *_ = crowd
    subscribe(net, b, "$presence/a")
    a.cut()
    net.run(30 * SECOND)
    assert b.got == [b"!$presence/a"] and not published(net, a)


def test_presence_is_published_again_after_being_switched_off_and_on(net, crowd):
    a, b, *_ = crowd
    configure(net, presence=True)
    b.cut()
    net.run(12 * SECOND)
    configure(net)
    assert not any(disk.last for disk in net.disks.values())
    configure(net, presence=True)
    net.run(12 * SECOND)
    assert value(net, 3, a) == (a.epoch, True)
