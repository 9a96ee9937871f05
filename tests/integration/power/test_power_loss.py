"""A power cut loses no message, and repeats one only with the mark `redelivered`."""

from __future__ import annotations

import subprocess
import sys

import pytest

from tests.integration.power.machine import UNSHARE, create_image
from tests.support.release import ROOT
from tests.support.tools import find_tool

pytestmark = [pytest.mark.long, pytest.mark.skipif(sys.platform != "linux", reason="needs Linux: it mounts ext4")]


@pytest.fixture
def image(tmp_path):
    """An empty file system that this user may mount."""
    find_tool("unshare")
    create_image(path := tmp_path / "disk.img")
    trial = subprocess.run([*UNSHARE, find_tool("mount"), "-o", "loop", path, tmp_path], capture_output=True, text=True)
    if trial.returncode:
        pytest.skip(f"needs permission to mount a loop device: run as root ({trial.stderr.strip()})")
    yield path
    path.unlink()


@pytest.fixture
def play_cuts(image, seed):
    """A function that plays the cuts in namespaces of their own, and returns the finished process."""

    def play(stations, *, agents_sync=True, **settings):
        arguments = (str(image), seed, stations, settings, agents_sync)
        program = f"from tests.integration.power.cuts import run; run{arguments!a}"
        command = [*UNSHARE, sys.executable, "-c", program]
        return subprocess.run(command, cwd=ROOT, stderr=subprocess.PIPE, text=True, timeout=600)

    return play


@pytest.mark.parametrize("stations", [1, 2, 3])
def test_power_cuts_lose_nothing(play_cuts, stations):
    done = play_cuts(stations)
    assert done.returncode == 0, done.stderr


def test_the_cuts_expose_a_station_that_does_not_sync(play_cuts):
    assert "store-went-back" in play_cuts(1, durability="process").stderr


def test_the_cuts_expose_an_agent_that_does_not_sync(play_cuts):
    assert "AssertionError: an application was told of a loss" in play_cuts(1, agents_sync=False).stderr
