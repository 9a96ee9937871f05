"""The interface of a process with many hosts, which take turns to send."""

from __future__ import annotations

import gc
import time
from abc import ABC, abstractmethod
from collections.abc import Sequence
from contextlib import closing

from benchmarks.peers.bodies import numbered, total
from benchmarks.rig.child import Json, serve
from benchmarks.rig.figures import latency_figures

HOSTS_PER_PROCESS = 2_500
"""A Roamcast host takes four file descriptors."""


class Fleet(ABC):
    """Hosts with a connection each."""

    @abstractmethod
    def attach(self) -> None:
        """Connect all hosts."""

    @abstractmethod
    def send_in_turn(self, to: str, bodies: Sequence[bytes], rate: float) -> list[float]:
        """Let the hosts send the bodies in turn, at `rate` per second. Return the seconds until each was confirmed."""

    @abstractmethod
    def close(self) -> None:
        """Disconnect all hosts."""


def main(fleet: Fleet) -> None:
    """Serve until stdin ends."""
    bodies: list[bytes] = []

    def attach() -> Json:
        fleet.attach()
        gc.freeze()  # a full collection over thousands of clients would count as the server's latency
        return {}

    def prepare(first: int, count: int, size: int) -> Json:
        bodies[:] = numbered(first, count, size)
        return {}

    def send_in_turn(to: str, start: int, stop: int, step: int, rate: float) -> Json:
        began = time.monotonic()
        waits_ms = [1_000 * seconds for seconds in fleet.send_in_turn(to, bodies[start:stop:step], rate)]
        waits = latency_figures(waits_ms)
        return {"began": began, "ended": time.monotonic(), "waits": waits}

    with closing(fleet):
        serve(
            {
                "hello": dict,
                "attach": attach,
                "prepare": prepare,
                "send_in_turn": send_in_turn,
                "check": lambda: total([]),
            }
        )
