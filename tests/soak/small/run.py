"""One run: start a group, play the episodes of its scenario, and judge the result."""

from __future__ import annotations

import random
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path

from examples.demo.checker import check
from examples.demo.history import History, load
from examples.demo.losses import Loss
from examples.demo.verdict import Message, Verdict
from examples.demo.worker_process import WorkerFailed
from roamcast.mss_station import Error
from tests.soak.small import changes, outages, side_faults
from tests.soak.small.audit import audit_run
from tests.soak.small.clocks import midnight_in
from tests.soak.small.context import Context, now
from tests.soak.small.convergence import View, converge
from tests.soak.small.group import TOPICS, Group
from tests.soak.small.hosts import NAMES, Hosts
from tests.soak.small.scenario import OUTAGES, Scenario


@dataclass
class Result:
    """The outcome of a run, and the files that it has left in `home`."""

    home: Path
    failures: list[str] = field(default_factory=list)
    losses: list[Loss] = field(default_factory=list)
    view: View | None = None
    """The view on which the stations have agreed; None if the run did not get that far."""
    stations: dict[str, Path] = field(default_factory=dict)
    """The directories of the remaining and the retired stations, by id. Each has its delivery log in `logs/`."""
    lost_stations: dict[str, Path] = field(default_factory=dict)
    """The same for the lost stations, as they were at their end. An operator would not have these."""

    @property
    def journals(self) -> Path:
        """The directory with each host's journal."""
        return self.home / "journals"

    def history(self) -> History:
        """Read the application logs."""
        return load((self.home / "logs").glob("*.jsonl"))


def run(scenario: Scenario, home: Path) -> Result:
    """Run `scenario` in the empty directory `home`. Each step is printed, and written to `steps.log`."""
    result = Result(home)
    began = now()

    def show(text: str) -> None:
        print(f"{(now() - began) / 1e6:6.1f} {text}", flush=True)
        with (home / "steps.log").open("a") as log:
            print(time.strftime("%H:%M:%S", time.gmtime()), now(), text, file=log)

    with ExitStack() as stack:
        if scenario.midnight_s is not None:
            stack.enter_context(midnight_in(scenario.midnight_s, home))
        group = Group(home, scenario)
        stack.callback(group.close)
        hosts = Hosts(group, scenario)
        for worker in hosts.workers:
            stack.callback(worker.kill)
        try:
            _play(scenario, group, hosts, result, show)
        except (Error, WorkerFailed) as error:
            result.failures.append(str(error))
    result.stations = {station.id: station.directory for station in group.stations if station.id not in group.lost}
    result.lost_stations = group.lost
    if result.view is not None:
        verdict, failures = judge(result.history(), result.losses, result.view)
        show(f"{verdict.messages:,} messages, {verdict.deliveries:,} deliveries, {verdict.gaps} gaps: {verdict.line()}")
        result.failures += failures + audit_run(home, show)
    return result


class LossInPair(Loss):
    """The survivor cannot know that its peer kept two copies, so it notifies the hosts. Nothing stored may be gone."""

    def exposes(self, message: Message) -> bool:
        return message.receipt == "unknown" and super().exposes(message)


def judge(history: History, losses: Sequence[Loss], view: View) -> tuple[Verdict, list[str]]:
    """Judge what the applications saw, and the stations' retained messages. Return the verdict and the failures."""
    verdict = check(history, NAMES, losses)
    failures = [] if verdict.good else [verdict.line(), *verdict.witnesses]
    if not verdict.deliveries:
        failures.append("no message was delivered")
    for topic, (stamp, uid) in verdict.retained.items():
        held = view.retained.get(topic, (0, "nothing"))
        if held[0] < stamp[0]:
            failures.append(f"the stations retain {held[1]} on {topic}, but hosts have received the newer {uid}")
    return verdict, failures


def _play(scenario: Scenario, group: Group, hosts: Hosts, result: Result, show: Callable[[str], None]) -> None:
    group.start()
    hosts.open()
    hosts.ask("send", NAMES[:1], count=1, to=None, size=64, topic=TOPICS[0], retain=True)
    hosts.load()
    _recover(group, hosts)
    for number, episode in enumerate(scenario.episodes):
        context = Context(scenario, episode, group, hosts, random.Random(f"{scenario.seed} {number}"), show)
        was_automatic_pair = context.is_automatic_pair
        hosts.load()
        context.pause(0.2)
        since = now()
        group.wait_replicated()
        show(f"-- {episode}")
        with ExitStack() as stack:
            for side in episode.sides:
                stack.enter_context(getattr(side_faults, side)(context))
            getattr(outages if episode.fault in OUTAGES else changes, episode.fault.replace("-", "_"))(context)
        show("healing")
        context.until_healing.close()
        _recover(group, hosts)
        if context.discards is False and was_automatic_pair:
            result.losses.append(LossInPair(since, now(), discards=True))
        elif context.discards is not None:
            result.losses.append(Loss(since, now(), context.discards))
    show("-- comparing the stations")
    view = converge(group, hosts)
    hosts.log_receipts()
    for worker in hosts.workers:
        worker.close()
    if scenario.midnight_s is not None:
        group.end_the_day()
    result.view = view


def _recover(group: Group, hosts: Hosts) -> None:
    """End all faults, and wait until the group is healthy and the hosts hear each other. They are quiet then."""
    group.heal()
    group.wait_healthy()
    group.wait_replicated()
    hosts.introduce_stations()
    hosts.exchange_messages(NAMES)
