"""Keep the inbox's waiting rows within `--inbox-max` and `--inbox-bytes-max`.

Workers only make room, so the bridge subtracts what it inserts, and counts the rows again when the room gets short.
"""

from __future__ import annotations

import logging
import math
import time
from typing import Final

from roamcast.mh_agent import AgentSettings
from roamcast.mss_station.backend.bridge.progress import Options, Progress
from roamcast.mss_station.backend.bridge.session import DatabaseSession

ROW_BYTES: Final = "octet_length(body) + pg_column_size(headers) + coalesce(octet_length(raw_headers), 0)"
"""The size of a row's message. It reads no large value."""
MEASURE: Final = f"SELECT count(*), coalesce(sum({ROW_BYTES}), 0) FROM roamcast.inbox WHERE state = 'waiting'"
MESSAGE_BYTES_MAX: Final = AgentSettings().message_bytes_max
MEASURE_S_MIN: Final = 0.05
MEASURE_S_MAX: Final = 30.0
MEASURE_SHARE: Final = 0.05
"""The part of its time that a paused bridge spends on counting."""
FULL: Final = 0.95
"""The part of a limit that is reported as full, because slow workers always leave a little room between two counts."""
LOG_S: Final = 60.0

_log = logging.getLogger("roamcast.bridge")


class Capacity:
    """The room in the inbox during one session."""

    def __init__(self, session: DatabaseSession, options: Options, progress: Progress) -> None:
        self._session = session
        self._progress = progress
        self._rows_max = options.inbox_max or math.inf
        self._bytes_max = options.inbox_bytes_max or math.inf
        self._rows_left = self._bytes_left = 0 if options.inbox_max or options.inbox_bytes_max else math.inf
        self._measure_at = self._measure_s = self._log_at = 0.0

    def room(self, wanted: int) -> int:
        """Return how many of `wanted` messages may be inserted now. The last one may exceed the limit of bytes."""
        if (self._fitting < wanted or self._progress.is_paused) and time.monotonic() >= self._measure_at:
            self._measure()
        return math.ceil(min(wanted, self._fitting))

    def use(self, rows: int, size: int) -> None:
        """Note that rows of `size` bytes were inserted."""
        self._rows_left -= rows
        self._bytes_left -= size

    @property
    def _fitting(self) -> float:
        return max(0, min(self._rows_left, self._bytes_left / MESSAGE_BYTES_MAX))

    def _measure(self) -> None:
        started = time.monotonic()
        [(rows, size)] = self._session.run(MEASURE)
        now = time.monotonic()
        cost_s = min(self._measure_s, now - started)  # a single slow count may only have waited for a lock
        self._measure_s = now - started
        self._measure_at = now + min(max(MEASURE_S_MIN, cost_s / MEASURE_SHARE), MEASURE_S_MAX)
        self._rows_left, self._bytes_left = self._rows_max - rows, self._bytes_max - size
        self._progress.is_paused = rows >= FULL * self._rows_max or size >= FULL * self._bytes_max
        if self._progress.is_paused and now >= self._log_at:
            self._log_at = now + LOG_S
            _log.warning("inbox_full: %d rows of %d bytes wait for workers; more wait at the stations", rows, size)
