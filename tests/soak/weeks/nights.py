"""Audit a history night by night, and compare verdicts and rows with what the applications saw."""

from __future__ import annotations

import json
import shutil
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator
from itertools import permutations
from pathlib import Path
from typing import Any

import pyarrow.parquet as pq

from roamcast.analytics.command import Audit, Request
from roamcast.analytics.engines.interface import Engine
from roamcast.analytics.nightly import carried
from roamcast.analytics.storage.outputs import open_output
from tests.soak.weeks.history import History, Received
from tests.soak.weeks.plan import DAYS

OF_APPLICATIONS = ("broadcast", "mail", "topic")


class Nights:
    """An audit that begins on the day `first`, whose operator deletes each segment as soon as a report allows it."""

    def __init__(self, history: History, folder: Path, first: int) -> None:
        shutil.rmtree(folder, ignore_errors=True)
        self._history, self._plan, self._first = history, history.plan, first
        self._logs, self._out = folder / "logs", folder / "out"
        self._deleted = 0
        self._first_days = {(each.message, each.recipient): min(each.days) for each in reversed(history.received)}

    def failures(self, engine: Engine, show: Callable[[str], None]) -> Iterator[str]:
        """Run all nights, and describe what is wrong."""
        for day in range(DAYS):
            self._receive_uploads(day)
            if day < self._first:
                continue
            output = open_output(self._out)
            with output.locked():
                report = Audit(engine, output, Request(logs=str(self._logs), day=self._history.date(day))).run()
            show(f"day {day}: {report['verdict']}, {report['counts']['deliveries']} deliveries")
            is_late = day in (self._plan.late, self._plan.late + 1)
            yield from (f"night {day}: {text}" for text in self._check_day(day, report, is_late))
            self._delete_settled(report)
        for day in range(self._first, DAYS):  # late uploads have changed some days since their own night
            yield from (f"day {day} at the end: {text}" for text in self._check_day(day, self._report(day), False))
        yield from self._check_warehouse()
        if not self._deleted or report["settled"]["before"] < self._history.date(DAYS - 8):
            yield f"the audit does not let go of old segments: {report['settled']}"

    # ---- the operator ----

    def _receive_uploads(self, day: int) -> None:
        for name, data in self._history.uploads[day].items():
            if day >= self._first or not name.endswith(".rclog"):
                (self._logs / name).parent.mkdir(parents=True, exist_ok=True)
                (self._logs / name).write_bytes(data)

    def _delete_settled(self, report: dict[str, Any]) -> None:
        for path in self._logs.glob("*/*/*.rclog"):
            if int(path.stem) <= report["settled"]["segments"].get(path.parent.name, 0):
                path.unlink()
                self._deleted += 1

    # ---- the checks ----

    def _check_day(self, day: int, report: dict[str, Any], is_late: bool) -> Iterator[str]:
        history = self._history
        findings = [(group["severity"], group["kind"], group["count"]) for group in report["findings"]]
        if report["verdict"] not in self._right_verdicts(day, is_late):
            yield f"{report['verdict']}: {findings}"
        violations = {
            (row["host"], row["message"]) for row in self._rows("findings", day) if row["severity"] == "violation"
        }
        if violations != ({(history.victim, history.skipped)} if day == self._plan.planted else set()):
            yield f"the violations are {violations}"

        rows = self._rows("deliveries", day)
        published = {_delivery(row) for row in rows if row["kind"] in OF_APPLICATIONS}
        received = [each for each in history.received if each.days == (day,)]
        omitted = [each for each in received if (each.message, each.recipient) not in published]
        if report["verdict"] == "clean":
            yield from _some("a clean night omits deliveries", omitted)
            if report["counts"]["stations"] != history.stations[day]:
                yield f"{report['counts']['stations']} stations are counted, and {history.stations[day]} ran"
        elif not is_late:
            yield from _some("deliveries are omitted", filter(self._is_provable, omitted))

        coverage = report["coverage"]
        if coverage["counted"] + sum(coverage["inferred"].values()) != len(rows):
            yield f"{len(rows)} rows, and {coverage['sentence']}"
        if omitted and not coverage["doubts"]:
            yield "deliveries are omitted without a reason"
        if (self._first or day >= self._plan.loss) and not coverage["doubts"]:
            yield "the missing logs are not listed"

    def _right_verdicts(self, day: int, is_late: bool) -> set[str]:
        if day == self._plan.planted:
            return {"violated"}
        if is_late or day in (self._plan.loss, self._plan.return_day):
            return {"undecided"}
        if day == self._plan.reinstall and self._begins_in_settled_messages(day):
            return {"undecided"}
        received = [each for each in self._history.received if day in each.days]
        is_checked = all(self._is_provable(each) and not self._overlaps_loss(each) for each in received)
        return {"clean"} if is_checked and not 0 < day == self._first else {"clean", "undecided"}

    def _overlaps_loss(self, received: Received) -> bool:
        return min(received.sent.days) <= self._plan.loss <= max(received.days)

    def _begins_in_settled_messages(self, day: int) -> bool:
        """Return whether the new device's logged base lacks a message that the old one received on a settled day.

        The station may repeat that message, or learn just in time of the old device's progress. No log shows which.
        """
        if day <= self._first:
            return False
        history = self._history
        [host] = {each.recipient for each in history.received if each.installation > 1}
        sessions = pq.read_table(self._out / history.date(day) / "tables/sessions.parquet").to_pylist()
        clients = pq.read_table(self._out / history.date(day) / "tables/clients.parquet").to_pylist()
        joined = {row["client"] for row in clients if row["name"] == host and row["join"]}
        bases = [dict(enumerate(row["base"])) for row in sessions if row["client"] in joined]
        state = carried.load_before(open_output(self._out), history.date(day))
        settled = [
            each for each in range(self._first, day) if history.date(each) < (state.held_since or history.date(day))
        ]
        old = [each for each in history.received if each.recipient == host and min(each.days) in settled]
        ids = (map(int, each.message.split(":")) for each in old)
        return any(base.get(slot, 0) < n < state.floor.get(slot, 0) for slot, n in ids for base in bases)

    def _is_provable(self, received: Received) -> bool:
        """Return whether the logs have both the message and its acknowledgement.

        If a previous installation received it on an earlier day, the operator may have deleted its segment since.
        """
        is_repeated = self._first_days[received.message, received.recipient] < min(received.days)
        is_settled = is_repeated and self._begins_in_settled_messages(self._plan.reinstall)
        return not (received.in_lost_segment or is_settled) and min(received.sent.days) >= self._first

    def _check_warehouse(self) -> Iterator[str]:
        history = self._history
        received, rows = defaultdict(list), defaultdict(list)
        for each in history.received:
            received[each.message, each.recipient].append(each)
        for row in self._all_rows("deliveries"):
            rows[_delivery(row)].append(row)
        if (history.skipped, history.victim) in received:
            yield "the planted loss did not happen"
        counts = Counter((each.message, each.recipient, each.installation) for each in history.received)
        yield from _some("an application received messages twice", (key for key, count in counts.items() if count > 1))

        lacking = (key for key in received if len(rows[key]) < sum(map(self._is_provable, received[key])))
        yield from _some("deliveries have no row", lacking)
        wrong = ((rows[key], received[key]) for key in rows if not _match(rows[key], received[key]))
        yield from _some("wrong or surplus rows", wrong)

        messages = Counter((row["sender"], row["number"]) for row in self._all_rows("messages"))
        sent = Counter((each.sender, each.number) for each in history.sent)
        logged = Counter((each.sender, each.number) for each in history.sent if min(each.days) >= self._first)
        yield from _some("messages have no row", logged - messages)
        yield from _some("messages have too many rows", messages - sent)

    # ---- the output ----

    def _report(self, day: int) -> dict[str, Any]:
        return json.loads((self._out / self._history.date(day) / "report.json").read_text())

    def _rows(self, table: str, day: int) -> list[dict[str, Any]]:
        files = (self._out / "warehouse" / table / f"day={self._history.date(day)}").glob("*.parquet")
        return [row | {"day": day} for file in files for row in pq.ParquetFile(file).read().to_pylist()]

    def _all_rows(self, table: str) -> list[dict[str, Any]]:
        return [row for day in range(DAYS) for row in self._rows(table, day) if row["kind"] in OF_APPLICATIONS]


def _delivery(row: dict[str, Any]) -> tuple[str, str]:
    return row["message"], row["recipient"]


def _match(rows: list[dict[str, Any]], received: list[Received]) -> bool:
    """Return whether each row describes a delivery of its own."""
    return any(all(map(_describes, rows, chosen, strict=False)) for chosen in permutations(received, len(rows)))


def _describes(row: dict[str, Any], received: Received) -> bool:
    """A delivery in a lost segment can only be counted on the day on which its host reports it."""
    facts = (received.sent.sender, received.sent.number, received.station)
    is_dated = row["day"] in received.days or received.in_lost_segment
    return is_dated and (row["sender"], row["number"], row["station"]) == facts


def _some(what: str, cases: Iterable[object]) -> Iterator[str]:
    if found := list(cases):
        yield f"{what}: {len(found)}, such as {found[0]}"


def check_nights(history: History, folder: Path, engine: Engine, show: Callable[[str], None] = print) -> list[str]:
    """Return what is wrong with the audit from the first day, and with the one that starts late."""
    failures = []
    for first in (0, history.plan.late_start):
        nights = Nights(history, folder / f"from-day-{first}", first)
        failures += (f"from day {first}, {text}" for text in nights.failures(engine, show))
    return failures
