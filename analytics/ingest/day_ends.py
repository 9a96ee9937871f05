"""The end of a day in the log of a station whose clock has stepped across midnight.

A night must read a prefix of each log. Normally the dates say where it ends, but after such a step they do not rise.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable

from roamcast.analytics.model.evidence import FORGED, SegmentFile
from roamcast.analytics.model.options import MARGIN


def day_ends(files: Iterable[SegmentFile], until: int) -> dict[tuple[int, int], int]:
    """Return the number of the day's last segment, for each log in which a segment of the day follows a later one.

    Such a clock passes midnight several times. A step overshoots, so the pass that lands closest to midnight counts.
    """
    logs: dict[tuple[int, int], dict[int, int]] = defaultdict(dict)
    for file in files:
        if file.station and file.status != FORGED:
            logs[file.log][file.header["seq"]] = file.header["opened"]
    ends = {}
    for log, opened in logs.items():
        last = max((seq for seq, time in opened.items() if time < until), default=0)
        later = {seq: time for seq, time in opened.items() if time >= until}
        if min(later, default=last) < last:
            passes = [(time, seq - 1) for seq, time in later.items() if opened.get(seq - 1, until) < until]
            time, seq = min(passes, default=(until, last))
            ends[log] = seq if time < until + MARGIN else last
    return ends
