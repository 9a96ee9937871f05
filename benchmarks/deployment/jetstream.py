"""The same attached hosts at three synced JetStream servers, with a consumer that stores nothing."""

from __future__ import annotations

from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

from benchmarks.deployment.prepare import STATIONS
from benchmarks.peers import rounds
from benchmarks.peers.cases import Case, Entrant
from benchmarks.peers.servers import deploy
from benchmarks.rig.child import Json
from tests.support.cpu import resident_kib


class JetStream:
    """The servers and their clients, in the new directory `workdir`. `stack` stops them."""

    def __init__(self, stack: ExitStack, workdir: Path, hosts: int, program: str) -> None:
        entrant = Entrant("jetstream", STATIONS)
        self._case = Case("deployment", "fleet", (entrant,), hosts, replicated=True, hosts=hosts)
        self._deployment = deploy(stack, workdir, self._case, entrant, program)
        self._sent = 0

    def offer(self, rate: int, seconds: float) -> Json:
        """Let the hosts send `rate` messages per second, and return the figures."""
        case, count = replace(self._case, rate=rate), round(rate * seconds)
        rounds.prepare(self._deployment, case, self._sent, count)
        self._sent += count
        figures, faults = rounds.run(self._deployment, case, count)
        mib = {f"n{index}": resident_kib(pid) >> 10 for index, pid in enumerate(self._deployment.pids, 1)}
        return {**figures, "rate": rate, "faults": faults, "mib": mib}
