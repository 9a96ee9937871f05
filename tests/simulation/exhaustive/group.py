"""Three stations that start in step, their links, and the steps that they can take.

A step is one tick of one station, or a crash. Each direction of a link keeps its order. A crash loses the frames on
their way to the station, and any suffix of those from it: each peer notices the loss at a time of its own, and reads
nothing more from the old connection. No timer fires, so every result also shows that none is needed.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from roamcast.middleware.lan_update.settings import LanSettings
from roamcast.middleware.model.config_records import LanAck, LanFrame
from tests.simulation.exhaustive.automaton import Automaton
from tests.simulation.exhaustive.canonical import Renumbered
from tests.simulation.exhaustive.station import IDS, Plan, Signal, Station, View

State = tuple[Any, ...]
"""The states of the three stations, the number of crashes so far, and the inputs that wait on each link."""
CRASHES = 3
LINK = ((None, 4, 5), (6, None, 7), (8, 9, None))
"""The position of each link in a `State`, by sender and receiver."""
PEERS = ((1, 2), (0, 2), (0, 1))

Step = tuple[int, tuple[int, ...], State]
"""The station that acts, its inputs (none if it halts), and the next state."""


class Crash(NamedTuple):
    """One crash at any step: of a station in `halts`, which stays down, or of one in `restarts`."""

    halts: str = ""
    restarts: str = ""


@dataclass(frozen=True)
class Scope:
    plans: Mapping[str, Plan]
    crashes: tuple[Crash, ...] = ()
    """They happen in this order, and a run may end before any of them."""
    stalled: tuple[str, ...] = ()
    """The links that deliver no frame, each as its sender and its receiver."""
    priority: str = ""
    """An order of all stations that narrows the scope. Once a peer has noticed the last crash, only the first station
    that can act does so, with any of its inputs."""
    frames_max: int = 1
    """The most frames that a station handles in one tick."""
    settings: LanSettings = field(default_factory=lambda: LanSettings(entries_max=1))

    def stations(self, kind: type[Station]) -> list[Any]:
        """Return stations that have started and finished their comparisons."""
        stations = {id: kind(id, self.plans.get(id, Plan()), self.settings) for id in IDS}
        pending = [(id, id, Signal.START) for id in IDS]
        while pending:
            source, id, input = pending.pop(0)
            pending += [(id, peer, frame) for peer, frame in stations[id].step((source, input))]
        return list(stations.values())


class Group:
    def __init__(self, scope: Scope) -> None:
        self.scope = scope
        self.automaton = Automaton()
        self.first: State = (*map(self.automaton.add, scope.stations(Renumbered)), 0, *[()] * 6)
        self._lost = [self.automaton.inputs[id, Signal.LOST] for id in IDS]

    def views(self, state: State) -> tuple[View, ...]:
        views = self.automaton.views
        return views[state[0]], views[state[1]], views[state[2]]

    def ticks(self, state: State, own: int) -> Iterator[Step]:
        """Yield the possible ticks of a station. They read and change only its own state and its four links."""
        for action in self.automaton.views[state[own]].actions:
            yield self._tick(list(state), own, (self.automaton.inputs[IDS[own], action],))
        for peer in PEERS[own]:
            yield from self.notices(state, own, peer)
        yield from self._receptions(state, own, ())

    def notices(self, state: State, own: int, peer: int) -> Iterator[Step]:
        """Yield the tick in which `own` notices that `peer` has crashed, if it has. Unread frames are lost."""
        link, lost = LINK[peer][own], self._lost[peer]
        if lost in state[link]:
            following = list(state)
            following[link] = state[link][state[link].index(lost) + 1 :]
            yield self._tick(following, own, (lost,))

    def _receptions(self, state: State, own: int, taken: tuple[int, ...]) -> Iterator[Step]:
        for peer in PEERS[own]:
            queue = state[link := LINK[peer][own]]
            if queue and queue[0] != self._lost[peer] and IDS[peer] + IDS[own] not in self.scope.stalled:
                following, inputs = list(state), (*taken, queue[0])
                following[link] = queue[1:]
                if len(inputs) < self.scope.frames_max:
                    yield from self._receptions(tuple(following), own, inputs)
                yield self._tick(following, own, inputs)

    def crashes(self, state: State) -> Iterator[Step]:
        if state[CRASHES] == len(self.scope.crashes):
            return
        crash, inputs = self.scope.crashes[state[CRASHES]], self.automaton.inputs
        for own in map(IDS.index, crash.halts):
            following = self._disconnected(state, own, (self._lost[own],))
            following[own] = self.automaton.halted(state[own])
            yield own, (), tuple(following)
        # A late start needs no step of its own: to the peers, it looks like an early one whose link comes late.
        for own in map(IDS.index, crash.restarts):
            following = self._disconnected(state, own, (self._lost[own], inputs[IDS[own], Signal.LINKED]))
            yield self._tick(following, own, (inputs[IDS[own], Signal.START],))

    def _disconnected(self, state: State, own: int, signals: tuple[int, ...]) -> list[Any]:
        following = list(state)
        following[CRASHES] += 1
        for peer in PEERS[own]:
            if self.automaton.views[state[peer]].is_up:
                following[LINK[own][peer]] += signals
                following[LINK[peer][own]] = ()
            else:
                following[LINK[peer][own]] = (self._lost[peer],)
        return following

    def _tick(self, state: list[Any], own: int, inputs: tuple[int, ...]) -> Step:
        state[own], sent = self.automaton.step(state[own], inputs)
        for peer, frame in sent:
            if self._lost[peer] not in state[LINK[peer][own]]:
                state[LINK[own][peer]] += (frame,)
        return own, inputs, tuple(state)

    def describe(self, path: list[Step]) -> str:
        lines, before = [], self.first
        for own, inputs, state in path:
            causes = ", ".join(f"{source}: {_describe(input)}" for source, input in self.automaton.decode(inputs))
            old, new = self.views(before)[own], self.views(state)[own]
            changes = {name: now for name, was, now in zip(View._fields[:-1], old, new, strict=False) if was != now}
            lines.append(f"{IDS[own]} <- {causes} {changes or ''}" if inputs else f"{IDS[own]} halts")
            before = state
        return "\n".join(lines)


def _describe(input: LanFrame | Signal) -> str:
    if isinstance(input, Signal | LanAck):
        return getattr(input, "name", "ack")
    parts = {"entries": [(entry.key, entry.value) for entry in input.entries], "digest": bool(input.sums)}
    parts |= {"versions": len(input.versions), "want": input.want}
    parts |= {name: getattr(input.progress, name) for name in ("ask", "answering", "is_end", "incomplete")}
    parts |= {name: getattr(input.step, name) for name in ("part", "intents", "rivals", "unheard")}
    return " ".join(f"{name}={value}" for name, value in parts.items() if value)
