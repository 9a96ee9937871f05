"""Fault parameters of a simulated station, and the exceptions that interrupt its tick."""

from __future__ import annotations

from dataclasses import dataclass


class Crash(Exception):
    """The process crashes."""


class Halted(Exception):
    """The process stops permanently."""


class DiskFull(Exception):
    """The transaction failed because the disk is full."""


@dataclass(slots=True)
class StationFaults:
    """Timing and fault parameters of a station's driver. Times are microseconds."""

    one_by_one: bool = False
    """Run each input in its own tick and commit each `Persist` separately, instead of using group commit."""
    crash_per_effect: float = 0.0
    """Probability of a crash before each effect."""
    full_per_write: float = 0.0
    """Probability that a transaction fails because the disk is full."""
    tick_spacing: int = 1_000
    """Delay between an input and its tick under group commit."""
    down_time: tuple[int, int] = (1_000, 200_000)
    """Minimum and maximum time between a crash and the restart."""
