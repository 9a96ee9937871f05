"""Read-only access to the replicated configuration in a station's store."""

from __future__ import annotations

from pathlib import Path

from roamcast.middleware.model.config_records import LanImage
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.store import read_lan
from roamcast.mss_station.system.files import StationConfig, read_station


def read_configuration(path: Path) -> tuple[StationConfig, LanImage, ConfigRegistry]:
    """Read the committed configuration of the station in the directory `path`, whether or not the station runs.

    Returns:
        The contents of station.toml, the raw replicated entries, and a registry built from those entries.
    """
    config = read_station(path)
    image = read_lan(path)
    return config, image, ConfigRegistry(config.info, image.entries)
