"""When the guards of the listening sockets measure their connections."""

from __future__ import annotations

from roamcast.mss_station.net.guard_schedule import CHECK_INTERVAL, GROWTH_BYTES, SWEEP_CONNECTIONS, GuardSchedule


class Guard:
    def __init__(self) -> None:
        self.connections = self.unread = self.sweeps = 0
        self.monitor = self

    def catch_up(self) -> None:
        self.connections, self.unread = self.connections + self.unread, 0

    def __len__(self) -> int:
        return self.connections

    def retire_ended_queues(self) -> None:
        pass

    def measure(self, count: int) -> None:
        self.sweeps += 1


def test_all_connections_are_measured_when_memory_has_grown_from_its_lowest() -> None:
    guard, now, resident = Guard(), 0, 10 * GROWTH_BYTES
    schedule = GuardSchedule([guard], lambda: now, lambda: resident)
    sweeps = []
    for growth in (GROWTH_BYTES - 1, 1, 1, -5 * GROWTH_BYTES, GROWTH_BYTES):
        now += CHECK_INTERVAL
        resident += growth
        schedule.check()
        sweeps.append(guard.sweeps)
    assert sweeps == [0, 1, 1, 1, 2]


def test_the_loop_wakes_for_a_check_only_while_there_are_connections() -> None:
    guard = Guard()
    schedule = GuardSchedule([guard], lambda: 0, lambda: 0)
    schedule.check()
    assert schedule.next_deadline() is None
    guard.connections = 1
    assert schedule.next_deadline() == CHECK_INTERVAL


def test_many_connections_are_measured_over_several_polls() -> None:
    guard, resident = Guard(), 0
    guard.connections, guard.unread = 2 * SWEEP_CONNECTIONS, 1
    schedule = GuardSchedule([guard], lambda: 0, lambda: resident)
    resident = GROWTH_BYTES
    progress = []
    for _ in range(4):
        schedule.check()
        progress.append((guard.sweeps, schedule.next_deadline()))
    assert progress == [(1, 0), (2, 0), (3, CHECK_INTERVAL), (3, CHECK_INTERVAL)]
