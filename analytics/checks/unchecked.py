"""The hosts that missing logs leave unchecked (see unchecked.sql), and the effect of that on the findings."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

import pyarrow as pa

from roamcast.analytics.checks.findings import Finding
from roamcast.analytics.derived.roster import Roster
from roamcast.analytics.engines.interface import Row
from roamcast.analytics.engines.workspace import Workspace
from roamcast.analytics.model.days import day_of
from roamcast.analytics.model.doubts import BELOW_WINDOW, EARLIER, FORGOTTEN_HOST, OF_LOG_ENDS, Doubt
from roamcast.analytics.model.evidence import OK, SegmentFile
from roamcast.analytics.model.ids import NEVER
from roamcast.analytics.model.options import Options
from roamcast.analytics.model.tables import UNDECIDED

_OF_SUBSCRIPTIONS = ("not_subscribed", "subscription_unknown")

RESTS_ON_ABSENCE = frozenset(
    {"missing", "base_unearned", "gap_unexplained", "causal", "claim_not_given", "invented", *_OF_SUBSCRIPTIONS}
)
"""The findings that rest on an absence from a log. They are undecided while their host is in doubt."""

SHORT_COUNTS = ("not_sent", "sent_other")
"""The findings that only a gap makes undecided, because it may hide that a message was not owed after all."""

_OF_ONE_DELIVERY = ("not_sent", "claim_not_given", "base_unearned", *_OF_SUBSCRIPTIONS)
"""The findings that a gap explains exactly if it overlaps their own message."""

_COPIED = ("station", "first_segment", "last_unknown", "restated_at")
_SCHEMA = pa.schema(
    [(name, pa.int64()) for name in ("doubt", "client", "gap_start", "gap_end", *_COPIED)]
    + [("cause", pa.string()), ("affects_day", pa.bool_()), ("is_final", pa.bool_())]
)


def with_host_doubts(
    workspace: Workspace, gaps: Sequence[Doubt], files: Iterable[SegmentFile], roster: Roster, options: Options
) -> tuple[list[Doubt], list[Row]]:
    """Define the relation `doubts`. Return the gaps with the doubts about hosts, and the rows of `host_doubts`."""
    clients = {client: number for number, client in enumerate(roster.clients)}
    known = [*gaps, *(old for old in options.doubts if old.host and (old.host, old.incarnation) in clients)]
    starts = {
        (file.station, file.header["seq"] + 1): file.closed for file in files if file.station and file.status == OK
    }
    listed = (
        {name: getattr(doubt, name) for name in (*_COPIED, "cause", "affects_day", "is_final")}
        | {
            "doubt": number,
            "client": clients.get((doubt.host, doubt.incarnation)),
            "gap_start": starts.get((doubt.station, doubt.first_segment), 0),
            "gap_end": doubt.until,
        }
        for number, doubt in enumerate(known)
    )
    workspace.put("doubts", listed, _SCHEMA)

    def of_host(row: Row) -> Doubt:
        unknown = Doubt(station=row["station"], cause="", witness="", since=day_of(options.since or NEVER))
        host, incarnation = roster.clients[row["client"]]
        return replace(
            unknown if row["doubt"] is None else known[row["doubt"]],
            **{name: row[name] for name in ("cause", "witness", "affects_day", "deliveries")},
            host=host,
            incarnation=incarnation,
            until=row["ends"],
        )

    rows = workspace.fetch("listed_host_doubts")
    return sorted([*gaps, *map(of_host, rows)]), rows


def unchecked_hosts(rows: Iterable[Row], roster: Roster) -> Iterator[Finding]:
    """Yield a finding for each host of which some part of the day cannot be checked."""
    of_day = [row for row in rows if row["affects_day"] and row["cause"] not in OF_LOG_ENDS]
    of_day.sort(key=lambda row: (row["cause"] == FORGOTTEN_HOST, row["cause"] != BELOW_WINDOW))
    for name, row in {roster.names[row["client"]]: row for row in of_day}.items():
        yield {
            "kind": row["cause"] if row["cause"] in (BELOW_WINDOW, FORGOTTEN_HOST) else "evidence",
            "severity": UNDECIDED,
            "client": row["client"],
            "host": name,
            "witness": f"host {name}: {row['witness']}",
        }


def downgraded(
    workspace: Workspace, findings: Sequence[Finding], rows: Iterable[Row], options: Options
) -> Iterator[Finding]:
    """Yield the findings. One that a doubt may explain is undecided, or left out if both are of an earlier day."""
    by_client: dict[int | None, list[Row]] = defaultdict(list)
    for row in rows:
        by_client[row["client"]].append(row)
    entries = workspace.fetch("overlapping_entries") if findings else []
    last = {(row["doubt"], row["slot"]): row["n"] for row in entries}
    for finding in findings:
        if finding.get("severity") == EARLIER:
            continue
        own = by_client[finding.get("client")]
        causes = [row for row in own if _may_explain(row, finding, last, options.margin)]
        is_past = 0 < finding.get("wall", 0) < options.unaudited_from
        if not causes:
            yield finding
        elif not is_past or all(row["affects_day"] or row["cause"] in OF_LOG_ENDS for row in causes):
            yield finding | {"severity": UNDECIDED}


def _may_explain(doubt: Row, finding: Finding, last: Mapping[tuple[int, int], int], margin: int) -> bool:
    """`last` has the last overlapping entry of each gap and origin."""
    kind, cause = finding["kind"], doubt["cause"]
    is_dated = bool(finding.get("station")) or kind == "causal"  # otherwise it has only the time of its message
    if cause == "journal_ahead":  # just before midnight, it concerns only the journal's last moments
        return kind in RESTS_ON_ABSENCE and (doubt["affects_day"] or not is_dated)
    if (cause == "origin_log_missing" and finding.get("station") == doubt["station"]) or (
        kind == "missing" and cause not in (*OF_LOG_ENDS, "session_unknown")  # `unchecked_messages` decides
    ):
        return False
    wall = finding.get("wall", 0)
    if kind not in (*RESTS_ON_ABSENCE, *SHORT_COUNTS) or (is_dated and 0 < wall < doubt["begins"]):
        return False
    if kind in _OF_ONE_DELIVERY and (key := (doubt["doubt"], finding.get("slot", 0))) in last:
        return bool(finding["n"] <= last[key])
    is_notice_of_gap = kind == "gap_unexplained" and doubt["deliveries"]  # it skips messages that overlap the gap
    return bool(is_notice_of_gap or wall <= doubt["ends"] + margin)
