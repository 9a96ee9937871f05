"""Workload sizes of a benchmark run, and its progress output."""

from __future__ import annotations

import sys
import time
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class Plan:
    """Workload sizes and durations."""

    hosts: tuple[int, ...]
    """Host counts at which CPU and memory are measured."""
    repeats: int
    """Number of rounds per configuration."""
    round_s: float
    latency_s: float
    moves: int
    headers_at: tuple[int, ...]
    """Host counts at which header sizes must be equal."""
    lan_changes: int
    """Number of configuration changes whose propagation is timed."""
    audit_order_events: int
    """The size of the audit's largest cases."""
    topics: tuple[int, ...] = (1, 10, 1_000)
    """Topic counts for the topic fan-out rounds."""
    topic_stations: tuple[int, ...] = (2, 4, 8, 16)
    """Group sizes for the direct-message rounds."""
    live_stations: tuple[int, ...] = (2, 4, 8)
    """Group sizes for the live-message rounds."""
    cluster_stations: tuple[int, ...] = (20, 50, 100)
    """Group sizes at which flat and composite clusters are compared."""
    cluster_turns: int = 20
    """Ticks per cluster round. In each tick, one station in twenty sends a message."""
    absent: int = 10_000
    """Number of absent hosts, and of the broadcasts that wait for them."""
    backlogs: tuple[int, ...] = (1_000, 100_000)
    """Backlog sizes, in messages, at which the first delivery is timed."""
    began: float = field(default_factory=time.monotonic)

    def progress(self, text: str) -> None:
        """Print a progress line to stderr."""
        print(f"bench: {time.monotonic() - self.began:4.0f} s  {text}", file=sys.stderr, flush=True)


def default_plan(hosts: tuple[int, ...]) -> Plan:
    """Return the full plan. The default benchmark takes about four minutes with it on two cores."""
    return Plan(
        hosts,
        repeats=3,
        round_s=2.0,
        latency_s=3.0,
        moves=160,
        headers_at=(10, 1_000),
        lan_changes=20,
        audit_order_events=1_000_000,
    )


def quick_plan(hosts: tuple[int, ...]) -> Plan:
    """Return the plan of `--quick`. The default benchmark takes about a minute with it."""
    return Plan(
        hosts,
        repeats=1,
        round_s=1.0,
        latency_s=1.5,
        moves=32,
        headers_at=(10, 1_000),
        lan_changes=5,
        audit_order_events=100_000,
        topics=(1, 1_000),
        topic_stations=(2, 8),
        live_stations=(2,),
        cluster_stations=(9,),
        absent=1_000,
        backlogs=(1_000, 10_000),
    )
