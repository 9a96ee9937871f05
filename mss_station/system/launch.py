"""Waiting for a station that a script has only just launched, as with `mss-station run DIR &`."""

from __future__ import annotations

import time
from pathlib import Path
from typing import Final

from roamcast.middleware.errors import Error
from roamcast.mss_station.system.control import ControlConnection, NotRunning
from roamcast.mss_station.system.markers import LOCK_NAME, STATION_FILE, is_locked

LAUNCH_S: Final = 3.0
"""The time that a new process gets to lock its directory. Until then, nothing tells it from a stopped station."""
OPENING_S: Final = 120.0
"""The longest wait while the directory is locked, as by a station that opens a large store."""
POLL_S: Final = 0.05


def await_launch(directory: Path) -> None:
    """Return once the station in `directory` answers, or seems to be stopped. The caller reports the latter."""
    began = time.monotonic()
    while (directory / STATION_FILE).exists() and not _listens(directory):
        waited_s = time.monotonic() - began
        if waited_s >= OPENING_S or (waited_s >= LAUNCH_S and not _is_in_use(directory)):
            return
        time.sleep(POLL_S)


def _listens(directory: Path) -> bool:
    try:
        ControlConnection(directory).close()
    except Error as error:
        return not isinstance(error, NotRunning)
    return True


def _is_in_use(directory: Path) -> bool:
    """Return whether a process has locked the directory, or a station is waiting to (`datadir.starting`)."""
    return is_locked(directory / STATION_FILE) or is_locked(directory / LOCK_NAME)
