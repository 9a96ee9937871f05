"""The conversion of a check's rows into findings.

A check may select the columns of `tables.FINDINGS`, and `message` and `other` as ids in place of (slot, n) and
(other_slot, other_n). Its `says` line is a format string over all its columns and `{host}`, `{receiver}`, `{message}`
and `{other}`. The format `host` names a client, `message` an id, `place` a place, `topic` a topic, `source` a station
or journal, and `at` a place of the receiver.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from string import Formatter
from typing import Any

from roamcast.analytics.engines.interface import Row
from roamcast.analytics.engines.stages import stage_of
from roamcast.analytics.engines.steps import Step
from roamcast.analytics.engines.workspace import Workspace
from roamcast.analytics.model.ids import id_text, place_text, split_id, topic_text
from roamcast.analytics.model.tables import FINDINGS

Finding = dict[str, Any]

ROWS_MAX = 1_000
"""The number of findings that a check may list in full."""

PER_RECEIVER_MAX = 100
"""Beyond `ROWS_MAX`, the number listed per host, station and severity. The last one counts the rest."""

LISTED_MAX = 10_000
"""The number that all receivers share. Every affected host keeps one finding per severity even beyond that."""

FINGERPRINT = "fingerprint"
"""The key of a finding whose receiver has unlisted ones. Its value changes with the set of that receiver's findings."""

_RECEIVER = ("client", "station", "severity")
_MESSAGES = ("message", "slot", "n", "other", "other_slot", "other_n")
_IDENTITY = (*_MESSAGES, "place", "other_place")

_PRIME = (1 << 31) - 1
_FACTORS = (48_271, 69_621, 16_807, 39_373, 40_692, 40_014)


def run_checks(workspace: Workspace, checks: Iterable[Step], names: Sequence[str], since: int = 0) -> list[Finding]:
    """Return the findings of several checks, which the engine may run at once. See `run_check`."""
    results = workspace.engine.together([partial(run_check, workspace, check, names, since) for check in checks])
    return [finding for findings in results for finding in findings]


def run_check(workspace: Workspace, check: Step, names: Sequence[str], since: int = 0) -> list[Finding]:
    """Return the findings of one check.

    Args:
        workspace: The relations of the run.
        check: The check.
        names: The name of each client.
        since: If not all findings are listed, those from this time on come first.
    """
    if not workspace.applies(check):
        return []
    sql = workspace.render(check)
    workspace.progress(stage_of(check))
    ask = partial(workspace.rows, title=f"check {check.name}")
    rows = ask(f"SELECT * FROM ({sql}) LIMIT {ROWS_MAX + 1}")
    if len(rows) <= ROWS_MAX:
        return [_finding(check, row, names) for row in rows]
    columns = list(rows[0])
    receiver, limit = _quota(ask, sql, columns)
    return [
        _finding(check, row | {"count": row["folded"]}, names)
        | ({FINGERPRINT: f"{row['found']}:{row['checksum']}"} if row["found"] > limit else {})
        for row in ask(_folded(sql, columns, receiver, limit, since))
    ]


def _quota(ask: Callable[[str], list[Row]], sql: str, columns: Sequence[str]) -> tuple[str, int]:
    """Return the columns that identify a receiver, and the number of findings to list for each."""
    receiver = [name for name in _RECEIVER if name in columns]
    [row] = ask(f"SELECT count(*) AS receivers FROM (SELECT DISTINCT {', '.join(receiver)} FROM ({sql}))")
    if row["receivers"] > LISTED_MAX and "client" in receiver:
        receiver = [name for name in receiver if name != "station"]
    return ", ".join(receiver), max(1, min(PER_RECEIVER_MAX, LISTED_MAX // row["receivers"]))


def _folded(sql: str, columns: Sequence[str], receiver: str, limit: int, since: int) -> str:
    """Return a query for the first findings of each receiver. Its column `folded` adds up to the count of all."""
    order = [name for name in (*_IDENTITY, "wall", *_RECEIVER) if name in columns]
    if since and "wall" in columns:
        order.insert(0, f"coalesce(wall, 0) < {since}")
    count = "count" if "count" in columns else "1"
    return f"""
        SELECT *, if(finding = {limit}, total - so_far + {count}, {count}) AS folded
        FROM (
            SELECT *, row_number() OVER listed AS finding, sum({count}) OVER listed AS so_far,
                sum({count}) OVER whole AS total, count(*) OVER whole AS found,
                sum({_hash(columns)}) OVER whole AS checksum
            FROM ({sql})
            WINDOW whole AS (PARTITION BY {receiver}),
                listed AS (PARTITION BY {receiver} ORDER BY {", ".join(order)} ROWS UNBOUNDED PRECEDING))
        WHERE finding <= {limit}"""


def _hash(columns: Sequence[str]) -> str:
    """Return an expression that hashes a finding's messages. The engines' own hash functions differ."""
    terms = [
        f"CAST(coalesce({name}, 0) AS BIGINT) % {_PRIME} * {factor}"
        for name, factor in zip(_MESSAGES, _FACTORS, strict=True)
        if name in columns
    ]
    mixed = f"(({' + '.join(terms) or 0}) % {_PRIME})"
    return f"{mixed} * {mixed} % {_PRIME} * {mixed} % {_PRIME}"


def _finding(check: Step, row: Row, names: Sequence[str]) -> Finding:
    values = {name: value for name, value in row.items() if value is not None}
    for column, prefix in (("message", ""), ("other", "other_")):
        if column in values:
            values[f"{prefix}slot"], values[f"{prefix}n"] = split_id(values[column])
        values[column] = f"{values.get(f'{prefix}slot')}:{values.get(f'{prefix}n')}"
    if "client" in values:
        values["host"] = names[values["client"]]
    values["receiver"] = f"host {values['host']}" if "host" in values else f"station {values.get('station')}"
    witness = _Witness(names, values).vformat(check.says, (), values)
    finding = {name: values[name] for name in FINDINGS.names if name in values}
    return finding | {"kind": check.name, "witness": witness}


class _Witness(Formatter):
    """The formats of a `says` line."""

    def __init__(self, names: Sequence[str], values: Mapping[str, Any]) -> None:
        self._names = names
        self._is_at_host = "host" in values

    def format_field(self, value: Any, format_spec: str) -> str:
        match format_spec:
            case "host":
                return self._names[int(value)]
            case "message":
                return id_text(value)
            case "place":
                return place_text(value)
            case "topic":
                return topic_text(value)
            case "source":
                return f"station {value}" if value else "its journal"
            case "at" if not value:
                return "not yet"
            case "at":
                return f"at {place_text(value)}" if self._is_at_host else f"at position {value}"
        return format(value, format_spec)
