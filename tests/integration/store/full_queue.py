"""A script that floods a topic of a real station on a private volume of 96 MiB. It prints "fine" if all checks pass."""

from __future__ import annotations

import shlex
import shutil
import sys
from contextlib import closing
from pathlib import Path

from examples.support.commands import station_command
from roamcast.mh_agent import Discontinuity, Message
from roamcast.middleware.model.settings import MIB
from roamcast.mss_station.testing import LocalGroup, wait_for
from tests.integration.store.quick_station import launch

BODY = bytes(200_000)


def messages(agent, last):
    """Return the bodies that precede `last`."""
    found = []
    while True:
        event = agent.receive(60)
        assert event is not None and not isinstance(event, Discontinuity), event
        event.ack()
        if isinstance(event, Message):
            if event.body == last:
                return found
            found.append(event.body)


def holders(station):
    return [full["hosts"] for full in station.status()["full_queues"]]


hosts = ["ada", "bob", "flooder", "gone", "lost"]
with closing(LocalGroup(hosts=hosts, topics=["news"], settings={"spool-grace": "100ms"})) as group:
    (station,) = group.stations
    station.launch = launch
    station.directory.symlink_to(shutil.move(station.directory, Path(sys.argv[1])))
    station.start()
    for name in ("bob", "gone", "lost"):
        with group.agent(name) as subscriber:
            assert subscriber.subscribe("news").wait(60) == "stored"
    ada, flooder = group.agent("ada"), group.agent("flooder")
    assert ada.send("bob", "before").wait(60) == "stored"

    stored = 0
    while (receipt := flooder.publish("news", BODY)).wait(60) == "stored":
        stored += 1
    assert receipt.state == "refused" and "the queue is full" in receipt.reason, receipt.reason
    assert 20 * MIB < stored * len(BODY) < 48 * MIB, stored
    assert flooder.send("bob", "end").wait(60) == "stored"
    assert "disk_low" not in station.output()

    assert messages(group.agent("bob"), b"end") == [b"before", *[BODY] * stored]
    # Both stopped reading at about the same time, so either may be listed first.
    wait_for(lambda: holders(station) in ([["gone", "lost"]], [["lost", "gone"]]), "the holders")
    names = ", ".join(holders(station)[0])
    assert "queue-full: queue=topic news" in station.output()
    line = next(line for line in station_command("status", station.directory).splitlines() if names in line)
    arguments = shlex.split(line.partition("mss-station ")[2])
    assert "expired 2 hosts" in station_command(*(station.directory if each == "DIR" else each for each in arguments))
    wait_for(lambda: flooder.publish("news", "again").wait(60) == "stored", "the topic to be free")
    assert isinstance(group.agent("gone").receive(60), Discontinuity)
print("fine")
