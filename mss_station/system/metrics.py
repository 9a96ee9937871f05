"""The station's counters, commit latencies and rate-limited log lines."""

from __future__ import annotations

import hashlib
import logging
import secrets
import time
from bisect import bisect_left
from collections import deque
from collections.abc import Mapping
from typing import Final, cast

from roamcast.middleware.model.effects import Notice, Reject
from roamcast.mss_station.system.histogram import Histogram
from roamcast.transport.plain_text import printable

LINE_INTERVAL_S: Final = 10.0
"""The minimum time between two lines of one event. The later line reports how many were suppressed."""

KEYS_MAX: Final = 1_024
"""The most events whose rate limit is tracked."""
NAMES_MAX: Final = 512
"""The most distinct counters."""
FIELD_CHARS_MAX: Final = 200
LEVELS: Final = {"info": logging.INFO, "warning": logging.WARNING, "alarm": logging.ERROR}
COMMITS_KEPT: Final = 1_024
COMMIT_BOUNDS_S: Final = (0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0)
"""The inclusive upper bounds of the histogram's buckets. A last bucket has the longer commits."""

_log = logging.getLogger("roamcast.station")


class Metrics:
    """Counters by name, the durations of recent commits, and a rate limiter for the log."""

    def __init__(self) -> None:
        self.counters: dict[str, int] = {}
        self._commits: deque[float] = deque(maxlen=COMMITS_KEPT)
        self._commit_counts = [0] * (len(COMMIT_BOUNDS_S) + 1)
        self._commit_total_s = 0.0
        self._salt = secrets.token_bytes(16)
        self._lines: dict[str, tuple[float, int]] = {}
        """By event: the time of its last line, and the number of lines suppressed since."""

    def count(self, name: str, by: int = 1) -> None:
        """Add `by` to the counter `name`, or to "other" if there are too many counters."""
        if name not in self.counters and len(self.counters) >= NAMES_MAX:
            name = "other"
        self.counters[name] = self.counters.get(name, 0) + by

    def committed(self, seconds: float) -> None:
        """Count a commit that took `seconds`."""
        self.count("commits")
        self._commits.append(seconds)
        self._commit_counts[bisect_left(COMMIT_BOUNDS_S, seconds)] += 1
        self._commit_total_s += seconds

    def commit_histogram(self) -> Histogram:
        """Return the durations of all commits since the start."""
        return Histogram(tuple(self._commit_counts), self._commit_total_s)

    def commit_p99_ms(self) -> float | None:
        """Return the 99th percentile of recent commit durations in milliseconds, or None before the first commit."""
        if not self._commits:
            return None
        ordered = sorted(self._commits)
        return round(1_000 * ordered[(99 * (len(ordered) - 1)) // 100], 3)

    def reject(self, effect: Reject) -> None:
        """Count a rejected frame by its code, and log it with a rate limit per code."""
        self.count(f"reject.{effect.code}")
        source = self._label(effect.source) if isinstance(effect.source, bytes) else f"slot {effect.source}"
        text = f"{effect.code}: {effect.text} (from {source})"
        self.line(logging.WARNING, "rejected", text, effect.code, {"code": effect.code, "source": source})

    def _label(self, channel: bytes) -> str:
        """Return a log label for a channel. It hides the routing id, which a hostile client could reuse."""
        return f"channel {hashlib.blake2b(channel, digest_size=4, key=self._salt).hexdigest()}"

    def notice(self, effect: Notice, grant: str | None = None) -> None:
        """Count a notice by its event, and log it with a rate limit on identical notices.

        `grant` is the command that grants a right whose lack the notice reports. It is never shortened.
        """
        self.count(f"notice.{effect.event}")
        if effect.event == "backlog-discarded":
            self.count("messages_discarded", cast(int, effect.fields["messages"]))
        fields = " ".join(f"{key}={value}"[:FIELD_CHARS_MAX] for key, value in effect.fields.items())
        text, named = fields, effect.fields
        if grant is not None:
            text = f"{fields}; to grant it for every recipient or topic that the setting covers: {grant}"
            named = {**named, "grant": grant}
        self.line(LEVELS[effect.level], effect.event, text, fields, named)

    def line(
        self, level: int, event: str, text: str, key: object = None, fields: Mapping[str, object] | None = None
    ) -> None:
        """Log "`event`: `text`", at most once per `LINE_INTERVAL_S` for each pair of `event` and `key`.

        `fields` are the values in `text` by name. They become the attribute `fields` of the log record.
        """
        now = time.monotonic()
        name = event if key is None else f"{event}:{key}"
        since, suppressed = self._lines.get(name, (now - LINE_INTERVAL_S, 0))
        if now - since < LINE_INTERVAL_S:
            self._lines[name] = (since, suppressed + 1)
            return
        if len(self._lines) >= KEYS_MAX:
            self._lines.clear()
        self._lines[name] = (now, 0)
        more = f" ({suppressed} more since the last line)" if suppressed else ""
        named = {**(fields or {}), **({"suppressed": suppressed} if suppressed else {})}
        _log.log(level, "%s: %s%s", event, printable(text), more, extra={"fields": named})
