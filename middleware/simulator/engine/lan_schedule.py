"""Uptime schedules of LAN nodes, and the deadlines for updates that follow from them (Saitoh et al., theorem 1).

`draw_schedule` derives a schedule from a seed. `UptimeController` executes it, adds unplanned crashes and records the
actual uptimes. From those, `earliest_paths` computes when each node must have an update. Nodes are numbered from 0, and
times are virtual microseconds.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from heapq import heappop, heappush
from random import Random

from roamcast.middleware.simulator.engine.randomness import stream
from roamcast.middleware.simulator.engine.world import World

KINDS = ("chain", "random", "always")

Run = tuple[int, int]
"""An uptime interval of a node: (start, stop), excluding `stop`."""
Runs = tuple[Run, ...]
"""The uptime intervals of one node, ascending and disjoint."""


@dataclass(frozen=True, slots=True)
class Schedule:
    """The planned uptime intervals, `runs[node]`, up to the time `end`."""

    kind: str
    runs: tuple[Runs, ...]
    end: int

    def is_planned(self, node: int, time: int) -> bool:
        """Return whether `node` is scheduled to run at `time`."""
        return any(start <= time < stop for start, stop in self.runs[node])


def draw_schedule(kind: str, seed: int, *, nodes: int, window: int, timeout: int, days: int, crashes: int) -> Schedule:
    """Return the schedule of a seed. Raises ValueError for an unknown `kind`.

    The kinds are:

    - "chain": each day the nodes run one after another in a random order, and each overlaps only with its two
      neighbours, for exactly `window`. The network is weakly but not strongly connected.
    - "random": uptimes and downtimes of random length, up to a few windows.
    - "always": all nodes run all the time.

    `crashes` intervals are split at a random point. A stopped node stays down for at least `timeout` (Tw). A day is one
    pass along the chain or, for the other kinds, `nodes` windows.
    """
    rng = stream(seed, "schedule")
    if kind == "chain":
        runs, end = _chain(rng, nodes, window, timeout, days)
    elif kind == "random":
        end = days * nodes * window
        runs = [_at_random(rng, window, timeout, end) for _ in range(nodes)]
    elif kind == "always":
        end = days * nodes * window
        runs = [[(0, end)] for _ in range(nodes)]
    else:
        raise ValueError(f"no schedule {kind!r}; choose from {', '.join(KINDS)}")
    for _ in range(crashes):
        _cut(rng, runs[rng.randrange(nodes)], window, timeout)
    return Schedule(kind, tuple(map(tuple, runs)), end)


def _chain(rng: Random, nodes: int, window: int, timeout: int, days: int) -> tuple[list[list[Run]], int]:
    """Return the intervals and the end of a chain.

    Each node starts after the last but one has stopped, and `window` before its predecessor stops.
    """
    order = rng.sample(range(nodes), nodes)
    runs: list[list[Run]] = [[] for _ in range(nodes)]
    start = 0
    for _ in range(days):
        stopped = start
        for node in order:
            following = max(start, stopped) + rng.choice((0, rng.randint(0, 2 * timeout)))
            runs[node].append((start, following + window))
            start = following
            stopped = following + window
        start = stopped + rng.randint(timeout, 3 * timeout)
    return runs, start


def _at_random(rng: Random, window: int, timeout: int, end: int) -> list[Run]:
    runs: list[Run] = []
    start = rng.choice((0, rng.randint(0, 2 * window)))
    while start < end:
        stop = min(end, start + rng.randint(1, rng.choice((timeout, window, 3 * window))))
        runs.append((start, stop))
        start = stop + rng.randint(timeout, rng.choice((2 * timeout, timeout + 2 * window)))
    return runs


def _cut(rng: Random, runs: list[Run], window: int, timeout: int) -> None:
    """Insert a crash into one of `runs`. The rest of that interval, if any, resumes after a pause."""
    at = rng.randrange(len(runs))
    start, stop = runs[at]
    if stop - start < 2:
        return
    crash = rng.randrange(start + 1, stop)
    again = crash + rng.randint(timeout, timeout + rng.choice((timeout, window)))
    runs[at : at + 1] = [(start, crash), (again, stop)] if again < stop else [(start, crash)]


class UptimeController:
    """Executes a schedule by calling `start(node)` and `stop(node)`, and records the actual uptimes.

    `stop` discards the node's volatile state. A node stays down for at least `timeout` (Tw), regardless of the
    schedule. After a crash it restarts only if it is scheduled to run.
    """

    def __init__(
        self,
        world: World,
        rng: Random,
        schedule: Schedule,
        timeout: int,
        start: Callable[[int], None],
        stop: Callable[[int], None],
    ) -> None:
        nodes = range(len(schedule.runs))
        self.boots = [0 for _ in nodes]
        """Number of starts of each node."""
        self.last_start = 0
        self._world = world
        self._rng = rng
        self._schedule = schedule
        self._timeout = timeout
        self._start = start
        self._stop = stop
        self._past: list[list[Run]] = [[] for _ in nodes]
        self._since: list[int | None] = [None for _ in nodes]
        self._healed = False
        for node in nodes:
            for first, last in schedule.runs[node]:
                world.at(first, self._switch_on, node)
                world.at(last, self._planned_stop, node)

    def is_on(self, node: int) -> bool:
        """Return whether `node` is running."""
        return self._since[node] is not None

    def crash(self, node: int) -> None:
        """Stop `node` outside the schedule, and restart it after a random delay."""
        self._switch_off(node)
        self._world.after(self._rng.randint(self._timeout, 4 * self._timeout), self._switch_on, node)

    def all_on(self) -> None:
        """End the schedule: all nodes start within `timeout`, and then stop only through `crash`."""
        self._healed = True
        for node in range(len(self._since)):
            self._switch_on(node)

    def runs(self) -> tuple[Runs, ...]:
        """Return the actual uptime intervals. An interval in progress ends one microsecond from now."""
        now = self._world.now
        return tuple(
            (*past, (since, now + 1)) if since is not None else tuple(past)
            for past, since in zip(self._past, self._since, strict=True)
        )

    def _switch_on(self, node: int) -> None:
        now = self._world.now
        if self.is_on(node) or not (self._healed or self._schedule.is_planned(node, now)):
            return
        rested = self._past[node][-1][1] + self._timeout if self._past[node] else 0
        if now < rested:
            self._world.at(rested, self._switch_on, node)
            return
        self._since[node] = now
        self.last_start = now
        self.boots[node] += 1
        self._start(node)

    def _planned_stop(self, node: int) -> None:
        if self.is_on(node) and not self._healed:
            self._switch_off(node)

    def _switch_off(self, node: int) -> None:
        since, self._since[node] = self._since[node], None
        if since is None:
            raise ValueError(f"node {node} is down already")
        self._past[node].append((since, self._world.now))
        self._stop(node)


def joint_runs(one: Runs, other: Runs) -> list[Run]:
    """Return the intervals in which both nodes run, ascending."""
    joint: list[Run] = []
    at = 0
    beside = 0
    while at < len(one) and beside < len(other):
        start = max(one[at][0], other[beside][0])
        stop = min(one[at][1], other[beside][1])
        if start < stop:
            joint.append((start, stop))
        if one[at][1] < other[beside][1]:
            at += 1
        else:
            beside += 1
    return joint


def earliest_paths(runs: Sequence[Runs], sources: Mapping[int, int], window: int) -> list[int | None]:
    """Return the time by which each node must have an update, or None for a node that no path reaches.

    `sources` maps nodes to the time at which they stored the update. By theorem 1, a node passes the update to any node
    that then runs with it for an uninterrupted `window` (k Tw), by the end of that window. The earliest path counts,
    over any number of intermediate nodes.
    """
    at: list[int | None] = [None] * len(runs)
    reached = sorted((time, node) for node, time in sources.items())
    while reached:
        time, node = heappop(reached)
        if at[node] is not None:
            continue
        at[node] = time
        for peer in range(len(runs)):
            for start, stop in joint_runs(runs[node], runs[peer]) if at[peer] is None else ():
                if (end := max(start, time) + window) <= stop:
                    heappush(reached, (end, peer))
                    break
    return at
