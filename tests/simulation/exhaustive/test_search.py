"""The reductions of the search hide no behaviour, and it notices an endless exchange."""

from __future__ import annotations

from collections import defaultdict, deque
from dataclasses import replace
from random import Random

import pytest

from roamcast.middleware.lan_update.catch_up import CatchUp
from roamcast.middleware.model.config_records import LanAck, LanFrame
from tests.simulation.exhaustive.group import Crash, Group, Scope
from tests.simulation.exhaustive.properties import convergence, safe_enrolment
from tests.simulation.exhaustive.search import Search, Violation
from tests.simulation.exhaustive.station import IDS, Plan, Signal, Station

RIVALS = {"a": Plan(enrols=True, rival="c"), "c": Plan(enrols=True, rival="a")}
SCOPES = {
    "commits": Scope({"a": Plan(("kx", "ky", "kz"))}, (Crash(halts="abc"),), frames_max=2),
    "race": Scope(RIVALS, (Crash(halts="abc", restarts="abc"),)),
    "two-crashes": Scope({"a": Plan(("kx",)), "b": Plan(enrols=True)}, (Crash(halts="a"), Crash(restarts="bc"))),
}


def without_numbers(frame: LanFrame) -> LanFrame:
    if isinstance(frame, LanAck):
        return LanAck(0)
    report = replace(frame.progress, sequence=0, since=0, answering=0, entries=0)
    return replace(frame, number=0, progress=replace(report, ask=bool(report.ask), queued=bool(report.queued)))


def compare_random_run(group: Group, rng: Random) -> None:
    """Repeat each step of a run with plain stations, which are never copied, merged or renumbered."""
    stations, state = group.scope.stations(Station), group.first
    # A connection is (sender, its process, receiver, its process). A process is known by its number of starts.
    connections, known = defaultdict(deque), defaultdict(lambda: 1)
    while ticks := [tick for own in range(3) for tick in group.ticks(state, own)]:
        own, numbers, following = rng.choice((rng.random() < 0.06 and list(group.crashes(state))) or ticks)
        station, id, inputs = stations[own], IDS[own], []
        for peer, input in group.automaton.decode(numbers):
            known[id, peer] += input is Signal.LOST
            frames = connections[peer, known[id, peer], id, station.starts]
            inputs.append((peer, input if isinstance(input, Signal) else frames.popleft()))
        if inputs:
            sent = station.step(*inputs)
            for (peer, frame), (to, number) in zip(sent, group.automaton.step(state[own], numbers)[1], strict=True):
                assert peer == IDS[to]
                assert without_numbers(frame) == without_numbers(group.automaton.inputs.by_number[number][1])
                connections[id, station.starts, peer, known[id, peer]].append(frame)
            assert station.view() == group.views(following)[own]
        state = following


@pytest.mark.parametrize("runs", [30, pytest.param(600, marks=pytest.mark.long)])
@pytest.mark.parametrize("name", SCOPES)
def test_merged_states_behave_like_stations_with_real_numbers(name: str, runs: int, seed: int) -> None:
    group, rng = Group(SCOPES[name]), Random(seed)
    for _ in range(runs):
        compare_random_run(group, rng)


def test_postponed_crashes_hide_no_state_of_a_station() -> None:
    scope = Scope({"a": Plan(enrols=True)}, (Crash(halts="abc", restarts="b"),), stalled=("ac", "bc"))
    plain, reduced = Search(scope, postpones_crash=False), Search(scope)
    assert reduced.run(safe_enrolment) == plain.run(safe_enrolment)
    assert reduced.group.automaton.states.keys() == plain.group.automaton.states.keys()


def test_the_search_finds_an_endless_exchange(monkeypatch) -> None:
    search = Search(Scope({"a": Plan(("k",))}))
    monkeypatch.setattr(CatchUp, "_has_news", lambda self, peer: True)
    with pytest.raises(Violation, match="never come to rest"):
        search.run(convergence)
