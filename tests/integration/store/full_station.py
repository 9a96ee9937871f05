"""A script that fills a real station on a private 24 MiB volume with a backlog. It prints "fine" if all checks pass."""

from __future__ import annotations

import shutil
import sys
from contextlib import ExitStack, closing
from pathlib import Path

from examples.support.commands import station_command
from roamcast.mh_agent import Message
from roamcast.middleware.model.settings import MIB
from roamcast.mss_station.runtime.disk_guard import DISK_LOW
from roamcast.mss_station.testing import LocalGroup, wait_for
from tests.integration.store.quick_station import launch

BODIES = [bytes([number]) * 100_000 for number in range(90)]
"""More than the volume has room for."""
DRAINED_BYTES = 5 * MIB // 2
"""An empty store, 1 MiB of free pages that it keeps, a partial step of shrinking, and one before its checkpoint."""


def is_full() -> bool:
    status = station.status()
    return status["backlog"]["bytes"] > 4 * MIB and status["uplinks"] == DISK_LOW


def database_bytes() -> int:
    """Return the file's size without the write-ahead log, which depends on the commits since the last checkpoint."""
    return (station.directory / "station.db").stat().st_size


def assert_no_commit_failed() -> None:
    status = station.status()
    assert status["store"]["state"] == "open" and "commits_failed" not in status["counters"], status


volume = Path(sys.argv[1])
with ExitStack() as stack:
    group = stack.enter_context(closing(LocalGroup(hosts=["ada", "bob"], settings={"spool-grace": "1ms"})))
    (station,) = group.stations
    station.launch = launch
    station.directory.symlink_to(shutil.move(station.directory, volume))
    station.start()

    ada = group.agent("ada")
    receipts = [ada.send("bob", body) for body in BODIES]
    wait_for(is_full, "intake to stop")
    wait_for(lambda: (ada.status["waiting"] or {}).get("reason") == DISK_LOW, "the sender to learn the reason")
    wait_for(lambda: "disk_low" in station.output(), "the warning")
    assert DISK_LOW in station.output()
    assert_no_commit_failed()

    station.kill()
    station.start()
    wait_for(lambda: is_full() and DISK_LOW in station_command("status", station.directory), "intake to stop again")
    assert database_bytes() > 4 * MIB and receipts[-1].wait(0) == "pending"

    # The last messages arrive only if intake resumes.
    bob = group.agent("bob")
    ada.send("bob", b"end")
    for number, body in enumerate([*BODIES, b"end"]):
        event = bob.receive(60)
        assert isinstance(event, Message) and event.body == body, f"message {number}\n{station.output()}"
        event.ack()
    bob.close()
    wait_for(lambda: database_bytes() < DRAINED_BYTES, "the store to shrink")
    assert "disk_has_room" in station.output()
    assert_no_commit_failed()
print("fine")
