"""Runs of the simulator in which every agent keeps a journal in memory."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from roamcast.analytics.model.evidence import Segment
from roamcast.mh_agent.state import journal
from roamcast.middleware.simulator.nodes import host as host_node
from roamcast.middleware.simulator.nodes.station import WALL_ZERO
from roamcast.middleware.simulator.scenarios.runner import play
from roamcast.middleware.simulator.scenarios.stations.options import draw
from roamcast.middleware.simulator.scenarios.stations.run import Simulation
from tests.mutation.harness import mutated
from tests.unit.analytics import audit_events

Key = tuple[str, int, int]
"""(host, incarnation, the number of the agent's start)"""


class Folders:
    """The journals of one run. There is a segment for each start of an agent and each incarnation."""

    def __init__(self) -> None:
        self.rows: dict[Key, list[audit_events.Row]] = {}
        self.opened: dict[Key, int] = {}
        self.whole: set[Key] = set()
        self.starts = 0

    def segments(self) -> list[Segment]:
        """Return the segments in the order in which they were begun. Those of killed processes stay open."""
        made, seqs = [], defaultdict[tuple[str, int], int](int)
        for key, rows in self.rows.items():
            name, incarnation, _ = key
            seqs[name, incarnation] += 1
            header = {"writer": "journal", "id": name, "incarnation": incarnation, "seq": seqs[name, incarnation]}
            made.append(audit_events.segment(rows, header, "unsigned" if key in self.whole else "open"))
        return made


def journaled(
    scenario: str, seed: int, patch: pytest.MonkeyPatch, mutants: frozenset[str] = frozenset(), **overrides: Any
) -> tuple[Simulation, Folders, str]:
    """Play one seed. Return the simulation, its journals, and the guarantee that its checker found broken, if any."""
    simulation = Simulation(seed, draw(scenario, seed, overrides))
    folders = keep_journals(simulation, patch)
    with mutated(*mutants):
        rule = play(scenario, seed, simulation).rule
    close_journals(simulation)
    return simulation, folders, rule


def keep_journals(simulation: Simulation, patch: pytest.MonkeyPatch) -> Folders:
    """Give every agent of a run that has not begun a journal in memory."""
    folders = Folders()

    class Folder:
        """Stands in for a `SegmentFolder`."""

        problem, unwritten = None, 0

        def __init__(self, _path: Path, header: Any) -> None:
            folders.starts += 1
            self._start, self._header = folders.starts, header

        def write(self, events: Sequence[Any], now: int, owner: int) -> None:
            key = self._header(1, b"", "", 0).id, owner, self._start
            folders.opened.setdefault(key, now)
            rows = folders.rows.setdefault(key, [])
            rows += [(wall, event, values) for event, wall, values in events]

        def close(self, _wall: int, whole: bool) -> None:
            folders.whole |= {key for key in folders.rows if key[2] == self._start and whole}

    class Core(journal.JournalingCore):
        """Writes at the end of each tick."""

        def __init__(self, **arguments: Any) -> None:
            super().__init__(Path(), "g", ExitStack(), **arguments)

    patch.setattr(journal, "SegmentFolder", Folder)
    patch.setattr(journal, "BATCH_EVENTS", 1)
    patch.setattr(journal, "_wall", lambda: WALL_ZERO + simulation.world.now)
    patch.setattr(host_node, "AgentCore", Core)
    return folders


def close_journals(simulation: Simulation) -> None:
    for host in simulation.hosts:
        if isinstance(host.core, journal.JournalingCore):
            host.core.begin(simulation.world.now)
            host.core._close_journal()


def names(simulation: Simulation) -> list[audit_events.Row]:
    """Return the events that give the hosts their names, for the beginning of a station's log."""
    return [(WALL_ZERO - 1, "host", (host.number, host.name)) for host in simulation.hosts]
