"""The memory and disk space of a station, and their comparison with a baseline."""

from __future__ import annotations

import os
import subprocess
from dataclasses import dataclass

from examples.support.cluster import Station
from roamcast.mss_station.store.opening import STORE_NAME, WAL_KEPT_BYTES

MIB = 1 << 20
GROWTH_MAX = 1.25
"""The factor over its baseline up to which a figure counts as unchanged."""
STORE_SLACK_MIB = 1.0
"""Room for the broadcasts that wait for the hosts that never attach."""


@dataclass(frozen=True)
class Footprint:
    """One measurement of a station. The delivery log grows by design, and the write-ahead log has a fixed limit."""

    memory_mib: float
    store_mib: float
    wal_mib: float
    delivery_log_mib: float

    def growth(self, baseline: Footprint) -> list[str]:
        """Return the names of the figures that have not returned to `baseline`."""
        limits = {
            "memory": (self.memory_mib, GROWTH_MAX * baseline.memory_mib),
            "store": (self.store_mib, GROWTH_MAX * baseline.store_mib + STORE_SLACK_MIB),
            "write-ahead log": (self.wal_mib, max(baseline.wal_mib, WAL_KEPT_BYTES / MIB)),
        }
        return [name for name, (value, limit) in limits.items() if value > limit]


def measure(station: Station) -> Footprint:
    """Measure a running station."""
    assert station.process is not None
    ps = subprocess.run(["ps", "-o", "rss=", "-p", str(station.process.pid)], capture_output=True, check=True)
    store, wal = (os.path.getsize(station.directory / name) for name in (STORE_NAME, f"{STORE_NAME}-wal"))
    log = sum(file.stat().st_size for file in (station.directory / "logs").rglob("*.rclog"))
    return Footprint(int(ps.stdout) * 1024 / MIB, store / MIB, wal / MIB, log / MIB)
