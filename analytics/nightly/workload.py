"""An estimate of a run's size that needs no engine."""

from __future__ import annotations

from roamcast.analytics.ingest.folders import LogFolder
from roamcast.analytics.model.days import WHOLE
from roamcast.analytics.nightly import carried
from roamcast.analytics.storage.locations import Location
from roamcast.analytics.storage.outputs import open_output


def events_ahead(logs: str, out: str, day: str) -> int | None:
    """Return about how many events are not settled before a day, or None for a URL, which may need Spark to list it.

    Raises:
        EngineError: The logs cannot be listed.
    """
    if Location(logs).local_path is None:
        return None
    folder = LogFolder(None, logs)
    settled = {} if day == WHOLE else carried.load_before(open_output(out), day).settled_segments
    return folder.events_in(folder.unsettled(settled))
