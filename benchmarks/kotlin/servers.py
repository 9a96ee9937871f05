"""The server of each system. Each function yields the settings with which `client/Main.kt` connects to it."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from benchmarks.rig.child import Json
from benchmarks.rig.commands import tls_relay
from benchmarks.rig.group import StationGroup
from benchmarks.servers import mosquitto
from tests.support.certificates import write_certificates
from tests.support.loopback import HOST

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
            with tls_relay(group.workdir, group.directory) as url:
                yield {"relay": url}
        else:
            yield {}
