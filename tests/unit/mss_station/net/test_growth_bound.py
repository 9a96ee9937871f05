"""Which growth of the process closes all connections, where they cannot be measured."""

from __future__ import annotations

import itertools

from roamcast.middleware.model.settings import MIB, SECOND
from roamcast.mss_station.net.growth_bound import GrowthBound


class Port:
    """A guard under a budget of 32 MiB."""

    def __init__(self) -> None:
        self.connections = self.resident = 0
        self.is_cleared_out = self.has_queues = False
        self.bound = GrowthBound(self, lambda: 32 * MIB, itertools.count(0, SECOND).__next__, lambda: self.resident)

    def __len__(self) -> int:
        return self.connections

    def clear_out(self) -> None:
        self.is_cleared_out, self.connections = True, 0

    def reopen_if_empty(self) -> bool:
        self.is_cleared_out = self.has_queues
        return not self.has_queues

    def is_closed_at(self, mebibytes: int) -> bool:
        self.resident = mebibytes * MIB
        self.bound.check()
        return self.is_cleared_out


def test_growth_counts_from_the_lowest_size() -> None:
    assert list(map(Port().is_closed_at, [100, 132, 80, 112, 113])) == [False, False, False, False, True]


def test_growth_that_outlasts_the_connections_closes_them_only_once() -> None:
    assert list(map(Port().is_closed_at, [100, 140, 140, 172])) == [False, True, False, False]


def test_the_port_stays_closed_until_its_queues_are_freed() -> None:
    port = Port()
    port.has_queues = True
    assert list(map(port.is_closed_at, [100, 140, 140])) == [False, True, True]
    port.has_queues = False
    assert list(map(port.is_closed_at, [100, 133])) == [False, True]


def test_a_large_fleet_may_come_and_go() -> None:
    port = Port()
    for port.connections, size in [(0, 100), (10_000, 1_200), (5, 1_200)]:
        assert not port.is_closed_at(size)
