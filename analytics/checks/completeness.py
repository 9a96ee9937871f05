"""Completeness check of the evidence: segments, hash chains, log heads seen by peers, and missing station logs.

These findings are not violations. Each makes the audit undecided, and names the station and the evidence that is
missing or untrusted.
"""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

import pyarrow as pa

from roamcast.analytics.derived.roster import Roster
from roamcast.analytics.model.evidence import JOURNAL_STATUSES, OK, UNSIGNED
from roamcast.analytics.model.options import Head, LogContext
from roamcast.analytics.model.tables import UNDECIDED


def with_ends(before: LogContext, roster: Roster, since: int) -> LogContext:
    """Add the stations that have ended. A lost station's log counts as missing only on the day of the loss."""
    closed = roster.station_ends
    lost = {row["slot"] for row in closed if row["heir"] == 0 and row["wall"] < since}
    return replace(
        before,
        ended=before.ended | lost | {row["slot"] for row in closed if row["precedes_logs"]},
        retired=roster.retired,
        lost_at=dict(sorted((row["slot"], row["wall"]) for row in closed if row["heir"] == 0)),
    )


def segments(found: pa.Table, before: LogContext, until: int = 0) -> list[dict[str, Any]]:
    """Check the status, numbering and hash chains of the segments, and the log heads that other stations saw.

    Unless `until` is 0, every station's log must reach that time, in microseconds. The findings are `segment_STATUS`,
    `keys_missing`, `segment_fork`, `segment_missing`, `chain_broken`, `head_missing`, `head_differs` and
    `log_ends_early`.
    """
    rows = [row for row in found.to_pylist() if row["writer"] != "journal"]
    findings = [_status(row) for row in rows if row["status"] not in (OK, UNSIGNED)]
    findings += [
        _finding(
            "keys_missing", slot, f"the public keys of station {slot} ({id}) are missing, so its log is unverified"
        )
        for slot, id in sorted({(row["slot"], row["id"]) for row in rows if row["status"] == UNSIGNED})
    ]
    logs: dict[tuple[int, int], dict[int, list[dict[str, Any]]]] = defaultdict(lambda: defaultdict(list))
    for row in rows:
        if row["slot"] and row["status"] != "forged":
            logs[row["slot"], row["generation"]][row["seq"]].append(row)
    for (slot, generation), by_seq in sorted(logs.items()):
        findings += _chain(slot, by_seq, before.heads.get((slot, generation)))
    findings += _vanished(logs, before)
    findings += _heads(rows, logs, before)
    return findings + _early(logs, before, until) if until else findings


def _early(
    logs: Mapping[tuple[int, int], Mapping[int, list[dict[str, Any]]]], before: LogContext, until: int
) -> list[dict[str, Any]]:
    """Return a finding for each station whose log does not reach `until` or a later day, or outlast its loss."""
    last: dict[int, int] = defaultdict(int)
    for (slot, generation), by_seq in logs.items():
        for row in (row for same in by_seq.values() for row in same):
            reached = until if (slot, generation, row["seq"], row["end"].hex()) in before.followed else 0
            last[slot] = max(last[slot], row["closed"], row["wall_last"], row["opened"], reached)
    return [
        _finding("log_ends_early", slot, f"the log of station {slot} ends before the end of the day", wall=wall)
        for slot, wall in sorted(last.items())
        if wall < until and wall <= before.lost_at.get(slot, until) and slot not in before.ended | before.retired
    ]


def _finding(kind: str, station: int, witness: str, **more: Any) -> dict[str, Any]:
    return {"kind": kind, "severity": UNDECIDED, "station": station, "witness": witness, **more}


def _status(row: Mapping[str, Any]) -> dict[str, Any]:
    what = {
        "open": f"has no end, because it was being written or was cut off; {_intact(row)}",
        "torn": f"ends in the middle of a block; {_intact(row)}",
        "damaged": f"was changed or damaged; {_intact(row)}",
        "malformed": f"does not have the format of its release; {_intact(row)}",
        "forged": "is not signed by the station that it names",
    }[row["status"]]
    who = f", segment {row['seq']} of station {row['slot']}," if row["slot"] else ""
    witness = f"{_file(row)}{who} {what}"
    return _finding(f"segment_{row['status']}", row["slot"], witness, place=row["seq"], wall=row["wall_last"])


def _file(row: Mapping[str, Any]) -> str:
    return (row["path"] or "a file") + (f" ({row['reason']})" if row["reason"] else "")


def _intact(row: Mapping[str, Any]) -> str:
    return f"{row['events']} of its events can be used" if row["events"] else "none of its events can be used"


def _chain(slot: int, by_seq: Mapping[int, list[dict[str, Any]]], before: Head | None) -> Iterator[dict[str, Any]]:
    """Yield the forks, gaps and broken links in one generation of a station's log."""
    expected = before[0] + 1 if before else 1
    ends = {before[1]} if before else {""}
    for seq in sorted(by_seq):
        same = by_seq[seq]
        if len({row["end"] for row in same}) > 1:
            yield _finding("segment_fork", slot, f"station {slot} has two different segments {seq}", place=seq)
        if before and seq <= before[0]:
            continue  # an earlier night has checked it; it is read again for its unsettled entries
        if seq > expected:
            yield _missing(slot, expected, seq - 1, same[0]["wall_first"])
        elif ends and not any(row["prev"].hex() in ends for row in same):
            text = f"segment {seq} of station {slot} does not continue segment {seq - 1}"
            yield _finding("chain_broken", slot, text, place=seq, wall=same[0]["wall_first"])
        expected = seq + 1
        # The end of a damaged segment is unknown, and its own finding explains the break.
        ends = {row["end"].hex() for row in same if row["status"] in (OK, UNSIGNED)}


def _vanished(logs: Mapping[tuple[int, int], Collection[int]], before: LogContext) -> Iterator[dict[str, Any]]:
    """Yield a finding for the segments that an earlier night has read without settling them, and that are gone."""
    for log, (head, _) in sorted(before.heads.items()):
        expected = before.read_from.get(log, head + 1)
        for seq in [*sorted(seq for seq in logs.get(log, ()) if expected <= seq <= head), head + 1]:
            if seq > expected:
                yield _missing(log[0], expected, seq - 1, 0)
            expected = seq + 1


def _missing(slot: int, first: int, last: int, wall: int) -> dict[str, Any]:
    text = f"segments {first} to {last} of station {slot} are missing"
    text = f"segment {first} of station {slot} is missing" if first == last else text
    return _finding("segment_missing", slot, text, place=first, other_place=last, wall=wall)


def _heads(
    rows: list[dict[str, Any]], logs: Mapping[tuple[int, int], Mapping[int, list[dict[str, Any]]]], before: LogContext
) -> Iterator[dict[str, Any]]:
    """Yield a finding for each closed segment that another station saw, and that is missing or has another hash."""
    vouched: dict[tuple[int, int, str], int] = {}
    for row in rows:
        if row["status"] == "forged":
            continue
        for slot, (seq, end) in json.loads(row["peers"]).items():
            if int(slot) not in (row["slot"], *before.ended) and seq > 0:
                vouched.setdefault((int(slot), seq, end), row["slot"])
    known = {head for (slot, _), head in before.heads.items()}
    for (slot, seq, end), witness in sorted(vouched.items()):
        ends = {
            row["end"].hex()
            for (owner, _), by_seq in logs.items()
            if owner == slot
            for row in by_seq.get(seq, [])
            if row["status"] in (OK, UNSIGNED)
        }
        old = any(owner == slot and seq <= head[0] for (owner, _), head in before.heads.items())
        if end in ends or (seq, end) in known or (old and not ends):
            continue
        kind = "head_differs" if ends else "head_missing"
        what = "has a different hash here" if ends else "is missing"
        text = f"station {witness} has seen segment {seq} of station {slot} closed with hash {end[:16]}; it {what}"
        yield _finding(kind, slot, text, place=seq)


def stations(
    found: pa.Table, mentioned: Iterable[int], before: LogContext, first_day: str = ""
) -> list[dict[str, Any]]:
    """Return `station_log_missing` for each station that some log mentions and that has none, or `no_logs`.

    `first_day` is the later day on which the logs begin, if there is one.
    """
    rows = found.to_pylist()
    have = {row["slot"] for row in rows if row["writer"] != "journal" and row["status"] != "forged"}
    have |= {slot for (slot, generation), head in before.heads.items() if (slot, generation, *head) in before.followed}
    known = {*mentioned, *(int(slot) for row in rows for slot in json.loads(row["peers"]))}
    known |= {slot for slot, _ in before.heads}
    missing = sorted(known - have - before.ended - {0})
    if not have and not missing:
        later = f" for this day; the logs begin on {first_day}" if first_day else ""
        return [_finding("no_logs", 0, f"there is no log of any station{later}")]
    return [_finding("station_log_missing", slot, f"there is no log of station {slot}") for slot in missing]


def journals(found: pa.Table, broken: Iterable[int], names: Sequence[str]) -> list[dict[str, Any]]:
    """Return `journal_broken` for each client whose journal is not used, and `journal_damaged` for each bad file."""
    findings = []
    for client in sorted(broken):
        text = (
            f"the journal of {names[client]} has missing, damaged or duplicate segments: it is not "
            "used, and the host is checked by the stations' logs"
        )
        findings.append(_finding("journal_broken", 0, text, client=client, host=names[client]))
    for row in found.to_pylist():
        if row["writer"] == "journal" and row["status"] not in JOURNAL_STATUSES:
            text = f"{_file(row)}, a journal of {row['id']}, was changed or damaged; {_intact(row)}"
            findings.append(_finding("journal_damaged", 0, text, place=row["seq"]))
    return findings
