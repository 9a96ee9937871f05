"""The time budget for live messages."""

from __future__ import annotations

from roamcast.mss_station.net.live_admission import (
    BURST_US,
    OVERDRAFT_US,
    PER_TICK_MAX,
    REST_US,
    SHARE_DIVISOR,
    LiveShare,
)
from roamcast.mss_station.system.metrics import Metrics


class Thread:
    """A budget with a manual clock."""

    def __init__(self) -> None:
        self.time = 0
        self.metrics = Metrics()
        self.share = LiveShare(lambda: self.time, self.metrics)

    def work(self, us: int) -> None:
        """Charge one live message of the given duration."""
        with self.share.timed():
            self.time += us

    def flood(self, us: int, until: int, *, of_peer: bool = False) -> int:
        """Handle messages while they are admitted, and return their number. A refusal costs one microsecond."""
        taken = 0
        while self.time < until:
            self.share.next_tick()
            if self.share.admits_peer() if of_peer else self.share.admits():
                self.work(us)
                self.share.count_accepted()
                taken += 1
            else:
                self.time += 1
        return taken


def test_a_flood_gets_its_share_of_the_time() -> None:
    thread = Thread()
    taken = thread.flood(100, 1_000_000)
    fair = 1_000_000 // SHARE_DIVISOR // 100
    assert fair <= taken <= fair + BURST_US // 50
    assert not thread.metrics.counters, "a refused message waits"


def test_unused_time_is_saved_for_one_burst_at_most() -> None:
    thread = Thread()
    thread.time = 3_600_000_000
    taken = thread.flood(100, thread.time + BURST_US)
    assert BURST_US // 100 - 1 <= taken <= BURST_US // 100 + 1, "the burst fills all of its time"


def test_messages_from_peers_have_priority() -> None:
    thread = Thread()
    thread.work(BURST_US + OVERDRAFT_US)
    thread.share.next_tick()
    assert (thread.share.admits(), thread.share.admits_peer()) == (False, True)
    thread.work(2 * OVERDRAFT_US)
    assert not thread.share.admits_peer()
    assert thread.metrics.counters == {"live_shed_of_peers": 1}


def test_hosts_and_peers_share_one_budget() -> None:
    thread = Thread()
    stations, hosts = (thread.flood(100, 1_000_000 * i, of_peer=i == 1) for i in (1, 2))
    assert 100 * (stations + hosts) <= 2_000_000 // SHARE_DIVISOR + BURST_US * 2 + OVERDRAFT_US


def test_a_tick_accepts_a_bounded_number_from_hosts() -> None:
    thread = Thread()
    taken = 0
    while thread.share.admits():
        thread.share.count_accepted()
        taken += 1
    assert taken == PER_TICK_MAX and thread.share.admits(PER_TICK_MAX + 1)
    assert thread.share.admits_peer()
    thread.share.next_tick()
    assert thread.share.admits()


def test_the_budget_reports_when_it_admits_again() -> None:
    thread = Thread()
    assert thread.share.admits() and thread.share.admits_at() <= thread.time
    thread.work(50_000)
    assert not thread.share.admits()
    due = thread.share.admits_at()
    assert due > thread.time
    thread.time = due
    assert thread.share.admits()
    thread.time = due - REST_US
    assert thread.share.admits_at() > thread.time


def test_a_slow_message_is_paid_back() -> None:
    thread = Thread()
    thread.work(50_000)
    assert thread.flood(100, 50_000 + 50_000) == 0


def test_failed_work_is_charged_too() -> None:
    thread = Thread()
    try:
        with thread.share.timed():
            thread.time += 50_000
            raise ValueError
    except ValueError:
        pass
    assert not thread.share.admits()
