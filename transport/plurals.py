"""Write a number with its noun, for the output of the station's commands and the audit's reports."""

from __future__ import annotations


def counted(number: int, noun: str, plural: str = "") -> str:
    """Return "1 message" or "2,000 messages". Pass `plural` for a noun whose plural is irregular."""
    return f"{number:,.0f} {noun if number == 1 else plural or noun + 's'}"
