"""Formatting of numbers, UTC times and untrusted text for display."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

from humanize import metric, precisedelta

NAME_MAX, KEY_MAX, TEXT_MAX, PATH_MAX = 48, 100, 600, 4096
"""The number of characters that are shown of a name, of a message's key, of a text, and of a path in a command."""

_OWN_WORDS = (
    "host ",
    "station ",
    "stations ",
    "session ",
    "segment",
    "the ",
    "there ",
    "of ",
    "own ",
    "logs ",
    "only ",
)
"""The beginnings of a finding's text that may be capitalised. Other texts begin with a name."""

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


def shown(text: str, length: int = TEXT_MAX) -> str:
    """Return untrusted text with its unprintable characters escaped, shortened to `length` characters."""
    if not text.isprintable():
        text = "".join(
            character if character.isprintable() else _escaped(character) for character in text[: 2 * length]
        )
    return text if len(text) <= length else text[: length - 1] + "…"


def _escaped(character: str) -> str:
    return character.encode("ascii", "backslashreplace").decode() if ord(character) > 127 else repr(character)[1:-1]


def sentence(text: str) -> str:
    """Return the text of a finding with a full stop, and with a capital unless it begins with a name."""
    return (text[:1].upper() + text[1:] if text.startswith(_OWN_WORDS) else text) + "."


def count(number: float) -> str:
    """Format a number with thousands separators, such as 1,234,567."""
    return f"{number:,.0f}"


def short(value: float) -> str:
    """Abbreviate a large number, such as 12.0 k or 3.40 M."""
    return metric(value) if value >= 10_000 else count(value)


def duration(us: float | None) -> str:
    """Format microseconds in one unit, such as "12.0 ms" or "2.08 hours". None gives a dash."""
    if us is None:
        return "–"
    if (seconds := us / 1_000_000) < 60:
        return metric(seconds, "s")
    unit = "minutes" if seconds < 3_600 else "hours" if seconds < 86_400 else "days"
    return precisedelta(seconds, unit, suppress=("months", "years"))


def share(part: float | None) -> str:
    """Format a fraction as a percentage. None gives a dash."""
    return "–" if part is None else f"{100 * part:.2f} %"


def instant(us: int) -> str:
    """Format microseconds since 1970 as UTC, such as "2027-01-15 12:00:03.500000". 0 gives an empty string."""
    return (_EPOCH + timedelta(microseconds=us)).strftime("%Y-%m-%d %H:%M:%S.%f") if us else ""
