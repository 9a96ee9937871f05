"""Keep the inbox's waiting rows within `--inbox-max` and `--inbox-bytes-max`.

Counting the rows is slow, so the bridge does it rarely. Workers can only make room. The bridge can therefore subtract
each insertion from the room that it found last, and count again when that gets short.

With holds, a sender's rows count only up to its share. The stations may have stored more of its messages before the
hold began, and other senders' messages wait behind those. The excess therefore goes into a reserve, outside the limits.
Whatever does not fit into the reserve counts against the limits again.
"""

from __future__ import annotations

import logging
import math
import time
from collections.abc import Mapping
from typing import Final

from roamcast.mh_agent import AgentSettings
from roamcast.mss_station.backend.bridge.progress import Options, Progress
from roamcast.mss_station.backend.bridge.session import DatabaseSession
from roamcast.mss_station.backend.bridge.usage import NOTHING, Usage

ROW_BYTES: Final = "octet_length(body) + pg_column_size(headers) + coalesce(octet_length(raw_headers), 0)"
"""The size of a row's message. It reads no large value."""
MEASURE: Final = f"SELECT count(*), coalesce(sum({ROW_BYTES}), 0) FROM roamcast.inbox WHERE state = 'waiting'"
BY_SENDER: Final = f"""
SELECT sender, count(*) AS rows, sum({ROW_BYTES}) AS size FROM roamcast.inbox WHERE state = 'waiting' GROUP BY sender
"""
MEASURE_SHARES: Final = f"""
SELECT CASE WHEN rows >= %s OR size >= %s THEN sender END, sum(rows)::bigint, sum(size)::bigint
FROM ({BY_SENDER}) AS senders GROUP BY 1
"""
RESERVE: Final = Usage(1_000_000, 256 << 20)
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
        """A lower bound of the room: the result of the last count, less the insertions since."""
        self._share = options.share
        self._full: set[str] = set()
        """The senders that had filled their share at the last count."""
        self._reserve = NOTHING
        """The unused part of `RESERVE`."""
        self._measure_at = self._measure_s = self._log_at = 0.0

    def room(self, wanted: int) -> int:
        """Return how many of `wanted` messages may be inserted now. The last one may exceed the limit of bytes."""
        if (self._messages_left < wanted or self._progress.is_paused) and time.monotonic() >= self._measure_at:
            self._measure()
        return math.ceil(min(wanted, self._messages_left))

    def use(self, added: Mapping[str, Usage]) -> None:
        """Note the rows that were inserted, by sender."""
        for sender, usage in added.items():
            counted = self._beyond_reserve(usage) if sender in self._full else usage
            self._rows_left -= counted.rows
            self._bytes_left -= counted.size

    def _beyond_reserve(self, excess: Usage) -> Usage:
        """Put `excess` into the reserve, and return the part that does not fit."""
        rest, self._reserve = excess - self._reserve, self._reserve - excess
        return rest

    def _count(self) -> Usage:
        """Return the waiting rows that count against the limits."""
        if (share := self._share) is None:
            return Usage(*self._session.run(MEASURE)[0])
        self._full, self._reserve, counted = set(), RESERVE, NOTHING
        for sender, rows, size in self._session.run(MEASURE_SHARES, [share.rows, share.size]):
            usage, excess = Usage(rows, size), NOTHING
            if sender is not None:
                self._full.add(sender)
                excess = usage - share
            counted += usage - excess + self._beyond_reserve(excess)
        return counted

    @property
    def _messages_left(self) -> float:
        return max(0, min(self._rows_left, self._bytes_left / MESSAGE_BYTES_MAX))

    def _measure(self) -> None:
        started = time.monotonic()
        counted = self._count()
        rows, size = counted.rows, counted.size
        now = time.monotonic()
        cost_s = min(self._measure_s, now - started)  # a single slow count may only have waited for a lock
        self._measure_s = now - started
        self._measure_at = now + min(max(MEASURE_S_MIN, cost_s / MEASURE_SHARE), MEASURE_S_MAX)
        self._rows_left, self._bytes_left = self._rows_max - rows, self._bytes_max - size
        self._progress.is_paused = rows >= FULL * self._rows_max or size >= FULL * self._bytes_max
        if self._progress.is_paused and now >= self._log_at:
            self._log_at = now + LOG_S
            _log.warning("inbox_full: %d rows of %d bytes wait for workers; more wait at the stations", rows, size)
