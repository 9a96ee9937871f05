"""Schemas of the audit's input and result tables, with column types and units.

See docs/internals/delivery-log.md. Times are microseconds since 1970 UTC. A *client* is one incarnation of a host; its
number is valid only within one run. A message is identified by (slot, n). A *place* orders everything that one client
received or sent (see `middleware.model.delivery_log.place`), and comes from its journal if it has one.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

import numpy as np
import numpy.typing as npt
import pyarrow as pa

Ints = npt.NDArray[np.int64]
Flags = npt.NDArray[np.bool_]

NO_CLIENT = -1
"""The `client` of rows without one: control entries, and findings about a station."""

VIOLATION, UNDECIDED, INFO = "violation", "undecided", "info"
"""The severities: a guarantee was broken, the evidence does not decide, or the finding is only information."""


def _schema(*columns: tuple[str, pa.DataType]) -> pa.Schema:
    return pa.schema([pa.field(name, kind) for name, kind in columns])


_i8, _i32, _i64, _u64, _text = pa.int8(), pa.int32(), pa.int64(), pa.uint64(), pa.string()

CLIENTS = _schema(("client", _i32), ("host", _i64), ("incarnation", _u64), ("name", _text), ("join", _i64))
"""Sorted by (host, incarnation). `join`: the rank among the host's incarnations; 0 for the first, or if unknown."""

MESSAGES = _schema(
    ("slot", _i32),
    ("n", _i64),
    ("kind", _i8),
    ("client", _i32),
    ("number", _i64),
    ("hlc", _i64),
    ("place", _i64),
    ("addressee", _i64),
    ("size", _i32),
    ("wall", _i64),
    ("origin", pa.bool_()),
    ("message_count", _i32),
)
"""One row per log entry, sorted by (slot, n). `client`: the sender. `number`: the sender's sequence number. `place`:
where the sender sent it. Presence has no sender: its `number` is the connection attempt, and its `place` is the rank of
the host's incarnation. `wall`: the time of the origin station's `order` event, else of the earliest one. `origin`:
whether the origin station's log has the message. `message_count`: 1, or the number of messages in a pack. A pack has
the `number` of its last message, and one row in all of these tables except for `GIVEN`, `SENT` and `DELIVERIES`."""

STAMPS = _schema(("slot", _i32), ("entry", _i32), ("n", _i64), ("value", _i64))
"""Changes of vector timestamps, sorted by (slot, entry, n). From message (slot, n) on, component `entry` is `value`."""

ORDERS = _schema(
    ("station", _i32), ("position", _i64), ("slot", _i32), ("n", _i64), ("wall", _i64), ("seg", _i32), ("off", _i32)
)
"""Every station's order, sorted by (station, position). In all tables, `seg` is the number of the event's segment and
`off` is its row in that segment. Segment 0 means that the event comes from the carried state."""

SESSIONS = _schema(
    ("client", _i32),
    ("station", _i32),
    ("e", _i64),
    ("at", _i64),
    ("le", _i64),
    ("c", _i64),
    ("gap", pa.bool_()),
    ("base", pa.list_(_i64)),
    ("spool", pa.list_(_i64)),
    ("acked", _i64),
    ("given", _i64),
    ("wall", _i64),
    ("seg", _i32),
    ("off", _i32),
)
"""Sorted by (client, e). `base`: n by slot. `spool`: slot, n, slot, n, ... `acked`: the position up to which the host
has acknowledged. `given`: the same position, or a higher one if a send shows that the host had received more."""

ACKS = _schema(
    ("client", _i32), ("e", _i64), ("c", _i64), ("station", _i32), ("wall", _i64), ("seg", _i32), ("off", _i32)
)
"""Sorted by (client, e, c). The position that a host reports in its next HELLO also counts as an acknowledgement."""

MEMBERS = _schema(("client", _i32), ("station", _i32), ("what", _i8), ("base", pa.list_(_i64)), ("wall", _i64))
HANDOFFS = _schema(("client", _i32), ("station", _i32), ("e", _i64), ("to", _i32), ("wall", _i64))
CLOSED = _schema(("station", _i32), ("slot", _i32), ("heir", _i32), ("cut", _i64), ("wall", _i64))

RESUMED = _schema(
    ("client", _i32), ("station", _i32), ("e", _i64), ("alone", pa.bool_()), ("acked", pa.list_(_i64)), ("wall", _i64)
)
"""Sessions that began with a resume token, sorted by (client, e). `alone`: the former station did not answer. `acked`:
n by slot."""

DUPLICATES = _schema(("station", _i32), ("position", _i64), ("slot", _i32), ("n", _i64), ("wall", _i64))
"""Log entries that `station` suppressed as duplicates, sorted by (station, slot, n)."""

CHANGES = _schema(
    ("client", _i32),
    ("topic", _i64),
    ("number", _i64),
    ("sub", pa.bool_()),
    ("slot", _i32),
    ("n", _i64),
    ("place", _i64),
    ("station", _i32),
    ("position", _i64),
)
"""Subscriptions (`sub`), unsubscriptions and refused subscriptions, with one row per station that ordered them. Sorted
by (client, topic, number, slot, n, station). `number`: the sender's sequence number. `station` 0 marks the last SUB on
a topic from before the logs; it has no position, and its number is 0 unless a station has ordered it."""

ENDED = _schema(
    ("client", _i32),
    ("topic", _i64),
    ("slot", _i32),
    ("n", _i64),
    ("e", _i64),
    ("c", _i64),
    ("last", _i64),
    ("station", _i32),
    ("wall", _i64),
)
"""SUBs that a station cancelled, as in middleware/model/delivery_log.py. Sorted by (client, e, c, slot, n)."""

POSTS = _schema(
    ("slot", _i32),
    ("n", _i64),
    ("to", _i32),
    ("after", _i64),
    ("size", _i32),
    ("vector", pa.list_(_i64)),
    ("wall", _i64),
    ("seg", _i32),
    ("off", _i32),
    ("log", _i64),
)
"""Station mail that a program posted, sorted by (slot, n). `to`: the addressee's slot. `after`: the inbox position of
the last mail that the sender had received. `vector`: the header's components that differ from the previous mail, as a
flat list of (slot, count) pairs. `log`: a number that orders the events of one log."""

ARRIVALS = _schema(
    ("station", _i32),
    ("position", _i64),
    ("slot", _i32),
    ("n", _i64),
    ("wall", _i64),
    ("seg", _i32),
    ("off", _i32),
    ("log", _i64),
)
"""Station mail (slot, n) that was delivered at `station`, sorted by (station, position)."""

LIVES = _schema(
    ("slot", _i32),
    ("stamp", _i64),
    ("client", _i32),
    ("e", _i64),
    ("number", _i64),
    ("kind", _i8),
    ("addressee", _i64),
    ("delta", _i64),
    ("deadline", _i64),
    ("horizon", _i64),
    ("past", pa.list_(_i64)),
    ("floor", pa.list_(_i64)),
    ("wall", _i64),
    ("seg", _i32),
    ("off", _i32),
    ("log", _i64),
)
"""Live messages (slot, stamp) that station `slot` accepted from `client` in session `e`, after that client's message
`number`. Sorted by (stamp, slot). `past` and `floor` are flat lists of (slot, stamp) and (slot, n) pairs. `log`: a
number that orders the events of one log."""

HANDED = _schema(
    ("station", _i32),
    ("slot", _i32),
    ("stamp", _i64),
    ("position", _i64),
    ("reading", _i64),
    ("hosts", _i64),
    ("wall", _i64),
    ("seg", _i32),
    ("off", _i32),
    ("log", _i64),
)
"""Live messages that `station` delivered to `hosts` hosts after `position` of its order. Sorted by (station, log)."""

MISSED = _schema(("station", _i32), ("cause", _i32), ("slot", _i32), ("count", _i64), ("wall", _i64))
"""Counts of live messages that `station` did not accept or deliver. `slot`: their origin, or 0 if it is not logged."""

UNTOLD = _schema(("station", _i32), ("taken", _i64), ("handed", _i64), ("wall", _i64))
"""Counts of live messages that `station` accepted (`taken`) and delivered (`handed`) without logging each one."""

SEGMENTS = _schema(
    ("writer", _text),
    ("id", _text),
    ("slot", _i32),
    ("incarnation", _u64),
    ("generation", _i64),
    ("seq", _i64),
    ("prev", pa.binary()),
    ("end", pa.binary()),
    ("status", _text),
    ("events", _i64),
    ("opened", _i64),
    ("closed", _i64),
    ("wall_first", _i64),
    ("wall_last", _i64),
    ("note", _text),
    ("path", _text),
    ("reason", _text),
    ("peers", _text),
)
"""One row per file. `peers`: the header's {slot: [seq, end in hex]}, as JSON. `slot` is 0 for a journal."""

GIVEN = _schema(
    ("client", _i32),
    ("row", _i64),
    ("e", _i64),
    ("c", _i64),
    ("slot", _i32),
    ("n", _i64),
    ("host32", _i64),
    ("number", _i64),
    ("wall", _i64),
)
SENT = _schema(
    ("client", _i32), ("row", _i64), ("number", _i64), ("e", _i64), ("c", _i64), ("addressee", _text), ("wall", _i64)
)
"""An application's receipts (`GIVEN`) and sends (`SENT`) from its journal, in the order `row`. A message is received at
position `c` of session `e`. Its row is written when it is acknowledged, so it may follow the row of a later send."""

HEARD = _schema(
    ("client", _i32),
    ("row", _i64),
    ("e", _i64),
    ("c", _i64),
    ("slot", _i32),
    ("stamp", _i64),
    ("after", _i64),
    ("left", _i64),
    ("wall", _i64),
)
"""Live messages that an application received by its journal, after position `c` of session `e` and after sending its
message `after`. `left`: the microseconds until the deadline. Sorted by (client, row)."""

HOLES = _schema(("client", _i32), ("low", _i64), ("high", _i64))
"""Holes in journals, where an agent was killed: places above `low` and below `high`."""

DELIVERIES = _schema(
    ("host", pa.dictionary(_i32, _text)),
    ("incarnation", _u64),
    ("place", _i64),
    ("slot", _i32),
    ("n", _i64),
    ("station", _i32),
    ("e", _i64),
    ("position", _i64),
    ("wall", _i64),
    ("acked", pa.bool_()),
)
"""The export of `--deliveries`, sorted by (host number, incarnation, place). `host`: the name. `wall`: the time of the
acknowledgement, or 0. A delivery that is not `acked` is known from a later send of the host. Each message of a
pack has a row, with the `n` of the id that applications see."""

RANGES = _schema(
    ("client", _i32),
    ("station", _i32),
    ("e", _i64),
    ("scope", _i8),
    ("target", _i64),
    ("low", _i64),
    ("high", _i64),
    ("acked", _i64),
)
"""Session `e` delivered the entries for an audience at positions `low` to `high` of its station's order, unless its
base covers them. The audience is everybody (`scope` 1), the host `target` (2), the topic or wildcard `target` (3),
or the client for its subscription changes (4). The ranges of a wildcard and of its members can overlap. `acked`: the
acknowledged position, also by a later resume token."""

PENDING = _schema(("client", _i32), ("slot", _i32), ("n", _i64))
"""The messages that were still on their way to a client at the end of the run."""

UNCHECKED = _schema(("client", _i32), ("epoch", _i64), ("low", _i64), ("high", _i64), ("reason", _text))
"""The positions `low` to `high` of a session, whose deliveries are unchecked for one of the coverage's reasons."""

FINDINGS = _schema(
    ("kind", _text),
    ("severity", _text),
    ("client", _i32),
    ("host", _text),
    ("station", _i32),
    ("slot", _i32),
    ("n", _i64),
    ("other_slot", _i32),
    ("other_n", _i64),
    ("place", _i64),
    ("other_place", _i64),
    ("wall", _i64),
    ("count", _i64),
    ("witness", _text),
)
"""Findings. `wall`: the time of the event that shows one. `count`: the number of cases that the row represents.
`host`: the host's name, or empty if the finding concerns no host. Numbers that do not apply are 0."""

LATENCIES = _schema(("of", _text), ("id", _i32), ("bucket", _i32), ("count", _i64))
"""Latency histograms (see histograms.py). Rows of several runs may be added. `of` is "station" for the
relay to station `id`. For deliveries it is "client", "hour" (`id`: hours since 1970) or "home" (the host's station)."""

HISTOGRAMS = LATENCIES.append(pa.field("is_online", pa.bool_()))
"""`LATENCIES`, and the same histograms of deliveries without the time for which the host was offline."""

GAPS = _schema(
    ("client", _i32), ("e", _i64), ("former", _i32), ("station", _i32), ("begin", _i64), ("end", _i64), ("wall", _i64)
)
"""Handoff gaps, from the last acknowledgement of one session (`begin`) to the first of the next (`end`)."""

TABLES: dict[str, pa.Schema] = {
    "clients": CLIENTS,
    "messages": MESSAGES,
    "stamps": STAMPS,
    "orders": ORDERS,
    "sessions": SESSIONS,
    "acks": ACKS,
    "members": MEMBERS,
    "handoffs": HANDOFFS,
    "closed": CLOSED,
    "segments": SEGMENTS,
    "given": GIVEN,
    "sent": SENT,
    "holes": HOLES,
    "changes": CHANGES,
    "ended": ENDED,
    "posts": POSTS,
    "arrivals": ARRIVALS,
    "lives": LIVES,
    "handed": HANDED,
    "missed": MISSED,
    "untold": UNTOLD,
    "heard": HEARD,
    "resumed": RESUMED,
    "duplicates": DUPLICATES,
}
"""The tables that are built from the logs, by name."""


def table(schema: pa.Schema, columns: Mapping[str, Any]) -> pa.Table:
    """Return a table with the schema's types. `columns` has arrays or lists of equal length, by name."""
    return pa.table([pa.array(columns[field.name], type=field.type) for field in schema], schema=schema)


def empty(schema: pa.Schema) -> pa.Table:
    """Return a table without rows."""
    return schema.empty_table()


def column(source: pa.Table, name: str) -> Ints:
    """Return a column as int64."""
    values = source.column(name)
    if values.type == pa.bool_():
        values = values.cast(pa.int8())
    return np.ascontiguousarray(values.to_numpy()).astype(np.int64, copy=False)


def findings(rows: Iterable[Mapping[str, Any]]) -> pa.Table:
    """Return a table of findings. Absent values are 0 or empty, except for NO_CLIENT, VIOLATION and a count of 1."""
    usual: dict[str, Any] = {field.name: "" if field.type == _text else 0 for field in FINDINGS}
    usual |= {"client": NO_CLIENT, "severity": VIOLATION, "count": 1}
    full = [{**usual, **row} for row in rows]
    return table(FINDINGS, {name: [row[name] for row in full] for name in FINDINGS.names})
