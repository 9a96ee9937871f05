"""The rounds of one entrant in one case: their sizes, their faults, and the medians of their figures."""

from __future__ import annotations

from dataclasses import replace

from benchmarks.peers import rounds
from benchmarks.peers.bodies import total
from benchmarks.peers.cases import FLEET_S, Case
from benchmarks.peers.servers import Deployment
from benchmarks.peers.targets import OFFERED_SHARE_MIN
from benchmarks.rig.child import Json
from benchmarks.rig.figures import with_medians

WARM_UP_DIVISOR = 10
ROUND_S = 2.0
"""The duration to which a long pipelined round is cut."""
P99_MS_MAX = 100
"""A rate is within a server's capacity if the 99th percentile of its confirmations stays below this."""


class Series:
    """A warm-up, timed rounds, and a closing message. All of them are checked for faults."""

    def __init__(self, case: Case, deployment: Deployment) -> None:
        self.deployment = deployment
        self._case = case
        self._count = case.messages
        self._sent = 0
        self._is_prepared = False
        self._faults = total([])
        self._values: dict[str, list[float]] = {}

    def warm_up(self, count: int = 0) -> None:
        """Run a round that is not recorded: of `count` messages, or a short one.

        Pipelined rounds that would take long, as with one sync per message on a slow disk, are then cut to whole
        windows, and at least two.
        """
        figures = self._run(count or max(1, self._count // WARM_UP_DIVISOR))
        if self._case.kind == "stream":
            windows = int(ROUND_S * figures["rate"] / self._case.pairs / self._case.window)
            self._count = min(self._count, max(2, windows) * self._case.window)

    def prepare(self) -> None:
        """Prepare the next round ahead of `measure`, so that the backlogs of all entrants age together."""
        self._prepare(self._count)

    def measure(self) -> None:
        """Run a round and record its figures."""
        self.record(self._run(self._count))

    def record(self, figures: Json) -> None:
        """Add one value to each of these figures."""
        for name, value in figures.items():
            self._values.setdefault(name, []).append(value)

    def finish(self) -> Json:
        """Send one more message, which reveals a late duplicate of the last round. Return the faults and figures."""
        self._run(1)
        return {"faults": self._faults, "figures": with_medians(self._values)}

    def _prepare(self, count: int) -> None:
        if not self._is_prepared and not self._faults["lost"]:
            rounds.prepare(self.deployment, self._case, self._sent, count)
            self._is_prepared = True

    def _run(self, count: int) -> Json:
        if self._faults["lost"]:  # each further loss could cost a long wait
            return {}
        self._prepare(count)
        self._is_prepared = False
        figures, faults = rounds.run(self.deployment, self._case, count)
        self._sent += count
        self._faults = total([self._faults, faults])
        return figures


class CapacitySeries(Series):
    """A series whose rounds raise the rate until the confirmations are late, or the fleet cannot send that fast."""

    def prepare(self) -> None:
        """Do nothing, because each step has its own number of messages."""

    def measure(self) -> None:
        """Record the highest rate that held, with its figures. A rate must fail twice, so one stall ends no round."""
        best: Json = {"rate": 0}
        for rate in self._case.rate_steps:
            if not (figures := self._try(rate) or self._try(rate)):
                break
            best = figures
        self.record(best)

    def _try(self, rate: int) -> Json:
        self._case = replace(self._case, rate=rate)
        figures = self._run(FLEET_S * rate)
        holds = figures and figures["p99_ms"] < P99_MS_MAX and figures["offered"] >= OFFERED_SHARE_MIN * rate
        return {**figures, "rate": rate} if holds else {}
