"""The event loop: the order of its steps and readers, deadlines, timers, and stopping."""

from __future__ import annotations

from contextlib import ExitStack, closing
from functools import partial
from types import SimpleNamespace

import pytest

from roamcast.middleware.model.settings import MS, SECOND
from roamcast.mss_station.system.loop import EventLoop, Wakeup


class Rig:
    """A loop with a manual clock. Its poller records each timeout and does not wait."""

    def __init__(self, stack: ExitStack) -> None:
        self._stack = stack
        self.now = 0
        self.calls: list[str] = []
        self.timeouts: list[int] = []
        self.loop = stack.enter_context(closing(EventLoop(SimpleNamespace(now=lambda: self.now))))
        poll = self.loop._poller.poll
        self.loop._poller.poll = lambda timeout: self.timeouts.append(timeout) or poll(0)

    def record(self, name: str):
        return partial(self.calls.append, name)

    def readable(self) -> int:
        wakeup = self._stack.enter_context(closing(Wakeup()))
        wakeup.set()
        return wakeup.descriptor


@pytest.fixture
def rig():
    with ExitStack() as stack:
        yield Rig(stack)


def test_an_iteration_runs_its_steps_in_order(rig):
    rig.loop.every_second(rig.record("timer"))
    rig.loop.after_poll(rig.record("after"))
    rig.loop.add_reader(rig.readable(), rig.record("reader"))
    rig.loop.before_poll(rig.record("before"))
    assert rig.loop.run_once()
    assert rig.calls == ["before", "reader", "after", "timer"]


def test_readers_run_in_registration_order_and_a_last_reader_after_all(rig):
    first, second, third = (rig.readable() for _ in range(3))
    rig.loop.add_reader(third, rig.record("peers"))
    rig.loop.add_reader(first, rig.record("hosts"), last=True)
    rig.loop.add_reader(second, rig.record("peer dialled later"))
    rig.loop.run_once()
    assert rig.calls == ["peers", "peer dialled later", "hosts"]


def test_a_source_removed_by_an_earlier_reader_is_not_read(rig):
    removed = rig.readable()
    rig.loop.add_reader(rig.readable(), lambda: rig.loop.remove(removed))
    rig.loop.add_reader(removed, rig.record("removed"))
    rig.loop.run_once()
    assert rig.calls == []


def test_the_poll_waits_until_the_earliest_deadline(rig):
    rig.loop.run_once()
    rig.loop.add_deadline(lambda: None)
    rig.loop.run_once()
    rig.loop.add_deadline(lambda: 30 * MS)
    rig.loop.run_once()
    rig.now = 50 * MS
    rig.loop.run_once()
    assert rig.timeouts == [0, 1_000, 30, 0]


@pytest.mark.parametrize(("deadline", "timeout"), [(0, 0), (1, 1), (MS, 1), (MS + 1, 2)])
def test_the_whole_wait_for_a_deadline_is_a_poll_that_input_ends(rig, deadline, timeout):
    rig.loop.run_once()
    rig.loop.add_deadline(lambda: deadline)
    rig.loop.run_once()
    assert rig.timeouts[-1] == timeout


def test_timers_run_once_a_second_or_on_request(rig):
    rig.loop.every_second(lambda: rig.calls.append(rig.now))
    for rig.now in (0, SECOND - 1, SECOND, SECOND + 1):
        rig.loop.run_once()
    rig.loop.run_timers_soon()
    rig.loop.run_once()
    assert rig.calls == [0, SECOND, SECOND + 1]


def test_output_is_flushed_before_the_loop_stops_or_fails(rig):
    rig.loop.before_poll(rig.record("flush"))
    rig.loop.stop()
    assert not rig.loop.run_once()
    rig.loop.fail(ValueError("broken"))
    with pytest.raises(ValueError, match="broken"):
        rig.loop.run_once()
    assert rig.calls == ["flush", "flush"]
    assert rig.timeouts == []
