"""The parts of the carried state that grow with the hosts, as Parquet tables."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import fields
from typing import Any

import pyarrow as pa

from roamcast.analytics.derived.roster import Client
from roamcast.analytics.model.backlog import PackedTable
from roamcast.analytics.model.discards import COUNTS, Discards
from roamcast.analytics.model.doubts import Doubt
from roamcast.analytics.model.forgotten import ForgottenHosts
from roamcast.analytics.model.options import LastAck, LastSend
from roamcast.middleware.model.delivery_log import ACK, EVENTS, INTS, TEXT, UNCOUNTED_ACK, WORD

Row = tuple[int, tuple[Any, ...]]
"""(wall, values in the order of the event's columns)"""

Events = dict[int, dict[str, list[Row]]]
"""Rows by slot and event name."""

COLUMNS = EVENTS | {ACK: UNCOUNTED_ACK}
"""The columns of each carried event. A count is compared only once, so it is not carried."""

_EVENT_TYPES = {INTS: pa.list_(pa.int64()), TEXT: pa.string(), WORD: pa.uint64()}
_FIELD_TYPES = {"int": pa.int64(), "str": pa.string(), "bool": pa.bool_()}

_LAST_ACK = pa.struct([(name, pa.int64()) for name in ("slot", "n", "epoch")])
_SEND = pa.struct([(name, pa.int64()) for name in ("number", "wall")])
_HOSTS = pa.schema(
    [
        ("host", pa.int64()),
        ("incarnation", pa.uint64()),
        ("sent", _SEND),
        ("acknowledged", pa.list_(_LAST_ACK)),
        ("is_sessionless", pa.bool_()),
    ]
)
_RANGES = pa.schema([("first", pa.int64()), ("last", pa.int64())])
_DOUBTS = pa.schema(
    (field.name, pa.uint64() if field.name == "incarnation" else _FIELD_TYPES[str(field.type)])
    for field in fields(Doubt)
)


def pack_events(events: Events) -> PackedTable:
    """Return one row per event. Each kind of event has a column, which is null in the rows of other kinds."""
    kinds = [
        (event, pa.struct([(name, _EVENT_TYPES.get(kind, pa.int64())) for name, kind in COLUMNS[event].items()]))
        for event in sorted({event for logged in events.values() for event in logged})
    ]
    rows = (
        {"station": station, "wall": wall, event: values}
        for station, logged in sorted(events.items())
        for event in sorted(logged)
        for wall, values in logged[event]
    )
    return _packed(rows, pa.schema([("station", pa.int64()), ("wall", pa.int64()), *kinds]))


def unpack_events(table: PackedTable | None) -> Events:
    """Reverse `pack_events`."""
    events: Events = {}
    for row in _rows(table):
        logged, wall = events.setdefault(row.pop("station"), {}), row.pop("wall")
        for event, values in row.items():
            if values is not None:
                logged.setdefault(event, []).append((wall, tuple(values.values())))
    return events


def pack_hosts(
    numbers: Mapping[Client, LastSend],
    acknowledged: Mapping[Client, Mapping[int, LastAck]],
    sessionless: Collection[Client],
) -> PackedTable:
    """Return one row per client, with the last settled number that it sent and the entries that it acknowledged."""
    rows = (
        {
            "host": host,
            "incarnation": incarnation,
            "sent": numbers.get((host, incarnation)),
            "acknowledged": [(slot, *ack) for slot, ack in sorted(acknowledged.get((host, incarnation), {}).items())],
            "is_sessionless": (host, incarnation) in sessionless,
        }
        for host, incarnation in sorted({*numbers, *acknowledged, *sessionless})
    )
    return _packed(rows, _HOSTS)


def unpack_hosts(
    table: PackedTable | None,
) -> tuple[dict[Client, LastSend], dict[Client, dict[int, LastAck]], frozenset[Client]]:
    """Reverse `pack_hosts`. The tables of version 0.4.0 lack the column `is_sessionless`."""
    numbers, acknowledged, sessionless = {}, {}, set()
    for row in _rows(table):
        client = row["host"], row["incarnation"]
        if row["sent"] is not None:
            numbers[client] = row["sent"]["number"], row["sent"]["wall"]
        if row["acknowledged"]:
            acknowledged[client] = {ack["slot"]: (ack["n"], ack["epoch"]) for ack in row["acknowledged"]}
        if row.get("is_sessionless"):
            sessionless.add(client)
    return numbers, acknowledged, frozenset(sessionless)


def pack_doubts(doubts: Sequence[Doubt]) -> PackedTable:
    """Return one row per doubt."""
    return _packed(({name: getattr(doubt, name) for name in _DOUBTS.names} for doubt in doubts), _DOUBTS)


def unpack_doubts(table: PackedTable | None) -> tuple[Doubt, ...]:
    """Reverse `pack_doubts`."""
    return tuple(Doubt(**{name: row[name] for name in _DOUBTS.names}) for row in _rows(table))


def pack_discards(discards: Discards) -> PackedTable:
    """Return one row per absence."""
    return _packed(discards.rows(), COUNTS)


def unpack_discards(table: PackedTable | None, since: int) -> Discards:
    """Reverse `pack_discards`."""
    return Discards.of(_rows(table), since)


def pack_forgotten(forgotten: ForgottenHosts) -> PackedTable:
    """Return one row per range of host numbers."""
    return _packed(({"first": first, "last": last} for first, last in forgotten.ranges), _RANGES)


def unpack_forgotten(table: PackedTable | None) -> ForgottenHosts:
    """Reverse `pack_forgotten`."""
    return ForgottenHosts(tuple((row["first"], row["last"]) for row in _rows(table)))


def _packed(rows: Iterable[Mapping[str, Any]], schema: pa.Schema) -> PackedTable:
    return PackedTable.of(pa.Table.from_pylist(list(rows), schema).to_batches(), schema)


def _rows(table: PackedTable | None) -> Iterable[dict[str, Any]]:
    batches = table.file.iter_batches(use_threads=False) if table else ()
    return (row for batch in batches for row in batch.to_pylist())
