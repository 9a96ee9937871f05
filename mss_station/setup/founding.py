"""Create a group's first station so that a crash leaves either nothing or a station that can be completed.

The station is built in a subdirectory. Renaming that is the decision; its files then move up, station.toml last.
The caller holds the directory's lock.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from roamcast.mss_station.admin.settings import Settings
from roamcast.mss_station.config.agent_versions import LOWEST_AGENT_VERSION
from roamcast.mss_station.config.profiles import Profile
from roamcast.mss_station.errors import StoreUnusable
from roamcast.mss_station.setup.directory_state import FOUNDED_FOLDER
from roamcast.mss_station.setup.init import create_first_store
from roamcast.mss_station.setup.join import NewStation
from roamcast.mss_station.system.files import STATION_FILE, create_station
from roamcast.mss_station.system.markers import LOCK_NAME, ROLLBACK_MARKER
from roamcast.transport.durable_files import sync_folder

DRAFT_FOLDER: Final = "founding"


def found(
    directory: Path,
    station: NewStation,
    group: str,
    settings: Mapping[str, str],
    wall: int,
    profile: Profile | None = None,
) -> None:
    """Create the first station of `group` at the time `wall` (UTC microseconds). `settings` override the profile."""
    draft = directory / DRAFT_FOLDER
    shutil.rmtree(draft, ignore_errors=True)
    create_station(
        draft, id=station.id, slot=1, group=group, hosts=station.hosts, stations=station.stations, binds=station.binds
    )
    create_first_store(draft, wall, profile=profile, lowest_agent_version=settings.get(LOWEST_AGENT_VERSION))
    for name, value in settings.items():
        Settings(draft).set(name, value)
    (draft / LOCK_NAME).unlink()
    os.replace(draft, directory / FOUNDED_FOLDER)
    sync_folder(directory)
    finish_founding(directory)


def finish_founding(directory: Path) -> None:
    """Move the files of a founded station into place. Raises StoreUnusable if another station has got there first."""
    founded = directory / FOUNDED_FOLDER
    files = sorted(founded.iterdir(), key=lambda file: (file.name == STATION_FILE, file.name))
    if files and any((directory / name).exists() for name in (STATION_FILE, ROLLBACK_MARKER)):
        raise StoreUnusable(f"{directory} has both a station and an unfinished founding; move {founded} away")
    for file in files:
        os.replace(file, directory / file.name)
        sync_folder(directory)
    founded.rmdir()
