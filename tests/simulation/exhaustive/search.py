"""A depth-first search of every state that a `Group` can reach. It has no bound on depth, and stores exact states.

There are two reductions, and `test_search.py` checks them:

1. Equivalent states of a station count as one (`canonical`).
2. The last crash of a scope happens just before the first peer notices it. Until then, the peers cannot tell a dead or
   restarted station from an idle one, so the same steps are possible before the crash, and lead to the same state.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import cache, partial
from itertools import pairwise
from struct import Struct

from tests.simulation.exhaustive.automaton import Numbering
from tests.simulation.exhaustive.group import CRASHES, LINK, PEERS, Group, Scope, State, Step
from tests.simulation.exhaustive.station import IDS, View

Check = Callable[[tuple[View, ...], bool], str | None]
"""Returns what is wrong with the stations, given whether they are at rest: nothing but a crash can happen any more."""

PACKED = Struct("<10H")
"""The layout of a state as one integer. A number that does not fit raises an error."""


def _mask(positions: Iterable[int]) -> int:
    return sum(0xFFFF << 16 * position for position in positions)


def _surroundings(own: int) -> int:
    """Return the bits that a station's ticks read and change."""
    return _mask([own, *(link for peer in PEERS[own] for link in (LINK[own][peer], LINK[peer][own]))])


STATIONS = _mask(range(3))


class Violation(AssertionError):
    """A property does not hold. The message has the steps that lead there."""


class Search:
    def __init__(self, scope: Scope, *, postpones_crash: bool = True) -> None:
        self.group = Group(scope)
        self._crashes_max = len(scope.crashes)
        self._postpones_crash = postpones_crash
        self._queues = Numbering()

    def run(self, check: Check) -> set[tuple[View, ...]]:
        """Check every state, and return the views of those at rest. A cycle is a violation, so every run gets there."""
        finished: set[int] = set()
        path: dict[int, None] = {}
        outcomes = set()
        priority = [IDS.index(id) for id in self.group.scope.priority]
        # Millions of states share far fewer surroundings, so a tick is mostly one addition of a known difference.
        stations = [(cache(partial(self._differences, own)), _surroundings(own)) for own in priority or range(3)]

        @cache
        def judge(state: int, is_at_rest: bool) -> None:
            views = self.group.views(self._unpack(state))
            if fault := check(views, is_at_rest):
                raise self._violation(fault, path)
            if is_at_rest:
                outcomes.add(views)

        def visit(state: int) -> None:
            if state in path:
                raise self._violation("the stations never come to rest", [*path, state])
            path[state] = None
            may_crash = (state >> 16 * CRASHES) & 0xFFFF < self._crashes_max
            differences: tuple[int, ...] = ()
            for ticks, surroundings in stations:
                differences += ticks(state & surroundings)
                if differences and priority and not may_crash:
                    break
            judge(state & STATIONS, not differences)
            if may_crash:
                differences += tuple(self._pack(steps[-1][2]) - state for steps in self._crashes(self._unpack(state)))
            for difference in differences:
                if state + difference not in finished:
                    visit(state + difference)
            finished.add(path.popitem()[0])

        try:
            visit(self._pack(self.group.first))
        finally:
            print(f"{len(finished):,} states of the group, {len(self.group.automaton.views):,} of single stations")
            finished.clear()  # `visit` refers to itself, so only the garbage collector would free them
        return outcomes

    def _differences(self, own: int, state: int) -> tuple[int, ...]:
        return tuple({self._pack(tick[2]) - state for tick in self.group.ticks(self._unpack(state), own)})

    def _crashes(self, state: State) -> Iterator[list[Step]]:
        for crash in self.group.crashes(state):
            crashed, _, after = crash
            if self._postpones_crash and after[CRASHES] == self._crashes_max:
                for peer in PEERS[crashed]:
                    yield from ([crash, notice] for notice in self.group.notices(after, peer, crashed))
            else:
                yield [crash]

    def _pack(self, state: State) -> int:
        return int.from_bytes(PACKED.pack(*state[:4], *map(self._queues.__getitem__, state[4:])), "little")

    def _unpack(self, state: int) -> State:
        numbers = PACKED.unpack(state.to_bytes(PACKED.size, "little"))
        return *numbers[:4], *map(self._queues.by_number.__getitem__, numbers[4:])

    def _violation(self, fault: str, path: Iterable[int]) -> Violation:
        steps = []
        for before, after in pairwise(map(self._unpack, path)):
            ticks = [[tick] for own in range(3) for tick in self.group.ticks(before, own)]
            steps += next(each for each in (*ticks, *self._crashes(before)) if each[-1][2] == after)
        return Violation(f"{fault}\n{self.group.describe(steps)}")
