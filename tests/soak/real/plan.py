"""The size and pace of an endurance run."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, kw_only=True)
class Plan:
    """The parameters of a run. Times are in seconds."""

    seed: int
    faults_s: float
    """The time under faults. Every kind of fault occurs at least once, even if that takes longer."""
    enrolled: int = 10_000
    attached: int = 1_000
    processes: int = 20
    """The number of agent processes. The hosts of each share a network. Hundreds in one would wait for its GIL."""
    rate: float = 30.0
    """Messages per second in the whole fleet."""
    broadcasts: float = 0.001
    on_topic: float = 0.005
    """The shares of broadcasts and of topic messages. The rest are direct messages."""
    roam_s: float = 300.0
    """The mean time between two moves of a host, and between two changes of its subscription."""
    fault_s: tuple[float, float] = (3.0, 25.0)
    """The range of a fault's duration, and of the pause after it."""
    warm_up_s: float = 60.0
    """The time under load and without faults before the baseline is measured."""
    rest_s: float = 40.0
    """The idle time before each measurement, in which stations collect their logs and shrink their stores."""
    poll_s: float = 2.0
    """The longest time before a host obeys a command or acknowledges a message."""
