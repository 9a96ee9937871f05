"""The contents of report.json: verdict, counts, findings with log positions, and statistics.

Two runs of the same night give the same object, except for `run`. Times are microseconds, and null means no data. All
findings are counted, and up to `EXAMPLES` of each kind are listed.

`describe_evidence` names the faults that no log can show. The retained messages that come with a subscription are not
logged, and have no delivery rows. Logs contain neither settings nor receipts, so they do not show whether messages that
were lost with a station had been confirmed and should have had two copies.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass
from typing import Any

from humanize import natural_list

from roamcast.analytics.checks.report import Report
from roamcast.analytics.model.days import WHOLE
from roamcast.analytics.model.discards import CAUSES as DISCARD_CAUSES
from roamcast.analytics.model.doubts import awaited_stations
from roamcast.analytics.model.ids import split_place
from roamcast.analytics.model.tables import INFO, NO_CLIENT, UNDECIDED, VIOLATION
from roamcast.analytics.model.verdict import CLEAN, VIOLATED
from roamcast.analytics.nightly.nights import Night
from roamcast.analytics.report import retention
from roamcast.analytics.report.coverage import coverage
from roamcast.analytics.report.figures import Figures
from roamcast.analytics.report.formatting import NAME_MAX, shown
from roamcast.analytics.report.kinds import CAUSES, EVIDENCE, kind_of
from roamcast.analytics.report.leads import lead
from roamcast.analytics.report.names import Names
from roamcast.analytics.report.positions import Positions
from roamcast.analytics.report.remedies import Remedies
from roamcast.analytics.report.reopened import ReopenedDay, with_reopened
from roamcast.middleware.model.delivery_log import CAUSES as MISS_CAUSES
from roamcast.transport.plurals import counted
from roamcast.transport.url_secrets import redact_urls, secrets_of

SCHEMA = 1
EXAMPLES = 100
"""The number of findings that are listed per kind."""

WORST, SLOWEST = 100, 12
"""The lengths of the lists of the worst and the slowest hosts."""

NAMES_MAX = 100
"""The number of hosts that `evidence` lists by name."""

PAST_DEADLINE = ("late", "behind", "expired")
"""The causes that mean that a message missed its deadline."""

NEVER_UNDER_WAY = ("unfounded", "refused", "duplicate")
"""The causes that mean that a message was never on its way to the station's hosts."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RunInfo:
    """The circumstances of a run: everything that may differ between two runs of one night."""

    day: str
    """The UTC day, or `days.WHOLE`."""
    logs: str
    engine: str
    """The engine's description, such as `spark 4.3.0` or `local`."""
    keys: str
    """The source of the trusted keys, in words."""
    software: str
    group: str
    run: str
    """The run's unique name, of letters, digits and hyphens."""
    begun: int
    ended: int
    """`begun` and `ended` are microseconds since 1970."""
    reopened: tuple[str, ...] = ()
    """The earlier days that this run has audited again."""
    out: str = "OUT"
    previous: str = ""
    """The audited day from whose state this night began, if there is one."""


def summary(
    night: Night,
    about: RunInfo,
    reopened: Sequence[ReopenedDay] = (),
    figures: Figures | None = None,
    names: Names | None = None,
) -> dict[str, Any]:
    """Return the content of report.json. `reopened` has the earlier days that this report announces."""
    report = night.report
    figures = figures or Figures(report)
    names = names or Names.of(report)
    rows = [row | {"witness": names.in_text(row["witness"])} for row in report.findings.to_pylist()]
    missing = [row for row in rows if row["severity"] == UNDECIDED and row["kind"] in EVIDENCE]
    missing.sort(key=lambda row: EVIDENCE.index(row["kind"]))
    remedies = Remedies(report, about.logs, missing, names)
    stations = figures.by_station(row["station"] for row in missing)
    hosts = figures.hosts(WORST, SLOWEST)
    hosts["worst"] = [row | {"why": names.in_text(row["why"])} for row in hosts["worst"]]
    latency, discards = figures.latency(), figures.discards()
    content: dict[str, Any] = {
        "schema": SCHEMA,
        "day": about.day,
        "verdict": report.verdict,
        "sentence": "",
        "evidence": describe_evidence(report),
        "coverage": coverage(report, names, latency["deliveries"], is_waiting=night.state.provisional),
        "provisional": night.state.provisional,
        "published": True,
        "counts": {
            "messages": figures.messages(),
            "deliveries": latency["deliveries"],
            "expired": figures.expired(),
            "discarded": sum(row["count"] for row in discards),
            "hosts": report.hosts.num_rows,
            "hosts_active": hosts["active"],
            "stations": len(stations),
            "segments": len(figures.files),
            "handoffs": figures.handoffs(),
            "reconnections": figures.reconnections(),
            "pending": hosts["pending"],
            "findings": {severity: _by_kind(rows, severity) for severity in (VIOLATION, UNDECIDED, INFO)},
        },
        "missing": _missing(missing, remedies, awaited_stations(report.doubts) if night.state.provisional else ()),
        "findings": _groups(rows, report, remedies, names),
        "discards": [row | {"host": shown(row["host"])} for row in discards[:EXAMPLES]],
        "stations": stations,
        "live": live_by_station(report),
        "hosts": {name: value for name, value in hosts.items() if name not in ("active", "pending")},
        "latency": latency,
        "gaps": figures.gaps(),
        "hours": figures.by_hour(),
        "settled": retention.settled(night),
        "run": {**asdict(about), "reopened": list(about.reopened)},
    }
    content["sentence"] = _sentence(content, rows, names, _discarded(discards))
    if skipped := _by_kind(rows, INFO).get("unknown_skipped"):
        content["sentence"] += (
            f" The audit skipped {counted(skipped, 'unknown event or column', 'unknown events or columns')}."
        )
    content = with_reopened(content, reopened)
    if secrets_of(about.logs):
        content = _without_url_secrets(content)
    return content


def _without_url_secrets(value: Any) -> Any:
    """Remove URL passwords from every string: file names begin with the URL of the logs."""
    if isinstance(value, dict):
        return {key: _without_url_secrets(item) for key, item in value.items()}
    if isinstance(value, (list, tuple)):
        return [_without_url_secrets(item) for item in value]
    return redact_urls(value) if isinstance(value, str) else value


def _by_kind(rows: Iterable[Mapping[str, Any]], severity: str) -> dict[str, int]:
    counts: Counter[str] = Counter()
    for row in rows:
        if row["severity"] == severity:
            counts[row["kind"]] += row["count"]
    return dict(sorted(counts.items()))


def _missing(rows: Sequence[Mapping[str, Any]], remedies: Remedies, awaited: Iterable[int]) -> dict[str, Any]:
    """Return the evidence that is missing or cannot be trusted. `rows` begins with the root cause."""
    return {
        "stations": sorted({*awaited, *(row["station"] for row in rows)} - {0}),
        "count": len(rows),
        "remedy": remedies.of([row for row in rows if row["kind"] == rows[0]["kind"]]) if rows else "",
        "list": [
            {"kind": row["kind"], "station": row["station"], "witness": shown(row["witness"])} for row in _capped(rows)
        ],
    }


def _capped(rows: Iterable[Mapping[str, Any]]) -> list[Mapping[str, Any]]:
    seen: Counter[str] = Counter()
    content = []
    for row in rows:
        seen[row["kind"]] += 1
        if seen[row["kind"]] <= EXAMPLES:
            content.append(row)
    return content


def _groups(
    rows: Iterable[Mapping[str, Any]], report: Report, remedies: Remedies, names: Names
) -> list[dict[str, Any]]:
    """Return the findings grouped by severity and kind, violations first."""
    by: dict[tuple[str, str], list[Mapping[str, Any]]] = defaultdict(list)
    for row in rows:
        by[row["severity"], row["kind"]].append(row)
    order = (VIOLATION, UNDECIDED, INFO)
    positions = Positions(report, [row for group in by.values() for row in group[:EXAMPLES]])
    return [
        {
            "kind": kind,
            "severity": severity,
            "count": sum(row["count"] for row in group),
            "rows": len(group),
            "hosts": len({row["host"] for row in group} - {""}),
            "remedy": remedies.of(group),
            "examples": [{"lead": lead(row, positions, names), **_example(row, positions)} for row in group[:EXAMPLES]],
        }
        for (severity, kind), group in sorted(by.items(), key=lambda item: (order.index(item[0][0]), item[0][1]))
    ]


def _example(row: Mapping[str, Any], positions: Positions) -> dict[str, Any]:
    names = ("host", "station", "wall", "count", "witness")
    content = {name: shown(row[name]) if isinstance(row[name], str) else row[name] for name in names}
    content["message"], content["other"] = (
        f"{row[slot]}:{row[n]}" if row[slot] else "" for slot, n in (("slot", "n"), ("other_slot", "other_n"))
    )
    place = kind_of(row["kind"]).place
    content["place"], content["other_place"] = (
        _place(row[name], place, row["client"]) for name in ("place", "other_place")
    )
    sent, other = positions.send_info_of(row), positions.send_info_of(row, "other_")
    content["key"], content["other_key"] = (each.key if each else "" for each in (sent, other))
    return content | {"sender": sent.host if sent else "", "log": positions.of(row)}


def _place(place: int, kind: str, client: int) -> dict[str, int] | None:
    """Return a place at a host as its session and position, and one in a station's order as its position."""
    if not place or not kind:
        return None
    if kind == "session":
        return {"session": place}
    if kind == "order" or client == NO_CLIENT:
        return {"position": place}
    session, position = split_place(place)
    return {"session": session, "position": position}


# ---- the sentence ----


def _sentence(content: Mapping[str, Any], rows: Sequence[Mapping[str, Any]], names: Names, discarded: str) -> str:
    counts = content["counts"]
    when = "In all these logs" if content["day"] == WHOLE else f"On {content['day']}"
    sent = sum(counts["messages"].values())
    traffic = (
        f"{counted(counts['deliveries'], 'delivery', 'deliveries')} to {counted(counts['hosts_active'], 'host')} at "
        f"{counted(counts['stations'], 'station')}; {counted(sent, 'new message')}"
    )
    if counts["expired"]:
        traffic += f"; {counted(counts['expired'], 'delivery', 'deliveries')} expired"
    if content["verdict"] == CLEAN:
        optional = sum(content["coverage"]["optional"].values())
        if optional:
            traffic += f"; {counted(optional, 'optional delivery was', 'optional deliveries were')} not checked"
        if discarded:
            return f"{when} the stations discarded {discarded}. No violation was found: {traffic}."
        if not (counts["deliveries"] or counts["expired"] or sent or optional):
            return f"{when} nothing was sent or delivered, and nothing is wrong."
        joint = ". The logs show" if content["coverage"]["deliveries"]["unchecked"] else ":"
        return f"{when} {_assurance(content['coverage'])}{joint} {traffic}."
    also = f" The stations also discarded {discarded}." if discarded else ""
    if content["verdict"] == VIOLATED:
        return _violated(when, content, rows, names) + also
    return f"{when} no violation was found, but the evidence is incomplete: {_why(content)}.{also}"


def _assurance(covered: Mapping[str, Any]) -> str:
    """Return the claim of a clean verdict. Only a count or a journal shows that a station has left nothing out."""
    checked, unchecked = covered["deliveries"]["checked"], covered["deliveries"]["unchecked"]
    if not checked:
        return "no violation was found" + (", but all deliveries are unchecked" if unchecked else "")
    text = "nothing was lost, doubled or out of order"
    if unchecked or any(covered["optional"].values()):
        text += f" in {counted(checked, 'checked delivery', 'checked deliveries')}"
    return f"{text}, but {counted(unchecked, 'is', 'are')} unchecked" if unchecked else text


def _violated(when: str, content: Mapping[str, Any], rows: Sequence[Mapping[str, Any]], names: Names) -> str:
    kinds = content["counts"]["findings"][VIOLATION]
    total = sum(kinds.values())
    what = natural_list([f"{kind_of(kind).title.lower()} ({number:,})" for kind, number in kinds.items()])
    broken = [row for row in rows if row["severity"] == VIOLATION]
    stations = [names.station(slot) for slot in sorted({row["station"] for row in broken} - {0})]
    hosts = [shown(host, 48) for host in sorted({row["host"] for row in broken} - {""})]
    places = [_some(noun, found) for noun, found in (("station", stations), ("host", hosts)) if found]
    at = f", at {' and at '.join(places)}" if places else ""
    first = f": {what}"
    if len(broken) == 1:
        [example] = content["findings"][0]["examples"]
        witness = shown(example["witness"], 300)
        at, first = "", f": {example['lead']}. The logs show that {witness}" if example["lead"] else f": {witness}"
    more = f" Evidence is missing, too, so there may be more: {_why(content)}." if _missing_at(content) else ""
    return f"{when} there {'was' if total == 1 else 'were'} {counted(total, 'violation')}{at}{first}.{more}"


def _discarded(discards: Sequence[Mapping[str, Any]]) -> str:
    """Return the number of discarded messages in words that name the first three hosts, or nothing."""
    if not discards:
        return ""
    total = sum(row["count"] for row in discards)
    parts = [
        f"{row['count']:,} for {shown(row['host'], NAME_MAX)} (the host {DISCARD_CAUSES[row['cause']]})"
        for row in discards[:3]
    ]
    if rest := discards[3:]:
        parts.append(f"{sum(row['count'] for row in rest):,} in {counted(len(rest), 'other backlog')}")
    return f"{counted(total, 'waiting message')}: {natural_list(parts)}"


def _some(noun: str, names: list[str]) -> str:
    """Name up to three stations or hosts, and count more."""
    return (
        counted(len(names), noun) if len(names) > 3 else f"{noun}{'s' if len(names) > 1 else ''} {natural_list(names)}"
    )


def _missing_at(content: Mapping[str, Any]) -> bool:
    return bool(content["missing"]["count"] or content["counts"]["findings"][UNDECIDED])


def _why(content: Mapping[str, Any]) -> str:
    """Return the root cause of an undecided verdict."""
    missing, undecided = content["missing"], content["counts"]["findings"][UNDECIDED]
    if not missing["count"]:
        if causes := [doubt["witness"] for doubt in content["coverage"]["doubts"] if doubt["affects_day"]]:
            return shown(causes[0], 300) + (", among other doubts" if len(causes) > 1 else "")
        return natural_list([f"{kind_of(kind).title.lower()} ({number:,})" for kind, number in undecided.items()])
    cause = missing["list"][0]
    others = undecided[cause["kind"]] - 1 if cause["kind"] in CAUSES else 0
    return shown(cause["witness"], 300) + (f", and {others:,} more like it" if others else "")


# ---- the evidence ----


def describe_evidence(report: Report) -> dict[str, Any]:
    """Return the entry `evidence` of report.json: what the verdict rests on, and the faults that this cannot show."""
    hosts = report.hosts.num_rows
    journals = len({report.roster.names[row["client"]] for row in report.workspace.fetch("journaled_clients")})
    unverified = sum(row["count"] for row in report.workspace.fetch("unlogged_tokens"))
    text = (
        f"The verdict rests on the stations' logs. {journals:,} of {counted(hosts, 'host')} "
        f"{'has' if journals == 1 else 'have'} a journal, in which the agent records what its application received."
    )
    if journals < hosts:
        text += (
            " Only a journal shows a message that is lost, doubled or swapped after its station has counted it, or "
            "among inferred deliveries."
        )
        if report.workspace.any("deadlines"):
            text += " Without one, a message counts as expired if it was acknowledged after its lifetime."
    text += " No log shows whether a station recorded a sender's ttl correctly."
    if report.workspace.any("changes"):
        text += " The retained messages that come with a subscription are in no log or journal."
    if unverified:
        text += (
            f" For {counted(unverified, 'session')} without a journal, a station before version 0.3.0 has not logged "
            "the host's resume token, so messages that it skipped at the start would count as delivered."
        )
    restarted = sorted({report.roster.names[row["client"]] for row in report.workspace.fetch("restarted_clients")})
    if restarted:
        who = natural_list([shown(name, NAME_MAX) for name in restarted]) if len(restarted) <= 3 else "see report.json"
        text += (
            f" {counted(len(restarted), 'host')} began anew with StateLost ({who}); no log shows whether the device "
            "had lost its state or a station reset it wrongly."
        )
    since = report.options.since
    lost = {row["slot"] for row in report.roster.station_ends if not row["heir"] and row["wall"] >= since}
    gaps = sum(row["count"] for row in report.workspace.fetch("gaps_after_loss"))
    if lost:
        text += (
            f" {counted(len(lost), 'station')} {'was' if len(lost) == 1 else 'were'} lost; no log shows whether "
            "messages that were lost too had been acknowledged with two copies in force."
        )
    if gaps:
        text += f" The loss of a station is taken as the cause of {counted(gaps, 'gap')}, which no log confirms."
    return {
        "hosts": hosts,
        "journals": journals,
        "sessions_unverified": unverified,
        "state_lost": [shown(name) for name in restarted[:NAMES_MAX]],
        "stations_lost": sorted(lost),
        "gaps_after_loss": gaps,
        "sentence": text,
    }


# ---- live messages ----


def live_by_station(report: Report) -> list[dict[str, Any]]:
    """Return one row for each station that logged live messages, sorted by slot.

    `taken` and `handed` count accepted and delivered messages, and `deliveries` counts the latter once per host.
    `over_share` is the share of the messages for the station's hosts that missed their deadline. `untold` is the part
    of `taken` and `handed` that the log only counts.
    """
    names = report.station_names
    content: dict[int, dict[str, Any]] = defaultdict(_no_live_counts)
    for row in report.workspace.fetch("live_counts"):
        content[row.pop("station")].update(row)
    for row in report.workspace.fetch("missed_counts"):
        if row["cause"] < len(MISS_CAUSES):
            content[row["station"]]["missed"][MISS_CAUSES[row["cause"]]] = row["count"]
    return [
        {"station": station, "id": names.get(station, ""), **row, "over_share": _over_share(row)}
        for station, row in sorted(content.items())
    ]


def _no_live_counts() -> dict[str, Any]:
    return {"taken": 0, "handed": 0, "deliveries": 0, "untold": 0, "missed": {}}


def _over_share(row: dict[str, Any]) -> float | None:
    """Return the share of messages that missed their deadline, or None if there were no messages."""
    missed = {cause: count for cause, count in row["missed"].items() if cause not in NEVER_UNDER_WAY}
    total = row["handed"] + sum(missed.values())
    return round(sum(missed.get(cause, 0) for cause in PAST_DEADLINE) / total, 6) if total else None
