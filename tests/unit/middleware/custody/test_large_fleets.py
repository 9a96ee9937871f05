"""Collections in a large fleet: their work follows the changes, and they still find everything."""

from __future__ import annotations

import pytest

from roamcast.middleware.custody import floors, retention_limits, round_robin
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.simulator.campaign import TABLE
from tests.unit.calls import counting_calls
from tests.unit.middleware.conftest import Net


@pytest.fixture(autouse=True)
def small_shares(monkeypatch):
    """Let a few hosts count as a large fleet."""
    monkeypatch.setattr(round_robin, "KEYS_PER_COLLECTION", 2)
    monkeypatch.setattr(retention_limits, "CACHED_FROM", 0)


def fleet(size: int, **settings: int):
    """Return a station with an attached sender, an attached reader, and `size` absent hosts."""
    net = Net(1, **settings)
    writer, reader, *absent = [net.enrol(f"h{number}") for number in range(size + 2)]
    writer.arrive(1)
    reader.arrive(1)
    return net, writer, reader, absent


def test_the_work_of_a_collection_does_not_grow_with_absent_hosts_or_their_mail():
    def work(size: int) -> int:
        net, writer, reader, absent = fleet(size)
        writer.write(b"all")
        for host in absent:
            writer.send(b"waits", host.name)
        net.run(30 * SECOND)
        assert len(net.backlog(1)) == size + 1
        writer.received.clear()  # the scripted host scans these frames
        with counting_calls() as calls:
            for _ in range(4):
                writer.write(b"x", to=reader.name)
                reader.ack()
                net.run(5 * SECOND)
        return calls.count

    assert work(400) < 1.1 * work(40)


def test_a_broadcast_is_kept_for_the_last_absent_host_and_no_longer():
    net, writer, reader, (*returning, revoked, last) = fleet(70)
    writer.write(b"all")
    net.run(30 * SECOND)
    for host in (reader, *returning):
        host.arrive(1)
    net.run(30 * SECOND)
    last.arrive(1)
    net.run(30 * SECOND)
    assert last.got == [b"all"] and len(net.backlog(1)) == 1
    net.tick(1, lambda core: core.revoke(revoked.number))
    net.run(10 * SECOND)
    assert not net.backlog(1)


def test_hosts_that_are_due_together_expire_together():
    net, writer, reader, absent = fleet(100, away_max=60 * SECOND, clock_settle=SECOND)
    writer.write(b"waits")
    reader.ack()
    net.run(80 * SECOND)
    assert len(net.cores[1].status()["expired_hosts"]) == len(absent)


@pytest.mark.parametrize("scenario", ["topics", "failover"])
def test_the_guarantees_hold_with_cached_floors_and_partial_sweeps(scenario, seed, monkeypatch):
    monkeypatch.setattr(floors, "BLOCK_HOSTS", 2)
    result = TABLE[scenario].run(seed, overrides={})
    assert not result.rule, result.witness
