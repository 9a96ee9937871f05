"""One run: build a group, play the episodes and faults of its scenario, and judge the history."""

from __future__ import annotations

import json
import logging
import pickle
import random
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

from roamcast.mss_station import Error
from tests.soak.operations import episodes, lasting_faults, workload
from tests.soak.operations.checker import check
from tests.soak.operations.code import Code
from tests.soak.operations.context import Context
from tests.soak.operations.fleet import STEP_S, Fleet
from tests.soak.operations.group import Group, summary
from tests.soak.operations.history import History
from tests.soak.operations.inventory import take_inventory
from tests.soak.operations.operator import Operator
from tests.soak.operations.requests import Requests
from tests.soak.operations.scenario import ABSENCES, Episode, Scenario
from tests.soak.operations.trials import report_sign_ups

SIGN_UP_S = 0.4
THREADS = 64


def run(scenario: Scenario, home: Path, code: Code) -> list[str]:
    """Run `scenario` in the empty directory `home`, and return its failures. Steps are printed and logged."""
    history = History()
    failures = []

    def show(text: str) -> None:
        line = f"{history.now():6.1f} {text}"
        print(line, flush=True)
        with (home / "steps.log").open("a") as log:
            print(time.strftime("%H:%M:%S", time.gmtime()), line, file=log)

    with _agents_logging_to(home / "agents.log"), ExitStack() as stack:
        context = _set_up(stack, scenario, home, code, history, show)
        for part in (_play, _take_inventories):
            try:
                part(context)
            except Error as error:
                show(f"stopped: {error}")
                failures.append(str(error))
        statuses = {station.id: summary(station) for station in context.group.members}
    (home / "statuses.json").write_text(json.dumps(statuses, indent=1))
    (home / "history.pickle").write_bytes(pickle.dumps(history))
    verdict = check(history)
    show(f"{len(history.accounts):,} hosts, {len(history.sent):,} messages, {len(history.deliveries):,} deliveries")
    for excuse, count in sorted(verdict.excused.items()):
        show(f"excused: {excuse} ({count})")
    for line in report_sign_ups(history):
        show(line)
    return failures + verdict.failures()


def _set_up(
    stack: ExitStack, scenario: Scenario, home: Path, code: Code, history: History, show: Callable[[str], None]
) -> Context:
    joins = scenario.stations - 1 + sum(episode.cause not in ABSENCES for episode in scenario.episodes)
    group = stack.enter_context(closing(Group(home, joins, code, history)))
    requests = Requests(group, history, scenario.seed)
    operator = Operator(group, history, requests)
    fleet = stack.enter_context(closing(Fleet(group, history, operator, scenario.seed)))
    pool = stack.enter_context(ThreadPoolExecutor(THREADS))
    stack.callback(requests.cancelled.set)
    return Context(scenario, history, group, operator, fleet, pool, random.Random(f"{scenario.seed} steps"), show)


def _play(context: Context) -> None:
    group = context.group
    (first,) = group.members
    first.start()
    group.start_api(first)
    for _ in range(1, context.scenario.stations):
        context.operator.join(first).start()
    group.wait_all_ready()
    with context.repeating(context.fleet.step, STEP_S):
        context.show("-- enrolling")
        workload.populate(context)
        context.fleet.is_talking = True
        sign_up, numbered = workload.steady_sign_up(context), list(enumerate(context.scenario.episodes))
        with context.repeating(sign_up, SIGN_UP_S):
            _play_episodes(context, numbered[:-1])
        for fault in context.scenario.faults:
            lasting_faults.play(context, fault)
        with context.repeating(sign_up, SIGN_UP_S):
            _play_episodes(context, numbered[-1:])
            if context.scenario.forgets:
                context.show("-- forgetting")
                episodes.forget(context)
        context.show("-- draining")
        context.fleet.drain()


def _play_episodes(context: Context, numbered: list[tuple[int, Episode]]) -> None:
    for number, episode in numbered:
        context.episode = number
        context.show(f"-- {episode}")
        episodes.play(context, episode)


def _take_inventories(context: Context) -> None:
    """Let the stations converge, also after an episode has failed, and then list what they have."""
    group = context.group
    for station in group.members:
        station.retired = group.has_left(station)
        lasting_faults.heal(group, station)
    group.wait_all_ready()
    context.operator.sync(group.members)
    for station in group.members:
        context.history.inventories[station.id] = take_inventory(context, station)


@contextmanager
def _agents_logging_to(file: Path) -> Iterator[None]:
    with closing(logging.FileHandler(file)) as handler:
        handler.setFormatter(logging.Formatter("%(asctime)s %(message)s"))
        logging.root.addHandler(handler)
        try:
            yield
        finally:
            logging.root.removeHandler(handler)
