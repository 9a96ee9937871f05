"""The totals of all audited days, and the reopened days that no report has announced yet.

Both are kept in OUT/index.json, so that a night need not read every report. A day is removed from that file before it
is published, and a day that the file lacks is read from its report. A killed run therefore leaves nothing stale.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from typing import Any

from roamcast.analytics.model.days import is_day
from roamcast.analytics.report.publish import JSON
from roamcast.analytics.report.reopened import ReopenedDay
from roamcast.analytics.report.totals import Totals
from roamcast.analytics.storage.interface import Output

FILE = "index.json"
SCHEMA = 1

_UNUSABLE = (FileNotFoundError, ValueError, KeyError, TypeError, AttributeError, RecursionError)


@dataclass(frozen=True, slots=True)
class Day:
    """One published day."""

    totals: Totals
    group: str
    audited: int
    """The end of the run that published it, in microseconds since 1970."""
    reopened: list[ReopenedDay]
    """The earlier days that its report announces."""

    @classmethod
    def of(cls, report: Mapping[str, Any]) -> Day:
        """Return the day of a report.json of any version."""
        return cls(Totals.of(report), report["run"]["group"], report["run"]["ended"], _reopened(report))


class History:
    """The published days of an output, whose lock the caller holds. Raises OSError and PublishError."""

    def __init__(self, output: Output) -> None:
        self._output = output
        self.days: dict[str, Day] = {}
        self._unreported: list[ReopenedDay] = []
        known: dict[str, Day] = {}
        with suppress(*_UNUSABLE):
            if (plain := self._read(FILE))["schema"] == SCHEMA:
                self._unreported = _reopened(plain)
                known = {
                    day: Day(Totals(**each["totals"]), each["group"], each["audited"], _reopened(each))
                    for day, each in plain["days"].items()
                }
        for day in filter(is_day, output.folders_with(JSON)):
            with suppress(*_UNUSABLE):  # the day then counts as not audited
                self.days[day] = known.get(day) or Day.of(self._read(f"{day}/{JSON}"))

    def reported_by(self, day: str) -> list[ReopenedDay]:
        """Return the reopened days that the present report of `day` announces."""
        return self._merged(self.days[day].reopened if day in self.days else [])

    def to_report(self, day: str) -> list[ReopenedDay]:
        """Return `reported_by(day)`, and the reopened days before `day` that no report has announced."""
        return self._merged([*self.reported_by(day), *(each for each in self._unreported if each.day < day)])

    def begin(self, day: str, reopened: ReopenedDay | None = None) -> None:
        """Prepare the publication of a day. If it is `reopened`, remember that until a report announces it."""
        self.days.pop(day, None)
        self._unreported += [reopened] if reopened else []
        self._save()

    def finish(self, report: Mapping[str, Any], *, has_reported: bool) -> None:
        """Add a published day. With `has_reported`, its report has the days of `to_report`."""
        self.days = dict(sorted((self.days | {report["day"]: Day.of(report)}).items()))
        self._unreported = [each for each in self._unreported if not (has_reported and each.day < report["day"])]
        self._save()

    def _merged(self, reopened: Iterable[ReopenedDay]) -> list[ReopenedDay]:
        """Return one entry per day, limited to what the present report of that day says."""
        merged: dict[str, ReopenedDay] = {}
        for each in reopened:
            new = each.new_violations + (merged[each.day].new_violations if each.day in merged else 0)
            merged[each.day] = replace(each, new_violations=new)
            if day := self.days.get(each.day):
                merged[each.day] = ReopenedDay(each.day, day.totals.verdict, min(new, day.totals.violations))
        return [merged[day] for day in sorted(merged)]

    def _read(self, path: str) -> Any:
        with self._output.open(path) as file:
            return json.loads(file.read())

    def _save(self) -> None:
        days = {day: asdict(each) for day, each in self.days.items()}
        plain = {"schema": SCHEMA, "days": days, "reopened": list(map(asdict, self._unreported))}
        self._output.put(FILE, json.dumps(plain).encode() + b"\n")


def group_of(days: Mapping[str, Day]) -> str:
    """Return the group of the latest day that had logs."""
    return next((days[day].group for day in sorted(days, reverse=True) if days[day].group), "")


def _reopened(plain: Mapping[str, Any]) -> list[ReopenedDay]:
    return [ReopenedDay(**each) for each in plain.get("reopened", ())]
