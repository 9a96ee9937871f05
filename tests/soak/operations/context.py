"""The state that the steps of a run share, and the threads in which some of them run."""

from __future__ import annotations

import random
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field

from tests.soak.operations.fleet import Fleet
from tests.soak.operations.group import Group
from tests.soak.operations.history import History
from tests.soak.operations.operator import Operator
from tests.soak.operations.scenario import Scenario


@dataclass
class Context:
    scenario: Scenario
    history: History
    group: Group
    operator: Operator
    fleet: Fleet
    pool: ThreadPoolExecutor
    rng: random.Random
    """For the main thread only, so that a seed repeats its choices."""
    show: Callable[[str], None]
    episode: int = 0
    crowd: list[str] = field(default_factory=list)
    """The hosts without agents that the script has neither erased nor rekeyed."""
    _tasks: list[Future] = field(default_factory=list)

    def in_background(self, step: Callable[..., object], *arguments: object) -> None:
        """Begin a step in another thread."""
        self._tasks.append(self.pool.submit(step, *arguments))

    def are_steps_done(self) -> bool:
        return all(task.done() for task in self._tasks)

    def finish_steps(self) -> None:
        """Wait for the steps that `in_background` has begun, and raise the first error."""
        while self._tasks:
            self._tasks.pop(0).result()

    @contextmanager
    def repeating(self, step: Callable[[], object], pause_s: float) -> Iterator[None]:
        """Repeat a step in another thread while the block runs."""
        done = threading.Event()

        def repeat() -> None:
            while not done.wait(pause_s):
                step()

        task = self.pool.submit(repeat)
        try:
            yield
        finally:
            done.set()
            if task.done():  # its error is the likely cause of any other
                task.result()
        task.result()

    def take_from_crowd(self, count: int, newest: int | None = None) -> list[str]:
        """Remove some hosts from `crowd`, or from its `newest` ones, and return them."""
        names = self.rng.sample(self.crowd[-newest:] if newest else self.crowd, count)
        for name in names:
            self.crowd.remove(name)
        return names
