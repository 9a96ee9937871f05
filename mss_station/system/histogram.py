"""A histogram of durations, as a snapshot of the station holds it."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Histogram:
    """The number of samples in each bucket, and their total duration."""

    counts: tuple[int, ...]
    total_s: float
