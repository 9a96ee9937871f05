"""The location of findings in the logs: station, segment, row and file.

The events behind all findings that a report shows are looked up together (see positions.sql).
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass
from typing import Any

import pyarrow as pa

from roamcast.analytics.checks.report import Report
from roamcast.analytics.engines.interface import Row
from roamcast.analytics.model.evidence import FORGED, SegmentFile
from roamcast.analytics.model.ids import id_text, place_text, split_place
from roamcast.analytics.model.tables import NO_CLIENT
from roamcast.analytics.report.formatting import KEY_MAX, NAME_MAX, shown
from roamcast.analytics.report.kinds import HOST, LIVE, MAIL, NOWHERE, ORDER, REPORTED, SENT, SESSION, STRETCH, kind_of
from roamcast.middleware.model.message_keys import key_text

EVENTS_MAX = 12
"""The number of events shown per finding."""
IN_ORDER = "in the order of station"

QUERIES = {
    "position": "located_orders",
    "entry": "located_orders",
    "sender": "located_senders",
    "session": "located_sessions",
    "stretch": "located_stretches",
    "receipt": "located_receipts",
    "cause": "located_receipts",
    "report": "located_reports",
    "mail": "located_mail",
    "live": "located_live",
}
"""The query that answers each kind of request."""

WANTED = pa.schema(
    [("what", pa.string())]
    + [(name, pa.int64()) for name in ("request", "station", "client", "slot", "n", "place", "later_slot", "later_n")]
)


@dataclass(frozen=True, slots=True)
class LogEvent:
    """One event in a log."""

    what: str
    station: int
    """0 for a host's journal."""
    segment: int
    """0 for an event that an earlier night has carried."""
    row: int
    wall: int
    file: str
    """The segment's path, or empty if it is not there."""


@dataclass(frozen=True, slots=True)
class SendInfo:
    """The sender and the time of a message."""

    host: str
    """Empty if the station itself sent it."""
    station: int
    wall: int
    kind: int = -1
    addressee: int = 0
    key: str = ""
    """Only a log entry has `kind` and `addressee`, and it has a `key` if a host sent it."""
    first_key: str = ""
    """The key of a pack's first message. `key` is that of its last."""


@dataclass(frozen=True, slots=True)
class _Request:
    """Something to look up; a row of the relation `wanted`."""

    what: str
    station: int = 0
    client: int = NO_CLIENT
    slot: int = 0
    n: int = 0
    place: int = 0
    later_slot: int = 0
    later_n: int = 0
    """With `later_slot`, the entry whose cause is wanted."""
    remark: str = ""


class Positions:
    """The log events of some findings, which are rows of `tables.FINDINGS`."""

    def __init__(self, report: Report, findings: Sequence[Mapping[str, Any]]) -> None:
        self._names, self._clients = report.roster.names, report.roster.clients
        self._files: dict[tuple[int, int], list[SegmentFile]] = defaultdict(list)
        for file in report.loaded.segments:
            if file.station and file.status != FORGED:
                self._files[file.station, file.header["seq"]].append(file)

        requests = list(dict.fromkeys(request for finding in findings for request in _requests(finding)))
        report.workspace.put("wanted", ({"request": i, **asdict(each)} for i, each in enumerate(requests)), WANTED)
        self._answers: dict[_Request, list[Row]] = defaultdict(list)
        for query in sorted({QUERIES[request.what] for request in requests}):
            for row in sorted(report.workspace.fetch(query), key=_reading_order):
                self._answers[requests[row["request"]]].append(row)

    def of(self, finding: Mapping[str, Any]) -> list[dict[str, Any]]:
        """Return the events of one of the findings, in the order in which to read them."""
        events: dict[tuple[int, int, int, str], LogEvent] = {}
        for request in _requests(finding):
            if request.what == "sender" or (request.what == "entry" and not request.station and events):
                continue
            for event in self._events(request):
                events.setdefault((event.station, event.segment, event.row, event.file), event)
        return [asdict(event) for event in events.values()][:EVENTS_MAX]

    def send_info_of(self, finding: Mapping[str, Any], prefix: str = "") -> SendInfo | None:
        """Return who sent a finding's message and when, if a log shows that. The prefix "other_" selects `other`."""
        place, slot, n = kind_of(finding["kind"]).place, finding[f"{prefix}slot"], finding[f"{prefix}n"]
        if place in (MAIL, LIVE):
            rows = [
                row for row in self._answers[_Request(place, finding["station"], slot=slot, n=n)] if not row["step"]
            ]
        else:
            rows = self._answers[_Request("sender", slot=slot, n=n)]
        if not rows:
            return None
        row, client = rows[0], rows[0].get("client")
        host = "" if client is None else self._host(client)
        if place in (MAIL, LIVE):
            return SendInfo(host, slot, row["wall"])
        first_key = self._key(client, row["number"] - row["message_count"] + 1) if row["message_count"] > 1 else ""
        return SendInfo(
            host, slot, row["wall"], row["kind"], row["addressee"], self._key(client, row["number"]), first_key
        )

    def _key(self, client: int | None, number: int) -> str:
        return (
            "" if client is None else shown(key_text((self._names[client], self._clients[client][1], number)), KEY_MAX)
        )

    def _events(self, request: _Request) -> Iterator[LogEvent]:
        rows = self._answers[request]
        in_journal = [row for row in rows if row.get("source") == "journal"]
        for row in in_journal or rows:
            file = shown(row["path"]) if in_journal else self._file(row)
            yield LogEvent(self._text(request, row), row["station"], row["seg"], row["off"], row["wall"], file)

    def _text(self, request: _Request, row: Row) -> str:
        message = f"{request.slot}:{request.n}"
        match request.what:
            case "position":
                return f"{id_text(row['id'])} at position {row['position']}"
            case "entry":
                return f"{message} {request.remark or 'at station'} {row['station']}"
            case "session":
                verb = "begins" if row["wall"] else "is restated"
                return f"session {request.place} of {self._host(request.client)} {verb}"
            case "stretch":
                positions = f"positions {row['low'] + 1} to {row['high']}"
                return f"{positions} of {self._host(request.client)}: {row['count']} sent, {row['owed']} owed"
            case "report":
                return f"the report {message} is written"
            case "mail":
                return f"mail {message} {row['happening']}"
            case "live":
                return f"live message {message} {row['happening']}"
        host, place = self._host(row["client"]), place_text(row["place"])
        return {
            "journal": f"{message} in the journal of {host}",
            "spool": f"{message} given to {host} at {place}, of the spool of this session",
            "order": f"{message} given to {host} at {place}",
            "ack": f"{host} acknowledges {place}",
        }[row["source"]]

    def _host(self, client: int) -> str:
        return shown(self._names[client], NAME_MAX)

    def _file(self, row: Row) -> str:
        files = self._files[row["station"], row["seg"]]
        near = [file for file in files if file.wall_first <= row["wall"] <= file.wall_last] or files
        return shown(near[0].path) if near else ""


def _reading_order(row: Row) -> tuple[int, ...]:
    return row.get("step", 0), row.get("source") == "ack", *(row.get(name, 0) for name in ("station", "seg", "off"))


def _requests(finding: Mapping[str, Any]) -> Iterator[_Request]:
    """Yield what proves a finding, in reading order.

    The events at the finding's `place` come first, and depend on what it means (see kinds.py). Those that show where
    its messages came from follow.
    """
    meaning = kind_of(finding["kind"]).place
    if meaning in (MAIL, LIVE):
        yield from _outside_the_order(finding, meaning)
    else:
        yield from _AT_PLACE[meaning](finding)
        yield from _origins(finding)


def _messages(finding: Mapping[str, Any]) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the ids of a finding's message and its other message. Slot 0 means none."""
    return {"slot": finding["slot"], "n": finding["n"]}, {"slot": finding["other_slot"], "n": finding["other_n"]}


def _outside_the_order(finding: Mapping[str, Any], meaning: str) -> Iterator[_Request]:
    """Yield the requests for a finding about station mail or a live message."""
    station = finding["station"]
    message, other = _messages(finding)
    # In `live_causal`, `other` is a second live message. Otherwise it is a durable one, with a position in the order.
    if meaning == LIVE and station and other["slot"] and finding["kind"] != "live_causal":
        yield _Request("entry", station, remark=IN_ORDER, **other)
    yield from (_Request(meaning, station, **each) for each in (other, message) if each["slot"])


def _at_receipt(finding: Mapping[str, Any]) -> Iterator[_Request]:
    if finding["client"] == NO_CLIENT:
        yield from _at_position(finding)
        return
    message, other = _messages(finding)
    # A duplicate is one message at two places. The other findings have `other` at `other_place`.
    first = message if finding["kind"] == "duplicate" else other
    for entry, place in ((first, finding["other_place"]), (message, finding["place"])):
        if entry["slot"] and place > 0:
            yield _Request("receipt", client=finding["client"], place=place, **entry)


def _at_send(finding: Mapping[str, Any]) -> Iterator[_Request]:
    _, other = _messages(finding)
    if finding["client"] == NO_CLIENT:
        yield from _at_station(finding)
    elif other["slot"]:
        yield _Request("receipt", client=finding["client"], **other)


def _at_report(finding: Mapping[str, Any]) -> Iterator[_Request]:
    message, report = _messages(finding)
    if message["slot"]:
        yield _Request("entry", finding["station"], remark=IN_ORDER, **message)
    yield _Request("report", **report)


def _at_position(finding: Mapping[str, Any]) -> Iterator[_Request]:
    for position in (finding["other_place"], finding["place"]):
        if finding["station"] and position:
            yield _Request("position", finding["station"], place=position)


def _at_session(finding: Mapping[str, Any]) -> Iterator[_Request]:
    if finding["client"] != NO_CLIENT and finding["place"]:
        yield _Request("session", client=finding["client"], place=finding["place"])
    yield from _at_station(finding)


def _at_stretch(finding: Mapping[str, Any]) -> Iterator[_Request]:
    epoch, _ = split_place(finding["place"])
    yield _Request("session", client=finding["client"], place=epoch)
    yield from _at_station(finding)
    yield _Request("stretch", client=finding["client"], place=finding["place"])


def _at_station(finding: Mapping[str, Any]) -> Iterator[_Request]:
    message, _ = _messages(finding)
    if finding["station"] and message["slot"]:
        yield _Request("entry", finding["station"], remark=IN_ORDER, **message)


_AT_PLACE = {
    HOST: _at_receipt,
    SENT: _at_send,
    ORDER: _at_position,
    SESSION: _at_session,
    REPORTED: _at_report,
    STRETCH: _at_stretch,
    NOWHERE: _at_station,
}
"""For each meaning of `place`, the function that yields the requests for the events there."""


def _origins(finding: Mapping[str, Any]) -> Iterator[_Request]:
    """Yield the requests that show where a finding's log entries came from."""
    message, other = _messages(finding)
    named = [each for each in (message, other) if each["slot"]]
    if finding["kind"].startswith("causal"):
        # This finds where the sender of `other` had received `message`, which is why `message` had to come first.
        yield _Request("cause", later_slot=other["slot"], later_n=other["n"], **message)
    for each in named:
        yield _Request("entry", each["slot"], remark="sent, in the order of its own station", **each)
    for each in named:
        yield _Request("sender", **each)
    if message["slot"]:
        yield _Request("entry", **message)  # shown only if nothing else is found, as if its own station lacks it
