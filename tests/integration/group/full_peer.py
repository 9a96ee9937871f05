"""A script that fills the private volume of one station of a pair. It prints "fine" if all checks pass."""

from __future__ import annotations

import shutil
import sys
from contextlib import closing
from pathlib import Path

from roamcast.mss_station.testing import LocalGroup, wait_for
from tests.support.small_volume import fill

volume = Path(sys.argv[1])
with closing(LocalGroup(2)) as group:
    s1, s2 = group.stations
    s2.directory.symlink_to(shutil.move(s2.directory, volume))
    group.start()
    group.enrol(["ada", "bob"], "s1")
    ada = group.agent("ada", "s1")
    group.cut("ada", "s2")
    group.agent("bob", "s1").close()

    filler = fill(volume)
    bodies = [bytes([number]) * 200_000 for number in range(10)]
    for body in bodies:
        assert ada.send("bob", body).wait(60) == "stored"
    assert s2.status()["store"]["state"] == "reserve"  # in this state, it still sends heartbeats
    assert s1.status()["failover"]["one_copy"]

    filler.unlink()
    wait_for(lambda: not s1.status()["failover"]["one_copy"], "s2 to catch up")
    s1.kill()
    bob = group.agent("bob", "s2")
    with bob.reader():
        assert [bob.receive(60).body for _ in bodies] == bodies
print("fine")
