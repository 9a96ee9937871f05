"""Formatting of numbers, UTC times and untrusted text for display."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

NAME_MAX, TEXT_MAX = 48, 600
"""The number of characters that are shown of a name and of a text."""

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
    """Abbreviate a number, such as 12 k or 3.4 M."""
    for unit, letter in ((1_000_000_000, "G"), (1_000_000, "M"), (10_000, "k")):
        if value >= unit:
            unit = min(unit, 1_000) if letter == "k" else unit
            return f"{value / unit:.3g} {letter}"
    return f"{value:,.0f}"


def counted(number: int, thing: str, things: str = "") -> str:
    """Format a number with its noun, such as "1 host" or "2 hosts". `things` is an irregular plural."""
    return f"{count(number)} {thing if number == 1 else things or thing + 's'}"


def listed(parts: list[str]) -> str:
    """Join parts as in "a, b and c"."""
    return parts[0] if len(parts) == 1 else ", ".join(parts[:-1]) + " and " + parts[-1] if parts else ""


def duration(us: float | None) -> str:
    """Format microseconds, such as "12.0 ms" or "2 h 05 min". None gives a dash."""
    if us is None:
        return "–"
    for limit, unit, name in ((1_000, 1, "µs"), (1_000_000, 1_000, "ms"), (60_000_000, 1_000_000, "s")):
        if us < limit * 0.9995:
            value = us / unit
            return f"{value:.{0 if value >= 99.5 or unit == 1 else 1 if value >= 9.95 else 2}f} {name}"
    minutes, seconds = divmod(round(us / 1_000_000), 60)
    hours, minutes = divmod(minutes, 60)
    days, hours = divmod(hours, 24)
    if days:
        return f"{days} d {hours:02} h"
    return f"{hours} h {minutes:02} min" if hours else f"{minutes} min {seconds:02} s"


def share(part: float | None) -> str:
    """Format a fraction as a percentage. None gives a dash."""
    return "–" if part is None else f"{100 * part:.2f} %"


def instant(us: int) -> str:
    """Format microseconds since 1970 as UTC, such as "2027-01-15 12:00:03.500000". 0 gives an empty string."""
    return (_EPOCH + timedelta(microseconds=us)).strftime("%Y-%m-%d %H:%M:%S.%f") if us else ""
