"""The timeline of one message or one host, from the published tables of a day (see timeline.sql).

A topic whose name is in no keys.json is shown by number. If the tables lack the message or the host, or another run
replaces them meanwhile, the command exits with 3.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain
from typing import NamedTuple

import pyarrow as pa
from humanize import natural_list
from tabulate import tabulate

from roamcast.analytics.derived.phases import Timeline
from roamcast.analytics.engines.interface import Engine, Row
from roamcast.analytics.engines.workspace import Workspace, ref
from roamcast.analytics.ingest.decoding import RENAMED
from roamcast.analytics.model import tables
from roamcast.analytics.model.days import WHOLE
from roamcast.analytics.model.ids import place_text
from roamcast.analytics.model.kept_tables import FOR_TIMELINES
from roamcast.analytics.report.coverage import UNCHECKED
from roamcast.analytics.report.formatting import KEY_MAX, NAME_MAX, instant, shown
from roamcast.analytics.report.names import Names
from roamcast.analytics.report.parquet import read_table
from roamcast.analytics.report.publish import JSON, TABLES
from roamcast.analytics.storage.interface import Output
from roamcast.middleware.model.delivery_log import ENROLLED, EXPIRED
from roamcast.middleware.model.message_keys import INCARNATION_MASK, key_text
from roamcast.middleware.model.packs import ID_STEP
from roamcast.middleware.model.rows import PRESENCE_KINDS, REFUSAL_KINDS, TOPIC_KINDS, Kind
from roamcast.transport.plurals import counted

LINES_MAX = 200
"""The number of a host's sent, received and pending messages that are listed, each. A pack takes one line."""

CONTROL_ENTRIES = {
    Kind.ENROL: "a host is enrolled",
    Kind.BIND: "an enrolled host attaches for the first time",
    Kind.JOIN: "a new incarnation of a host joins",
    Kind.LEAVE: "a host leaves the group",
    Kind.EXPIRE: "a host expires",
    Kind.PROGRESS: "the replicated state of hosts changes",
}

NEGATIVE_POSITIONS = (
    "Negative positions number the messages that a session replays first, up to -1. A message that is sent at\n"
    "position -1 or 0 was sent before the host had received anything from the station's order in that session."
)


class NotInTables(Exception):
    """The tables of the day do not have what was asked for."""


class _Event(NamedTuple):
    wall: int
    station: int
    text: str
    source: str = ""
    rank: int = 0
    """Orders the events of one instant: deliveries precede the acknowledgement that sums them up, and the handoff."""


class Timelines:
    """The timelines of one audited day.

    Raises:
        NotInTables: That day has not been audited, or another run replaced its tables while they were read.
    """

    def __init__(self, engine: Engine, output: Output, day: str) -> None:
        if day not in (days := output.folders_with(JSON)):
            others = (
                f"the latest is {days[-1]}, which --date selects" if days else "check --out, or run the audit first"
            )
            raise NotInTables(f"{output.shown(day)} has no report; {others}")
        self._day = day
        self._workspace = Workspace(engine)
        report = self._report(output)
        for name in FOR_TIMELINES:
            self._load(output, name)
        topics = self._topic_names(output)
        if self._report(output) != report:
            raise NotInTables(f"{output.shown(day)} was replaced while it was read; run the command again")
        self._clients = self._workspace.rows(f"SELECT * FROM {ref('stored_clients')}")
        self._hosts = {row["host"]: shown(row["name"], NAME_MAX) for row in self._clients}
        segments = self._workspace.rows(
            f"SELECT slot, id, seq, path FROM {ref('stored_segments')} WHERE slot > 0 ORDER BY seq"
        )
        named = [row for row in json.loads(report)["stations"] if row["id"]]
        stations = {row["station"]: row["id"] for row in named} | {row["slot"]: row["id"] for row in segments}
        self._names = Names(stations, {row["host"]: row["name"] for row in self._clients}, topics)
        self._paths = {(row["slot"], row["seq"]): shown(row["path"]) for row in segments}

    def of_message(self, slot: int, n: int) -> str:
        """Return where a message was sent, ordered and acknowledged, and for whom it is pending. Raises NotInTables."""
        return self._of_subject(Timeline(LINES_MAX, slot, n), f"{slot}:{n}")

    def of_key(self, sender: str, incarnation: int, number: int) -> str:
        """Return `of_message` for the message that applications know by this key."""
        named = (row for row in self._clients if row["name"] == sender)
        clients = {row["client"] for row in named if row["incarnation"] & INCARNATION_MASK == incarnation}
        return self._of_subject(Timeline(LINES_MAX, n=number, clients=clients), f"{sender}/{incarnation}/{number}")

    def _of_subject(self, subject: Timeline, name: str) -> str:
        self._workspace.discard("chosen_entries", "chosen_orders")
        self._workspace.enter(subject)
        if not (entries := self._workspace.fetch("message_entries")):
            why = f" of {self._day}; try the day it was sent with --date"
            why = ": none of the audited logs has it" if self._day == WHOLE else why
            raise NotInTables(f"message {name} is not in the tables{why}")
        events = [self._sent(entry) for entry in entries]
        events += map(self._ordered, self._workspace.fetch("message_orders"))
        what = "the refusal" if all(entry["kind"] in REFUSAL_KINDS for entry in entries) else "it"
        events += (
            _delivery(row, what, subject=f"{shown(row['name'], NAME_MAX)} ")
            for row in self._workspace.fetch("message_deliveries")
        )
        pending = [shown(row["name"], NAME_MAX) for row in self._workspace.fetch("message_pending")]
        first, size = entries[0], entries[0]["message_count"]
        message = first | {"number": first["number"] - first["behind"], "message_count": 1}
        title = f"Message {first['slot']}:{first['n'] + first['behind'] * ID_STEP}: {self._described(message)}"
        if size > 1:
            title += f"\nIt is message {size - first['behind']} of {size} in the pack {first['slot']}:{first['n']}."
        return _joined(
            title,
            self._table(events),
            f"Still pending for {natural_list(pending)}." if pending else "Pending for no host.",
            self._findings(self._workspace.fetch("message_findings")),
        )

    def of_host(self, name: str) -> str:
        """Return a host's sessions, its sent, received and pending messages, and its findings. Raises NotInTables."""
        clients = {row["client"] for row in self._clients if row["name"] == name}
        if not clients:
            raise NotInTables(f"no host is named {shown(name, NAME_MAX)!r} in the tables of {self._day}")
        self._workspace.enter(Timeline(LINES_MAX, clients=clients))
        sends, pending = self._workspace.fetch("host_sends"), self._workspace.fetch("host_pending")
        received = self._workspace.fetch("host_deliveries")
        events = [*self._session_events(), *map(self._sent, reversed(sends)), *map(self._received, received)]
        waiting = [f"  {row['slot']}:{row['n']}  {instant(row['wall'])}  {self._described(row)}" for row in pending]
        return _joined(
            f"Host {shown(name, NAME_MAX)}",
            self._table(events),
            f"Only the last {_listed(sends):,} of its {sends[0]['total']:,} messages are listed."
            if _is_cut(sends)
            else "",
            f"Only the last {_listed(received):,} of the {received[0]['total']:,} messages that it received are listed."
            if _is_cut(received)
            else "",
            "\n".join(
                [f"{counted(pending[0]['total'], 'message')} still pending:", *waiting, *["  ..."] * _is_cut(pending)]
            )
            if pending
            else "No message is pending.",
            self._findings(self._workspace.fetch("host_findings")),
        )

    def _report(self, output: Output) -> bytes:
        """Return the day's report.json, which names the run."""
        with output.open(f"{self._day}/{JSON}") as file:
            return file.read()

    def _topic_names(self, output: Output) -> dict[int, str]:
        """Return the names of the topics by number. Version 0.2.0 did not publish them."""
        try:
            parts = read_table(output, f"{self._day}/{TABLES}/topics.parquet")
            return {row["topic"]: row["name"] for part in parts for row in part.read().to_pylist()}
        except FileNotFoundError:
            return {}

    def _load(self, output: Output, name: str) -> None:
        path = f"{self._day}/{TABLES}/{name}.parquet"
        parts = read_table(output, path)
        try:
            first = next(parts)
        except FileNotFoundError:
            if name == "unchecked":  # releases up to 0.6.0 did not publish it
                self._workspace.put("stored_unchecked", [], tables.UNCHECKED)
                return
            raise NotInTables(
                f"{output.shown(path)} does not exist; audit that day again, with --tables all or timelines"
            ) from None
        names = [RENAMED.get(column, column) for column in first.schema_arrow.names]
        schema = first.schema_arrow.empty_table().rename_columns(names).schema
        batches = (
            pa.record_batch(batch.columns, names) for part in chain([first], parts) for batch in part.iter_batches()
        )
        if name == "messages" and "message_count" not in names:  # releases up to 0.6.0 did not write it
            schema = schema.append(count := tables.MESSAGES.field("message_count"))
            batches = (batch.append_column(count, pa.array([1] * len(batch), count.type)) for batch in batches)
        self._workspace.create(
            f"stored_{name}",
            lambda stored: self._workspace.engine.generate(stored, 1, lambda _: batches, schema),
        )

    def _session_events(self) -> Iterator[_Event]:
        fetch = self._workspace.fetch
        for row in fetch("host_members"):
            text = {ENROLLED: "is enrolled", EXPIRED: "expires or is replaced"}.get(row["what"], "leaves the group")
            yield _Event(row["wall"], row["station"], text)
        for row in fetch("host_handoffs"):
            yield _Event(row["wall"], row["station"], f"is handed off to {self._station(row['to'])}", rank=2)
        for row in fetch("host_ends"):
            what = f"subscription to {self._names.topic(row['topic'])}" if row["slot"] else "subscriptions"
            yield _Event(row["wall"], row["station"], f"loses its {what}")
        for row in fetch("host_sessions"):
            remarks = (
                (row["alone"], " by failover"),
                (row["spooled"], f", with {counted(row['spooled'], 'message')} to replay"),
                (row["gap"], ", after a gap"),
            )
            text = f"begins session {row['epoch']}" + "".join(remark for applies, remark in remarks if applies)
            yield _Event(row["wall"], row["station"], text, self._source(row["station"], row["seg"], row["off"]))
            if row["acked"] is not None:
                source = self._source(row["ack_station"], row["ack_seg"], row["ack_off"])
                text = f"has acknowledged session {row['epoch']} up to position {row['acked']}"
                yield _Event(row["ack_wall"], row["ack_station"], text, source, rank=1)

    def _sent(self, entry: Row) -> _Event:
        verb = "logged" if entry["kind"] in REFUSAL_KINDS else "accepted"
        text = f"{entry['slot']}:{entry['n']} is {verb}: {self._described(entry)}"
        if entry["sender"] is not None and entry["scope"] is not None:
            text += f", sent at {place_text(entry['place'])}"
        return _Event(min(entry["hlc"], entry["wall"]), entry["slot"], text)

    def _received(self, row: Row) -> _Event:
        return _delivery(row, f"{row['slot']}:{row['n']}", "" if row["kind"] is None else f": {self._described(row)}")

    def _ordered(self, row: Row) -> _Event:
        text = f"{row['slot']}:{row['n']} is ordered at position {row['position']}"
        text += " as a duplicate" if row["is_duplicate"] else ""
        return _Event(row["wall"], row["station"], text, self._source(row["station"], row["seg"], row["off"]))

    def _described(self, entry: Row) -> str:
        kind, addressee = entry["kind"], entry["addressee"]
        if kind in PRESENCE_KINDS:
            return f"{self._names.topic(addressee)}, {'online' if kind == Kind.ONLINE else 'offline'}"
        if kind == Kind.REPORT:
            return f"an arrival report to {self._hosts.get(addressee, f'#{addressee}')}"
        if entry["scope"] is None:
            known = kind in CONTROL_ENTRIES
            return f"a control entry, {Kind(kind).name} ({CONTROL_ENTRIES[kind]})" if known else "a control entry"
        what = {
            Kind.BROADCAST: "a broadcast",
            Kind.MAIL: f"a direct message to {self._hosts.get(addressee, f'#{addressee}')}",
            Kind.REFUSED: "a refused message",
            Kind.SUB: f"a subscription to {self._names.topic(addressee)}",
            Kind.UNSUB: f"an unsubscription from {self._names.topic(addressee)}",
            Kind.NOSUB: f"a refused subscription to {self._names.topic(addressee)}",
        } | dict.fromkeys(TOPIC_KINDS, f"a message on {self._names.topic(addressee)}")
        size, last = entry["message_count"], entry["number"]
        if entry["sender"] is None:
            name = f"number {last} of an unknown host"
        else:
            name = f"key {shown(key_text((entry['sender'], entry['incarnation'], last)), KEY_MAX)}"
        return f"a pack of {size} up to {name}, each {what[kind]}" if size > 1 else f"{what[kind]}, {name}"

    def _findings(self, rows: Sequence[Row]) -> str:
        lines = [f"  {row['kind']} ({row['severity']}): {shown(self._names.in_text(row['witness']))}" for row in rows]
        return "\n".join(["Findings:", *lines]) if lines else "No findings."

    def _station(self, slot: int) -> str:
        return self._names.station(slot) if slot in self._names.stations else f"station {slot}"

    def _source(self, station: int, segment: int, row: int) -> str:
        return f"{self._paths.get((station, segment), f'segment {segment}')} row {row}" if segment else "carried state"

    def _table(self, events: Iterable[_Event]) -> str:
        ordered = sorted(events, key=lambda event: (not event.wall, event.wall, event.rank))
        rows = [(instant(event.wall), self._station(event.station), event.text, event.source) for event in ordered]
        table = tabulate(rows, ("time (UTC)", "station", "event", "log"), tablefmt="plain", disable_numparse=True)
        is_replayed = any(re.search(r"position (-[0-9]|0)", event.text) for event in ordered)
        return _joined(table, NEGATIVE_POSITIONS if is_replayed else "")


def _delivery(row: Row, what: str, description: str = "", subject: str = "") -> _Event:
    """Return the event of a delivery. One that only the host's next session reports has the time of that session."""
    verb = "acknowledges" if row["is_acked"] else "has received, but not acknowledged,"
    text = f"{subject}{verb} {what} in session {row['epoch']}, position {row['position']}"
    text += " (as its next session reports)" if row["is_acked"] and row["wall"] is None else ""
    remark = f"; UNCHECKED: a delivery {UNCHECKED[row['unchecked']]}" if row["unchecked"] else ""
    wall = row["wall"] or row["reported_at"] or 0
    return _Event(wall, row["station"], text + description + remark, rank=0 if row["wall"] else 2)


def _listed(rows: Sequence[Row]) -> int:
    return sum(row["message_count"] for row in rows)


def _is_cut(rows: Sequence[Row]) -> bool:
    return bool(rows) and rows[0]["total"] > _listed(rows)


def _joined(*paragraphs: str) -> str:
    return "\n\n".join(paragraph for paragraph in paragraphs if paragraph)
