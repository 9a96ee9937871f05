"""The work of a tick does not grow with the hosts that are attached or waiting, and every one of them gets its turn."""

from __future__ import annotations

import pytest

from roamcast.middleware.custody import admission, uplink
from roamcast.middleware.delivery import downlink
from roamcast.middleware.model.effects import CloseChannel, SendHost
from roamcast.middleware.model.host_frames import Ack, Uack, Wait, Welcome
from roamcast.middleware.model.settings import MS, SECOND
from roamcast.middleware.model.station_frames import DataBatch
from roamcast.middleware.simulator.campaign import TABLE
from tests.unit.calls import counting_lines
from tests.unit.middleware.conftest import Net, record_ticks

pytestmark = pytest.mark.full

FEW, MANY = 12, 120
STEPS = 2


@pytest.fixture(autouse=True)
def small_budgets(monkeypatch):
    """Let a few hosts count as a large fleet."""
    monkeypatch.setattr(admission, "STEPS_PER_TICK", STEPS)
    monkeypatch.setattr(admission, "TIMER_CHECKS_PER_TICK", 2 * STEPS)
    monkeypatch.setattr(uplink, "SILENCE_CHECKS_PER_TICK", STEPS)
    monkeypatch.setattr(downlink, "BACKLOG_ENTRIES_PER_TICK", STEPS * downlink.HOST_COST)


def fleet(size: int, *slots: int, **settings: int):
    """Return the stations, a sender, and `size` other hosts. All are attached at the first station."""
    net = Net(*slots or (1,), **settings)
    writer, *others = hosts = [net.enrol(f"h{number}") for number in range(size + 1)]
    for host in hosts:
        host.arrive(1)
    net.run(12 * SECOND)
    return net, writer, others


def sent(effects, kind: type) -> int:
    return sum(isinstance(effect, SendHost) and isinstance(effect.frame, kind) for effect in effects)


def assert_constant(work) -> None:
    assert work(MANY) < 1.05 * work(FEW)


@pytest.mark.parametrize("window", [{"window_entries": 4}, {"window_bytes": 1_000}], ids=["entries", "bytes"])
def test_the_checks_of_windows_skip_idle_hosts(window):
    def work(size: int) -> int:
        _, writer, (reader, *_) = fleet(size, **window)
        with counting_lines() as lines:
            for _ in range(10):
                writer.send(bytes(300), reader.name)
                reader.ack()
        assert len(reader.got) == 10
        return lines.count

    assert_constant(work)


def test_the_end_of_backpressure_visits_only_the_hosts_that_wait():
    def work(size: int) -> int:
        net, writer, (gone, *_) = fleet(size)
        net.tick(1, lambda core: core.set_uplinks("disk full"))
        writer.send(b"x")
        gone.send(b"y")
        gone.cut()
        with counting_lines() as lines:
            effects = net.tick(1, lambda core: core.set_uplinks(None))
        assert sent(effects, Uack) == len(writer.frames(Uack)) == 1
        return lines.count

    assert_constant(work)


def test_silent_hosts_are_closed_over_several_ticks():
    net, writer, silent = fleet(FEW)
    ticks = record_ticks(net)
    writer.busy(2 * writer.ping_s + 20)
    assert net.closed == {host.channel: "silent" for host in silent}
    assert max(sum(isinstance(effect, CloseChannel) for effect in effects) for effects in ticks) == STEPS


def test_hosts_that_are_queued_for_the_backlog_are_not_visited_before_their_turn():
    def work(size: int) -> int:
        net, writer, hosts = fleet(size, window_entries=1)
        for host in hosts:
            host.cut()
        writer.write(b"1")
        writer.write(b"2")
        net.run(30 * SECOND)
        for host in hosts:
            host.attach(1)
        net.collect(1)  # so that none falls into the counted tick
        acks = [(host.channel, host.number, Ack(host.epoch, host.received_to)) for host in hosts]
        net.tick(1, *(lambda core, ack=ack: core.receive_host(*ack) for ack in acks))
        with counting_lines() as lines:
            net.tick(1)
        assert [host for host in hosts if b"2" in host.got] == hosts[: 2 * STEPS]
        net.run(MS)
        assert all(host.got == [b"1", b"2"] for host in hosts)
        return lines.count

    assert_constant(work)


def waiting_at_the_second_station(size: int):
    """Return the stations, a host at the second, and `size` hosts that wait there for an entry that is held."""
    net, writer, (local, *hosts) = fleet(size + 1, 1, 2, 3)
    local.arrive(2)
    net.hold = lambda source, target, frame: isinstance(frame, DataBatch) and (frame.origin, target) == (1, 2)
    writer.write(b"past")
    for host in hosts:
        host.ack()
        host.hello(2)
        net.deliver()
    assert not any(host.frames(Welcome) for host in hosts)
    return net, local, hosts


def test_a_new_entry_resumes_a_share_of_the_waiting_attempts():
    def work(size: int) -> int:
        net, local, _ = waiting_at_the_second_station(size)
        with counting_lines() as lines:
            local.send(b"x", local.name)
            net.deliver()
        assert local.got == [b"x"]
        return lines.count

    assert_constant(work)


def test_the_timers_of_waiting_attempts_run_over_several_ticks():
    net, _, hosts = waiting_at_the_second_station(FEW)
    ticks = record_ticks(net)
    net.run(net.settings.handoff_retry + net.settings.wait_interval + MS)
    assert all(len(host.frames(Wait)) == 2 for host in hosts)
    assert max(sent(effects, Wait) for effects in ticks) == STEPS


def test_waiting_hosts_are_admitted_over_several_ticks():
    net, _, hosts = waiting_at_the_second_station(FEW)
    ticks = record_ticks(net)
    net.release()
    net.run(MS)
    assert all(host.frames(Welcome) for host in hosts)
    assert max(sent(effects, Welcome) for effects in ticks) == STEPS


@pytest.mark.parametrize("scenario", ["mixed", "failover"])
def test_the_guarantees_hold_with_the_smallest_budgets(scenario, seed, monkeypatch):
    monkeypatch.setattr(admission, "STEPS_PER_TICK", 1)
    monkeypatch.setattr(downlink, "BACKLOG_ENTRIES_PER_TICK", downlink.HOST_COST)
    result = TABLE[scenario].run(seed, overrides={})
    assert not result.rule, result.witness
