"""Kotlin agents that are killed with the work of `unfinished_work.py`."""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from tests.compat import unfinished_work
from tests.compat.deployment import Deployment
from tests.compat.kotlin import tools
from tests.conformance.host import Host
from tests.conformance.processes import Command

HOSTS = ("upgraded", "not-upgraded")


@contextmanager
def opened(group: Deployment, relay: str, classes: Sequence[Path], name: str) -> Iterator[Host]:
    """Run the agent and the adapter in `classes` on the host's state, and kill them afterwards.

    They use a relay, so the stations' ports in the state need no relocation.
    """
    offset_ms = round((group.now() - time.time()) * 1000)
    launcher = Command(*tools.command(classes, "ShiftedClock", offset_ms, "roamcast.conformance.AdapterKt", "relay"))
    credential = f'relays = ["{relay}"]\n' + (group.home / f"{name}.toml").read_text()
    host = Host(launcher, group.home / name, name, credential)
    try:
        host.call("open", credential=credential, acknowledge="manual")
        yield host
    finally:
        host.kill()


def interrupt(group: Deployment, classes: Sequence[Path]) -> None:
    """Bring a new group and its devices into the recorded state."""
    with unfinished_work.new_group(group, HOSTS) as relay:
        for name in HOSTS:
            with opened(group, relay, classes, name) as host:
                unfinished_work.leave(group, host)
