"""The return of a fleet to a restarted station that has little CPU time. Linux only.

The station is paused with SIGSTOP: in one case whenever it has used more than its share of a core, and in the other for
most of every 50 ms, so that it also loses the time in which it waits. It has one peer, without hosts.
"""

from __future__ import annotations

import os
import signal
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Final

from benchmarks.rig.child import Child, ChildFailed, Json, ask_all
from benchmarks.rig.group import StationGroup, place_in_processes
from benchmarks.rig.verdict import Verdict
from roamcast.mss_station.system.control import ask
from tests.support.cpu import process_cpu_s

HOSTS: Final = 3_000
QUICK_HOSTS: Final = 800
SHARE: Final = 0.1
HOSTS_PER_PROCESS: Final = 500
"""A host with several pending handshakes needs about 20 file descriptors."""
HANDSHAKES_PER_HOST_MAX: Final = 1.5
RETURN_S_MAX: Final = 300.0
SLICE_S: Final = 0.01
RUN_S: Final = 0.004
PERIOD_S: Final = 0.05

Throttle = Callable[[int, threading.Event], None]
"""Pauses and continues the process with this id until the event is set."""


def by_share(share: float, pid: int, ended: threading.Event) -> None:
    """Limit a process to `share` of a core. It can save up the allowance of one second."""
    allowed, at = process_cpu_s(pid), time.monotonic()
    while not ended.wait(SLICE_S):
        used, before, at = process_cpu_s(pid), at, time.monotonic()
        allowed = min(allowed + share * (at - before), used + share)
        os.kill(pid, signal.SIGSTOP if used > allowed else signal.SIGCONT)


def by_slices(run_s: float, pid: int, ended: threading.Event) -> None:
    """Let a process run for `run_s` of every `PERIOD_S`. A slice that ends late lengthens the next pause."""
    ran_s = run_s
    while True:
        os.kill(pid, signal.SIGSTOP)
        if ended.wait(ran_s * (PERIOD_S / run_s - 1)):
            return
        began = time.monotonic()
        os.kill(pid, signal.SIGCONT)
        time.sleep(max(0, began + run_s - time.monotonic()))
        ran_s = time.monotonic() - began


CASES: Final[dict[str, Throttle]] = {
    "a tenth of a core": partial(by_share, SHARE),
    "4 ms in every 50": partial(by_slices, RUN_S),
}


@contextmanager
def _throttled(pid: int, throttle: Throttle) -> Iterator[None]:
    ended = threading.Event()
    thread = threading.Thread(target=throttle, args=(pid, ended))
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()
        os.kill(pid, signal.SIGCONT)


def _run(fleets: Sequence[Child], seconds: float = 1.0) -> Counter[str]:
    return sum(map(Counter, ask_all(fleets, "run", seconds=seconds)), Counter[str]())


def _run_until(fleets: Sequence[Child], attached: int) -> Counter[str]:
    end = time.monotonic() + RETURN_S_MAX
    while (counts := _run(fleets))["open"] != attached:
        if time.monotonic() > end:
            raise ChildFailed(f"{counts['open']} hosts are attached instead of {attached}")
    return counts


def measure(workdir: Path, hosts: int, cases: Mapping[str, Throttle] = CASES) -> Json:
    """Return the results of each case, by its name."""
    results = {name: _measure_case(workdir / f"restart{i}", hosts, cases[name]) for i, name in enumerate(cases)}
    return {"cases": results}


def _measure_case(directory: Path, hosts: int, throttle: Throttle) -> Json:
    """Attach the hosts, restart their station, and follow them until all are back or `RETURN_S_MAX` has passed."""
    placements, prefixes = place_in_processes(hosts, HOSTS_PER_PROCESS)
    with ExitStack() as stack:
        group = stack.enter_context(closing(StationGroup(directory, 2, placements)))
        group.wait_linked()
        fleets = [stack.enter_context(closing(group.fleet("rig.agent_fleet", prefix))) for prefix in prefixes]
        first_cpu = process_cpu_s(group.stations[0].pid)
        _run_until(fleets, hosts)
        first_cpu = process_cpu_s(group.stations[0].pid) - first_cpu
        group.stations[0].close()
        _run_until(fleets, 0)
        before = _run(fleets)
        group.restart(0)
        group.wait_linked()
        pid, peer = group.stations[0].pid, group.workdir / group.station_ids[1]
        began, cpu, unlinked = time.monotonic(), process_cpu_s(pid), 0
        with _throttled(pid, throttle):
            while (counts := _run(fleets))["open"] < hosts and time.monotonic() < began + RETURN_S_MAX:
                links = ask(peer, {"command": "status"})["status"]["links"]
                unlinked += not all(link["linked"] for link in links)
            seconds = time.monotonic() - began
            cpu = process_cpu_s(pid) - cpu
        since = counts - before
        return {
            "hosts": hosts,
            "back": counts["open"],
            "seconds": seconds,
            "share": cpu / seconds,
            "cpu_ms_per_host": 1_000 * cpu / max(1, counts["open"]),
            "first_cpu_ms_per_host": 1_000 * first_cpu / hosts,
            "handshakes_per_host": since["handshakes"] / hosts,
            "dials_per_host": since["dials"] / hosts,
            "sessions_lost": since["sessions_lost"],
            "samples_unlinked": unlinked,
            "resident_mib": group.stations[0].resident_kib() / 1_024,
        }


def report(results: Json) -> str:
    """Format the results."""
    text = (
        "Restart with {name}: {back} of {hosts} hosts back after {seconds:.0f} s, with {share:.2f} of a core and "
        "{resident_mib:.0f} MiB\n"
        "per host: {handshakes_per_host:.2f} completed handshakes, {dials_per_host:.2f} connections opened\n"
        "station CPU per host: {cpu_ms_per_host:.1f} ms; {first_cpu_ms_per_host:.1f} ms for the first attachment\n"
        "sessions lost again: {sessions_lost}; samples in which the peer was not linked: {samples_unlinked}"
    )
    return "\n\n".join(text.format(name=name, **case) for name, case in results["cases"].items())


def judge(results: Json) -> Verdict:
    """Check that all hosts returned with few handshakes, while the peer stayed linked."""
    limits = []
    for name, case in results["cases"].items():
        if case["back"] != case["hosts"]:
            limits.append(f"only {case['back']} of {case['hosts']} hosts returned with {name}")
        if (handshakes := case["handshakes_per_host"]) > HANDSHAKES_PER_HOST_MAX:
            limits.append(f"a host needs {handshakes:.2f} handshakes with {name}, above {HANDSHAKES_PER_HOST_MAX}")
        if case["samples_unlinked"]:
            limits.append(f"the peer lost its link with {name}")
    return Verdict(limits=limits)
