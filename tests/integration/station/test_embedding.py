"""A station inside an application that forks, or whose threads are greenlets."""

from __future__ import annotations

import subprocess
import sys
from types import SimpleNamespace

import pytest

from roamcast.middleware.errors import LocalProtocolError
from roamcast.mss_station import Station
from roamcast.mss_station.testing import LocalGroup

RESTART_BESIDE_A_CHILD = """
import os, sys, threading
from roamcast.mss_station import Station

def start():
    station = Station(sys.argv[1])
    thread = threading.Thread(target=station.run)
    thread.start()
    assert station.ready.wait(60)
    return lambda: (station.stop(), thread.join(), station.close())

stop = start()
reader, writer = os.pipe()
if os.fork() == 0:
    os.close(writer)
    os.read(reader, 1)
    os._exit(0)
stop()
Station(sys.argv[1]).close()
"""


@pytest.fixture(scope="module")
def directory():
    with LocalGroup() as group:
        station = group.station("s1")
        station.stop()
        yield station.directory


def test_a_forked_child_does_not_keep_the_directory_locked(directory):
    subprocess.run([sys.executable, "-c", RESTART_BESIDE_A_CHILD, directory], check=True, timeout=120)


def test_green_threads_are_refused_with_a_remedy(directory, monkeypatch):
    monkeypatch.setitem(sys.modules, "gevent.monkey", SimpleNamespace(is_module_patched=lambda name: True))
    with pytest.raises(LocalProtocolError, match=r"a station needs real threads.*thread=False"):
        Station(directory)
