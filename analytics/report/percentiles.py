"""Percentiles and chart bars from duration histograms (model/histograms.py). Times are microseconds."""

from __future__ import annotations

import math
from dataclasses import dataclass

import numpy as np
import numpy.typing as npt

from roamcast.analytics.model.histograms import NEGATIVE, PER_DECADE
from roamcast.analytics.model.tables import Ints

Floats = npt.NDArray[np.float64]

BARS_PER_DECADE = 8
"""A divisor of `PER_DECADE`."""


@dataclass(frozen=True, slots=True)
class Percentiles:
    """The durations of several groups, by index. A percentile is NaN if its group has none."""

    count: Ints
    negative: Ints
    p50: Floats
    p99: Floats


def percentiles_of(group: Ints, bucket: Ints, count: Ints, groups: int) -> Percentiles:
    """Return the percentiles of histogram rows, for the groups 0 to `groups` - 1."""
    timed = bucket != NEGATIVE
    order = np.lexsort((bucket[timed], group[timed]))
    buckets, below = bucket[timed][order], np.cumsum(count[timed][order])
    total = np.bincount(group[timed], count[timed], minlength=groups)
    before = np.cumsum(total) - total
    present = np.flatnonzero(total)

    def percentile(share: float) -> Floats:
        values = np.full(groups, math.nan)
        rows = np.searchsorted(below, before[present] + share * total[present])
        values[present] = 10 ** ((buckets[rows] + 0.5) / PER_DECADE)
        return values

    negative = np.bincount(group[~timed], count[~timed], minlength=groups)
    return Percentiles(
        (total + negative).astype(np.int64), negative.astype(np.int64), percentile(0.5), percentile(0.99)
    )


def rounded(value: float, highest: int | None = None) -> int | None:
    """Return a percentile for JSON, which has no NaN. It is at most `highest`, the exact maximum, if that is known."""
    if math.isnan(value):
        return None
    return round(value) if highest is None else min(round(value), highest)


def bars(bucket: Ints, count: Ints) -> list[list[int]]:
    """Return [from, to, count] of each bar that is not empty."""
    timed = bucket != NEGATIVE
    heights = np.bincount(bucket[timed] * BARS_PER_DECADE // PER_DECADE, count[timed]).astype(np.int64)
    return [
        [round(10 ** (bar / BARS_PER_DECADE)), round(10 ** ((bar + 1) / BARS_PER_DECADE)), int(heights[bar])]
        for bar in np.flatnonzero(heights).tolist()
    ]
