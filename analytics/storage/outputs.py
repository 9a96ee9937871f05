"""The choice of an `Output` for a path or URL."""

from __future__ import annotations

import logging
from collections.abc import Callable
from pathlib import Path

from roamcast.analytics.storage.directory import DirectoryOutput
from roamcast.analytics.storage.interface import Output
from roamcast.analytics.storage.locations import Location
from roamcast.analytics.storage.object_store import ObjectStoreOutput

_log = logging.getLogger(__name__)


def open_output(url: str | Path, warn: Callable[[str], None] = _log.warning) -> Output:
    """Return the output at a path or URL, without accessing it. `warn` gets warnings. Raises UnsupportedLocation."""
    location = Location(str(url))
    if location.local_path is None:
        return ObjectStoreOutput(location, warn)
    return DirectoryOutput(Path(location.local_path))
