"""The state after a night: the new cutoff, the backlog, and the events that the next night needs (see settling.sql)."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import replace
from datetime import date
from typing import Any

from roamcast.analytics.checks.report import Report
from roamcast.analytics.derived.phases import Settling
from roamcast.analytics.derived.roster import Client
from roamcast.analytics.model.backlog import PENDING, Backlog, PackedTable, entries_schema
from roamcast.analytics.model.days import DAY
from roamcast.analytics.model.doubts import awaited_stations
from roamcast.analytics.model.evidence import OK, SegmentFile
from roamcast.analytics.model.ids import split_id
from roamcast.analytics.model.options import Head, LastAck
from roamcast.analytics.model.requests import REQUESTS
from roamcast.analytics.nightly.carried import CarriedState, Log
from roamcast.analytics.nightly.state_tables import Row
from roamcast.middleware.model import delivery_log as events

GIVE_UP_DAYS = 7
"""The number of days after which missing logs count as lost. Otherwise each night would read more than the last."""

CARRIED_EVENTS = (
    events.SESSION,
    events.RESUMED,
    events.TOKEN,
    events.DUPLICATE,
    events.ACK,
    events.UNACKED,
    events.MEMBER,
    events.CLOSED,
    events.LOSSY,
    events.BODY_LOST,
    events.SUBSCRIBED,
    events.INHERITED,
    events.ENDED,
    events.POSTED,
    events.ARRIVED,
)


def next_state(report: Report, carried: CarriedState, day: str) -> CarriedState:
    """Return the state after `day`. While evidence is missing, that is the previous state, marked as provisional."""
    if awaited_stations(report.doubts) and not has_stopped_waiting(carried, day):
        doubts = [doubt for doubt in carried.doubts if doubt.is_final]
        doubts += (gap for gap in report.doubts if not gap.is_final and not gap.host)
        return replace(carried, day=day, provisional=True, held_since=carried.held_since or day, doubts=tuple(doubts))

    workspace, clients = report.workspace, report.roster.clients
    cutoff = _cutoff(report)
    floor = carried.floor | {row["slot"]: row["n"] for row in workspace.fetch("first_unsettled", cutoff=cutoff)}
    workspace.enter(Settling(settled=floor, settled_before=cutoff, session_retention=GIVE_UP_DAYS * DAY))

    numbers = dict(carried.numbers)
    for row in workspace.fetch("settled_numbers"):
        client = clients[row["client"]]
        numbers[client] = max((row["number"], row["sent_at"]), numbers.get(client, (0, 0)))
    heads = _heads(report, carried)
    read_from = _read_from(report, heads)
    return CarriedState(
        day=day,
        cutoff=max(cutoff, carried.cutoff),
        heads=heads,
        read_from=read_from,
        settled_segments=carried.settled_segments | _settled_segments(report, read_from),
        floor=floor,
        stamps=carried.stamps | _stamps(report),
        numbers=numbers,
        ended=carried.ended | set(report.roster.cuts),
        events=_events(report),
        has_subscriptions=carried.has_subscriptions,
        doubts=tuple(doubt.final(report.options.until) for doubt in report.doubts if doubt.is_carried),
        backlog=_backlog(report),
        requests=_requests(report),
        acknowledged=_acknowledged(report, carried),
        sessionless=frozenset(_sessionless(report)),
        forgotten=carried.forgotten,
    )


def has_stopped_waiting(carried: CarriedState, day: str) -> bool:
    """Return whether the logs that were missing before `day` have been missing for too long."""
    since = carried.held_since
    return bool(since) and (date.fromisoformat(day) - date.fromisoformat(since)).days >= GIVE_UP_DAYS


def _cutoff(report: Report) -> int:
    """Return the lowest clock that is not settled."""
    cutoff = report.options.until - report.options.margin
    while True:
        lower = report.workspace.fetch("lower_cutoff", cutoff=cutoff)[0]["hlc"]
        if lower is None:
            return cutoff
        cutoff = int(lower)


def _backlog(report: Report) -> Backlog | None:
    workspace, schema = report.workspace, entries_schema(report.roster.slots)
    if not workspace.any("next_backlog"):
        return None
    return Backlog(
        PackedTable.of(workspace.stream("next_entries", schema), schema),
        PackedTable.of(workspace.stream("next_pending", PENDING), PENDING),
    )


def _requests(report: Report) -> PackedTable | None:
    if not report.workspace.any("requests"):
        return None
    table = PackedTable.of(report.workspace.stream("next_requests", REQUESTS), REQUESTS)
    return table if table.file.metadata.num_rows else None


def _acknowledged(report: Report, carried: CarriedState) -> dict[Client, dict[int, LastAck]]:
    last_acks = {client: dict(of) for client, of in carried.acknowledged.items()}
    for row in report.workspace.fetch("settled_last_acks"):
        of = last_acks.setdefault(report.roster.clients[row["client"]], {})
        of[row["slot"]] = max(of.get(row["slot"], (0, 0)), (row["n"], row["epoch"]))
    return last_acks


def _sessionless(report: Report) -> Iterator[Client]:
    for row in report.workspace.fetch("sessionless_clients"):
        client = report.roster.clients[row["client"]]
        if row["has_joined"] or client in report.roster.adopted:
            yield client


def _station_files(report: Report) -> Iterator[SegmentFile]:
    return (file for file in report.loaded.segments if file.is_station and file.header)


def _heads(report: Report, carried: CarriedState) -> dict[Log, Head]:
    heads = dict(carried.heads)
    for file in _station_files(report):
        if file.header["seq"] > heads.get(file.log, (0, ""))[0]:
            heads[file.log] = (file.header["seq"], file.end.hex())
    return heads


def _read_from(report: Report, heads: Mapping[Log, Head]) -> dict[Log, int]:
    """Return the first segment of each log that has an unsettled entry or reaches into the next day.

    A station that has retired writes no more segments, so its last one is read again until its removal is final.
    """
    unsettled = {row["file"] for row in report.workspace.fetch("unsettled_files")}
    leaving = report.roster.retired - report.roster.cuts.keys()
    first = {log: seq if log[0] in leaving else seq + 1 for log, (seq, _) in heads.items()}
    for file in _station_files(report):
        continues = sum(file.used.values()) < file.count or file.closed >= report.options.until
        if file.log in first and (continues or file.file in unsettled):
            first[file.log] = min(first[file.log], file.header["seq"])
    return first


def _settled_segments(report: Report, read_from: Mapping[Log, int]) -> dict[str, int]:
    return {
        f"{file.header['id']}-{file.log[1]:016x}": read_from[file.log] - 1
        for file in _station_files(report)
        if file.status == OK and read_from.get(file.log, 0) > 1
    }


def _stamps(report: Report) -> dict[int, dict[int, int]]:
    return {
        row["slot"]: {slot: row[f"stamp{slot}"] for slot in report.roster.slots if slot != row["slot"]}
        for row in report.workspace.fetch("settled_stamps")
    }


def _events(report: Report) -> dict[int, dict[str, list[Row]]]:
    roster = report.roster
    found: dict[int, dict[str, dict[str, Row]]] = defaultdict(lambda: defaultdict(dict))

    def add(station: int, event: str, row: Row) -> None:
        found[station][event][repr(row)] = row

    for event in CARRIED_EVENTS:
        for columns in report.workspace.fetch(f"carried_{event}"):
            station, wall = columns.pop("station"), columns.pop("wall")
            add(station, event, (wall, tuple(_values(columns, roster.clients))))
    for (host, _), name in zip(roster.clients, roster.names, strict=True):
        if not name.startswith("#"):
            add(host >> 32, events.HOST, (0, (host, name)))
    return {slot: {event: list(rows.values()) for event, rows in of.items()} for slot, of in found.items()}


def _values(columns: Mapping[str, Any], clients: list[Client]) -> Iterator[Any]:
    """Yield the values of an event from the columns of its query."""
    for name, value in columns.items():
        if name == "client":
            yield from clients[value]
        elif name == "header":
            yield [number for component in sorted(value) for number in split_id(component)]
        else:
            yield value
