"""The doubts about hosts (see doubts.sql), and their effect on the findings."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

import pyarrow as pa

from roamcast.analytics.checks.findings import Finding
from roamcast.analytics.derived.roster import Roster
from roamcast.analytics.engines.interface import Row
from roamcast.analytics.engines.workspace import Workspace
from roamcast.analytics.model.days import day_of
from roamcast.analytics.model.doubts import BELOW_WINDOW, EARLIER, FORGOTTEN_HOST, Doubt, awaited_stations
from roamcast.analytics.model.evidence import OK, SegmentFile
from roamcast.analytics.model.ids import NEVER
from roamcast.analytics.model.options import Options
from roamcast.analytics.model.tables import UNDECIDED

RESTS_ON_ABSENCE = frozenset(
    {"missing", "base_unearned", "gap_unexplained", "causal", "claim_not_given", "invented", "not_subscribed"}
)
"""The findings that rest on an absence from a log. They are undecided while their host is in doubt."""

SHORT_COUNTS = ("not_sent", "sent_other")
"""The findings that only a gap makes undecided, because it may hide that a message was not owed after all."""

_CHECKED_ELSEWHERE = ("journal_ahead", "origin_log_missing")
"""The causes that have their own findings, and that say nothing about which part of a log is missing."""

_DERIVED_NIGHTLY = (*_CHECKED_ELSEWHERE, "session_unknown", "subscription_unknown")

_COPIED = ("station", "first_segment", "epoch", "last_unknown", "next_position", "restated_at")
_SCHEMA = pa.schema(
    [(name, pa.int64()) for name in ("doubt", "client", "gap_start", "gap_end", *_COPIED)]
    + [("cause", pa.string()), ("affects_day", pa.bool_())]
)


def with_host_doubts(
    workspace: Workspace, gaps: Sequence[Doubt], files: Iterable[SegmentFile], roster: Roster, options: Options
) -> list[Doubt]:
    """Define the relation `doubts`, and return the gaps together with all doubts about hosts."""
    clients = {client: number for number, client in enumerate(roster.clients)}
    known = [*gaps, *(old for old in options.doubts if old.is_final and (old.host, old.incarnation) in clients)]
    ends = {(gap.station, gap.first_segment): gap.until for gap in gaps}
    starts = {
        (file.station, file.header["seq"] + 1): file.closed for file in files if file.station and file.status == OK
    }

    def gap_end(doubt: Doubt) -> int:
        return ends.get((doubt.station, doubt.first_segment), options.since) if doubt.host else doubt.until

    rows = (
        {name: getattr(doubt, name) for name in (*_COPIED, "cause", "affects_day")}
        | {
            "doubt": number,
            "client": clients.get((doubt.host, doubt.incarnation)),
            "gap_start": starts.get((doubt.station, doubt.first_segment), 0),
            "gap_end": gap_end(doubt),
        }
        for number, doubt in enumerate(known)
    )
    workspace.put("doubts", rows, _SCHEMA)

    reasons: dict[tuple[object, ...], list[Doubt]] = defaultdict(list)
    for row in workspace.fetch("listed_host_doubts"):
        source = _source(row, gaps, options) if row["doubt"] is None else known[row["doubt"]]
        if not source.host or source.until >= row["oldest"]:
            doubt = _of_host(row, source, roster)
            reasons[row["client"], doubt.station, doubt.first_segment, doubt.cause].append(doubt)
    return sorted([*gaps, *map(_merged, reasons.values())])


def _source(row: Row, gaps: Sequence[Doubt], options: Options) -> Doubt:
    """Return the gap that most likely explains a reason for which no log names one."""
    unknown = Doubt(station=row["station"], cause="", witness="", since=day_of(options.since or NEVER))
    if row["cause"] in _CHECKED_ELSEWHERE:
        return unknown
    own = [gap for gap in gaps if gap.station == row["station"]]
    others = gaps if row["cause"] == BELOW_WINDOW and row["station"] else ()
    return max(own or others, key=lambda gap: gap.until, default=unknown)


def _of_host(row: Row, source: Doubt, roster: Roster) -> Doubt:
    if source.host:
        return replace(source, until=min(source.until, row["ends_at"]), affects_day=row["affects_day"])
    host, incarnation = roster.clients[row["client"]]
    return replace(
        source,
        host=host,
        incarnation=incarnation,
        cause=row["cause"] or source.cause,
        witness=row["witness"],
        until=row["ends_at"],
        epoch=row["epoch"],
        is_final=False,
        affects_day=row["affects_day"],
        deliveries=row["deliveries"],
    )


def _merged(reasons: Sequence[Doubt]) -> Doubt:
    """Return one row for a host and a gap. The first reason affects the day if any does."""
    first = reasons[0]
    # A carried row has the end as the night saw it that had all acknowledgements.
    carried = [reason for reason in reasons if reason.is_final and not first.affects_day]
    return replace(
        first,
        until=max(reason.until for reason in carried or reasons),
        epoch=max(reason.epoch for reason in reasons),
        deliveries=sum(reason.deliveries for reason in reasons if reason.affects_day == first.affects_day),
    )


def doubts_to_carry(doubts: Iterable[Doubt]) -> Iterator[Doubt]:
    """Yield the doubts that a settled night passes on. The next night derives the others again, if they still hold."""
    for doubt in doubts:
        if doubt.cause == BELOW_WINDOW:
            if doubt.until == NEVER:
                yield doubt
        elif doubt.station and doubt.until and doubt.cause not in _DERIVED_NIGHTLY:
            yield doubt


def unchecked_hosts(doubts: Iterable[Doubt], roster: Roster) -> Iterator[Finding]:
    """Yield a finding for each host of which some part of the day cannot be checked."""
    clients = {client: number for number, client in enumerate(roster.clients)}
    of_day = [doubt for doubt in doubts if doubt.host and doubt.affects_day and doubt.cause not in _CHECKED_ELSEWHERE]
    of_day.sort(key=lambda doubt: (doubt.cause == FORGOTTEN_HOST, doubt.cause != BELOW_WINDOW))
    for doubt in {doubt.host: doubt for doubt in of_day}.values():
        client = clients[doubt.host, doubt.incarnation]
        yield {
            "kind": doubt.cause if doubt.cause in (BELOW_WINDOW, FORGOTTEN_HOST) else "evidence",
            "severity": UNDECIDED,
            "client": client,
            "host": roster.names[client],
            "witness": f"host {roster.names[client]}: {doubt.witness}",
        }


def downgraded(
    findings: Iterable[Finding], doubts: Iterable[Doubt], roster: Roster, options: Options, intact_until: int
) -> Iterator[Finding]:
    """Yield the findings. One that a doubt may explain is undecided, or left out if both are of an earlier day.

    A log that merely ends early explains nothing that was proved before the time `intact_until`.
    """
    by_host: dict[int, list[Doubt]] = defaultdict(list)
    for doubt in doubts:
        by_host[doubt.host].append(doubt)
    open_logs = awaited_stations(gap for gap in by_host[0] if gap.affects_day)
    for finding in findings:
        if finding.get("severity") == EARLIER:
            continue
        own = by_host[roster.clients[finding["client"]][0]] if "client" in finding else []
        if any(_is_unknown_backlog(finding, doubt, options.margin) for doubt in own):
            continue
        own = [doubt for doubt in own if not _precedes_end_of_log(finding, doubt, intact_until)]
        causes = [doubt for doubt in own if _may_explain(doubt, finding, options.margin, open_logs)]
        if not causes:
            yield finding
        elif all(map(_is_of_day, causes)) or not 0 < finding.get("wall", 0) < options.unaudited_from:
            yield finding | {"severity": UNDECIDED}


def _is_unknown_backlog(finding: Finding, doubt: Doubt, margin: int) -> bool:
    """Return whether a surplus only restates its host's finding `below_window`, by which more may be owed."""
    is_open = doubt.cause == BELOW_WINDOW and doubt.affects_day
    return finding["kind"] == "sent_extra" and is_open and (not doubt.until or finding["wall"] <= doubt.until + margin)


def _precedes_end_of_log(finding: Finding, doubt: Doubt, intact_until: int) -> bool:
    """Return whether a doubt is about a log that ends early, and a finding was proved before that end."""
    is_earlier = _is_dated(finding) and 0 < finding.get("wall", 0) < intact_until
    return doubt.cause == "origin_log_missing" and (is_earlier or finding.get("station") == doubt.station)


def _is_dated(finding: Finding) -> bool:
    """Return whether a finding has the time of its proof. A loss without a station has only that of its message."""
    return bool(finding.get("station")) or finding["kind"] == "causal"


def _is_of_day(doubt: Doubt) -> bool:
    return doubt.affects_day or doubt.cause in _CHECKED_ELSEWHERE


def _may_explain(doubt: Doubt, finding: Finding, margin: int, open_logs: Sequence[int]) -> bool:
    is_in_time = bool(finding.get("wall", 0) <= doubt.until + margin)
    if doubt.cause == "journal_ahead" and not doubt.affects_day and _is_dated(finding):
        return False  # its proof does not depend on the journal's last moments before midnight
    if finding["kind"] == "missing":  # `doubtful_messages` has what a gap explains once its extent is certain
        is_open = doubt.affects_day and doubt.is_awaited and doubt.station in open_logs
        return is_in_time and (doubt.cause in _CHECKED_ELSEWHERE or is_open)
    # An earlier day's doubt ends with the host's next acknowledgement, so the later ones need no margin.
    is_unended = doubt.affects_day or finding.get("wall", 0) <= doubt.until
    if finding["kind"] in SHORT_COUNTS:
        return is_unended and doubt.cause not in (BELOW_WINDOW, "journal_ahead")
    if finding["kind"] == "claim_not_given":  # the claim itself is of an entry that the night has
        return doubt.affects_day if doubt.cause == BELOW_WINDOW else is_unended
    if finding["kind"] == "causal" and doubt.cause == BELOW_WINDOW and doubt.until:
        return is_in_time  # the day of a run that checks a backlog's order may have begun several nights ago
    return finding["kind"] in RESTS_ON_ABSENCE and (is_in_time or doubt.affects_day)
