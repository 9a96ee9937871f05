"""Conversion between text such as 30d, 250ms or 256MiB and integer microseconds or bytes."""

from __future__ import annotations

import re
from typing import Final

from roamcast.middleware.model.settings import DAY, MS, SECOND

DURATIONS: Final = {"us": 1, "ms": MS, "s": SECOND, "min": 60 * SECOND, "h": 3_600 * SECOND, "d": DAY}
SIZES: Final = {"B": 1, "KiB": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30, "TiB": 1 << 40}
DIGITS_MAX: Final = 18
_NUMBER: Final = re.compile(rf"([0-9]{{1,{DIGITS_MAX}}}) ?([A-Za-z]*)")


def read_number(text: str, units: dict[str, int]) -> int | None:
    """Parse a number with an optional unit. Return its value in the base unit, or None if it is malformed."""
    match = _NUMBER.fullmatch(text.strip())
    if match is None:
        return None
    factor = units.get(match[2]) if match[2] else 1
    return None if factor is None else int(match[1]) * factor


def format_number(number: int, units: dict[str, int]) -> str:
    """Format `number` in the largest unit that divides it, or zero in the smallest unit."""
    if number == 0:
        return f"0{min(units, key=units.__getitem__)}"
    unit = max((unit for unit, factor in units.items() if number % factor == 0), key=units.__getitem__)
    return f"{number // units[unit]}{unit}"
