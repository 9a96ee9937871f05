"""Servers of `mss-station` other than a station, such as the bridge and the relay, as child processes."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

from benchmarks.rig.child import ChildFailed
from roamcast.mss_station.system.ports import ReservedPort
from roamcast.mss_station.testing import wait_for
from tests.support.loopback import HOST


def start_command(stack: ExitStack, log: Path, *arguments: object, ready: str) -> subprocess.Popen[bytes]:
    """Start `mss-station` in a new interpreter, and wait until its log contains `ready`. `stack` kills it.

    Raises:
        ChildFailed: The process has exited.
    """
    command = [sys.executable, "-m", "roamcast.mss_station.cli", *map(str, arguments)]
    with log.open("w") as output:
        process = stack.enter_context(subprocess.Popen(command, stderr=output))
    stack.callback(process.kill)
    wait_for(lambda: ready in log.read_text() or process.poll() is not None, f"the {arguments[0]} to log {ready}")
    if process.poll() is not None:
        raise ChildFailed(f"the {arguments[0]} has exited:\n{log.read_text()[-3_000:]}")
    return process


@contextmanager
def tls_relay(folder: Path, station: Path) -> Iterator[str]:
    """Run a relay for the directory `station`, with the files of `write_certificates` in `folder`. Yield its URL."""
    with ExitStack() as stack:
        address = f"{HOST}:{stack.enter_context(closing(ReservedPort())).number}"
        options = ("--listen", address, "--certificate", folder / "broker.crt", "--key", folder / "broker.key")
        start_command(stack, folder / "relay.log", "relay", station, *options, ready="started")
        yield f"wss://{address}"
