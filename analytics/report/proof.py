"""Rendering of findings as HTML, with explanations, examples and log positions."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from html import escape
from typing import Any

from roamcast.analytics.report.kinds import kind_of
from roamcast.analytics.report.names import Names
from roamcast.analytics.report.words import NAME_MAX, counted, instant, listed, shown

OPENED = 2
"""The number of findings per kind whose log rows are expanded when the page opens."""

WHAT_MAX, FILE_MAX = 140, 90
"""The number of characters that are shown of an event's description and of a file's path."""

ALSO_MAX = 12
"""The number of further receivers that are named for a finding about the same two messages."""

STARTS = ("host ", "station ", "stations ", "session ", "segment", "the ", "there ", "of ", "own ", "logs ")
"""The beginnings of a finding's text that may be capitalised. Other texts begin with a name."""

FINDINGS_FILE = "tables/findings.parquet"


def name(text: str) -> str:
    """Return an untrusted name as HTML that cannot affect the surrounding text."""
    return f"<bdi>{escape(shown(text, NAME_MAX))}</bdi>"


def with_code(text: str) -> str:
    """Return the audit's own text as HTML, with commands in backticks as code."""
    return re.sub(r"`([^`]+)`", r"<code>\1</code>", escape(text))


@dataclass(frozen=True, slots=True)
class Proofs:
    """A renderer of findings."""

    examples: int
    """The number of examples that are shown per kind."""
    logs: str
    """The folder of the logs. Paths are shown relative to it."""
    day: str
    """The audited day. Its times are shown without the date."""
    names: Names

    def __call__(self, found: Sequence[Mapping[str, Any]]) -> str:
        """Return one box for each entry of `found`, which is part of the summary's `findings`."""
        return "".join(self._group(group) for group in found)

    def _group(self, group: Mapping[str, Any]) -> str:
        kind = kind_of(group["kind"])
        hosts = f" at {counted(group['hosts'], 'host')}" if group["hosts"] else ""
        pairs = _by_pair(group["examples"])[: self.examples]
        items = "".join(f"<li>{self._pair(pair, i < OPENED)}</li>" for i, pair in enumerate(pairs))
        rest = group["rows"] - sum(map(len, pairs))
        more = f'<li class="soft">{rest:,} more in {FINDINGS_FILE}</li>' if rest else ""
        note = " ".join(part for part in (kind.means, group["remedy"]) if part)
        return (
            f'<section class="sheet kind {escape(group["severity"])}"><header><h3>{escape(kind.title)}</h3>'
            f'<span class="tag">{group["count"]:,}{hosts} · <code>{escape(group["kind"])}</code></span></header>'
            f'<p class="soft">{with_code(note)}</p><ol>{items}{more}</ol></section>'
        )

    def _pair(self, pair: Sequence[Mapping[str, Any]], opened: bool) -> str:
        first = pair[0]
        told = _isolated(first["witness"], first["host"])
        if first["sender"]:
            told += f' <span class="tag">({escape(first["message"])} was sent by {name(first["sender"])})</span>'
        if first["count"] > 1:
            told += f' <span class="tag">({first["count"]:,} cases in this entry)</span>'
        also = [name(each["host"]) if each["host"] else f"station {self._station(each)}" for each in pair[1:]]
        if also:
            rest = [f"{len(also) - ALSO_MAX:,} more"] if len(also) > ALSO_MAX else []
            told += f'<br><span class="soft">The same two messages at {listed(also[:ALSO_MAX] + rest)}</span>'
        return f"<div>{told}</div>{self._places(first['log'], opened)}"

    def _station(self, row: Mapping[str, Any]) -> str:
        return name(self.names.station(row["station"]))

    def _places(self, log: Sequence[Mapping[str, Any]], opened: bool) -> str:
        if not log:
            return ""
        rows = "".join(self._place(spot) for spot in log)
        return (
            f"<details{' open' if opened else ''}><summary>Where to look: {counted(len(log), 'row')} of the logs"
            '</summary><div class="scroll"><table class="places"><thead><tr><th class="left">what</th><th>station</th>'
            '<th>segment</th><th>row</th><th class="left">UTC</th><th class="left">file</th></tr></thead>'
            f"<tbody>{rows}</tbody></table></div></details>"
        )

    def _place(self, spot: Mapping[str, Any]) -> str:
        kept = not spot["segment"]
        file = spot["file"].removeprefix(self.logs.rstrip("/") + "/")
        file = file if len(file) <= FILE_MAX else "…" + file[1 - FILE_MAX :]
        return (
            f'<tr><td class="left">{escape(shown(self.names.in_text(spot["what"]), WHAT_MAX))}</td>'
            f'<td data-of="station ">{self._station(spot) if spot["station"] else "journal"}</td>'
            f'<td data-of="segment ">{"–" if kept else spot["segment"]}</td>'
            f'<td data-of="row ">{"–" if kept else spot["row"]}</td>'
            f'<td class="left">{instant(spot["wall"]).removeprefix(self.day).strip()}</td>'
            f'<td class="left">{"carried state" if kept else escape(file)}</td></tr>'
        )


def _by_pair(examples: Sequence[Mapping[str, Any]]) -> list[list[Mapping[str, Any]]]:
    """Group the findings that concern the same two messages."""
    pairs: dict[tuple[Any, ...], list[Mapping[str, Any]]] = {}
    for i, each in enumerate(examples):
        key = (each["message"], each["other"]) if each["other"] else (i,)
        pairs.setdefault(key, []).append(each)
    return list(pairs.values())


def _isolated(witness: str, host: str) -> str:
    """Return a finding's text as HTML. A right-to-left host name is isolated, so that it does not reorder the text."""
    told = witness[:1].upper() + witness[1:] if witness.startswith(STARTS) else witness
    if host and any(unicodedata.bidirectional(sign) in ("R", "AL") for sign in host):
        return name(host).join(escape(part) for part in told.split(host))
    return escape(told)
