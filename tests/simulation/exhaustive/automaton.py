"""The stations as a table of transitions between numbered states. The real core computes each transition once."""

from __future__ import annotations

import io
import itertools
import pickle
from collections.abc import Hashable
from typing import Any

from roamcast.middleware.lan_update.settings import LanSettings
from roamcast.middleware.model.config_records import Entry
from tests.simulation.exhaustive.canonical import Renumbered
from tests.simulation.exhaustive.station import IDS, Input, View


class Numbering(dict):
    """Gives each new key the next number."""

    def __init__(self) -> None:
        self.by_number: list[Any] = []

    def __missing__(self, key: Hashable) -> int:
        self[key] = len(self)
        self.by_number.append(key)
        return self[key]


_constants = Numbering()
"""The immutable objects that all copies of stations share, which saves time and memory."""


def _constant(number: int) -> Any:
    return _constants.by_number[number]


def _pickled(station: Renumbered) -> bytes:
    pickler = pickle.Pickler(file := io.BytesIO())
    pickler.dispatch_table = {
        **dict.fromkeys((Entry, LanSettings), lambda value: (_constant, (_constants[value],))),
        # Python 3.14 cannot pickle a counter.
        itertools.count: lambda counter: (itertools.count, (int(repr(counter).strip("count()")),)),
    }
    pickler.dump(station)
    return file.getvalue()


class Automaton:
    """The states and inputs that have occurred so far."""

    def __init__(self) -> None:
        self.inputs = Numbering()
        self.views: list[View] = []
        self.states = Numbering()
        self._stations: dict[int, bytes] = {}
        self._steps: dict[tuple[int, tuple[int, ...]], Any] = {}

    def add(self, station: Renumbered) -> int:
        """Return the number of a station's state."""
        state = self.states[station.fingerprint()]
        if state == len(self.views):
            self.views.append(station.view())
            self._stations[state] = _pickled(station)
        return state

    def halted(self, state: int) -> int:
        """Return the state of a station that has crashed and stays down."""
        confirmed = self.views[state].confirmed
        if self.states[confirmed] == len(self.views):
            self.views.append(View(confirmed))
        return self.states[confirmed]

    def step(self, state: int, inputs: tuple[int, ...]) -> tuple[int, list[tuple[int, int]]]:
        """Return the state after `Station.step`, and the (index of the receiver, its input) of each frame sent."""
        if (known := self._steps.get((state, inputs))) is None:
            station = pickle.loads(self._stations[state])
            sent = station.step(*self.decode(inputs))
            frames = [(IDS.index(peer), self.inputs[station.id, frame]) for peer, frame in sent]
            known = self._steps[state, inputs] = self.add(station), frames
        return known

    def decode(self, inputs: tuple[int, ...]) -> list[Input]:
        return [self.inputs.by_number[input] for input in inputs]
