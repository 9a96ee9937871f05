"""Write the agent's events to the inbox table."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple

from roamcast.mh_agent import Discontinuity, Event, Live, Message, Presence, Subscription
from roamcast.middleware.model.message_keys import key_text
from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.backend.bridge.capacity import ROW_BYTES
from roamcast.mss_station.backend.bridge.keys import respelled, storable
from roamcast.mss_station.backend.bridge.session import DatabaseSession
from roamcast.mss_station.backend.bridge.usage import Usage

TIME_MAX: Final = 250_000_000_000.0
"""Seconds since 1970 that every driver's type for timestamps can hold."""

# If a key is known, this adds nothing and returns the sender NULL. The bridge is the only writer, so the check
# suffices. ON CONFLICT would wait for a worker who holds the known row. schema_1.sql explains the heads.
INSERT: Final = f"""
WITH new AS (
    SELECT * FROM ROWS FROM (json_to_recordset(%(rows)s::json) AS (
        key text, kind text, sender text, direct boolean, topic text, retained boolean, stamp bigint, headers jsonb,
        raw_headers text, in_reply_to text, start integer, size integer, time float8, expires_at float8
    )) WITH ORDINALITY
), known AS (
    SELECT FROM roamcast.inbox WHERE key = ANY (ARRAY(SELECT key COLLATE "C" FROM new)) LIMIT 1
), added AS (
    INSERT INTO roamcast.inbox
        (key, kind, sender, direct, topic, retained, stamp, headers, raw_headers, in_reply_to, body, time, expires_at)
    SELECT key, coalesce(kind, 'message'), coalesce(sender, ''), coalesce(direct, false), topic,
        coalesce(retained, false), stamp, coalesce(headers, '{{}}'), convert_to(raw_headers, 'UTF8'), in_reply_to,
        substr(%(bodies)b, start, size), to_timestamp(time), to_timestamp(expires_at)
    FROM new WHERE NOT EXISTS (SELECT FROM known)
    ORDER BY ordinality
    RETURNING id, sender, {ROW_BYTES} AS size
), headed AS (
    INSERT INTO roamcast.heads SELECT id, sender FROM (SELECT min(id) AS id, sender FROM added GROUP BY sender) AS first
    WHERE NOT EXISTS (SELECT FROM roamcast.heads WHERE sender = first.sender FOR KEY SHARE SKIP LOCKED)
)
SELECT sender, count(*), sum(size), pg_notify(%(channel)s, '') FROM added GROUP BY sender
UNION ALL SELECT NULL, 0, 0, NULL FROM known
"""
KNOWN: Final = """
SELECT key, date_part('epoch', time), direct, topic, headers, in_reply_to, body FROM roamcast.inbox WHERE key = ANY (%s)
"""

_Row = tuple[dict[str, Any], bytes]
"""The columns that differ from their defaults, and the body."""


class _Known(NamedTuple):
    """The time and the content of a message, which tell two messages with one key apart."""

    time: float | None
    content: list[object]

    def is_repeated_by(self, other: _Known) -> bool:
        """A resent message has another time, and the application may have edited the content of a row."""
        return self.content == other.content or bool(self.time and other.time and abs(self.time - other.time) < 1e-5)


def insert(session: DatabaseSession, host: str, events: Sequence[Event]) -> dict[str, Usage]:
    """Add the rows of `events` to the open transaction, except repeats. Return their sums by sender."""
    rows = [row for event in events if (row := _row_of(event, host)) is not None]
    while rows:
        if (added := _insert_all(session, rows)) is not None:
            return added
        rows = list(_without_repeats(session, rows))
    return {}


def _keys(rows: list[_Row]) -> list[str]:
    return [columns["key"] for columns, _ in rows if "key" in columns]


def _insert_all(session: DatabaseSession, rows: list[_Row]) -> dict[str, Usage] | None:
    """Add all rows, or add none and return None if a key is known or occurs twice."""
    if len(keys := _keys(rows)) > len(set(keys)):
        return None
    bodies = bytearray()
    for columns, body in rows:
        columns["start"], columns["size"] = len(bodies) + 1, len(body)
        bodies += body
    listed = json.dumps([columns for columns, _ in rows])
    values = {"rows": listed, "bodies": bodies, "channel": session.database.inbox_channel}
    added = {sender: Usage(count, size) for sender, count, size, _ in session.run(INSERT, values)}
    return None if None in added else added


def _without_repeats(session: DatabaseSession, rows: list[_Row]) -> Iterator[_Row]:
    """Drop the repeats, and respell the key of a different message to which a restored sender has given a known one."""
    known = _known(session, _keys(rows))
    for columns, body in rows:
        if "key" in columns:
            get = columns.get
            new = _Known(get("time"), [get("direct"), get("topic"), get("headers", {}), get("in_reply_to"), body])
            while not known.get(columns["key"], new).is_repeated_by(new):
                columns["key"] = respelled(columns["key"])
                known |= _known(session, [columns["key"]])
            if known.setdefault(columns["key"], new) is not new:
                continue
        yield columns, body


def _known(session: DatabaseSession, keys: list[str]) -> dict[str, _Known]:
    return {key: _Known(time, content) for key, time, *content in session.run(KNOWN, [keys])}


def _row_of(event: Event, host: str) -> _Row | None:
    """Return the event's row, or None if it gets none."""
    if isinstance(event, Message | Live):
        is_echo = event.sender == host and not event.mail
        return None if is_echo else (_message_row(event), event.body)
    if isinstance(event, Presence):
        timestamp, _slot = event.stamp
        row = {"kind": "presence", "sender": storable(event.host), "retained": event.retained, "stamp": timestamp}
        row["time"] = min(timestamp / SECOND, TIME_MAX)  # the station's clock when it published the change
        return row, b"online" if event.online else b"offline"
    if isinstance(event, Subscription):
        ended = {"kind": "subscription_ended", "topic": storable(event.topic) or None}
        return (ended, b"") if event.state == "ended" else None
    return {"kind": "discontinuity" if isinstance(event, Discontinuity) else "state_lost"}, b""


def _message_row(event: Message | Live) -> dict[str, Any]:
    row: dict[str, Any] = {"sender": storable(event.sender), "direct": event.mail}
    if event.topic is not None:
        row["topic"] = storable(event.topic)
    if event.headers:
        row["headers"] = {storable(name): storable(value) for name, value in event.headers.items()}
        if row["headers"] != event.headers:
            row["raw_headers"] = json.dumps(event.headers)
    if event.in_reply_to is not None:
        row["in_reply_to"] = storable(key_text(event.in_reply_to))
    if isinstance(event, Live):
        row["kind"] = "live"
        return row
    row["key"] = storable(key_text(event.key))
    if event.topic is not None:
        timestamp, _slot = event.stamp
        row["retained"] = event.retained
        row["stamp"] = timestamp
    if event.time is not None:
        row["time"] = min(event.time, TIME_MAX)
    if event.expires_at is not None:
        row["expires_at"] = min(event.expires_at, TIME_MAX)
    return row
