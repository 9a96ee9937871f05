"""Garbage collection, expiry, and clock jumps."""

from __future__ import annotations

import pytest

from roamcast.middleware.model.host_frames import Data, Uack
from roamcast.middleware.model.rows import CONTROL_KINDS
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.simulator.engine.disk import stored_rows
from roamcast.middleware.simulator.engine.items import decode_item

pytestmark = pytest.mark.full

HOUR = 3_600 * SECOND
SLOW = {"heartbeat": HOUR // 6, "down_after": HOUR // 2, "failover_timeout": HOUR // 6, "away_max": 10 * HOUR}
"""Settings under which idle hours take few ticks."""


def write(w, body: bytes = b"-", to: str | None = "w") -> None:
    """Send a message, by default to w itself, and let all resulting collections finish."""
    if w.channel in w.net.closed:
        w.arrive(1)
    w.write(body, to=to)
    w.net.run(12 * SECOND)


def has_expired(net, host) -> bool:
    return net.disks[1].host_states[host.number].has_expired


def kept(net, slot: int) -> list[bytes]:
    """Return the bodies of the messages in a station's log and backlog."""
    rows = stored_rows(net.disks[slot]).values()
    return [decode_item(row.item).body for row in rows if row.kind not in CONTROL_KINDS]


def test_entries_are_dropped_everywhere_once_all_hosts_have_them(duo):
    net, a, w = duo()
    w.send(b"m", None)
    net.deliver()
    net.run(12 * SECOND)
    assert kept(net, 1) == kept(net, 2) == [b"m"], "a and w have not acknowledged"
    a.ack()
    net.run(12 * SECOND)
    assert kept(net, 1) == kept(net, 2) == [b"m"], "w has not acknowledged"
    w.ack()
    net.run(12 * SECOND)
    assert not any(stored_rows(disk) for disk in net.disks.values())
    assert net.disks[1].streams == net.disks[2].streams


def test_a_station_that_is_down_holds_back_collection_and_is_named(duo):
    net, a, w = duo()
    net.crash(2)
    w.send(b"m", None)
    net.wait_for_one_copy(1)
    a.ack()
    w.ack()
    net.run(60 * SECOND)
    assert kept(net, 1) == [b"m"]
    assert net.cores[1].status()["collection_held_by"] == 2
    net.start(2)
    net.run(20 * SECOND)
    assert not any(stored_rows(disk) for disk in net.disks.values())


def test_a_large_log_is_collected_by_its_size(duo):
    """A collection starts after `collect_rows` entries, without waiting for the interval."""
    net, a, w = duo(collect_rows=50, collect_interval=1_000 * SECOND)
    most = 0
    for i in range(300):
        w.write(b"m")
        a.ack()
        if i % 10 == 0:
            net.run(50_000)
        most = max(most, *[len(disk.rows) for disk in net.disks.values()])
    assert 50 <= most <= 150


def test_expiry_by_time(duo):
    net, a, w = duo(**SLOW, spool_grace=SECOND)
    a.cut()
    write(w, b"m", None)
    net.run(9 * HOUR)
    write(w)
    assert not has_expired(net, a) and net.spooled(1, a) == [b"m"]
    net.run(2 * HOUR)
    write(w)
    assert has_expired(net, a) and not kept(net, 1)
    assert a.attach(1).gap
    a.ack()
    write(w, b"n", None)
    assert a.got[1:] == [b"n"]


@pytest.mark.parametrize("jump", [9_000 * HOUR, -9_000 * HOUR])
def test_a_jump_of_the_wall_clock_expires_no_host(duo, jump):
    """Expiry by time pauses for an hour after a jump, so a dead clock battery expires no host."""
    net, a, w = duo(**SLOW)
    net.run(2 * HOUR)
    a.cut()
    net.skews[1] = jump
    for _ in range(4):
        write(w)
        net.run(10 * 60 * SECOND)
    assert not has_expired(net, a)
    net.skews[1] = 0
    write(w)
    net.run(2 * HOUR)
    write(w)
    assert not has_expired(net, a)


def test_no_host_expires_in_the_first_hour_after_a_start(duo):
    """A station that was switched off for longer than the limit waits for its hosts first."""
    net, a, w = duo(**SLOW)
    a.cut()
    write(w, to="a")
    net.crash(1)
    net.run(15 * HOUR)
    net.start(1)
    w.arrive(1)
    write(w)
    assert not has_expired(net, a)
    net.run(2 * HOUR)
    write(w)
    assert has_expired(net, a)


def test_an_expired_host_can_return_at_any_later_time(duo):
    net, a, w = duo(**SLOW)
    a.cut()
    write(w, to="a")
    net.run(11 * HOUR)
    write(w)
    assert has_expired(net, a) and not net.records(1, a)
    net.run(11 * HOUR)
    write(w)
    assert a.attach(1).gap
    write(w, b"m", None)
    assert a.got[1:] == [b"m"]


def test_an_ephemeral_member_expires_after_a_minute(duo):
    net, a, w = duo(clock_settle=9_000 * HOUR)
    a.attach(1, ephemeral=True)
    a.ack()
    a.cut()
    net.run(50 * SECOND)
    write(w)
    net.run(10 * SECOND)
    write(w)
    assert has_expired(net, a)


def test_an_ephemeral_member_expires_without_traffic(duo):
    """Collections also run while the log is empty."""
    net, a, _ = duo()
    a.attach(1, ephemeral=True)
    a.ack()
    a.cut()
    net.run(120 * SECOND)
    assert has_expired(net, a)


def test_a_start_finds_a_backlog_and_its_size(duo):
    net, a, w = duo(spool_grace=SECOND)
    a.cut()
    write(w, bytes(100), None)
    before = next(record for record in net.cores[1].status()["records"] if record["host"] == "a")
    assert before["spooled"] == 1 and before["spool_bytes"] > 100
    net.restart(1)
    after = next(record for record in net.cores[1].status()["records"] if record["host"] == "a")
    assert (after["spooled"], after["spool_bytes"]) == (1, before["spool_bytes"])
    a.arrive(1)
    assert a.got == [bytes(100)]


@pytest.mark.rules("no_taken")
def test_a_sequence_number_outlives_its_log_entry(net, pair):
    """The host misses its UACK, and repeats the message after a collection and a restart."""
    a, b = pair
    a.misses = (Uack,)
    a.send(b"x", "b")
    net.deliver()
    b.ack()
    net.run(20 * SECOND)
    assert not net.rows and not net.backlog(1)
    net.restart(1)
    b.attach(1)
    assert a.attach(1).last_number == 1
    a.transmit(Data(a.last_epoch, 1, a.received_to, "b", b"x"))
    net.deliver()
    assert b.got == [b"x"]
