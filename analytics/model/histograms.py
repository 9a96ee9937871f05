"""The buckets of duration histograms. They can be added up, and give percentiles that are accurate to 3.7 %."""

from __future__ import annotations

PER_DECADE = 64
"""A duration of d microseconds is in bucket floor(log10(d) * PER_DECADE)."""

NEGATIVE = -1
"""The bucket of durations that two stations' clocks make negative."""
