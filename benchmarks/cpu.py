"""CPU time and peak memory of this process and its descendants, such as a JVM and its workers. Linux only."""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

TICK_S = 1 / os.sysconf("SC_CLK_TCK")


@dataclass(frozen=True, slots=True)
class Cost:
    """Elapsed and CPU seconds of one piece of work."""

    wall_s: float
    cpu_s: float


def process_tree() -> list[int]:
    """Return the ids of this process and its running descendants."""
    parents: dict[int, list[int]] = {}
    for entry in Path("/proc").iterdir():
        if entry.name.isdigit():
            with contextlib.suppress(OSError):
                parents.setdefault(int(_stat(int(entry.name))[1]), []).append(int(entry.name))
    results = [os.getpid()]
    for pid in results:
        results += parents.get(pid, [])
    return results


def cpu_s() -> float:
    """Return the user and system seconds of the process tree so far, including children that have exited."""
    total = 0
    for pid in process_tree():
        with contextlib.suppress(OSError):
            total += sum(int(value) for value in _stat(pid)[11:15])
    return total * TICK_S


def peak_mib() -> dict[str, int]:
    """Return the peak resident memory in MiB of each running process in the tree, keyed by "name pid"."""
    results = {}
    for pid in process_tree():
        with contextlib.suppress(OSError):
            lines = dict(line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines())
            results[f"{lines['Name'].strip()} {pid}"] = int(lines.get("VmHWM", "0 kB").split()[0]) >> 10
    return results


def measured(work: Callable[[], object]) -> Cost:
    """Call `work` once and return its cost."""
    begin = time.monotonic()
    cpu = cpu_s()
    work()
    return Cost(time.monotonic() - begin, cpu_s() - cpu)


def _stat(pid: int) -> list[str]:
    """Return the fields of /proc/PID/stat after the process name, which may contain spaces and parentheses."""
    return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].split()
