"""Conversions between UTC days and timestamps, using only the standard library."""

from __future__ import annotations

import re
from datetime import UTC, date, datetime, timedelta

HOUR = 3_600_000_000
DAY = 24 * HOUR
"""`HOUR` and `DAY` are in microseconds."""

WHOLE = "all"
"""Stands in place of a day for one run over all logs."""


def today() -> date:
    """Return the current UTC day."""
    return datetime.now(UTC).date()


def is_day(name: str) -> bool:
    """Return whether the name of a folder is a day, as YYYY-MM-DD."""
    try:
        return bool(re.fullmatch(r"\d{4}-\d\d-\d\d", name) and date.fromisoformat(name))
    except ValueError:
        return False


def day_after(day: str) -> str:
    """Return the next day."""
    return str(date.fromisoformat(day) + timedelta(days=1))


def days_from(first: str, last: str) -> list[str]:
    """Return the days from `first` to `last`, including both."""
    ordinals = range(date.fromisoformat(first).toordinal(), date.fromisoformat(last).toordinal() + 1)
    return [date.fromordinal(ordinal).isoformat() for ordinal in ordinals]


def day_of(time: int) -> str:
    """Return the UTC day of a time in microseconds, or an empty string if no date has it."""
    try:
        return (date(1970, 1, 1) + timedelta(time // DAY)).isoformat()
    except OverflowError:
        return ""


def span(day: str) -> tuple[int, int]:
    """Return the start of a UTC day and that of the next one, in microseconds since 1970."""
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
    if text == "today":
        text = now.isoformat()
    try:
        day = datetime.strptime(text, "%Y%m%d" if len(text) == 8 and text.isdigit() else "%Y-%m-%d").date()
    except ValueError:
        raise ValueError(f"{text!r} is not a valid date; use YYYY-MM-DD, YYYYMMDD, `yesterday` or `all`") from None
    if day >= now:
        raise ValueError(f"{day} is not over yet (today is {now} in UTC); use `all` to audit all logs so far")
    return day.isoformat()


def parse_days(text: str, now: date) -> list[str]:
    """Return what `parse_day` accepts as a list of one, or all days of FROM..TO. Raises ValueError."""
    first, dots, last = map(str.strip, text.partition(".."))
    if not dots:
        return [parse_day(text, now)]
    if not (first and last) or WHOLE in (first, last):
        raise ValueError(
            f"{text!r} is not a range of days; write it as 2024-03-01..2024-03-05 or 2024-03-01..yesterday"
        )
    if not (days := days_from(parse_day(first, now), parse_day(last, now))):
        raise ValueError(f"{text!r} ends before it begins")
    return days
