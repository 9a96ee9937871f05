"""The cost and the delay of arrival reports: `python -m benchmarks.station.arrival`.

One sender writes to 50 attached hosts in turn, through three stations. Each case has a group of its own, and their
rounds alternate. A round's CPU time is that of all three stations, until the last report and collection are over. With
`--against`, the stations of another version also get the messages that do not ask. Alternating rounds differ by about
a tenth on a shared machine. With `--together` and a lower rate, all cases run at the same time and share that noise.

An absent host then expires with a backlog, once with and once without requests. Meanwhile two other hosts measure their
round trips.
"""

from __future__ import annotations

import argparse
import os
import statistics
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from itertools import batched, cycle
from pathlib import Path
from typing import Any, NamedTuple

from benchmarks.bridge.processes import AGAINST, other_version
from benchmarks.rig.child import ANSWER_S_MAX, ChildFailed
from benchmarks.rig.figures import percentile
from benchmarks.rig.rounds import alternate
from roamcast.mh_agent import Agent, Message
from roamcast.middleware.model.reports import ASKING_HEADER, REPORTER, Report
from roamcast.middleware.model.settings import SECOND, Settings
from roamcast.mss_station.testing import LocalGroup, LocalStation, wait_for
from tests.support.cpu import process_cpu_s

BODY = bytes(128)
ASKING = {ASKING_HEADER: ""}
COLLECTION_S = Settings().collect_interval / SECOND


class Case(NamedTuple):
    """The stations' code, which is this checkout's by default, and whether the messages ask."""

    code: Path | None
    asks: bool

    def __str__(self) -> str:
        return f"{self.code or 'this version'}, {'asking' if self.asks else 'not asking'}"


class Load:
    """A group with a sender and its recipients, which note when each message was acknowledged and marked."""

    def __init__(self, stack: ExitStack, case: Case, hosts: int) -> None:
        self.group = LocalGroup(3, proxies=False)
        stack.callback(self.group.close)
        for station in self.group.stations:
            station.launch = _launcher(case.code)
        self.group.start()
        self.headers = ASKING if case.asks else None
        self.names = [f"phone-{index}" for index in range(hosts)]
        self.group.enrol(self.names)
        self.acknowledged: dict[int, float] = {}
        self.reported: dict[int, float] = {}
        self.sender = self.group.agent("backend", "s1")
        for agent in (self.sender, *map(self.group.agent, self.names)):
            _read(agent, self._note)

    def _note(self, message: Message) -> None:
        if message.sender == REPORTER:
            self.reported |= dict.fromkeys(Report.unpack(message.body).numbers, time.monotonic())
        elif message.key is not None:
            self.acknowledged[message.key[2]] = time.monotonic()

    def cpu_per_message_us(self, rate: float, seconds: float) -> float:
        """Run one round."""
        pids = [station.process.pid for station in self.group.stations if station.process is not None]
        before, started, count = sum(map(process_cpu_s, pids)), time.monotonic(), max(1, round(rate * seconds))
        total = len(self.acknowledged) + count
        for index, name in zip(range(count), cycle(self.names)):
            time.sleep(max(0.0, started + index / rate - time.monotonic()))
            self.sender.send(name, BODY, headers=self.headers)
        time.sleep(min(seconds, COLLECTION_S))
        wait_for(lambda: len(self.reported if self.headers else self.acknowledged) == total, "the round", ANSWER_S_MAX)
        return (sum(map(process_cpu_s, pids)) - before) / count * 1e6

    def discard(self, count: int) -> str:
        """Expire a host with `count` waiting messages, and describe what two other hosts have felt."""
        self.group.enrol("absent")
        for batch in batched([BODY] * count, 1_000, strict=False):
            self.sender.send_many("absent", batch, headers=self.headers)[-1].wait(ANSWER_S_MAX)
        stations = self.group.stations
        wait_for(lambda: all(_archived(each) >= count for each in stations), "the backlog", ANSWER_S_MAX)
        ping, pong = self.group.agent("ping", "s1"), self.group.agent("pong", "s2")
        _read(pong, lambda message: pong.send("ping", message.body))
        total, trips, over = len(self.reported) + count * bool(self.headers), [], threading.Event()

        def echo() -> None:
            while not over.wait(0.01):
                sent = time.monotonic()
                ping.send("pong", BODY)
                if (answer := ping.receive(ANSWER_S_MAX)) is not None:
                    answer.ack()
                trips.append((time.monotonic() - sent) * 1e3)

        (thread := threading.Thread(target=echo, daemon=True)).start()
        started = time.monotonic()
        self.group.admin.hosts.expire("absent")
        wait_for(lambda: len(self.reported) == total, "the outcomes", ANSWER_S_MAX)
        reported = f"all outcomes after {time.monotonic() - started:.1f} s; " if self.headers else ""
        wait_for(lambda: all(_archived(each) < count / 10 for each in stations), "the deletion", ANSWER_S_MAX)
        over.set()
        thread.join()
        return f"{reported}round trips {percentile(trips, 0.5):.0f} ms at the median, {max(trips):.0f} ms at most"


def _archived(station: LocalStation) -> int:
    if (status := station.status()) is None:
        raise ChildFailed(f"the station {station.id} has stopped")
    return int(status["backlog"]["entries"])


def _launcher(code: Path | None) -> Callable[..., subprocess.Popen[bytes]]:
    """Return a `LocalStation.launch` that starts a new interpreter, so that all versions start alike."""

    def launch(arguments: list[str], output: Any, environment: dict[str, str]) -> subprocess.Popen[bytes]:
        command = [sys.executable, "-m", "roamcast.mss_station.cli", *arguments]
        path = {} if code is None else {"PYTHONPATH": os.fspath(code)}
        return subprocess.Popen(command, stdout=output, stderr=output, env=environment | path)

    return launch


def _read(agent: Agent, handle: Callable[[Message], object]) -> None:
    def read() -> None:
        with agent.reader():
            for event in agent:
                if isinstance(event, Message):
                    handle(event)

    threading.Thread(target=read, daemon=True).start()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rate", type=float, default=500, help="messages per second")
    parser.add_argument("--seconds", type=float, default=10, help="the length of a round")
    parser.add_argument("--repeats", type=int, default=5, help="rounds, whose median is shown")
    parser.add_argument("--hosts", type=int, default=50, help="recipients")
    parser.add_argument("--discarded", type=int, default=100_000, help="the backlog that expires; 0 omits that part")
    parser.add_argument("--against", type=other_version, metavar="FOLDER", help=AGAINST)
    parser.add_argument("--together", action="store_true", help="run the cases side by side")
    args = parser.parse_args()
    if min(args.rate, args.seconds, args.repeats, args.hosts) <= 0:
        parser.error("--rate, --seconds, --repeats and --hosts must be above 0")
    plain, asking = Case(None, False), Case(None, True)
    cases = [plain, asking, *([Case(args.against, False)] if args.against else [])]
    with ExitStack() as stack:
        loads = {case: Load(stack, case, args.hosts) for case in cases}

        def run(case: Case) -> float:
            return loads[case].cpu_per_message_us(args.rate, args.seconds)

        if args.together:
            pool = stack.enter_context(ThreadPoolExecutor(len(cases)))
            results = [list(pool.map(run, cases)) for _ in range(args.repeats)]
            rounds = {case: [each[index] for each in results] for index, case in enumerate(cases)}
        else:
            rounds = alternate(cases, args.repeats, run)
        print(f"{args.rate:g} messages per second to {args.hosts} hosts; medians of {args.repeats} rounds")
        for case, costs in rounds.items():
            cost, spread = statistics.median(costs), f"{min(costs):.0f} to {max(costs):.0f}"
            print(f"{case}: {cost:.0f} us of CPU per message ({spread}), {cost / statistics.median(rounds[plain]):.3f}")
        load = loads[asking]
        delays = [load.reported[number] - at for number, at in load.acknowledged.items()]
        print(f"from ack() to the mark: {statistics.median(delays):.2f} s at the median, {max(delays):.2f} s at most")
        for case in (plain, asking) if args.discarded else ():
            print(f"{args.discarded:,} discarded, {case}: {loads[case].discard(args.discarded)}")


if __name__ == "__main__":
    main()
