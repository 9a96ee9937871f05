"""Read-only access to the replicated configuration in a station's store."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

from roamcast.middleware.model.config_records import LanImage
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.registry import ConfigRegistry
from roamcast.mss_station.config.topic_schema import TOPICS
from roamcast.mss_station.errors import NotFound, NotNow
from roamcast.mss_station.store import read_entries, read_incomplete, read_lan
from roamcast.mss_station.system.files import StationConfig, read_station


def read_configuration(path: Path) -> tuple[StationConfig, LanImage, ConfigRegistry]:
    """Read the committed configuration of the station in the directory `path`, whether or not the station runs.

    Returns:
        The contents of station.toml, the raw replicated entries, and a registry built from those entries.
    """
    config = read_station(path)
    image = read_lan(path)
    return config, image, ConfigRegistry(config.info, image.entries)


def read_part(path: Path, keys: Iterable[str]) -> ConfigRegistry:
    """Return a registry of only some entries, at a cost that does not depend on the others.

    A key that ends with a slash selects all keys below it.
    """
    return ConfigRegistry(read_station(path).info, read_entries(path, keys))


def read_group(path: Path) -> tuple[StationConfig, ConfigRegistry]:
    """Return the contents of station.toml, and a registry without hosts and host groups, which can take seconds."""
    return read_station(path), read_part(path, [schema.STATIONS, schema.SETTINGS, TOPICS])


def read_incomplete_warning(path: Path) -> str | None:
    """Return a warning if the stored configuration of the station in `path` has only partly arrived."""
    if not (sources := read_incomplete(path)):
        return None
    if read_station(path).info.id in sources:
        return "the configuration is incomplete: this station has not caught up since it joined; let it run and link"
    return incomplete_warning(sources)


@contextmanager
def absence_checked(path: Path) -> Iterator[None]:
    """Turn NotFound into NotNow at an incomplete station, or a backend would take a host with a valid key for gone."""
    try:
        yield
    except NotFound as error:
        if (warning := read_incomplete_warning(path)) is None:
            raise
        raise NotNow(f"this station is still catching up, and does not know that host; {warning}") from error


def incomplete_warning(sources: Iterable[str]) -> str:
    """Return the cause and remedy for a configuration with partial transfers from the stations `sources`."""
    names = ", ".join(sorted(sources))
    return (
        f"the configuration is incomplete: only a part of the changes from {names} has arrived. Let this station link "
        f"with {names}, or declare a station lost if it will never return"
    )


def host_keys(names: Iterable[str]) -> list[str]:
    """Return the keys that `read_part` needs in order to know these hosts."""
    return [
        key
        for name in names
        for key in (
            schema.host_key(name),
            f"{schema.REVOKED}{name}/",
            f"{schema.REPLACED}{name}/",
            schema.erasure_key(name),
        )
    ]
