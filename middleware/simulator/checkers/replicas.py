"""The checker that replicas of a log entry have the same timestamps as the entry at its origin."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from roamcast.middleware.model.rows import Row
from roamcast.middleware.model.writes import DurableState, PutRow
from roamcast.middleware.simulator.checkers.resends import Resends
from roamcast.middleware.simulator.engine.disk import apply_writes
from roamcast.middleware.simulator.engine.result import Violation
from roamcast.middleware.simulator.nodes.station import StationNode


class ReplicaChecker:
    """Sees every write of every station as it becomes durable."""

    def __init__(self, stations: Mapping[int, StationNode], resends: Resends) -> None:
        self._stations = stations
        self._resends = resends

    def apply(self, state: DurableState, writes: tuple[Any, ...]) -> None:
        """Apply one station's writes. Raises Violation if a stored entry differs from the one at its origin."""
        apply_writes(state, writes)
        for write in writes:
            if type(write) is PutRow:
                self._compare(write.row)
                self._resends.stored(write.row)

    def _compare(self, row: Row) -> None:
        origin = self._stations.get(row.slot)
        there = origin.disk.state.rows.get(row.id) if origin is not None else None
        if there is not None and (there.stamp, there.hlc) != (row.stamp, row.hlc):
            ours, theirs = (f"stamp {one.stamp}, clock {one.hlc}" for one in (there, row))
            raise Violation(
                "rows differ", [f"entry {row.id} has {ours} at its origin", f"another station stores {theirs}"]
            )
