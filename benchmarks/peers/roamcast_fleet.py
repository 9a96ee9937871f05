"""A fleet of agent cores with real sockets and without state files."""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Callable, Sequence
from itertools import cycle
from pathlib import Path

from benchmarks.peers.fleet import Fleet, main
from benchmarks.peers.load import TIMEOUT_S, schedule
from benchmarks.rig.agent_fleet import AgentFleet

ATTACH_S_MAX = 300.0
POLL_S = 0.01


class RoamcastFleet(Fleet):
    """The hosts in the file that `StationGroup.fleet` writes."""

    def __init__(self, file: Path) -> None:
        self._fleet = AgentFleet(json.loads(file.read_text())["hosts"])
        self._turns = cycle(self._fleet.hosts)

    def attach(self) -> None:
        self._run_until(lambda: all(host.is_open for host in self._fleet.hosts), ATTACH_S_MAX)

    def send_in_turn(self, to: str, bodies: Sequence[bytes], rate: float) -> list[float]:
        waits = self._fleet.confirmation_s
        waits.clear()
        for wait_s, body in schedule(bodies, rate):
            self._fleet.drive(wait_s)
            self._fleet.send(next(self._turns), to, body)
        self._run_until(lambda: len(waits) == len(bodies), TIMEOUT_S)
        return waits

    def _run_until(self, condition: Callable[[], bool], seconds: float) -> None:
        end = time.monotonic() + seconds
        while not condition():
            if time.monotonic() > end:
                raise TimeoutError("the station has stopped answering the fleet")
            self._fleet.drive(POLL_S)

    def close(self) -> None:
        self._fleet.close()


if __name__ == "__main__":
    main(RoamcastFleet(Path(sys.argv[1])))
