"""The server of each system. Each function yields the settings with which `client/Main.kt` connects to it."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from benchmarks.rig.child import ChildFailed, Json
from benchmarks.rig.group import StationGroup
from benchmarks.servers import mosquitto
from roamcast.mss_station.system.ports import ReservedPort
from tests.support.certificates import write_certificates
from tests.support.loopback import HOST, wait_listening

ROLES = ("sender", "receiver")


@contextmanager
def broker(folder: Path, qos: int) -> Iterator[Json]:
    """Run mosquitto with TLS."""
    folder.mkdir()
    with mosquitto.running(folder) as running:
        yield {"broker": f"ssl://{HOST}:{running.port}", "qos": qos}


@contextmanager
def station(folder: Path, relayed: bool) -> Iterator[Json]:
    """Run a station with a host for each role, and if `relayed`, a relay with TLS."""
    with closing(StationGroup(folder, 1, [], ROLES)) as group:
        group.wait_linked()
        write_certificates(folder)
        if relayed:
            with _relay(group) as url:
                yield {"relay": url}
        else:
            yield {}


@contextmanager
def _relay(group: StationGroup) -> Iterator[str]:
    log = group.workdir / "relay.log"
    with closing(ReservedPort()) as port, log.open("w") as errors:
        address = f"{HOST}:{port.number}"
        command = [sys.executable, "-m", "roamcast.mss_station.cli", "relay", str(group.directory), "--listen", address]
        command += ["--certificate", "broker.crt", "--key", "broker.key"]
        with subprocess.Popen(command, cwd=group.workdir, stderr=errors) as relay:
            try:
                if not wait_listening(relay, port.number):
                    raise ChildFailed(f"the relay did not start:\n{log.read_text()}")
                yield f"wss://{address}"
            finally:
                relay.kill()
