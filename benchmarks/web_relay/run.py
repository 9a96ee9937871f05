"""The memory and CPU of `mss-station relay` with many attached hosts. Linux only, because it reads /proc."""

from __future__ import annotations

import os
import resource
import subprocess
import sys
from contextlib import ExitStack, closing
from pathlib import Path

from benchmarks.rig.child import Json
from benchmarks.rig.group import Placement, StationGroup
from roamcast.mss_station.system.ports import LOOPBACK, ReservedPort
from roamcast.mss_station.testing import wait_for
from tests.support.cpu import process_cpu_s

HOSTS = 5_000
QUICK_HOSTS = 1_000
HOSTS_PER_PROCESS = 500
BODY_BYTES = 128
KIB_PER_CONNECTION_MAX = 40


def _resident_kib(pid: int) -> int:
    return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * resource.getpagesize() // 1_024


def measure(workdir: Path, hosts: int) -> Json:
    """Attach the hosts at one station through one relay, and send each a direct message."""
    placements = [Placement(f"p{i // HOSTS_PER_PROCESS:02d}-{i}", 0) for i in range(hosts)]
    with ExitStack() as stack:
        group = stack.enter_context(closing(StationGroup(workdir / "relay", 1, placements)))
        group.wait_linked()
        address = f"{LOOPBACK}:{stack.enter_context(closing(ReservedPort())).number}"
        command = ["-m", "roamcast.mss_station.cli", "relay", os.fspath(group.directory), "--listen", address]
        log = group.workdir / "relay.log"
        relay = stack.enter_context(
            subprocess.Popen([sys.executable, *command], stderr=stack.enter_context(log.open("w")))
        )
        stack.callback(relay.kill)
        wait_for(lambda: "started" in log.read_text(), "the relay to start")
        empty_kib, started_s = _resident_kib(relay.pid), process_cpu_s(relay.pid)
        fleets = []
        for prefix in sorted({placement.name[:3] for placement in placements}):
            fleet = stack.enter_context(closing(group.fleet("web_relay.tunnel_fleet", prefix)))
            fleets.append((fleet, fleet.ask("attach", relay=f"ws://{address}", station=group.station_ids[0])["hosts"]))
        attached_s = process_cpu_s(relay.pid)
        options = {"seconds": 60, "body_bytes": BODY_BYTES, "rate": 0, "in_flight": 32, "mail": True}
        delivered = sum(fleet.ask("round", count=count, **options)["deliveries"] for fleet, count in fleets)
        return {
            "hosts": hosts,
            "delivered": delivered,
            "empty_mib": empty_kib / 1_024,
            "kib_per_connection": (_resident_kib(relay.pid) - empty_kib) / hosts,
            "attach_us": (attached_s - started_s) / hosts * 1e6,
            "message_us": (process_cpu_s(relay.pid) - attached_s) / hosts * 1e6,
        }


def report(results: Json) -> str:
    """Format the results."""
    return (
        "Relay: {hosts} connections take {kib_per_connection:.1f} KiB each, on top of {empty_mib:.0f} MiB\n"
        "CPU of the relay: {attach_us:.0f} us per attachment; {message_us:.0f} us per direct message, with its "
        "acknowledgements\n"
        "{delivered} of {hosts} messages were delivered"
    ).format_map(results)


def passed(results: Json) -> bool:
    """Return whether every host got its message, within the budget of memory."""
    return bool(results["delivered"] == results["hosts"] and results["kib_per_connection"] <= KIB_PER_CONNECTION_MAX)
