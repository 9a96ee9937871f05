"""The choices of working tables that a day's folder keeps. This module needs only the standard library."""

from __future__ import annotations

CHOICES = ("all", "no-orders", "timelines", "minimal")

ALWAYS = ("findings", "hosts", "segments", "topics")
"""The report's page and later nights refer to these."""

FOR_TIMELINES = (
    "acks",
    "clients",
    "duplicates",
    "ended",
    "findings",
    "handoffs",
    "members",
    "messages",
    "orders",
    "pending",
    "ranges",
    "resumed",
    "segments",
    "sessions",
    "unchecked",
)


def is_kept(table: str, choice: str) -> bool:
    """Return whether one of `CHOICES` includes a table."""
    if choice == "no-orders":
        return table != "orders"
    return choice == "all" or table in ALWAYS or (choice == "timelines" and table in FOR_TIMELINES)
