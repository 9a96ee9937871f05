"""Snapshots of an imaginary station."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from roamcast.middleware.custody.latency import BOUNDS
from roamcast.middleware.model.health_frames import HealthReport
from roamcast.mss_station.monitoring.snapshot import (
    Delivery,
    Faults,
    Hosts,
    Intake,
    Peer,
    Snapshot,
    StationProcess,
    Storage,
)
from roamcast.mss_station.system.histogram import Histogram
from roamcast.mss_station.system.metrics import Metrics

NO_SAMPLES = Histogram((0,) * (len(BOUNDS) + 1), 0.0)
READY = HealthReport("", "", (), (), 0, 0, 0, 0, False, False, None)
SOUTH = Peer("south", 2, "active", True, "", 0.4, 0.012, -0.002, 1, 0, 0, 0, report=READY)
SOUTH_DOWN = replace(SOUTH, is_up=False, problem="unreachable", silent_s=None, round_trip_s=None, report=None)


def snapshot(**changes: Any) -> Snapshot:
    """Return a healthy station with one peer, at time 0."""
    healthy = Snapshot(
        taken_at=0,
        station=StationProcess("north", 1, "demo", "1.2.3", 1),
        intake=Intake(),
        faults=Faults(),
        peers=(SOUTH,),
        hosts=Hosts(enrolled=10_000, attached=1_000, attaching=0),
        storage=Storage(12, 3_000, 0, 500, 3 << 20, 0, 9 << 20, 4 << 20, 50 << 30, 80 << 30),
        counters=(),
        connections_ended=(("hosts", 3), ("stations", 0)),
        handshakes_failed=(("hosts", 0), ("stations", 0)),
        keys_refused=(("hosts", 1), ("stations", 0)),
        commits=Metrics().commit_histogram(),
        delivery=Delivery(0.0, 0.0, NO_SAMPLES, NO_SAMPLES),
    )
    return replace(healthy, **changes)
