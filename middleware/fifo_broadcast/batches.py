"""Pack log entries into DATA frames."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from roamcast.middleware.model.rows import Row
from roamcast.middleware.model.settings import Settings
from roamcast.middleware.model.station_frames import DataBatch
from roamcast.middleware.model.timeline import Timeline


def batches(origin: int, rows: Sequence[Row], settings: Settings, timeline: Timeline) -> Iterator[DataBatch]:
    """Split `rows` into frames, limited by `nack_rows_max` and `nack_bytes_max`."""

    def frame(part: Sequence[Row]) -> DataBatch:
        return DataBatch(origin, tuple(part), runs=timeline.starts(origin, part[0].n - 1, part[-1].n))

    start = size = 0
    rows_max = settings.nack_rows_max
    bytes_max = settings.nack_bytes_max
    for i, row in enumerate(rows):
        if i > start and (i - start >= rows_max or size + row.held > bytes_max):
            yield frame(rows[start:i])
            start = i
            size = 0
        size += row.held
    if start < len(rows):
        yield frame(rows[start:])
