"""The record of what a day was built from. It has its own folder, because partitions outlive their day's report."""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass

from roamcast.analytics.model.counted import SegmentRange, merge_ranges
from roamcast.analytics.model.days import day_of, span
from roamcast.analytics.model.evidence import JOURNAL_STATUSES
from roamcast.analytics.model.tables import VIOLATION
from roamcast.analytics.nightly.nights import Night
from roamcast.analytics.storage.interface import Output, PublishError
from roamcast.middleware.model.delivery_log import SKIPPED

FOLDER = "sources"
FILE = "sources.json"

JournalSegment = tuple[str, int, int]
"""(host, incarnation, number)"""


@dataclass(frozen=True, slots=True)
class Sources:
    """The sources of one day's report and partitions."""

    group: str
    segments: tuple[SegmentRange, ...]
    """The stations' segments, including those that reached the day through the carried state."""
    journals: tuple[JournalSegment, ...] = ()
    """The undamaged journal segments of hosts with a violation or with expired messages, on which rows depend."""
    start: str = ""
    """The digest of the previous day's positions, if the rows are known to continue from them."""
    end: str = ""
    """The digest of the day's own positions."""

    @classmethod
    def of(cls, night: Night) -> Sources:
        """Return the sources of a night."""
        report, options = night.report, night.report.options
        harmed = {row["host"] for row in report.findings.to_pylist() if row["severity"] == VIOLATION}
        journals = (
            (file.header["id"], file.header["incarnation"], file.header["seq"])
            for file in report.loaded.segments
            if not file.is_station and file.status in JOURNAL_STATUSES and file.wall_last >= options.since
            if file.header["id"] in harmed or file.used.get(SKIPPED)
        )
        start = options.counted.digest if options.counted.until == options.since else ""
        counted = night.state.counted
        return cls(report.loaded.group, counted.segments, tuple(journals), start, counted.digest)

    @classmethod
    def read(cls, output: Output, day: str) -> Sources | None:
        """Return the record of a day. Releases up to 0.3.0 wrote none. Raises PublishError and OSError."""
        path = f"{FOLDER}/{day}/{FILE}"
        try:
            with output.open(path) as file:
                plain = json.loads(file.read())
            journals = tuple((str(host), int(incarnation), int(seq)) for host, incarnation, seq in plain["journals"])
            return cls(
                str(plain["group"]), merge_ranges(plain["segments"]), journals, str(plain["start"]), str(plain["end"])
            )
        except FileNotFoundError:
            return None
        except (ValueError, KeyError, TypeError) as error:
            raise PublishError(f"{output.shown(path)} is damaged ({error}): restore or delete it") from None

    def write(self, output: Output, day: str, run: str) -> None:
        """Replace the record of a day. Raises PublishError."""
        with output.replacing(f"{FOLDER}/{day}", run) as create, create(FILE) as file:
            file.write(json.dumps(asdict(self)).encode() + b"\n")


def is_outdated(output: Output, day: str) -> bool:
    """Return whether the records show that a day does not begin where the previous one ends. See `Sources.read`."""
    own, previous = Sources.read(output, day), Sources.read(output, day_of(span(day)[0] - 1))
    return own is not None and previous is not None and own.start != previous.end
