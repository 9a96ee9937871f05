"""The machine that runs a benchmark, and the other load that distorts its figures."""

from __future__ import annotations

import os
import platform
from pathlib import Path
from typing import NamedTuple

import zmq

from benchmarks.rig.child import Json

BUSY = 0.7
"""Load average per core above which the output warns of noisy figures."""
STEAL_MAX = 0.05
"""Share of steal time above which the output warns of noisy figures."""


class CpuTicks(NamedTuple):
    """The clock ticks of all cores since the machine started."""

    used: int
    stolen: int
    """The ticks in which a core had work, but the hypervisor ran something else."""


def machine() -> Json:
    """Describe the machine and the library versions."""
    return {
        "python": platform.python_version(),
        "system": platform.platform(),
        "cores": os.cpu_count(),
        "pyzmq": zmq.pyzmq_version(),
        "libzmq": zmq.zmq_version(),
        "load": os.getloadavg(),
    }


def load_line(when: str) -> str:
    """Format the load average, with a warning if the machine is busy."""
    load = os.getloadavg()[0]
    cores = os.cpu_count() or 1
    line = f"load average {when}: {load:.2f} on {cores} cores"
    if load > BUSY * cores:
        line += ". WARNING: the machine is busy; figures are noisy, compare ratios only"
    return line


def cpu_ticks(stat: Path = Path("/proc/stat")) -> CpuTicks:
    """Read Linux's counters. Other systems give zeros."""
    if not stat.exists():
        return CpuTicks(0, 0)
    user, nice, system, _idle, _iowait, irq, softirq, steal = map(int, stat.read_text().split()[1:9])
    return CpuTicks(user + nice + system + irq + softirq, steal)


def steal_share(before: CpuTicks, after: CpuTicks) -> float:
    """Return the share of the wanted CPU time that the machine did not get. The load average does not show it."""
    stolen = after.stolen - before.stolen
    return stolen / max(1, after.used - before.used + stolen)


def steal_line(share: float) -> str:
    """Format the steal time, with a warning if it is high."""
    line = f"steal time: {share:.0%} of the CPU time that was wanted"
    if share > STEAL_MAX:
        line += ". WARNING: this virtual machine shares its cores; rates are too low and latencies too high"
    return line
