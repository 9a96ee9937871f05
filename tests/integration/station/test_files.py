"""A station short of file descriptors refuses further hosts, logs it, and accepts others when some leave."""

from __future__ import annotations

import resource
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.net.auth import COUNT_INTERVAL
from roamcast.mss_station.system.control import ask
from roamcast.transport.sockets.monitor import NOT_NOW, UNKNOWN_KEY, UP

FILES = 120
HOSTS = 70
EARLY = 11
"""The hosts that connect one at a time. Waiting connections use descriptors too, so a burst may be refused entirely."""


def attached(path: Path) -> int:
    return len(ask(path, {"command": "status"})["status"]["attached"])


def send_hellos(hosts: list[Any], until: Callable[..., Any]) -> dict[int, str]:
    """Wait for the outcome of every handshake, send HELLO where it succeeds, and return the outcomes by index."""
    outcomes: dict[int, str] = {}

    def all_decided() -> bool:
        for i, host in enumerate(hosts):
            for change in host.monitor.changes():
                if i not in outcomes and change in (UP, NOT_NOW, UNKNOWN_KEY):
                    outcomes[i] = change
                    if change == UP:
                        host.hello()
        return len(outcomes) == len(hosts)

    until(all_decided)
    return outcomes


def is_admitted(host: Any, until: Callable[..., Any]) -> bool:
    """Return whether a handshake succeeds. It fails until the station has counted its descriptors again."""
    if send_hellos([host], until) == {0: UP}:
        return True
    host.close()
    time.sleep(COUNT_INTERVAL / SECOND)
    return False


def test_the_surplus_is_refused_and_the_rest_is_served(
    make_group: Callable[[int], Any], until: Callable[..., Any], tmp_path: Path
) -> None:
    group = make_group(1)
    credentials = [group.enrol(f"h{i}") for i in range(HOSTS)]
    path, log = group.path("s1"), tmp_path / "log"
    with log.open("w") as errors:
        station = subprocess.Popen(
            [sys.executable, "-m", "roamcast.mss_station.cli", "run", str(path)],
            stderr=errors,
            preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (FILES, FILES)),
        )
    try:
        until(lambda: "running" in log.read_text())
        hosts = []
        for credential in credentials[:EARLY]:
            hosts.append(group.host(credential, 1))
            assert send_hellos(hosts[-1:], until) == {0: UP}
        hosts += [group.host(credential, 1) for credential in credentials[EARLY:]]
        outcomes = dict.fromkeys(range(EARLY), UP)
        outcomes |= {EARLY + i: outcome for i, outcome in send_hellos(hosts[EARLY:], until).items()}
        assert set(outcomes.values()) == {UP, NOT_NOW}
        greeted = {i for i, outcome in outcomes.items() if outcome == UP}
        served = len(greeted)
        assert 10 < served < HOSTS
        until(lambda: attached(path) == served)
        assert "out_of_files" in log.read_text()
        for i in sorted(greeted)[:10]:
            hosts[i].close()
        for credential in [credentials[i] for i in range(HOSTS) if i not in greeted][:5]:
            until(lambda credential=credential: is_admitted(group.host(credential, 1), until))
        assert station.poll() is None
    finally:
        station.send_signal(signal.SIGTERM)
    assert station.wait(20) == 0
