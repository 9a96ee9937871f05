"""Option drawing and the run loop, shared by all scenario families."""

from __future__ import annotations

import traceback
from abc import ABC, abstractmethod
from collections.abc import Collection, Mapping
from dataclasses import fields
from pathlib import PurePath
from typing import Any, ClassVar

from roamcast.middleware.simulator.engine.randomness import stream
from roamcast.middleware.simulator.engine.result import Result, RunOptions, Violation
from roamcast.middleware.simulator.engine.world import Trace, World

TAIL_EVENTS = 40
"""Number of trace events that the result of a failed run includes."""
TRACEBACK_FRAMES = 6


class Draw[OptionsT: RunOptions]:
    """Draws the options of one seed and applies the user's overrides.

    Every value comes from a random stream of its own, so overriding or adding an option does not shift the others.
    `choice` and `integer` ignore overrides. `pick` and `between` return the override if there is one, so that options
    which are derived from the value follow it. `build` applies all overrides in either case.

    Raises:
        ValueError: An override is not a field of `options_type`.
    """

    def __init__(self, options_type: type[OptionsT], seed: int, overrides: Mapping[str, Any] | None) -> None:
        self.overrides = dict(overrides or {})
        self._options_type = options_type
        self._seed = seed
        names = [field.name for field in fields(options_type)]
        for name in self.overrides:
            require_one_of("option", name, names)

    def choice(self, name: str, *choices: Any) -> Any:
        """Return one of `choices`, drawn from the stream `name`. Repeat a value to give it more weight."""
        return stream(self._seed, name).choice(choices)

    def integer(self, name: str, low: int, high: int) -> int:
        """Return an integer from `low` to `high` inclusive, drawn from the stream `name`."""
        return stream(self._seed, name).randint(low, high)

    def chance(self, name: str, probability: float) -> bool:
        """Return True with `probability`, drawn from the stream `name`."""
        return stream(self._seed, name).random() < probability

    def pick(self, name: str, *choices: Any) -> Any:
        """Return the override of the option `name`, or else one of `choices`."""
        return self.overrides.get(name, self.choice(name, *choices))

    def between(self, name: str, low: int, high: int) -> Any:
        """Return the override of the option `name`, or else an integer from `low` to `high` inclusive."""
        return self.overrides.get(name, self.integer(name, low, high))

    def word(self, name: str, *choices: str) -> str:
        """Pick an option whose only valid values are `choices`. Raises ValueError for any other override."""
        value: str = self.pick(name, *choices)
        require_one_of(name, value, dict.fromkeys(choices))
        return value

    def involves(self, story: str, stories: str, mixed_probability: float) -> bool:
        """Return whether a run with `story` includes the faults that belong to `stories` (separated by spaces).

        A story is the kind of fault on which a run concentrates. The story "mixed" includes each kind with
        `mixed_probability`.
        """
        return story in stories.split() or (story == "mixed" and self.chance(f"mixed {stories}", mixed_probability))

    def build(self, drawn: Mapping[str, Any]) -> OptionsT:
        """Return the options: the `drawn` values, except where they are overridden."""
        return self._options_type(**{**drawn, **self.overrides})


def require_one_of(kind: str, value: object, valid: Collection[str]) -> None:
    """Raise ValueError, with the list of valid values, unless `value` is in `valid`."""
    if value not in valid:
        raise ValueError(f"no {kind} {value!r}; choose from {', '.join(valid)}")


class Run[OptionsT: RunOptions](ABC):
    """Base class of the simulation of one seed. A subclass builds its nodes and checkers and defines the phases."""

    EVENTS_MAX: ClassVar[int]
    """Limit on the events of one run. Exceeding it is the violation "storm"."""

    def __init__(self, options: OptionsT) -> None:
        self.options = options
        self.world = World()
        self.trace = Trace(self.world)

    @abstractmethod
    def run(self) -> None:
        """Run all phases. Raises Violation."""

    @abstractmethod
    def counts(self) -> dict[str, int]:
        """Return the activity counters for `Result.counts`."""

    def advance_to(self, time: int) -> None:
        """Run all events up to and including the virtual `time`. Raises Violation."""
        if not self.world.run_until(time, self.EVENTS_MAX):
            raise Violation("storm", [f"more than {self.EVENTS_MAX} events by {self.world.now} us"])

    def advance_by(self, duration: int) -> None:
        """Run all events of the next `duration` microseconds. Raises Violation."""
        self.advance_to(self.world.now + duration)


def play(scenario: str, seed: int, run: Run[Any]) -> Result:
    """Execute `run` and return its result, labelled with `scenario` and `seed`.

    Any exception other than a `Violation` is reported as the rule "exception", because a core must not raise one.
    """
    rule = ""
    witness: list[str] = []
    try:
        run.run()
    except Violation as violation:
        rule = violation.rule
        witness = violation.witness
    except Exception as error:
        rule = "exception"
        witness = _describe(error)
    tail = run.trace.tail(TAIL_EVENTS) if rule else []
    return Result(
        scenario=scenario,
        seed=seed,
        options=run.options,
        sha256=run.trace.sha256(),
        counts=run.counts(),
        rule=rule,
        witness=witness,
        tail=tail,
    )


def _describe(error: Exception) -> list[str]:
    """Return the error message and the innermost stack frames, innermost first."""
    frames = traceback.extract_tb(error.__traceback__)[-TRACEBACK_FRAMES:]
    places = [f"{PurePath(frame.filename).name}:{frame.lineno} {frame.name}" for frame in reversed(frames)]
    return [f"{type(error).__name__}: {error}", *places]
