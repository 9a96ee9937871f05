"""The events of a segment file in readable form."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from itertools import accumulate
from typing import Any

from roamcast.middleware.model.delivery_log import EVENTS, HOST, INTS, ORDER, PACKED, SENT
from roamcast.middleware.model.message_keys import key_text
from roamcast.middleware.model.rows import STATION_KINDS, Kind
from roamcast.transport.segment import Segment

Event = dict[str, Any]
"""`row`, `wall` and `event`, followed by the event's columns, and by the `key` of a message that a host has sent.

The `key` of a pack is that of its last message, and follows its `first_key`.
"""

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_KINDS = {kind.value: kind.name for kind in Kind}


def describe(segment: Segment) -> dict[str, Any]:
    """Return who wrote a segment, and its status."""
    header = {
        name: getattr(segment.header, name) for name in ("writer", "group", "id", "slot", "seq", "opened", "note")
    }
    return header | {"status": segment.status, "problem": segment.reason}


def list_events(segment: Segment, rows: range) -> list[Event]:
    """Return the events at some rows, in order. Kinds of events that this release does not know are left out."""
    events = [event for name in segment.names & EVENTS.keys() for event in _events(segment, name, rows)]
    names = _host_names(segment)
    counts = {event["row"] - 1: event.get("count", 1) for event in _events(segment, PACKED, range(segment.events))}
    for event in events:
        if event["event"] == SENT and "number" in event:
            event["key"] = key_text((segment.header.id, segment.header.incarnation, event["number"]))
        elif _is_from_host(event) and event["host"] in names:
            sender = names[event["host"]], event["incarnation"]
            if event["row"] in counts:
                event["first_key"] = key_text((*sender, event["number"] - counts[event["row"]] + 1))
            event["key"] = key_text((*sender, event["number"]))
    return sorted(events, key=lambda event: event["row"])


def format_listing(segment: Segment, events: Sequence[Event]) -> str:
    """Return a title, and one line for each of the segment's `events`."""
    header = segment.header
    writer = (
        f"station {header.id} (slot {header.slot})" if header.writer == "station" else f"the journal of {header.id}"
    )
    remarks = "".join(f"; {remark}" for remark in (segment.reason, header.note) if remark)
    names = _host_names(segment)
    lines = [
        f"segment {header.seq} of {writer} in group {header.group}: {segment.status}, {segment.events} events{remarks}",
        f"{'row':>7}  {'time (UTC)':26}  event",
        *(_line(event, names) for event in events),
    ]
    return "\n".join(line if line.isprintable() else ascii(line)[1:-1] for line in lines)


def _is_from_host(event: Event) -> bool:
    is_entry = event["event"] == ORDER and event.keys() >= {"kind", "host", "incarnation", "number"}
    return is_entry and event["kind"] not in STATION_KINDS


def _host_names(segment: Segment) -> dict[int, str]:
    return {event["host"]: event["name"] for event in _events(segment, HOST, range(segment.events))}


def _events(segment: Segment, name: str, rows: range) -> Iterator[Event]:
    columns: Mapping[str, Any] = segment.columns(name)
    if not columns:
        return
    present = {column: kind for column, kind in EVENTS[name].items() if columns.get(column) is not None}
    starts = {column: [0, *accumulate(columns[f"{column}_len"])] for column, kind in present.items() if kind == INTS}

    def value(column: str, index: int) -> Any:
        if column in starts:
            return list(columns[column][starts[column][index] : starts[column][index + 1]])
        return columns[column][index]

    for index, row in enumerate(columns["seq"]):
        if row in rows:
            values = {column: value(column, index) for column in present}
            yield {"row": row, "wall": columns["wall"][index], "event": name, **values}


def _line(event: Event, names: Mapping[int, str]) -> str:
    values = {name: value for name, value in event.items() if name not in ("row", "wall", "event")}
    if "kind" in values:
        values["kind"] = _KINDS.get(values["kind"], values["kind"])
    if "host" in values and event["event"] != HOST:
        values["host"] = names.get(values["host"], values["host"])
    columns = " ".join(f"{name}={value}" for name, value in values.items())
    return f"{event['row']:>7}  {_time(event['wall']):26}  {event['event']}  {columns}"


def _time(wall: int) -> str:
    try:
        return f"{_EPOCH + timedelta(microseconds=wall):%Y-%m-%d %H:%M:%S.%f}"
    except OverflowError:
        return str(wall)
