"""A launcher of stations that collect and shrink their stores often."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Mapping, Sequence
from typing import IO

QUICK_STATION = """
import functools, sys
from roamcast.mss_station import cli
from roamcast.mss_station.config import settings
from roamcast.mss_station.store import space, store
settings.Settings = functools.partial(settings.Settings, collect_interval=100_000)
space.SAMPLE_INTERVAL = store.SAMPLE_INTERVAL = 100_000
sys.exit(cli.main(sys.argv[1:]))
"""
"""``mss-station`` with shorter intervals for garbage collection and shrinking."""


def launch(arguments: Sequence[str], output: IO[bytes], environment: Mapping[str, str]) -> subprocess.Popen[bytes]:
    command = [sys.executable, "-c", QUICK_STATION, *arguments]
    return subprocess.Popen(command, stdout=output, stderr=output, env=environment)
