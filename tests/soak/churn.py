"""Rounds of sign-ups and erasures at three stations, a month apart: `python -m tests.soak.churn`.

The exit code is 1 if a station's memory, store or start has grown by a fifth between the third round and the last.
The machine's speed may change in between, so a start is measured against that of a station without hosts.
"""

from __future__ import annotations

import statistics
import sys
import tempfile
import time
from pathlib import Path
from typing import NamedTuple

from examples.support.cluster import Station
from roamcast.mh_agent import Agent
from roamcast.mss_station import NewHost
from tests.support.cpu import process_cpu_s, resident_kib
from tests.support.passing_days import PATIENCE_S, AgeingGroup, query, wait_deleted, wait_without_trace
from tests.support.waiting import TIMEOUT_S, until

BASE_ROUND = 3
ROUND_WITHOUT_S3 = 4
SENDERS = 10
STARTS = 9
GROWTH_MAX = 1.2
HISTORY = "SELECT count(*) FROM lan_history WHERE key NOT GLOB 'logs/*' AND key NOT GLOB 'groups/*'"
"""The last round's memberships are deleted just before the clocks advance, so they may go now or a round later."""

Figures = dict[str, float]


class Start(NamedTuple):
    elapsed_s: float
    cpu_s: float


def run(home: Path, hosts: int = 5_000, rounds: int = 10) -> tuple[Figures, Figures]:
    """Return the figures after `BASE_ROUND` and after the last round."""
    with AgeingGroup(home, 3) as group:
        office = group.agent("office", "s1")
        numbers, figures, names = set(), [], []
        for round in range(1, rounds + 1):
            earlier, names = names, [f"phone-{round:02}-{number:04}" for number in range(hosts)]
            if round == ROUND_WITHOUT_S3:
                group.station("s3").kill()
            numbers |= _sign_up_and_out(group.stations[round % 2], names, office)
            assert len(numbers) == 1 + round * hosts, "a host number was used again"
            group.sync()
            group.pass_days()
            group.start()
            wait_deleted(group.stations, names)
            wait_without_trace(group.stations, earlier)
            print(f"round {round} is forgotten", flush=True)
            if round in (BASE_ROUND, rounds):
                figures.append(_measure(group))
    return figures[0], figures[1]


def _sign_up_and_out(station: Station, names: list[str], office: Agent) -> set[int]:
    """Enrol the hosts, let some of them write to `office`, and erase them. Return all host numbers."""
    hosts = station.admin.hosts
    with tempfile.TemporaryDirectory() as folder:
        hosts.enrol_many([NewHost(name, groups=("phones",)) for name in names], folder)
        for name in names[:SENDERS]:
            with Agent(Path(folder, f"{name}.toml")) as phone:
                assert phone.send("office", "hello").wait(TIMEOUT_S) == "stored"
            message = office.receive(TIMEOUT_S)
            assert message.sender == name
            message.ack()
    hosts.erase(names)
    return {host.number for host in hosts.list()}


def _measure(group: AgeingGroup) -> Figures:
    """Restart only s2. s1 runs throughout, so its memory would show a leak."""
    s1, s2, _ = group.stations
    until(lambda: not query(s1, "SELECT id FROM message") + query(s2, "SELECT id FROM message"), "idle", PATIENCE_S)
    with tempfile.TemporaryDirectory() as home, AgeingGroup(Path(home), 3) as empty:
        starts = [(_restart(group), _restart(empty)) for _ in range(STARTS)]
    return {
        "memory, MiB": resident_kib(s1.process.pid) / 2**10,
        "store, MiB": query(s1, "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size")[0] / 2**20,
        "rows of the history": query(s1, HISTORY)[0],
        "relative start time": statistics.median(aged.elapsed_s / new.elapsed_s for aged, new in starts),
        "relative start CPU": statistics.median(aged.cpu_s / new.cpu_s for aged, new in starts),
    }


def _restart(group: AgeingGroup) -> Start:
    station = group.station("s2")
    station.stop()
    began = time.monotonic()
    station.start()
    costs = Start(time.monotonic() - began, process_cpu_s(station.process.pid))
    group.sync()
    return costs


def main() -> int:
    with tempfile.TemporaryDirectory(prefix="roamcast-churn-") as home:
        base, last = run(Path(home))
    for name in base:
        print(f"{name:20} {base[name]:10.2f} {last[name]:10.2f} {last[name] / base[name]:6.2f} times")
    return int(any(last[name] > GROWTH_MAX * base[name] for name in base))


if __name__ == "__main__":
    sys.exit(main())
