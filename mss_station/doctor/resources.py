"""Checks of what the system gives the running station. The station reports that, as the doctor may run elsewhere."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, Final

from roamcast.middleware.model.settings import MIB
from roamcast.mss_station.doctor.findings import Check, Finding, Group
from roamcast.mss_station.requests.answers import check_answer
from roamcast.mss_station.system.control import NotRunning, ask
from roamcast.transport.sockets.file_limit import FILES_MAX

FILES_SPARE: Final = 2_048
"""The descriptors that a station should have beyond one for each enrolled host."""
BUDGET: Final = "connection-memory-max"
BUDGET_MIN: Final = 32 * MIB
MEMORY_PER_BUDGET: Final = 4


def check_resources(group: Group) -> tuple[list[Finding], list[Check]]:
    """Return the findings, and the checks that were left out because the station is stopped."""
    try:
        facts = check_answer(ask(group.path, {"command": "status", "group_only": True}))["status"]["station"]
    except NotRunning:
        facts = {}
    checks: list[tuple[Check, str, Callable[[Group, Any], Iterator[Finding]]]] = [
        (Check.OPEN_FILES, "open_files_max", _check_open_files),
        (Check.UNMEASURED_CONNECTIONS, "measures_connections", _check_measuring),
        (Check.CONNECTION_MEMORY, "memory_max", _check_memory),
    ]
    findings = [each for _, key, examine in checks if key in facts for each in examine(group, facts[key])]
    return findings, [check for check, key, _ in checks if key not in facts]


def _check_measuring(group: Group, measures_connections: bool) -> Iterator[Finding]:
    if not measures_connections:
        text = (
            "The station's system does not count the bytes of a connection, as under gVisor or outside Linux. The "
            f"station therefore cannot tell which host exceeds {BUDGET}. One host can make it close all hosts' "
            "connections or, outside Linux and gVisor, use up its memory. Unless you trust every host, run the station "
            "on a Linux kernel, in an ordinary container or a virtual machine."
        )
        yield Finding(Check.UNMEASURED_CONNECTIONS, text, (), is_advice=True)


def _check_memory(group: Group, limit: int | None) -> Iterator[Finding]:
    budget = group.registry.settings().connection_memory_max
    if limit is None or budget * MEMORY_PER_BUDGET <= limit:
        return
    text = (
        f"The station's container or service may use {limit // MIB} MiB, and {BUDGET} is {budget // MIB} MiB, which is "
        "more than a quarter of that. A flood can get the station killed before it closes a connection. Give it "
        f"{-(-budget * MEMORY_PER_BUDGET // MIB)} MiB"
    )
    fitting = max(limit // MEMORY_PER_BUDGET, BUDGET_MIN)
    fix = (group.set_command(BUDGET, f"{fitting // MIB}MiB"),) if fitting < budget else ()
    text += ", or lower the setting, which applies to all stations." if fix else "."
    yield Finding(Check.CONNECTION_MEMORY, text, fix, is_advice=True)


def _check_open_files(group: Group, limit: int) -> Iterator[Finding]:
    """Yield a finding unless `limit` lets all hosts attach to this station, as they may after a failure."""
    needed = min(group.registry.host_count() + FILES_SPARE, FILES_MAX)
    if limit < needed:
        yield Finding(
            Check.OPEN_FILES,
            f"The station may open {limit} files, and should have at least {needed}, because each connection takes "
            f"one. Restart it with a higher limit: LimitNOFILE={FILES_MAX} under systemd, `ulimits` under Compose, or "
            "this command in the shell that starts it, which may need root.",
            (f"ulimit -n {FILES_MAX}",),
        )
