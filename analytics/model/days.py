"""Conversions between UTC days and timestamps, using only the standard library."""

from __future__ import annotations

from datetime import UTC, date, datetime, timedelta

HOUR = 3_600_000_000
DAY = 24 * HOUR
"""us"""

WHOLE = "all"
"""In place of a day: a run over all that there is."""


def today() -> date:
    """The UTC day it is."""
    return datetime.now(UTC).date()


def span(day: str) -> tuple[int, int]:
    """Begin and end of a UTC day, us."""
    begin = datetime.combine(date.fromisoformat(day), datetime.min.time(), UTC)
    end = begin + timedelta(days=1)
    return int(begin.timestamp()) * 1_000_000, int(end.timestamp()) * 1_000_000


def parse_day(text: str, now: date) -> str:
    """Return `WHOLE` or a day as YYYY-MM-DD. `text` may also be `yesterday` or YYYYMMDD, and `now` is the UTC day.

    Raises:
        ValueError: It is no date, or that day is not over.
    """
    if text == WHOLE:
        return WHOLE
    if text == "yesterday":
        return (now - timedelta(days=1)).isoformat()
    try:
        day = datetime.strptime(text, "%Y%m%d" if len(text) == 8 and text.isdigit() else "%Y-%m-%d").date()
    except ValueError:
        raise ValueError(f"{text!r} is not a valid date; use YYYY-MM-DD, YYYYMMDD, `yesterday` or `all`") from None
    if day >= now:
        raise ValueError(f"{day} is not over yet (today is {now} in UTC); use `all` to audit all logs so far")
    return day.isoformat()
