"""Write the agent's events to the inbox table."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any, Final

from roamcast.mh_agent import Discontinuity, Event, Live, Message, Presence, Subscription
from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.backend.bridge.capacity import ROW_BYTES
from roamcast.mss_station.backend.bridge.keys import key_text, storable
from roamcast.mss_station.backend.bridge.session import DatabaseSession
from roamcast.mss_station.backend.bridge.usage import Usage

TIME_MAX: Final = 250_000_000_000.0
"""Seconds since 1970 that every driver's type for timestamps can hold."""

# The bridge is the only writer, so NOT EXISTS suffices. ON CONFLICT would wait for a worker who holds the known row.
# schema_1.sql explains the heads.
INSERT: Final = f"""
WITH added AS (
    INSERT INTO roamcast.inbox
        (key, kind, sender, direct, topic, retained, stamp, headers, raw_headers, in_reply_to, body, time, expires_at)
    SELECT key, coalesce(kind, 'message'), coalesce(sender, ''), coalesce(direct, false), topic,
        coalesce(retained, false), stamp, coalesce(headers, '{{}}'), convert_to(raw_headers, 'UTF8'), in_reply_to,
        substr(%(bodies)b, start, size), to_timestamp(time), to_timestamp(expires_at)
    FROM ROWS FROM (json_to_recordset(%(rows)s::json) AS (
        key text, kind text, sender text, direct boolean, topic text, retained boolean, stamp bigint, headers jsonb,
        raw_headers text, in_reply_to text, start integer, size integer, time float8, expires_at float8
    )) WITH ORDINALITY AS new
    WHERE NOT EXISTS (SELECT FROM roamcast.inbox AS known WHERE known.key = new.key COLLATE "C")
    ORDER BY ordinality
    RETURNING id, sender, {ROW_BYTES} AS size
), headed AS (
    INSERT INTO roamcast.heads SELECT id, sender FROM (SELECT min(id) AS id, sender FROM added GROUP BY sender) AS first
    WHERE NOT EXISTS (SELECT FROM roamcast.heads WHERE sender = first.sender FOR KEY SHARE SKIP LOCKED)
)
SELECT sender, count(*), sum(size), pg_notify(%(channel)s, '') FROM added GROUP BY sender
"""


def insert(session: DatabaseSession, host: str, events: Sequence[Event]) -> dict[str, Usage]:
    """Add the rows of `events` to the open transaction, except those with known keys. Return their sums by sender."""
    rows: dict[object, dict[str, Any]] = {}
    bodies = bytearray()
    for event in events:
        if (converted := _row_of(event, host)) is not None:
            row, body = converted
            row["start"], row["size"] = len(bodies) + 1, len(body)
            bodies += body
            rows.setdefault(row.get("key", len(rows)), row)
    if not rows:
        return {}
    values = {"rows": json.dumps(list(rows.values())), "bodies": bodies, "channel": session.database.inbox_channel}
    return {sender: Usage(count, size) for sender, count, size, _ in session.run(INSERT, values)}


def _row_of(event: Event, host: str) -> tuple[dict[str, Any], bytes] | None:
    """Return the columns that differ from their defaults, and the body; or None if the event gets no row."""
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
