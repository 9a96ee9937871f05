"""A script that fills the volume that all stations of a group share. It prints "fine" if all checks pass."""

from __future__ import annotations

import shutil
import sys
import tempfile
import time
from contextlib import closing
from pathlib import Path

from examples.support.cluster import Cluster
from tests.integration.group.ailments import Backend, drained, send
from tests.support.small_volume import fill
from tests.support.waiting import TIMEOUT_S, until

volume, count = Path(sys.argv[1]), int(sys.argv[2])
with tempfile.TemporaryDirectory() as home, Backend() as backend, closing(Cluster(Path(home), count)) as group:
    for station in group.stations:
        station.directory.symlink_to(shutil.move(station.directory, volume))
    group.start()
    ada = group.agent("ada", "s1")
    sleepers = [group.agent(f"sleeper-{station.id}", station.id) for station in group.stations]
    for sleeper in sleepers:
        sleeper.suspend()
        send(ada, sleeper.name, "waiting")
    late = group.agent("late", "s1")
    late.suspend()

    # The first station to release its reserve would give the others room, so they start with too little for any.
    for station in group.stations:
        station.stop()
        (station.directory / "reserve").unlink()
        backend.serve(station)
    filler = fill(volume, keep_bytes=15 << 20)
    for station in group.stations:
        station.spawn()
    until(
        lambda: all((each.status() or {}).get("store", {}).get("state") == "reserve" for each in group.stations), "full"
    )
    until(lambda: {sleeper.name for sleeper in sleepers} <= {*backend.woken}, "the sleepers are woken")

    for sleeper in sleepers:
        assert drained(sleeper) == ["waiting"]
    for station in group.stations:
        until(lambda at=station: (at.status()["backlog"] or {}).get("entries") == 0, "the backlog is deleted")
        until(lambda station=station: not station.admin.hosts.waiting(), "the acknowledgements have arrived")
    time.sleep(8)  # longer than it takes a station to count as cut off
    for sleeper in sleepers:
        assert drained(sleeper) == []
    assert not any("isolated" in station.output() for station in group.stations)

    receipt = ada.send("late", "after")
    assert receipt.wait(1) != "stored"
    filler.unlink()
    assert receipt.wait(TIMEOUT_S) == "stored"
    assert drained(late) == ["after"]
print("fine")
