"""The audit of one day from the previous day's state, and the audit of all logs at once.

A day ends in each log where its writer's clock passes midnight. A run sees no later event, so its result is the same
whenever it is made. The one exception is that a later segment proves that its log is complete up to midnight.

If a session repeats settled messages, a night names only the last one from each station (`base_too_low`). The audit of
all logs names them all.

The result depends neither on the engine, nor on the order of the files, nor on the machine's time zone.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from itertools import filterfalse
from typing import Any

import pyarrow as pa

from roamcast.analytics.checks.findings import FINGERPRINT
from roamcast.analytics.checks.report import Report, sorted_findings
from roamcast.analytics.checks.run import run_all_checks
from roamcast.analytics.checks.unchecked import SHORT_COUNTS
from roamcast.analytics.derived.counting import counted_after
from roamcast.analytics.engines.interface import Engine, LineWriter, Row, silent
from roamcast.analytics.engines.workspace import Workspace, ref
from roamcast.analytics.ingest.decoding import PEEK, READ, SKIP, Decoder
from roamcast.analytics.ingest.folders import SegmentSource
from roamcast.analytics.ingest.keys import Keys as TrustedKeys
from roamcast.analytics.ingest.loading import load
from roamcast.analytics.ingest.reading import Keys
from roamcast.analytics.model import tables
from roamcast.analytics.model.days import DAY, WHOLE, day_of, span
from roamcast.analytics.model.doubts import BELOW_WINDOW, FORGOTTEN_HOST, Doubt, awaited_stations
from roamcast.analytics.model.evidence import JOURNAL_STATUSES, OK, SegmentFile
from roamcast.analytics.model.ids import topic_text
from roamcast.analytics.model.options import GRACE, MARGIN, ContinuedSegment, Options, Sizes
from roamcast.analytics.model.tables import UNDECIDED
from roamcast.analytics.nightly.carried import CarriedState, Log
from roamcast.analytics.nightly.forgetting import without_forgotten_hosts
from roamcast.analytics.nightly.overtaking import backlog_order_findings, without_decided
from roamcast.analytics.nightly.settling import has_stopped_waiting, next_state

_RECURRING = ("discontinuity", "restatement_differs", "base_too_low", *SHORT_COUNTS)
"""The findings that can occur again with the same host and message."""

LOOK_BACK = (1, 2, 4, 8)
"""The numbers of nights by which a night goes back, in turn, for messages that its state lacks."""

Entry = tuple[int, int]
"""(slot, n)"""


@dataclass(frozen=True, slots=True)
class Night:
    """The result of one run."""

    report: Report
    """Without the findings that an earlier night has reported, except undecided ones that still apply."""
    state: CarriedState


@dataclass(frozen=True, kw_only=True)
class Source:
    """The logs, and how they are read."""

    engine: Engine
    segments: SegmentSource
    group: str | None = None
    """None if the logs have only one."""
    keys: Keys | None = None
    """None: signatures are not checked."""
    key_findings: Sequence[Mapping[str, Any]] = ()
    """The findings about the keys."""
    state_before: Callable[[str], CarriedState] = lambda day: CarriedState()
    """Returns the latest state before a day."""
    sizes: Sizes = field(default_factory=Sizes)
    progress: LineWriter = silent


@dataclass(frozen=True)
class _Selection:
    """A `SegmentFilter` for the segments of one group that a run needs."""

    group: str | None
    until: int = 0
    read_from: Mapping[Log, int] = field(default_factory=dict)
    cutoff: int = 0

    def __call__(self, header: Mapping[str, Any]) -> int:
        if not header:
            return READ
        if self.group is not None and header.get("group") != self.group:
            return SKIP
        opened = int(header.get("opened") or 0)
        is_later = 0 < self.until <= opened
        if header.get("writer") == "journal":  # its segments span at most a day
            return SKIP if is_later or opened + 2 * DAY < self.cutoff else READ
        if is_later:
            return PEEK
        log = (int(header.get("slot") or 0), int(header.get("generation") or 0))
        return READ if int(header.get("seq") or 0) >= self.read_from.get(log, 0) else SKIP


def audit_whole(source: Source, options: Options | None = None) -> Night:
    """Audit all logs in one run. The resulting state is of no use to a later night.

    Raises:
        EngineError: The engine failed, or the logs belong to several groups.
    """
    workspace = Workspace(source.engine, source.progress)
    loaded = load(workspace, source.segments, Decoder(_Selection(source.group), source.keys))
    report = run_all_checks(workspace, loaded, replace(options or Options(), sizes=source.sizes), source.key_findings)
    return Night(_with_listed_names(report, source), CarriedState(WHOLE))


def audit_night(source: Source, day: str, carried: CarriedState, *, margin: int = MARGIN, grace: int = GRACE) -> Night:
    """Audit one day.

    Args:
        source: The logs.
        day: The UTC day, as YYYY-MM-DD.
        carried: The state after an earlier day.
        margin: See `Options`. Nothing this close to midnight is settled.
        grace: See `Options`.

    Raises:
        EngineError: The engine failed, or the logs belong to several groups.
    """
    report, carried = _check_far_enough(source, day, carried, margin, grace)
    late = backlog_order_findings(
        report, lambda first: _check_day(source, day, source.state_before(first), margin, grace)
    )
    more = tables.findings([*late, *_about_state(report, carried, day), *_repair_findings(report, source.state_before)])
    findings = without_decided([*report.findings.to_pylist(), *more.to_pylist()])
    keys = [key_of(row) for row in findings]
    folded = _folded_keys(report)
    fresh = [
        row
        for row, key in zip(findings, keys, strict=True)
        if row["kind"] != "claim_not_given" or key_of(row | {"kind": "missing"}) not in carried.reported
        if _is_still_open(row, report) or has_recurred(row, report) or not folded.get(key, {key}) <= carried.reported
    ]
    report = replace(report, findings=sorted_findings(pa.Table.from_pylist(fresh, tables.FINDINGS)))
    state = replace(next_state(report, carried, day), reported=frozenset(keys).union(*folded.values()))
    counted = counted_after(report.workspace, report.options, report.loaded.segments, is_settled=not state.provisional)
    report = _with_listed_names(report, source)
    discards = carried.discards.after({(row["host"], row["began"]): row["new"] for row in report.discards})
    return Night(report, without_forgotten_hosts(replace(state, counted=counted, discards=discards), report))


def _check_far_enough(
    source: Source, day: str, carried: CarriedState, margin: int, grace: int
) -> tuple[Report, CarriedState]:
    """Check a day, and return the state from which that started.

    If a host has received settled messages that the state lacks, the night starts from an earlier state instead, as if
    the nights in between had waited for logs. The finding stands if the logs of those days are gone.
    """
    report, start = _check_day(source, day, carried, margin, grace), carried
    counted = replace(carried.counted, until=0)  # its positions omit the settled sessions
    earlier, reported = carried, carried.reported
    for number in range(1, LOOK_BACK[-1] + 1):
        if not (earlier.day and _below_window(report)):
            break
        try:
            earlier = source.state_before(earlier.day)
        except ValueError, OSError:
            break
        reported |= earlier.reported
        if number in LOOK_BACK or not earlier.day:
            kept = {name: getattr(carried, name) for name in ("day", "held_since", "discards")}
            doubts = (*filterfalse(_is_of_backlog, carried.doubts), *filter(_is_of_backlog, earlier.doubts))
            held = replace(earlier, reported=reported, counted=counted, doubts=doubts, **kept)
            wider = _check_day(source, day, held, margin, grace)
            if not _gaps(wider) <= _gaps(report):
                wider.workspace.close()
                break
            report.workspace.close()
            report, start = wider, held
    return report, start


def _is_of_backlog(doubt: Doubt) -> bool:
    """Return whether a doubt says that its state lacks a host's backlog, which an earlier state may have."""
    return doubt.cause == BELOW_WINDOW and not doubt.last_unknown


def _below_window(report: Report) -> bool:
    """Return whether a host may have received settled messages. No earlier night has those that are in no log."""
    hidden = {doubt.host for doubt in report.doubts if doubt.cause == BELOW_WINDOW and doubt.last_unknown}
    found = (row for row in report.findings.to_pylist() if row["kind"] == BELOW_WINDOW)
    return any(report.roster.clients[row["client"]][0] not in hidden for row in found)


def _gaps(report: Report) -> set[tuple[int, int, bool]]:
    return {(gap.station, gap.first_segment, gap.affects_day) for gap in report.doubts if not gap.host}


def _check_day(source: Source, day: str, carried: CarriedState, margin: int, grace: int) -> Report:
    since, until = span(day)
    workspace = Workspace(source.engine, source.progress)
    selection = _Selection(source.group, until, carried.read_from, carried.cutoff)
    decoder = Decoder(selection, source.keys, until)
    loaded = load(workspace, source.segments, decoder, carried.segments(), carried.settled_segments)
    options = Options(
        since=since,
        until=until,
        audited_until=span(carried.day)[1] if carried.day else 0,
        settled_until=carried.cutoff,
        margin=margin,
        grace=grace,
        before=replace(carried.before(), followed=_followed(loaded.later, is_verified=source.keys is not None)),
        floor=carried.floor,
        stamps=carried.stamps,
        numbers=carried.numbers,
        sessionless=carried.sessionless,
        acknowledged=carried.acknowledged,
        backlog=carried.backlog,
        requests=carried.requests,
        doubts=carried.doubts,
        has_subscriptions=carried.has_subscriptions,
        ignored_later_subs=carried.ignored_later_subs,
        counted=carried.counted,
        discards=carried.discards,
        forgotten=carried.forgotten,
        sizes=source.sizes,
    )
    return run_all_checks(workspace, loaded, options, source.key_findings)


def _with_listed_names(report: Report, source: Source) -> Report:
    """Add the stations' names from the key files, for those whose logs are missing."""
    if not isinstance(source.keys, TrustedKeys):
        return report
    return replace(report, listed_names=source.keys.names(report.loaded.group or source.group or ""))


def key_of(finding: Mapping[str, Any]) -> str:
    """Return what identifies a finding across nights."""
    names = ("kind", "severity", "host", "slot", "n", "other_slot", "other_n")
    where = 0 if finding["host"] or finding["kind"] == "facts_differ" else finding["station"]
    session = [finding["place"], finding["wall"]] if finding["kind"] == "gap_unexplained" else []
    return _digest([where, *(finding[name] for name in names), *session])


def has_recurred(finding: Mapping[str, Any], report: Report) -> bool:
    """Return whether a finding is about an event that no earlier night has seen, although it may have a known key."""
    return finding["kind"] in _RECURRING and finding["wall"] >= report.options.unaudited_from


def _is_still_open(finding: Mapping[str, Any], report: Report) -> bool:
    """Return whether a finding leaves this night undecided, even if an earlier night has reported it.

    While a night waits for logs, it checks the earlier days again. What a host received then belongs to those days. A
    journal that is ahead of the logs is an exception, because it also limits tonight's checks.
    """
    is_past = finding["host"] and 0 < finding["wall"] < report.options.unaudited_from
    return finding["severity"] == UNDECIDED and (not is_past or finding["kind"] == "journal_ahead")


def _folded_keys(report: Report) -> dict[str, set[str]]:
    """Map the key of each folded finding to keys that identify all findings of its receiver, listed or not."""
    keys: dict[str, set[str]] = {}
    for finding, row in zip(report.folded, tables.findings(report.folded).to_pylist(), strict=True):
        receiver = row["host"] or row["station"]
        keys.setdefault(key_of(row), set()).add(_digest([row["kind"], row["severity"], receiver, finding[FINGERPRINT]]))
    return keys


def _digest(values: list[Any]) -> str:
    return hashlib.sha256(repr(values).encode()).hexdigest()[:20]


def _followed(later: Iterable[SegmentFile], is_verified: bool) -> frozenset[ContinuedSegment]:
    """Return the segments that those of later days continue. If signatures are checked, only signed ones count."""
    statuses = (OK,) if is_verified else JOURNAL_STATUSES
    return frozenset(
        (*file.log, file.header["seq"] - 1, file.header["prev"].hex()) for file in later if file.status in statuses
    )


def _about_state(report: Report, carried: CarriedState, day: str) -> Iterator[dict[str, Any]]:
    """Yield a finding if the night stops waiting for logs that the day itself needs."""
    if (awaited := awaited_stations(gap for gap in report.doubts if gap.affects_day)) and has_stopped_waiting(
        carried, day
    ):
        stations = ", ".join(map(str, awaited))
        yield {
            "kind": "logs_given_up",
            "severity": UNDECIDED,
            "witness": f"logs of stations {stations} have been missing since {carried.held_since}: they are not waited "
            "for any longer",
        }


def _repair_findings(report: Report, state_before: Callable[[str], CarriedState]) -> Iterator[dict[str, Any]]:
    """Yield a finding for each host that the previous state lacked, or of which it lacked a subscription.

    The finding names the days to audit again, unless the host was forgotten, which those nights would only repeat. See
    `missing_from_state` in derived/restatements.sql.
    """
    if not report.workspace.any("missing_from_state"):
        return
    sql = f"SELECT host, topic, slot, n FROM {ref('missing_from_state')} ORDER BY host, topic"
    rows = report.workspace.rows(sql, "query repairs")
    day = day_of(report.options.since)
    first_days = _first_days({(row["slot"], row["n"]) for row in rows}, day, state_before)
    oldest: dict[int, Row] = {}
    for row in sorted(rows, key=lambda row: first_days[row["slot"], row["n"]]):
        oldest.setdefault(row["host"], row)
    clients = {host: client for client, (host, _) in enumerate(report.roster.clients)}
    for host in sorted(oldest.keys() & clients.keys()):
        row, name = oldest[host], report.roster.names[clients[host]]
        finding = {"severity": UNDECIDED, "client": clients[host], "host": name, "wall": report.options.since}
        if host in report.options.forgotten:
            witness = f"host {name}: the stations restate it as a member, but all of them had forgotten it"
            yield finding | {"kind": FORGOTTEN_HOST, "witness": witness}
            continue
        what = f"the subscription of host {name} to {topic_text(row['topic'])}" if row["topic"] else f"host {name}"
        yield finding | {
            "kind": "state_repaired",
            "slot": row["slot"],
            "n": row["n"],
            "witness": f"earlier nights have not checked {what}, which the stations restate; "
            f"audit these days again with --date {first_days[row['slot'], row['n']]}..{day}",
        }


def _first_days(subs: set[Entry], day: str, state_before: Callable[[str], CarriedState]) -> dict[Entry, str]:
    """Return the day whose night has settled each SUB. Failing that, it is the oldest day with a readable state."""
    days = dict.fromkeys(subs, day)
    with suppress(ValueError, OSError):
        while subs and (state := state_before(day)).day:
            day = state.day
            subs = {(slot, n) for slot, n in subs if n < state.floor.get(slot, 1)}
            days |= dict.fromkeys(subs, day)
    return days
