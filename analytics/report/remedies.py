"""The suggested action for a group of findings, with the stations' names and the real upload destination."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Mapping, Sequence
from typing import Any

from humanize import natural_list

from roamcast.analytics.checks.report import Report
from roamcast.analytics.checks.unchecked import RESTS_ON_ABSENCE, SHORT_COUNTS
from roamcast.analytics.model.tables import UNDECIDED
from roamcast.analytics.report.formatting import KEY_MAX, PATH_MAX, shown
from roamcast.analytics.report.kinds import CAUSES, CONSEQUENCES, FETCH, REPAIR, START, UPLOAD, kind_of
from roamcast.analytics.report.names import Names
from roamcast.analytics.storage.locations import Location
from roamcast.transport.url_secrets import redact_urls

Rows = Sequence[Mapping[str, Any]]

STATIONS_MAX = 5
"""The number of stations that a remedy names."""

_DIRECTORY = " DIR is the station's own directory, as given to `mss-station run`."
_FOLLOWS = "Fix the root cause first, as described under the verdict."
_STRAY = "Move that file out of the logs: it is not where a station uploads to, so no upload replaces it. "
_GONE = (
    "The group has declared {stations} lost, as `recover` does too, so nothing proves that log complete. If its "
    "directory has survived, run `mss-station logs upload DIR {destination}` once, so that its closed segments are "
    "checked. Unless it has closed one after its loss, the day of the loss and `--date all` stay undecided, and "
    "nothing more can be done. Later days are checked without it."
)
_EARLIER = (
    "This may follow from an earlier gap in the logs, which the report lists as not checked. If a copy of those logs "
    "has survived, restore it and audit the days since then again. Otherwise nothing can be done, and the nights are "
    "decided again once each host has caught up or expired."
)
_LATE_START = "Later days are checked without the first segments. To check this day too, they are needed. "
_RETIRED = UPLOAD + " A retired station cannot start again, so the day stays undecided if that copies nothing."
_DISCARDS = "The table `warehouse/discards` lists the messages."
_NO_DISCARDS = "To list the messages, audit the day of the discard with `--date` once it is over."


class Remedies:
    """The remedies of one report.

    Args:
        report: The result of the checks.
        logs: The folder or URL of the logs.
        missing: The findings about missing evidence, beginning with the root cause.
        names: The names of the stations.
    """

    def __init__(self, report: Report, logs: str, missing: Rows, names: Names) -> None:
        self._names = names
        self._report = report
        self._root = [row for row in missing if row["kind"] == missing[0]["kind"] and row["kind"] in CAUSES]
        files = (*report.loaded.segments, *report.loaded.later)
        self._destinations = {file.path: _destination(file.path, report.loaded.group) for file in files if file.path}
        # If no file lies where an upload put it, a new upload into the logs is read all the same.
        self._usual = min(
            filter(None, self._destinations.values()),
            key=lambda path: (path.count("/"), path),
            default=absolute(logs),
        )

    def of(self, rows: Rows) -> str:
        """Return the remedy for findings of one kind and severity."""
        first = rows[0]
        if first["kind"] == "no_logs" and (day := self._report.loaded.first_later_day):
            return f"Audit the first day with `--date {day}` once it is over, or all logs with `--date all`."
        if self._follows_from_root(rows):
            return _FOLLOWS
        if self._follows_from_gap(rows):
            return _FOLLOWS if self._root else _EARLIER
        action, destination = kind_of(first["kind"]).remedy, self._usual
        is_cut_off = (action == FETCH and first["kind"] in CAUSES) or first["kind"] in ("segment_open", "segment_torn")
        roster, slots = self._report.roster, {row["station"] for row in rows}
        if is_cut_off and slots <= roster.lost:
            action = _GONE
        elif roster.restatements and {(row["kind"], row["place"]) for row in rows} == {("segment_missing", 1)}:
            action = _LATE_START + UPLOAD
        elif action == FETCH and is_cut_off and slots <= roster.retired:
            action = _RETIRED
        for path, its_destination in self._destinations.items() if action == REPAIR else ():
            if first["witness"].startswith((f"{path},", f"{path} ")):
                destination = its_destination or destination
                if not its_destination:
                    action = _STRAY + (REPAIR if first["station"] else "Then audit the day again.")
                break
        text = (START + action if action == REPAIR and is_cut_off else action).format(
            destination=shlex.quote(shown(destination, PATH_MAX)),
            stations=self._stations(rows),
            discards=_DISCARDS if self._report.options.until else _NO_DISCARDS,
        )
        return text + _DIRECTORY if " DIR" in action else text

    def _follows_from_root(self, rows: Rows) -> bool:
        kind = rows[0]["kind"]
        if not self._root or kind == self._root[0]["kind"] or rows[0]["severity"] != UNDECIDED:
            return False
        if kind not in CAUSES:
            return kind in CONSEQUENCES or kind_of(kind).remedy == FETCH
        return kind_of(kind).remedy == FETCH and {row["station"] for row in rows} <= {
            row["station"] for row in self._root
        }

    def _follows_from_gap(self, rows: Rows) -> bool:
        if rows[0]["severity"] != UNDECIDED or all(doubt.host for doubt in self._report.doubts):
            return False
        kinds = {
            *RESTS_ON_ABSENCE,
            *SHORT_COUNTS,
            "evidence",
            "unverified",
            "sent_extra",
            "send_lost",
            "stamp_understated",
        }
        return rows[0]["kind"] in kinds

    def _stations(self, rows: Rows) -> str:
        """Return the stations that must upload. Other findings than `CAUSES` may be at one that has done so."""
        slots = sorted({row["station"] for row in rows})
        if 0 in slots or len(slots) > STATIONS_MAX or rows[0]["kind"] not in CAUSES:
            return "every station"
        stations = [self._names.station(slot) for slot in slots]
        return f"{'station' if len(slots) == 1 else 'stations'} {natural_list(stations)}"


def absolute(location: str) -> str:
    """Return a directory or URL as a command can take it in any working directory, and without its secrets."""
    local = Location(location).local_path
    return redact_urls(location).rstrip("/") if local is None else os.path.abspath(local)


def timeline_commands(summary: Mapping[str, Any], example: Mapping[str, Any]) -> list[str]:
    """Return the commands that show the messages of an example in a report. Without any, it is that of its host."""
    keys = [f"--message {shlex.quote(key)}" for key in dict.fromkeys((example["key"], example["other_key"])) if key]
    hosts = [f"--host {shlex.quote(shown(example['host'], KEY_MAX))}"] if example["host"] else []
    out = shlex.quote(shown(summary["run"]["out"], PATH_MAX))
    return [f"roamcast-audit --out {out} --date {summary['day']} {subject}" for subject in keys or hosts]


def _destination(path: str, group: str) -> str:
    """Return DEST for a path of the form DEST/GROUP/ID-GENERATION/SEQ.rclog, and otherwise an empty string."""
    path = path if "://" in path else os.path.abspath(path)
    folder = re.escape(group) or "[^/]+"
    match = re.fullmatch(rf"(.*)/{folder}/[^/]+-[0-9a-f]{{16}}/[0-9]+\.rclog", path, re.DOTALL)
    return (match[1] or "/") if match else ""
