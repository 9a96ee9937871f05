"""The complete restatements in a run's logs (docs/reference/delivery-log.md, "Restatements")."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from roamcast.analytics.model.evidence import DAMAGED, OK, UNSIGNED, SegmentFile
from roamcast.middleware.model.delivery_log import RESTATED, RESTATED_MAIL, RESTATING


@dataclass(frozen=True, slots=True)
class Restatement:
    """A restatement whose events are all in the logs. Unless noted, the fields describe the station at its end."""

    station: int
    generation: int
    first_segment: int
    first_row: int
    last_segment: int
    last_row: int
    wall: int
    position: int
    written: int
    """The last entry that the station had created. The vector timestamps of later ones cover `delivered`."""
    delivered: tuple[int, ...]
    """The last entry of each origin that it had ordered, by slot."""
    delivered_before: tuple[int, ...]
    """The same when the restatement began."""
    closed: Mapping[int, tuple[int, int]]
    """(heir, cut) of the stations that had ended, by slot."""
    posted: int
    arrived: int
    """The last number and the last inbox position of station mail."""


def complete_restatements(segments: Sequence[SegmentFile]) -> Iterator[Restatement]:
    """Yield the restatements that lie in an unbroken run of intact segments. These are sorted by log and number."""
    marks: dict[str, Mapping[str, Any]] = {}
    previous = None
    for file in segments:
        if not (file.station and file.readable) or file.status == DAMAGED:
            continue
        if previous is None or not _continues(file, previous):
            marks = {}
        previous = file
        for mark in file.marks:
            if mark["event"] == RESTATING:
                marks = {}
            marks[mark["event"]] = {**mark, "segment": file.header["seq"]}
            if mark["event"] == RESTATED and RESTATING in marks:
                yield _restatement(file, marks.pop(RESTATING), marks.get(RESTATED_MAIL, {}), mark)


def _continues(file: SegmentFile, previous: SegmentFile) -> bool:
    return file.log == previous.log and previous.status in (OK, UNSIGNED) and file.header["prev"] == previous.end


def _restatement(
    file: SegmentFile, begin: Mapping[str, Any], mail: Mapping[str, Any], end: Mapping[str, Any]
) -> Restatement:
    closed = end["closed"]
    return Restatement(
        *file.log,
        first_segment=begin["segment"],
        first_row=begin["row"],
        last_segment=file.header["seq"],
        last_row=end["row"],
        wall=end["wall"],
        position=end["position"],
        written=end["written"],
        delivered=tuple(end["delivered"]),
        delivered_before=tuple(begin["delivered"]),
        closed={closed[at]: (closed[at + 1], closed[at + 2]) for at in range(0, len(closed), 3)},
        posted=mail.get("number", 0),
        arrived=mail.get("position", 0),
    )
