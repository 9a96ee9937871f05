"""The count of waiting messages takes a bounded share of the loop, and none unless it is wanted."""

from __future__ import annotations

from types import SimpleNamespace

from roamcast.middleware.model.health_frames import Waiting
from roamcast.middleware.model.settings import MS
from roamcast.mss_station.errors import StoreBusy
from roamcast.mss_station.monitoring.census import SLICE, Census

HOSTS = 10_000
HOST_COST = 50


class Fleet:
    """An engine whose clock advances only while a host is examined. Even hosts are at slot 1, odd ones at slot 2."""

    def __init__(self) -> None:
        self.time = 0
        self.has_open_tick = self.is_locked = False
        self.clock = SimpleNamespace(now=lambda: self.time)
        self.loop = self
        status = SimpleNamespace(
            keeper_of=lambda host: 1 + host % 2, waiting_for=lambda absence: (2, (7, None)), time_of=lambda first: 9
        )
        self.hosts = dict.fromkeys(range(HOSTS))
        self.core = SimpleNamespace(absences=lambda: SimpleNamespace(hosts=self.hosts.keys), inspect=lambda: status)
        self.census = Census(self, self)

    def before_poll(self, callback) -> None:
        self.advance = callback

    def add_deadline(self, deadline) -> None:
        self.deadline = deadline

    def absence(self, host: int) -> int:
        if self.is_locked:
            raise StoreBusy("locked")
        self.time += HOST_COST
        return host

    def iterate(self) -> int:
        """Wait for the deadline, and return the time that the census then takes."""
        began = self.time = max(self.time, self.deadline() or 0)
        self.advance()
        return self.time - began


def test_a_count_takes_short_slices_and_a_tenth_of_the_time() -> None:
    fleet, slices = Fleet(), []
    fleet.census.cover([1])
    slices.append(fleet.iterate())
    assert fleet.census.counts[1].hosts
    while fleet.census.counts[1].is_partial:
        slices.append(fleet.iterate())
    assert fleet.census.counts == {1: Waiting(HOSTS // 2, HOSTS, 9)}
    assert max(slices) <= SLICE + HOST_COST and 10 * sum(slices) <= fleet.time + 10 * MS
    fleet.iterate()
    assert not fleet.census.counts[1].is_partial, "the result stays during the next count"


def test_a_host_that_is_enrolled_during_a_count_is_in_the_next() -> None:
    fleet = Fleet()
    fleet.census.cover([1])
    fleet.iterate()
    fleet.hosts[HOSTS] = None
    while fleet.census.counts[1].hosts <= HOSTS // 2:
        fleet.iterate()
    assert fleet.census.counts[1].hosts == HOSTS // 2 + 1


def test_nothing_is_counted_unless_it_is_wanted_and_no_tick_is_open() -> None:
    fleet = Fleet()
    fleet.census.cover([])
    assert not hasattr(fleet, "advance"), "the loop has not even a callback"
    fleet.census.cover([1])
    fleet.census.cover([])
    assert fleet.deadline() is None and not fleet.iterate()
    fleet.census.cover([1])
    fleet.has_open_tick = True
    assert fleet.deadline() is None and not fleet.iterate()


def test_a_count_that_cannot_be_renewed_is_forgotten() -> None:
    fleet = Fleet()
    fleet.census.cover([2])
    fleet.iterate()
    assert fleet.census.counts
    fleet.is_locked = True
    fleet.iterate()
    assert not fleet.census.counts
