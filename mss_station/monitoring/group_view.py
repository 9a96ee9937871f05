"""The group as one station's live page shows it: a verdict, the incidents, the state of each station, and totals.

This module decides what applies to which station. consequences.py has the explanations, and page.js only lays them out.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from roamcast.middleware.model.health_frames import HealthReport, Waiting
from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.monitoring import consequences as words
from roamcast.mss_station.monitoring.consequences import Advice, advice_for
from roamcast.mss_station.monitoring.health import Health, ProblemKind, link_problem
from roamcast.mss_station.monitoring.reports import report_of
from roamcast.mss_station.monitoring.snapshot import Snapshot
from roamcast.mss_station.system.control import Json
from roamcast.transport.plurals import counted

GOOD: Final = "good"
WARNING: Final = "warning"
BAD: Final = "bad"
UNKNOWN: Final = "unknown"
"""The tones, which are classes in page.css."""
NAMES_MAX: Final = 4
"""The most stations that a sentence names, and the most causes of one incident."""


@dataclass(frozen=True, slots=True)
class _Station:
    id: str
    slot: int
    report: HealthReport | None
    """None if its state is unknown."""

    @property
    def is_ready(self) -> bool:
        return self.report is not None and not self.report.reason


@dataclass(frozen=True, slots=True)
class _Finding:
    """One ailment of one station."""

    station: _Station
    tone: str
    advice: Advice
    cause: str = ""


def group_view(snapshot: Snapshot | None, health: Health, *, is_current: bool) -> Json:
    """Return the data of the page. Unless the snapshot `is_current`, all but the station's own health is unknown."""
    if snapshot is None:
        return {"verdict": {"tone": BAD, "title": "Not ready", "text": health.text}, "incidents": []}
    return _Group(snapshot, health, is_current).view()


class _Group:
    def __init__(self, snapshot: Snapshot, health: Health, is_current: bool) -> None:
        self._snapshot = snapshot
        self._is_current = is_current
        self._here = _Station(snapshot.station.id, snapshot.station.slot, report_of(snapshot, health))
        peers = [_Station(peer.id, peer.slot, peer.report if is_current else None) for peer in snapshot.peers]
        self._unreached = {peer.slot: peer for peer in snapshot.peers if is_current and not peer.is_up}
        self._stations = sorted([self._here, *peers], key=lambda station: station.slot)
        self._reports = [(station, station.report) for station in self._stations if station.report is not None]
        self._ready = [station for station in self._stations if station.is_ready]
        found = [*self._silences(), *self._reported(), *self._broken_links()]
        # Most ailments also pause live messages, so that comes last.
        live = words.ADVICE[ProblemKind.LIVE_REFUSED]
        self._findings = sorted(found, key=lambda finding: (finding.tone != BAD, finding.advice is live))

    def view(self) -> Json:
        alike: dict[Advice, list[_Finding]] = {}
        for finding in self._findings:
            alike.setdefault(finding.advice, []).append(finding)
        return {
            "verdict": self._verdict(),
            "incidents": [self._incident(findings) for findings in alike.values()],
            "if_silent": self._incident([_Finding(self._here, BAD, words.PAGE_SILENT)]),
            "is_current": self._is_current,
            "stations": [self._row(station) for station in self._stations],
            "waiting": self._waiting(),
            "refused": sum(report.refused for _, report in self._reports),
            "discarded": sum(report.discarded for _, report in self._reports),
            "uncounted": _names(station for station in self._stations if station.report is None),
        }

    # ---- findings ----

    def _silences(self) -> Iterator[_Finding]:
        """Explain the peers that send no reports."""
        for station in self._stations:
            if station.report is not None or not self._is_current:
                continue
            if (peer := self._unreached.get(station.slot)) is None:
                yield _Finding(station, WARNING, words.UNREPORTED)
                continue
            witnesses = [each.id for each, its in self._reports if each.is_ready and peer.slot not in its.unreached]
            if witnesses:
                tone, advice, cause = WARNING, words.HEARD_ELSEWHERE, words.HEARD_ELSEWHERE_CAUSE
            elif len(self._reports) > 1:
                tone, advice, cause = BAD, words.SILENT, words.SILENT_CAUSE
            else:
                tone, advice, cause = BAD, words.ALL_SILENT, words.ALL_SILENT_CAUSE
            yield _Finding(station, tone, advice, cause.format(here=self._here.id, witness=min(witnesses, default="")))
            yield _Finding(station, tone, advice, f"{self._here.id} reports: {link_problem(peer)}")

    def _reported(self) -> Iterator[_Finding]:
        for station, report in self._reports:
            if report.reason:
                advice = advice_for(report.reason, report.text, is_reason=True)
                yield _Finding(station, BAD, advice, f"{station.id} reports: {report.text}")
            for kind, text in report.problems:
                yield _Finding(
                    station, WARNING, advice_for(kind, text, is_reason=False), f"{station.id} reports: {text}"
                )
            if report.has_just_discarded:
                total = counted(report.discarded, "message")
                yield _Finding(
                    station, WARNING, words.DISCARDED, f"{station.id} has discarded {total} since its start."
                )

    def _broken_links(self) -> Iterator[_Finding]:
        """Find the links that are down although neither a slow disk nor an ailment of the far end explains that."""
        able = [station for station, report in self._reports if not report.reason and not report.delay]
        for station, report in self._reports:
            unreached = [each for each in able if each.slot in report.unreached]
            if unreached and self._is_current and not report.delay:
                cause = f"{station.id} has no link to {_names(unreached)}."
                yield _Finding(station, WARNING, words.ADVICE[ProblemKind.PEER_DOWN], cause)

    # ---- their presentation ----

    def _verdict(self) -> Json:
        slots = {finding.station.slot for finding in self._findings if finding.tone == BAD}
        out = [station for station in self._stations if station.slot in slots]
        text = words.FLOWING.format(others=_names(self._ready))
        if not self._is_current:
            state = "is slow to answer" if self._here.is_ready else "is stuck"
            tone, title, text = BAD, f"{self._here.id} {state}", words.OUTDATED
        elif not self._ready and len(self._reports) == len(self._stations):
            tone, title, text = BAD, "No station accepts messages", words.HALTED
        elif not self._ready:
            tone, title, text = BAD, "No station within reach accepts messages", words.HALTED_IN_REACH
        elif out:
            tone, title = WARNING, f"Messages flow, but {_names(out)} {'are' if out[1:] else 'is'} out of service"
            if 1 < self._snapshot.intake.copies == len(self._ready):
                text += f" {words.LAST_MARGIN}"
        elif self._findings:
            tone, title = WARNING, "Ready, with problems"
        else:
            tone, title = GOOD, "Ready"
        return {"tone": tone, "title": title, "text": text}

    def _incident(self, findings: Sequence[_Finding]) -> Json:
        advice = findings[0].advice
        affected = list({finding.station.slot: finding.station for finding in findings}.values())
        others = [station for station in self._ready if station not in affected]
        names = {"stations": _names(affected), "station": affected[0].id, "others": _names(others)}
        names |= {"here": self._here.id, "name": advice.name}
        return {
            "tone": findings[0].tone,
            "heading": advice.heading.format_map(names),
            "causes": list(dict.fromkeys(finding.cause for finding in findings if finding.cause))[:NAMES_MAX],
            "effect": ((others and advice.effect_with_others) or advice.effect).format_map(names),
            "steps": [
                {"text": text.format_map(names), "command": command.format(station=shlex.quote(affected[0].id))}
                for text, command in advice.steps
            ],
        }

    def _row(self, station: _Station) -> Json:
        found = [finding for finding in self._findings if finding.station is station]
        if station.report is None:
            tone, state = (found[0].tone, "No answer") if station.slot in self._unreached else (UNKNOWN, "Unknown")
        elif not station.is_ready:
            tone, state = BAD, "Not ready"
        else:
            tone, state = (WARNING, "Ready, with problems") if found else (GOOD, "Ready")
        problems = ", ".join(dict.fromkeys(finding.advice.name for finding in found))
        return {
            "id": station.id,
            "is_here": station is self._here,
            "tone": tone,
            "state": state,
            "problems": "Readiness and problems are unknown" if station.report is None else problems,
            "attached": None if station.report is None else station.report.attached,
        }

    def _waiting(self) -> Json | None:
        """Add up what waits for the hosts of all stations; None while a part is missing."""
        counts = dict(self._snapshot.waiting)
        # A host's own station knows of its absence 13 s sooner than the others do.
        counts |= {each.slot: report.waiting for each, report in self._reports if each.is_ready and report.waiting}
        if any(station.slot not in counts for station in self._stations):
            return None
        total = sum(counts.values(), Waiting())
        age_s = max(0, self._snapshot.wall - total.oldest) / SECOND if total.oldest else None
        return {"hosts": total.hosts, "messages": total.messages, "oldest_s": age_s, "is_partial": total.is_partial}


def _names(stations: Iterable[_Station]) -> str:
    """Return "north", "north and south", or a longer list that ends in "and 5 more"."""
    ids = [station.id for station in stations]
    if len(ids) > NAMES_MAX:
        ids[NAMES_MAX - 1 :] = [f"{len(ids) - NAMES_MAX + 1} more"]
    return " and ".join(filter(None, [", ".join(ids[:-1]), *ids[-1:]]))
