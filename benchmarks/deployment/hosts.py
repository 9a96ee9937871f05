"""The processes of `traffic`, as one fleet."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Sequence
from contextlib import ExitStack, closing
from pathlib import Path

from benchmarks.rig.child import Child, Json, ask_all
from benchmarks.rig.figures import latency_figures

HOSTS_PER_PROCESS = 1_500
"""A host that dials all three stations takes twelve file descriptors."""


class Hosts:
    """The attached hosts. `stack` stops them."""

    def __init__(self, stack: ExitStack, workdir: Path, host_specs: Sequence[Json]) -> None:
        self.count = len(host_specs)
        self.processes: list[Child] = []
        parts = -(-len(host_specs) // HOSTS_PER_PROCESS)
        for part in range(parts):
            file = workdir / f"hosts{part + 1}.json"
            file.write_text(json.dumps(host_specs[part::parts]))
            self.processes.append(stack.enter_context(closing(Child(file.stem, workdir, "deployment.traffic", file))))

    def _total(self, command: str, **fields: object) -> Counter[str]:
        return sum(map(Counter, ask_all(self.processes, command, **fields)), Counter[str]())

    def offer(self, rate: float) -> Counter[str]:
        """Send `rate` messages per second from now on, and return the `counts`."""
        return self._total("offer", rate=rate / len(self.processes))

    def counts(self) -> Counter[str]:
        """Return `sent`, `confirmed` and `sessions_lost` so far, and the number of `open` sessions."""
        return self._total("counts")

    def attached_at(self, station: str) -> int:
        """Return the number of hosts at the station with this id."""
        return self._total("by_station")[station]

    def ends(self) -> Counter[str]:
        """Return the number of sessions that have ended since the last call, by station and cause."""
        return self._total("ends")

    def sent(self) -> Counter[str]:
        """Return the number of messages that each host has sent."""
        return self._total("sent")

    def waits(self) -> Json:
        """Return percentiles of the time until a confirmation, since the last call."""
        waits_ms = [1_000 * seconds for answer in ask_all(self.processes, "waits") for seconds in answer["seconds"]]
        return latency_figures(waits_ms)
