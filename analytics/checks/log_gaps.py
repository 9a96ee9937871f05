"""The gaps in the stations' logs: those that are carried, and those that the findings about the files show."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from roamcast.analytics.checks.findings import Finding
from roamcast.analytics.derived.restatements import Restatement
from roamcast.analytics.derived.roster import Roster
from roamcast.analytics.engines.workspace import Workspace
from roamcast.analytics.ingest.loading import LoadedFiles
from roamcast.analytics.model.days import DAY, day_of
from roamcast.analytics.model.doubts import LOG_LOST, Doubt
from roamcast.analytics.model.evidence import OK, SegmentFile
from roamcast.analytics.model.ids import NEVER
from roamcast.analytics.model.options import Options
from roamcast.analytics.model.tables import UNDECIDED

_OF_SEGMENTS = ("segment_damaged", "segment_torn", "segment_open", "segment_missing", "head_missing")
_OF_THE_END = ("station_log_missing", "log_ends_early")
_ABSENCES = (*_OF_SEGMENTS, *_OF_THE_END)
"""The findings that leave the rest of a log trustworthy."""


@dataclass(frozen=True, slots=True)
class Gaps:
    """The gaps that a night knows."""

    rows: list[Doubt]
    findings: list[Finding]
    """The findings about the gaps that affect the day."""
    repairs: list[Restatement]
    """The restatements from which the night takes what the gaps have hidden."""


def find_gaps(findings: Sequence[Finding], loaded: LoadedFiles, roster: Roster, options: Options) -> Gaps:
    """Return the carried gaps, and one more for each station with findings about its files."""
    carried = [doubt for doubt in options.doubts if not doubt.host]
    begin = min(
        (file.header.get("opened", 0) for file in loaded.segments if file.station and file.status == OK), default=0
    )
    gaps = Gaps([], [], [])
    for slot in sorted({*(row["station"] for row in findings), *roster.lost, *(gap.station for gap in carried)}):
        files = [file for file in loaded.segments if slot and file.station == slot and file.status == OK]
        log = _Log(slot, files, [gap for gap in carried if gap.station == slot], roster, options, begin)
        found = [row for row in findings if row["station"] == slot and not log.has_given_up(row)]
        for gap in log.gaps(found):
            repairs = [] if gap.restated_at else log.repairs(gap)
            gaps.rows.append(replace(gap, restated_at=max(each.wall for each in repairs)) if repairs else gap)
            gaps.repairs.extend(each for each in repairs if each not in gaps.repairs)
            if gap.affects_day or log.leaves_whole_run_undecided(gap):
                own = {"kind": gap.cause, "severity": UNDECIDED, "station": slot, "witness": gap.witness}
                gaps.findings.extend(found or [own])
    return gaps


def with_extents(workspace: Workspace, gaps: Sequence[Doubt], options: Options) -> list[Doubt]:
    """Return the gaps with what the other logs show of their extent.

    Later nights do not widen a gap. They look again for its unknown entries that are not settled, because a station
    that was cut off may have ordered them since.
    """
    listed = {(gap.station, gap.last_segment) for gap in options.doubts}

    def last_settled(gap: Doubt) -> int:
        return options.floor.get(gap.station, 1) - 1

    def is_unmeasured(gap: Doubt) -> bool:
        has_no_entries = gap.first_segment == 1 and gap.station not in options.floor
        is_open = gap.affects_day or gap.last_unknown > last_settled(gap)
        return gap.cause != LOG_LOST and (is_open or has_no_entries or (gap.station, gap.last_segment) not in listed)

    def widened(gap: Doubt) -> Doubt:
        extent = extents.get((gap.station, gap.restated_at)) or extents[gap.station, 0]
        until = max(gap.until, extent["last_unplaced"] - options.margin) if gap.affects_day else gap.until
        last_unknown = max(min(gap.last_unknown, last_settled(gap)) if gap.is_final else 0, extent["last_unknown"])
        return replace(gap, until=until, last_unknown=last_unknown)

    rows = workspace.fetch("gap_extents") if any(map(is_unmeasured, gaps)) else []
    extents = {(row["station"], row["restated_at"]): row for row in rows}
    return [widened(gap) if is_unmeasured(gap) and (gap.station, 0) in extents else gap for gap in gaps]


@dataclass(frozen=True, slots=True)
class _Log:
    """One station's intact segments, and its gaps as the previous night listed them."""

    slot: int
    files: list[SegmentFile]
    listed: list[Doubt]
    roster: Roster
    options: Options
    begin: int
    """The time of the oldest segment of any station that the night has."""

    def has_given_up(self, finding: Finding) -> bool:
        """Return whether a finding is about segments without which an earlier night was settled."""
        return finding["kind"] in _OF_SEGMENTS and any(
            gap.is_final and gap.first_segment <= finding["place"] and _last_of(finding) <= gap.last_segment
            for gap in self.listed
        )

    def gaps(self, findings: Sequence[Finding]) -> Iterator[Doubt]:
        """Yield the final gaps, and at most one that affects the day or is awaited."""
        is_trusted = all(row["kind"] in _ABSENCES for row in findings)
        if self.slot in self.roster.lost and is_trusted:
            gap = self._lost(findings)
        elif findings:
            gap = self._hole(findings) if self.slot and is_trusted else self._untrusted(findings)
        else:
            gap = None
        yield from (old for old in self.listed if old.is_final and not (gap and _continues(gap, old)))
        if gap:
            yield replace(gap, since=min([gap.since, *(old.since for old in self.listed if _continues(gap, old))]))

    def leaves_whole_run_undecided(self, gap: Doubt) -> bool:
        """Return whether a run over all logs lacks the end of this lost station's log.

        The checks do not take that for a gap of the day, which has no end and would excuse a send that vanishes weeks
        later. A station without any segment has a finding of its own, unless it was lost before the logs begin.
        """
        is_whole_run = not self.options.until
        return is_whole_run and gap.cause == LOG_LOST and bool(self.files) and self._ends_before(gap.until)

    def repairs(self, gap: Doubt) -> list[Restatement]:
        """Return the station's first restatement after a gap or, if it ended without one, that of each other."""
        later = [
            each
            for each in self.roster.restatements
            if each.station == self.slot
            and (each.first_segment > gap.last_segment if gap.last_segment else each.wall >= gap.until)
        ]
        if gap.cause == LOG_LOST or not later:
            later = [each for each in self.roster.restatements if self.slot in each.closed]
        first = min((each.wall for each in later), default=0)
        return list({each.station: each for each in reversed(later) if each.wall < first + DAY}.values())

    def _lost(self, findings: Sequence[Finding]) -> Doubt | None:
        """Return the gap of a lost station. Its open segment is lost with it, even if no finding shows that.

        There is no gap if the station has closed a segment after the loss, and nothing else is missing. Later nights no
        longer read that segment, but a state of 0.5.0 or later would list the gap if there were one.
        """
        listed = [gap for gap in self.listed if gap.cause == LOG_LOST]
        declared = max(row["wall"] for row in self.roster.station_ends if row["slot"] == self.slot)
        was_complete = self.slot in self.options.before.ended and not listed and not self.options.ignored_later_subs
        is_complete = not findings and (was_complete or any(file.closed >= declared for file in self.files))
        if is_complete or any(gap.is_final for gap in listed):
            return None
        first = self._first_segment(findings)
        is_new = not listed and self.slot not in self.options.before.ended and declared >= self.begin
        # The loss may itself be in a gap. The night of that day has then reported that this log ends early.
        was_reported = declared < self.options.unaudited_from and any(gap.first_segment == first for gap in self.listed)
        is_of_day = (is_new and not was_reported) or declared >= self.options.since
        ends_early = bool(self.options.until) and self._ends_before(declared)
        affects_day = is_of_day and (bool(findings) or ends_early)
        is_certain = any(row["kind"] in _OF_SEGMENTS for row in findings)
        lack = (
            f"with it its log from segment {first} on"
            if is_certain
            else f"may have logged more after segment {first - 1}"
        )
        return Doubt(
            station=self.slot,
            first_segment=first,
            cause=LOG_LOST,
            witness=f"station {self.slot} was lost, and {lack if first > 1 else 'its log is missing'}",
            since=self._day_of_segment(first, declared),
            until=declared,
            is_awaited=affects_day and bool(findings),
            affects_day=affects_day,
        )

    def _ends_before(self, time: int) -> bool:
        return all(file.closed < time for file in self.files)

    def _hole(self, findings: Sequence[Finding]) -> Doubt:
        """Return one gap that spans all the segments which the findings name."""
        first = self._first_segment(findings)
        last = max(_last_of(row) if row["kind"] in _OF_SEGMENTS else NEVER for row in findings)
        after = [file for file in self.files if file.header["seq"] > last]
        last, until = (last, after[0].header.get("opened", NEVER)) if after else (0, NEVER)
        listed = [gap for gap in self.listed if (gap.first_segment, gap.last_segment) == (first, last)]
        part = f"segment {first}" if first == last else f"segments {first} to {last}"
        gap = Doubt(
            station=self.slot,
            first_segment=first,
            last_segment=last,
            cause=min((row["kind"] for row in findings), key=_ABSENCES.index),
            witness=f"the log of station {self.slot} is incomplete "
            + (f"in {part}" if last else f"from segment {first} on"),
            since=self._day_of_segment(first, until),
            until=max([until, *(old.until for old in listed)]),
            last_unknown=max((old.last_unknown for old in listed), default=0),
        )
        # If the audit itself starts after the beginning of the logs, it does not wait for that.
        is_start = not self.options.before.heads and len(after) == len(self.files)
        was_reported = any(old.first_segment == first and old.last_segment in (0, last) for old in self.listed)
        is_over = gap.until <= self.options.unaudited_from and bool(self.repairs(gap)) and (is_start or was_reported)
        return replace(gap, affects_day=not is_over, is_awaited=not (is_over and is_start))

    def _untrusted(self, findings: Sequence[Finding]) -> Doubt:
        kinds = [row["kind"] for row in findings]
        return Doubt(
            station=self.slot,
            cause=min(kinds, key=lambda kind: kind in _ABSENCES),
            witness=f"the log of station {self.slot} cannot be relied on"
            if self.slot
            else "logs are missing or unreadable, and their station is unknown",
            since=self._day_of_segment(0, NEVER),
            is_awaited=True,
            affects_day=True,
        )

    def _first_segment(self, findings: Sequence[Finding]) -> int:
        heads = [seq for (slot, _), (seq, _) in self.options.before.heads.items() if slot == self.slot]
        newest = max([0, *heads, *(file.header["seq"] for file in self.files)])
        return int(min([newest + 1, *(row["place"] for row in findings if row["kind"] in _OF_SEGMENTS)]))

    def _day_of_segment(self, seq: int, latest: int) -> str:
        """Return the day on which a missing segment began or, if no log shows that, the last one that is possible."""
        began = [file.closed for file in self.files if file.header["seq"] == seq - 1]
        return day_of(min([*began, latest, self.options.since or NEVER]))


def _last_of(finding: Finding) -> int:
    return int(finding.get("other_place") or finding["place"])


def _continues(gap: Doubt, old: Doubt) -> bool:
    return gap.first_segment == old.first_segment and (gap.first_segment > 0 or gap.cause == old.cause)
