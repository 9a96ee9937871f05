"""An estimate of a run's size that needs no engine."""

from __future__ import annotations

from roamcast.analytics.ingest.folders import LogFolder
from roamcast.analytics.model.days import WHOLE
from roamcast.analytics.nightly import carried
from roamcast.analytics.overview.history import History
from roamcast.analytics.storage.locations import Location
from roamcast.analytics.storage.outputs import open_output


def events_ahead(logs: str, out: str, day: str) -> int | None:
    """Return about how many events are not settled before a day, or None for a URL, which may need Spark to list it.

    One broadcast can be thousands of deliveries, which no file's size shows. If the last audited day had more
    deliveries than there are events, their number is returned instead.

    Raises:
        EngineError: The logs cannot be listed.
    """
    if Location(logs).local_path is None:
        return None
    folder = LogFolder(None, logs)
    if day == WHOLE:
        return folder.events_in(folder.unsettled({}))
    output = open_output(out)
    start = carried.load_before(output, day)
    previous = History(output).days.get(start.day)
    return max(
        folder.events_in(folder.unsettled(start.settled_segments)), previous.totals.deliveries if previous else 0
    )
