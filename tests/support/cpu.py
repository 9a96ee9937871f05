"""CPU time and peak memory of this process and its descendants, such as a JVM and its workers. Linux only."""

from __future__ import annotations

import contextlib
import os
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

TICK_S = 1 / os.sysconf("SC_CLK_TCK")
SAMPLE_S = 0.1


@dataclass(frozen=True, slots=True)
class Cost:
    """Elapsed and CPU seconds of one piece of work."""

    wall_s: float
    cpu_s: float


@dataclass(frozen=True, slots=True)
class Usage:
    """The CPU time and peak memory of one process, without its children."""

    name: str
    cpu_s: float
    peak_mib: int


def process_tree(root: int | None = None) -> list[int]:
    """Return the ids of a process and its running descendants. The default is this process."""
    parents: dict[int, list[int]] = {}
    for entry in Path("/proc").iterdir():
        if entry.name.isdigit():
            with contextlib.suppress(OSError):
                parents.setdefault(int(_stat(int(entry.name))[1]), []).append(int(entry.name))
    results = [root or os.getpid()]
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


def process_cpu_s(pid: int) -> float:
    """Return the CPU seconds of all threads of one process, from its CPU clock, which is finer than /proc."""
    return time.clock_gettime(~pid << 3 | 2)  # the result of clock_getcpuclockid(3), which Python lacks


def resident_kib(pid: int) -> int:
    """Return the resident memory of one process."""
    return int(_stat(pid)[21]) * os.sysconf("SC_PAGE_SIZE") >> 10


def tree_usage(root: int | None = None) -> dict[int, Usage]:
    """Return the usage of each running process in a tree, by its id."""
    results = {}
    for pid in process_tree(root):
        with contextlib.suppress(OSError):
            lines = dict(line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines())
            ticks = sum(int(value) for value in _stat(pid)[11:13])
            results[pid] = Usage(lines["Name"].strip(), ticks * TICK_S, int(lines.get("VmHWM", "0").split()[0]) >> 10)
    return results


def watch(process: subprocess.Popen[bytes]) -> dict[int, Usage]:
    """Wait for a process, and return the last usage that was seen of it and of each descendant."""
    results: dict[int, Usage] = {}
    begin = time.monotonic()
    while process.poll() is None:
        # A process that is exiting has released its memory and reports no peak.
        results |= {pid: used for pid, used in tree_usage(process.pid).items() if used.peak_mib}
        time.sleep(max(SAMPLE_S, (time.monotonic() - begin) / 300))  # sampling itself takes CPU time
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
