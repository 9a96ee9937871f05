"""Send the rows of the outbox table, and record their receipts.

A row becomes `pending` in the transaction that saves its message in the agent's state, so it is queued exactly once.
Rows are taken by state, because transactions commit out of the order of their ids. A row that an application has locked
is passed over until it is free.

Rows leave by two lanes. The *ordinary* lane takes the oldest rows that are not bulk. While bulk rows wait, the *bulk*
lane takes the oldest rows of both kinds. So each kind keeps its order, and no bulk row overtakes an ordinary one. The
bulk lane is served first, so it cannot starve, but few of its messages are on their way at once, so it delays little.
"""

from __future__ import annotations

import json
import logging
import math
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final

from roamcast.mh_agent import MessageKey, Receipt
from roamcast.mh_agent.transactional import Outgoing, TransactionalAgent
from roamcast.middleware.model.message_keys import key_text, read_key
from roamcast.middleware.model.settings import SECOND
from roamcast.mss_station.backend.bridge import bulk_index
from roamcast.mss_station.backend.bridge.keys import storable
from roamcast.mss_station.backend.bridge.outcomes import Outcomes
from roamcast.mss_station.backend.bridge.row_messages import HEADER_BYTES_READ, HEADERS, LIMITS, message_of
from roamcast.mss_station.backend.bridge.session import DatabaseSession, SessionOver, array_text

BATCH: Final = LIMITS.outbox_entries // 2
"""The most rows that are queued at once. The agent's state remembers as many failed messages as its outbox can hold, so
it never forgets the failure of a pending row."""
BULK_ROWS: Final = 400
BULK_BYTES: Final = LIMITS.outbox_bytes // 4
"""The most that the bulk lane has on its way to a station. An ordinary row waits behind that."""
RECORD_S: Final = 0.1
RECORD_ROWS: Final = 100
"""Receipts are written at most once in that time, so that several share a commit, unless so many rows are pending."""
ROW_BYTES_MAX: Final = LIMITS.message_bytes_max + HEADER_BYTES_READ + 1_024
RESTORED: Final = "the database was restored or another state had replaced this one, so this row may have been sent"

# No value is read whole before its size is known. `before` is the size of the batch's earlier rows. The clock is read
# once, so that rows which expire together can share a pack.
TAKE: Final = f"""
SELECT id, recipient, topic, CASE WHEN size <= {LIMITS.message_bytes_max} THEN body END, size, headers, in_reply_to,
    retain, ttl, age, confirm
FROM (
    SELECT *, sum(least(size, {ROW_BYTES_MAX}) + coalesce(octet_length(headers), 0) + 200)
        OVER (ORDER BY place ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING) AS before
    FROM (
        SELECT id, id + 0 AS place, left(recipient, 200) AS recipient, left(topic, 200) AS topic, body,
            octet_length(body) AS size, left(in_reply_to, 200) AS in_reply_to, retain, date_part('epoch', ttl) AS ttl,
            CASE WHEN ttl IS NOT NULL
                THEN (SELECT date_part('epoch', clock_timestamp())) - date_part('epoch', created_at) END AS age,
            {HEADERS} AS headers, confirm
        FROM roamcast.outbox WHERE {{condition}} ORDER BY id + 0 LIMIT %s FOR NO KEY UPDATE SKIP LOCKED
    ) AS locked
) AS sized WHERE coalesce(before, 0) <= %s ORDER BY place
"""
NEW: Final = "state = 'new'"
TAKE_ANY: Final = TAKE.format(condition=NEW)
TAKE_ORDINARY: Final = TAKE.format(condition=bulk_index.ORDINARY)
# Without the array, a plan that was made while the outbox was small would read the whole table for each batch.
RECORD: Final = """
UPDATE roamcast.outbox AS o
SET state = coalesce(r.state, 'pending'), key = r.key, reason = r.reason,
    done_at = CASE WHEN r.state IS NOT NULL THEN now() END
FROM json_to_recordset(%(changes)s::json) AS r(id bigint, state text, key text, reason text)
WHERE o.id = r.id AND o.id = ANY (ARRAY(SELECT id FROM json_to_recordset(%(changes)s::json) AS listed(id bigint)))
"""
LOCK: Final = """
SELECT id, key FROM roamcast.outbox WHERE id = ANY (%s::text::bigint[]) AND state || '' = 'pending'
FOR NO KEY UPDATE SKIP LOCKED
"""
MARK_STORED: Final = """
UPDATE roamcast.outbox SET state = 'stored', done_at = now() WHERE id = ANY (%s::text::bigint[])
"""
REVISE: Final = """
WITH free AS (SELECT id FROM roamcast.outbox WHERE key = %(key)s FOR NO KEY UPDATE SKIP LOCKED), revised AS (
    UPDATE roamcast.outbox SET state = %(state)s, reason = %(reason)s, done_at = now()
    WHERE id = ANY (ARRAY(SELECT id FROM free)) AND state = 'stored' RETURNING id)
SELECT ARRAY(SELECT id FROM revised), count(*) = (SELECT count(*) FROM free) FROM roamcast.outbox WHERE key = %(key)s
"""
EXISTS: Final = "(SELECT true FROM roamcast.outbox WHERE {} ORDER BY id + 0 LIMIT 1)"
PROBE_ANY: Final = f"{EXISTS.format(NEW)}, false"
PROBE_KINDS: Final = f"{EXISTS.format(bulk_index.ORDINARY)}, {EXISTS.format(bulk_index.BULK)}"
# schema_2.sql explains the origins. If a bridge has attached from this one before, the later copy descends from it.
MARK_UNKNOWN: Final = """
WITH here AS (SELECT * FROM roamcast.origins WHERE origin = roamcast.origin()), fresh AS MATERIALIZED (
    SELECT * FROM here WHERE %(keep_newer)s AND NOT EXISTS (SELECT FROM here WHERE first_id IS NULL)
), marked AS (
    UPDATE roamcast.outbox SET state = 'unknown', reason = %(reason)s, done_at = now()
    WHERE state = 'new' AND id + 0 <= %(last)s
        AND NOT EXISTS (SELECT FROM fresh WHERE first_id <= id AND first_at <= created_at)
    RETURNING id, confirm)
SELECT count(*), coalesce(array_agg(id) FILTER (WHERE confirm), '{}') FROM marked
"""
IS_ORIGIN_RECORDED: Final = "SELECT 1 FROM roamcast.origins WHERE origin = roamcast.origin() AND first_id IS NULL"
RECORD_ORIGIN: Final = """
WITH cleared AS (DELETE FROM roamcast.origins) INSERT INTO roamcast.origins VALUES (roamcast.origin())
"""

_log = logging.getLogger("roamcast.bridge")


@dataclass
class _Lane:
    """One way out of the table. `take` is its statement."""

    take: str
    has_rows: bool = False
    """Whether rows may be waiting for it."""
    sizes: dict[int, int] = field(default_factory=dict)
    """The sizes of its messages that have no receipt yet, by id."""


class Outbox:
    """The outbox table during one session. `finished` counts the rows that reach each final state."""

    def __init__(
        self, session: DatabaseSession, agent: TransactionalAgent, outcomes: Outcomes, finished: Counter[str]
    ) -> None:
        self.taken_at = 0.0
        """The last time at which there were ordinary rows to send, in monotonic seconds."""
        self.taken = 0
        """The number of those rows; 0 if they filled their batch."""
        self.record_at = math.inf
        """The time at which `record_due_receipts` has work that it has put off."""
        self._recorded_at = -math.inf
        self.probe = PROBE_ANY
        """The SQL for whether ordinary rows, and whether bulk rows are waiting."""
        self._ordinary, self._bulk = _Lane(TAKE_ANY), _Lane(TAKE_ANY)
        self._session = session
        self._agent = agent
        self._outcomes = outcomes
        self._finished = finished
        self._pending: dict[int, Receipt] = {}
        """The receipts of the pending rows, by id."""
        self._revised: set[MessageKey] = set()
        self._last_id_at_start = session.run("SELECT coalesce(max(id), 0) FROM roamcast.outbox")[0][0]
        """The highest id in the outbox when this session began. The rows up to it may come from a backup."""
        agent.on_rollback(self.mark_restored_unknown)

    def record_origin(self) -> None:
        """Record that a station has accepted the state in this copy of the database."""
        if not self._session.run(IS_ORIGIN_RECORDED):
            self._session.run(RECORD_ORIGIN)

    def find_bulk_index(self) -> bool:
        """Return whether the index of the kinds exists. Without it, all rows count as ordinary."""
        exists = bool(self._session.run(bulk_index.IS_VALID))
        self.probe, self._ordinary.take = (PROBE_KINDS, TAKE_ORDINARY) if exists else (PROBE_ANY, TAKE_ANY)
        return exists

    def note_waiting(self, has_ordinary: bool, has_bulk: bool) -> None:
        """Take the result of `probe`."""
        self._ordinary.has_rows, self._bulk.has_rows = has_ordinary, has_bulk

    def mark_restored_unknown(self, keep_newer: bool = True) -> None:
        """Mark the unsent rows from before this session as `unknown`, so that they are not sent.

        The database has turned out to be an older copy, and a bridge on the newer one may have sent them already. With
        `keep_newer`, the rows that were written after the failover or restore are still sent.
        """
        with suppress(SessionOver):  # the agent's next write fails too
            values = {"reason": RESTORED, "last": self._last_id_at_start, "keep_newer": keep_newer}
            [(count, asking)] = self._session.run(MARK_UNKNOWN, values)
            self._outcomes.note_failed(asking)
            self._finished["unknown"] += count
            _log.warning("restored: %d rows are now unknown, because another copy may have sent them", count)

    def send(self) -> bool:
        """Queue a batch of each lane that has rows and room. Return whether to call again at once."""
        bulk, ordinary, has_more = self._bulk, self._ordinary, False
        if bulk.has_rows:
            room, room_bytes = self._room(BULK_ROWS - len(bulk.sizes), BULK_BYTES - sum(bulk.sizes.values()))
            if room >= BULK_ROWS // 2 and room_bytes >= BULK_BYTES // 2:  # less than the ordinary lane waits for
                self._send_batch(bulk, room, room_bytes)
                has_more = bulk.has_rows  # invalid rows take no room
        if ordinary.has_rows:
            room, room_bytes = self._room(BATCH, LIMITS.outbox_bytes)
            has_room = room >= BATCH // 2 and room_bytes >= LIMITS.outbox_bytes // 4
            if has_room and (count := self._send_batch(ordinary, room, room_bytes)):
                self.taken_at, self.taken = time.monotonic(), 0 if ordinary.has_rows else count
                has_more |= ordinary.has_rows
        return has_more

    def _room(self, rows_max: int, bytes_max: int) -> tuple[int, int]:
        """Return the rows and the bytes for which the agent has room, up to these limits."""
        queued, queued_bytes = self._agent.queued()
        return (
            min(rows_max, LIMITS.outbox_entries - max(queued, len(self._pending))),
            min(bytes_max, LIMITS.outbox_bytes - ROW_BYTES_MAX - queued_bytes),
        )

    def _send_batch(self, lane: _Lane, room: int, room_bytes: int) -> int:
        """Queue a lane's oldest rows, and return their number."""
        if not (rows := self._session.run(lane.take, [room, room_bytes])):
            lane.has_rows = False
            return 0
        messages: dict[int, Outgoing] = {}
        changes = []
        asking = {row[0] for row in rows if row[-1]}
        for id, *columns in rows:
            if isinstance(message := message_of(*columns, request=self._outcomes.request), Receipt):
                changes.append(self._change(id, message))
            else:
                messages[id] = message

        def record(receipts: list[Receipt]) -> None:
            opened = []
            for (id, message), receipt in zip(messages.items(), receipts, strict=True):
                changes.append(self._change(id, receipt))
                if receipt.key is not None:
                    self._pending[id], lane.sizes[id] = receipt, len(message.payload)
                    if id in asking:
                        opened.append((id, receipt.key, None if message.ttl is None else message.ttl / SECOND))
            self._session.run(RECORD, {"changes": json.dumps(changes)})
            self._outcomes.open(opened)
            self._outcomes.note_failed(
                [change["id"] for change in changes if "state" in change and change["id"] in asking]
            )

        self._agent.queue(list(messages.values()), record)
        may_be_cut = sum(row[4] + len(row[5] or "") * 4 + 200 for row in rows) > room_bytes
        lane.has_rows = len(rows) == room or may_be_cut
        return len(rows)

    def _change(self, id: int, receipt: Receipt) -> dict[str, Any]:
        """Return an element for `RECORD`, and count a final state."""
        change = {"id": id, "key": receipt.key and key_text(receipt.key)}
        if receipt.state != "pending":
            self._finished[receipt.state] += 1
            change |= {"state": receipt.state, "reason": storable(receipt.reason) or None}
        return change

    def record_due_receipts(self) -> None:
        """Do as `record_receipts` does, unless that has just written some, and no row waits for their room."""
        due_at = self._recorded_at + RECORD_S
        if time.monotonic() >= due_at or len(self._pending) >= RECORD_ROWS or self._bulk.has_rows:
            self.record_receipts()
        elif self._pending:
            self.record_at = due_at

    def record_receipts(self) -> None:
        """Write the receipts that have arrived to their rows. A locked row is left for the next `review`."""
        done = {id: receipt for id, receipt in self._pending.items() if receipt.state != "pending"}
        self.record_at = math.inf
        if not done:
            return
        self._recorded_at = time.monotonic()
        for id in done:
            del self._pending[id]
            self._ordinary.sizes.pop(id, None)
            self._bulk.sizes.pop(id, None)
        stored, others = [], []
        for id, key in self._session.run(LOCK, [array_text(done)]):
            receipt = done[id]
            if receipt.state == "stored" and receipt.key is not None and key_text(receipt.key) == key:
                stored.append(id)
            else:
                others.append(self._change(id, receipt))
        if stored:
            self._session.run(MARK_STORED, [array_text(stored)])
            self._finished["stored"] += len(stored)
        if others:
            self._session.run(RECORD, {"changes": json.dumps(others)})
            self._outcomes.note_failed([change["id"] for change in others])

    def review(self) -> None:
        """Find the receipts of pending rows that have none in this session, and correct `stored` rows that failed."""
        for id, text in self._session.run("SELECT id, left(key, 200) FROM roamcast.outbox WHERE state = 'pending'"):
            if id not in self._pending:
                self._pending[id] = self._receipt_of(text)
        self.record_receipts()
        failures = {receipt.key: receipt for receipt in self._late_failures() if receipt.key is not None}
        self._revised &= failures.keys()
        for key, receipt in failures.items():
            if key not in self._revised:
                values = {"key": key_text(key), "state": receipt.state, "reason": storable(receipt.reason) or None}
                [(ids, is_complete)] = self._session.run(REVISE, values)
                self._finished[receipt.state] += len(ids)
                self._outcomes.note_failed(ids)
                if is_complete:
                    self._revised.add(key)

    def _receipt_of(self, text: str | None) -> Receipt:
        if (key := read_key(text)) is not None:
            with suppress(ValueError):
                return self._agent.receipt(key)
        return Receipt(state="unknown", reason="the row was made pending, but not by the bridge")

    def _late_failures(self) -> Iterator[Receipt]:
        """Yield the receipts in the states that can follow `stored`. The agent lists only the end of a long loss."""
        failures = [receipt for receipt in self._agent.receipts() if receipt.state in ("refused", "lost")]
        yield from failures
        key = next((receipt.key for receipt in failures if receipt.state == "lost"), None)
        while key is not None and key[2] > 1:
            key = key[0], key[1], key[2] - 1
            if (receipt := self._agent.receipt(key)).state not in ("refused", "lost"):
                break
            yield receipt
