"""The segments that a night needs although their dates say otherwise.

A night must read consecutive segments. After a clock has stepped across midnight their dates do not rise, and a segment
is opened only when its first events are written, which can be on a later day.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import Any

from roamcast.analytics.model.evidence import FORGED, OK, SegmentFile
from roamcast.analytics.model.options import MARGIN

Journal = tuple[str, str, int]
"""(group, host, incarnation)"""


def day_ends(files: Iterable[SegmentFile], until: int) -> dict[tuple[int, int], int]:
    """Return the number of the day's last segment, for each log in which a segment of the day follows later events.

    Such a clock passes midnight several times. A step overshoots, so the pass that lands closest to midnight counts.
    """
    logs: dict[tuple[int, int], dict[int, int]] = defaultdict(dict)
    clipped: dict[tuple[int, int], list[int]] = defaultdict(list)
    for file in files:
        if file.station and file.status != FORGED:
            logs[file.log][file.header["seq"]] = file.header["opened"]
            if file.status == OK and sum(file.used.values()) < file.count:
                clipped[file.log].append(file.header["seq"])
    ends = {}
    for log, opened in logs.items():
        last = max((seq for seq, time in opened.items() if time < until), default=0)
        later = {seq: time for seq, time in opened.items() if time >= until}
        if min(later, default=last) < last:
            passes = [(time, seq - 1) for seq, time in later.items() if opened.get(seq - 1, until) < until]
            time, seq = min(passes, default=(until, last))
            ends[log] = seq if time < until + MARGIN else last
        elif min(clipped[log], default=last) < last:
            ends[log] = last
    return ends


def opened_late(later: Iterable[SegmentFile], until: int) -> dict[tuple[int, int], int]:
    """Return the number of the day's last segment, for each log whose first `later` one has events of the day."""
    return {file.log: file.header["seq"] for file in later if file.readable and 0 < file.wall_first < until}


def journal_of(header: Mapping[str, Any]) -> Journal | None:
    """Return the journal to which the segment with this header belongs, if any."""
    if header.get("writer") != "journal":
        return None
    return str(header.get("group")), str(header.get("id")), int(header.get("incarnation") or 0)


def journal_spans(files: Iterable[SegmentFile]) -> dict[Journal, range]:
    """Return the numbers from the first segment up to the last, for each journal that lacks some in between."""
    numbers: dict[Journal, set[int]] = defaultdict(set)
    for file in files:
        if journal := journal_of(file.header):
            numbers[journal].add(file.header["seq"])
    return {key: range(min(seqs), max(seqs)) for key, seqs in numbers.items() if max(seqs) - min(seqs) >= len(seqs)}
