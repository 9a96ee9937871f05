"""Earlier days that were audited again with late logs, and their effect on the verdict of the night that did so.

If nothing has changed for a provisional day, a run skips the following days that wait for the same segments. A new
violation in a reopened day makes the whole run `violated`, also when the run is repeated. If the run fails before its
own report, the next report lists the reopened day.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import asdict, dataclass
from typing import Any

from humanize import natural_list

from roamcast.analytics.model.days import is_day
from roamcast.analytics.model.tables import VIOLATION
from roamcast.analytics.model.verdict import EXIT_CODES, VIOLATED
from roamcast.analytics.nightly.carried import CarriedState
from roamcast.analytics.nightly.nights import Night, key_of
from roamcast.transport.plurals import counted


@dataclass(frozen=True, slots=True)
class ReopenedDay:
    """A day that was audited again."""

    day: str
    verdict: str
    new_violations: int
    """The violations that its previous report did not have."""

    def __post_init__(self) -> None:
        """Raise ValueError or TypeError for the values of a damaged file."""
        if not is_day(self.day) or self.verdict not in EXIT_CODES or self.new_violations < 0:
            raise ValueError("this is not a reopened day")

    @classmethod
    def of(cls, night: Night, previous: CarriedState, previous_violations: int) -> ReopenedDay:
        """Compare a night with the state and the number of violations that were published for the same day."""
        rows = [row for row in night.report.findings.to_pylist() if row["severity"] == VIOLATION]
        unknown = sum(row["count"] for row in rows if key_of(row) not in previous.reported)
        added = sum(row["count"] for row in rows) - previous_violations  # a known row may count more cases now
        return cls(previous.day, night.report.verdict, max(unknown, added))


def with_reopened(summary: dict[str, Any], reopened: Sequence[ReopenedDay]) -> dict[str, Any]:
    """Return the summary of a day with the reopened days. A new violation in one of them decides the verdict."""
    result: dict[str, Any] = summary | {"day_verdict": summary["verdict"], "reopened": list(map(asdict, reopened))}
    violated = [
        f"{counted(each.new_violations, 'violation')} on {each.day}" for each in reopened if each.new_violations
    ]
    others = [f"{each.day} is {each.verdict}" for each in reopened if not each.new_violations]
    if violated:
        result["verdict"] = VIOLATED
        result["sentence"] = f"Late logs show {natural_list(violated)}. {result['sentence']}"
    if others:
        result["sentence"] += f" With late logs, {natural_list(others)}."
    return result
