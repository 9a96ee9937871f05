"""The days that the example audits: an office sends jobs to vans, which roam between three real stations."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Callable, Sequence
from datetime import UTC, date, datetime, time, timedelta
from functools import partial
from pathlib import Path

from examples.audit import station
from examples.audit.clock import following
from examples.support import interrupts
from examples.support.commands import station_command
from roamcast.mh_agent import Message, Receipt, Subscription
from roamcast.mss_station.testing import GroupError, LocalGroup
from roamcast.mss_station.testing.group import wait_attached
from roamcast.mss_station.testing.local_station import fork_command
from roamcast.mss_station.testing.waiting import TIMEOUT_S, wait_for

OFFICE = "office"
VANS = ("van1", "van2", "van3", "van4")
VICTIM, SLEEPER = VANS[-2:]
TOPIC = "traffic"
JOBS = {6: 2, 8: 7, 10: 5, 12: 3, 14: 4, 16: 10, 18: 1}
"""The most jobs for each van, by the hour."""
FAULTY_DAY, FAULTY_HOUR = 1, 12


def produce_logs(home: Path, uploads: Path, days: Sequence[date], say: Callable[[str], None]) -> list[tuple[str, int]]:
    """Run a group in `home` through some days, and upload its logs. Raises GroupError.

    Returns:
        (recipient, sequence number) of the jobs that no application received.
    """
    with interrupts.shielded(), following(home / station.CLOCK) as clock:
        clock.set(_at(days[0], min(JOBS) - 1))
        group = _Group(3, hosts=(OFFICE, *VANS), topics=[TOPIC], directory=home, proxies=False)
        for each in group.stations:
            each.launch = partial(fork_command, program=partial(station.run, home))
        with group:
            fleet = _Fleet(group)
            for index, day in enumerate(days):
                before = fleet.received.total() if index else 0
                for hour, jobs in JOBS.items():
                    interrupts.check()
                    clock.set(_at(day, hour))
                    if (index, hour) == (FAULTY_DAY, FAULTY_HOUR):
                        faulty = fleet.lose_a_job()
                        say(f"{day}  PLANTED FAULT: station {faulty} leaves a job for {VICTIM} out of a frame")
                    fleet.work(jobs, is_evening=hour == max(JOBS) and day != days[-1])
                say(f"{day}  the applications got {fleet.received.total() - before} deliveries")
            clock.set(_at(days[-1] + timedelta(days=1), 0))
            fleet.work(1, is_evening=False)  # a log shows that a day is complete by reaching beyond it
        for each in group.stations:
            station_command("logs", "upload", each.directory, uploads)
    return sorted(fleet.jobs_on_their_way)


def _at(day: date, hour: int) -> datetime:
    return datetime.combine(day, time(hour), UTC)


class _Group(LocalGroup):
    name = "planted-fault-demo"  # every report shows it


class _Fleet:
    def __init__(self, group: LocalGroup) -> None:
        self._group = group
        self._random = random.Random(1)
        self._agents = {name: group.agent(name) for name in (OFFICE, *VANS)}
        self._expected: Counter[str] = Counter()
        self.received: Counter[str] = Counter()
        self.jobs_on_their_way: set[tuple[str, int]] = set()
        for van in VANS:
            self._agents[van].subscribe(TOPIC)
            self._expected[van] += 1  # the confirmation
            self._read(van)
        self._settle(VANS)

    def work(self, jobs: int, *, is_evening: bool) -> None:
        """Let the vans answer some jobs, while one changes its station. `SLEEPER` leaves the evening's for tomorrow."""
        awake = [van for van in VANS if not (is_evening and van == SLEEPER)]
        if is_evening:
            self._agents[SLEEPER].suspend()
        else:
            self._agents[SLEEPER].resume()
        self._agents[OFFICE].publish(TOPIC, "The bridge is open")
        self._expected.update(VANS)
        for van in awake:
            self._read(van)
        self._roam(self._random.choice(awake))
        for van in VANS:
            for _ in range(self._random.randint((jobs + 1) // 2, jobs)):
                self._send_job(van)
                self._expected[van] += 1
            if van in awake:
                self._read(van)
                self._read(OFFICE)
        self._settle(awake)

    def _settle(self, vans: Sequence[str]) -> None:
        """Wait until no acknowledgement is on its way, because a jump of the clock would count as its latency."""
        for name in (OFFICE, *vans):
            if not self._agents[name].catch_up(TIMEOUT_S):
                raise GroupError(f"{name} did not catch up within {TIMEOUT_S:g} s")

    def lose_a_job(self) -> str:
        """Send `VICTIM` a job that its station leaves out, and return that station's id. The fleet must be idle."""
        switch = self._group.directory / station.FAULT
        switch.touch()
        self._send_job(VICTIM)
        wait_for(lambda: not switch.exists(), "the station to leave out the job")
        self._settle([VICTIM])
        return str(self._agents[VICTIM].status["station"])

    def _send_job(self, van: str) -> Receipt:
        receipt = self._agents[OFFICE].send(van, f"Collect a parcel at pier {self._random.randint(1, 20)}")
        assert receipt.key is not None
        self.jobs_on_their_way.add((van, receipt.key[-1]))
        return receipt

    def _roam(self, van: str) -> None:
        others = [each.id for each in self._group.stations if each.id != self._agents[van].status["station"]]
        wait_attached(self._agents[van], self._random.choice(others))

    def _read(self, name: str) -> None:
        """Handle all messages that a host can expect. A van answers each job."""
        agent = self._agents[name]
        while self.received[name] < self._expected[name]:
            if (event := agent.receive(TIMEOUT_S)) is None:
                raise GroupError(f"{name} received nothing for {TIMEOUT_S:g} s")
            self.received[name] += isinstance(event, Message | Subscription)
            if isinstance(event, Message) and event.sender == OFFICE and event.topic is None:
                self.jobs_on_their_way.remove((name, event.key[-1]))
                agent.reply(event, "accepted")
                self._expected[OFFICE] += 1
            event.ack()
