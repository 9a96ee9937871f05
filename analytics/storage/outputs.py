"""The choice of an `Output` for a path or URL."""

from __future__ import annotations

from pathlib import Path

from roamcast.analytics.storage.directory import DirectoryOutput
from roamcast.analytics.storage.interface import Output
from roamcast.analytics.storage.locations import Location
from roamcast.analytics.storage.object_store import ObjectStoreOutput


def open_output(url: str | Path) -> Output:
    """Return the output at a path or URL, without accessing it. Raises UnsupportedLocation."""
    location = Location(str(url))
    return ObjectStoreOutput(location) if location.local_path is None else DirectoryOutput(Path(location.local_path))
