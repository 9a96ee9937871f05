"""Give each outbox row that has `confirm` exactly one outcome. schema_5.sql describes the table and its states.

An outcome is first *decided* in the table `outcomes`, where the first decision counts. It is then *published* to the
outbox row, and to the workers. So the bridge can acknowledge a report although an application has locked the row.

| Cause | Outcome |
|--|--|
| A station's report | The one that it names |
| A receipt that has failed | The receipt's state |
| The `ttl` ended `GRACE_S` ago | `expired` |
| The row was sent by an earlier incarnation, or before a discontinuity | `unknown` |

The last two rest on the absence of a report, so a *sweep* decides them: it notes the time, reads everything that then
waits at the station, and only afterwards closes the rows that were due. Otherwise a bridge that was down or paused for
longer than the `ttl` would call a message expired while its report was still in the backlog.
"""

from __future__ import annotations

import logging
import math
import secrets
import time
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final, TypeGuard

from roamcast.mh_agent import Discontinuity, Event, Message, MessageKey, StateLost
from roamcast.mh_agent.transactional import TransactionalAgent
from roamcast.middleware.model.message_keys import key_text, read_key
from roamcast.middleware.model.reports import REPORTER, Report, tag_of
from roamcast.mss_station.backend.bridge.inbox import TIME_MAX
from roamcast.mss_station.backend.bridge.session import DatabaseSession, array_text

BATCH: Final = 1_000
"""The most rows that one iteration publishes or sweeps, so that other messages wait little."""
REPORTED_MAX: Final = 3_000
"""The number of reported messages from which an iteration leaves the further events to the next."""
GRACE_S: Final = 60.0
SETTLE_S: Final = 5.0
"""The age of a session from which it may sweep. A station that has just started may not have its peers' reports yet."""
PROBE_S: Final = 0.25

# An id can be in use here if the outbox was truncated and its sequence restarted. The old row must not decide the new.
REPLACE: Final = """
ON CONFLICT (id) DO UPDATE SET (state, due_at, attempts, error, incarnation, number, tag, outcome, delivered_at) = (
    excluded.state, excluded.due_at, 0, NULL, excluded.incarnation, excluded.number, excluded.tag, excluded.outcome,
    NULL)
"""
OPEN: Final = f"""
INSERT INTO roamcast.outcomes (id, state, incarnation, tag, number, due_at)
SELECT id, 'open', %s::bigint, %s::bigint, number, clock_timestamp() + make_interval(secs => ttl + {GRACE_S})
FROM unnest(%s::text::bigint[], %s::text::bigint[], %s::text::float8[]) AS sent (id, number, ttl) {REPLACE}
"""
FAIL: Final = f"""
INSERT INTO roamcast.outcomes (id, state, outcome)
SELECT id, 'decided', state FROM roamcast.outbox
WHERE id = ANY (%s::text::bigint[]) AND confirm AND outcome IS NULL
    AND state || '' IN ('refused', 'expired', 'lost', 'unknown')
{REPLACE} WHERE outcomes.state <> 'decided'
"""
# A report with another tag is about a message that had this number before the database was restored.
REPORT: Final = """
UPDATE roamcast.outcomes SET state = 'decided',
    outcome = CASE WHEN tag = %(tag)s::bigint THEN %(outcome)s::text ELSE 'unknown' END,
    delivered_at = CASE WHEN tag = %(tag)s::bigint AND %(outcome)s::text = 'delivered'
        THEN to_timestamp(%(time)s::float8) END
WHERE id = ANY (ARRAY(
    SELECT (SELECT id FROM roamcast.outcomes
            WHERE state = 'open' AND incarnation = %(incarnation)s::bigint AND number = reported LIMIT 1)
    FROM unnest(%(numbers)s::text::bigint[]) AS reported))
"""
# functions.sql explains how these conditions choose their indexes.
_DOUBTED: Final = "(SELECT id FROM roamcast.outcomes WHERE state = 'open' AND {} ORDER BY incarnation, number LIMIT {})"
OVERDUE: Final = f"""
SELECT id, 'unknown' AS outcome FROM (
    {_DOUBTED.format("incarnation < %(incarnation)s::bigint", "%(rows)s")} UNION ALL
    {_DOUBTED.format("incarnation > %(incarnation)s::bigint", "%(rows)s")} UNION ALL
    {_DOUBTED.format("incarnation = %(incarnation)s::bigint AND number <= %(doubted)s::bigint", "%(rows)s")}
) AS doubted UNION ALL (
    SELECT id, 'expired' FROM roamcast.outcomes
    WHERE state || '' = 'open' AND due_at <= coalesce(to_timestamp(%(until)s::float8), now())
    ORDER BY due_at LIMIT %(rows)s)
LIMIT %(rows)s
"""
FIND_OVERDUE: Final = f"SELECT date_part('epoch', now()), outcome FROM ({OVERDUE}) AS overdue"
CLOSE: Final = """
UPDATE roamcast.outcomes SET state = 'decided', outcome = %s
WHERE id = ANY (%s::text::bigint[]) AND state || '' = 'open'
"""
CLOSE_ALL: Final = "UPDATE roamcast.outcomes SET state = 'decided', outcome = 'unknown' WHERE state = 'open'"
# `done_at` moves, so that the row is kept for as long after its outcome as others are after their receipt.
PUBLISH: Final = f"""
WITH free AS MATERIALIZED (
    SELECT decided.id FROM roamcast.outcomes AS decided, LATERAL (
        SELECT FROM roamcast.outbox WHERE id = decided.id AND confirm AND state || '' <> 'new'
        FOR NO KEY UPDATE SKIP LOCKED
    ) AS locked WHERE decided.state = 'decided' ORDER BY decided.id + 0 LIMIT {BATCH}
), written AS (
    UPDATE roamcast.outbox AS o
    SET (outcome, delivered_at) = (SELECT outcome, delivered_at FROM roamcast.outcomes WHERE id = o.id),
        done_at = CASE WHEN done_at IS NOT NULL THEN now() END
    WHERE id = ANY (ARRAY(SELECT id FROM free))
), queued AS (
    UPDATE roamcast.outcomes SET state = 'waiting', due_at = now() WHERE id = ANY (ARRAY(SELECT id FROM free))
    RETURNING outcome)
SELECT outcome, count(*), pg_notify(%s, '') FROM queued GROUP BY outcome
"""

_log = logging.getLogger("roamcast.bridge")


def is_report(event: Event) -> TypeGuard[Message]:
    """Return whether an event is a station's report, which gets no inbox row."""
    return isinstance(event, Message) and event.sender == REPORTER


@dataclass
class _Sweep:
    """A wait for the backlog. `until` is the database's time at its start, in Unix seconds."""

    until: float
    is_drained: Callable[[], bool]


class Outcomes:
    """The table `outcomes` during one session. `counts` has the published outcomes."""

    def __init__(self, session: DatabaseSession, agent: TransactionalAgent, counts: Counter[str]) -> None:
        self._session = session
        self._agent = agent
        self._counts = counts
        self.request = secrets.token_hex(4)
        """The value of the header that asks for reports. Each rollback of the database begins a new session."""
        self._has_decided = False
        """Whether rows may be waiting to be published."""
        self._sweep: _Sweep | None = None
        self._must_look = False
        self._probe_at = 0.0
        self._settled_at = math.inf
        self._doubted = read_key(session.run("SELECT doubted_key FROM roamcast.bridge")[0][0])
        """The last message whose report a discontinuity may have destroyed."""

    def open(self, rows: Sequence[tuple[int, MessageKey, float | None]]) -> None:
        """Begin to wait for the outcomes of queued rows. Each has its id, its key and the seconds left of its `ttl`."""
        if rows:
            ids, keys, ttls = zip(*rows, strict=True)
            arrays = map(array_text, (ids, [key[2] for key in keys], ttls))
            self._session.run(OPEN, [keys[0][1], tag_of(self.request), *arrays])

    def note_failed(self, ids: Sequence[int]) -> None:
        """Decide those of these outbox rows that have asked, and whose `state` is a failure. It calls no agent."""
        if ids:
            self._session.run(FAIL, [array_text(ids)])
            self._has_decided = True

    def observe(self, events: Sequence[Event]) -> int:
        """Apply the reports and notices among the first events, and return how many events those are."""
        reported = 0
        for count, event in enumerate(events, 1):
            if is_report(event):
                reported += self._apply(event)
                if reported >= REPORTED_MAX:
                    return count
            elif isinstance(event, Discontinuity):
                self._doubted, self._sweep, self._must_look = self._agent.last_key(), None, True
                self._session.run("UPDATE roamcast.bridge SET doubted_key = %s", [key_text(self._doubted)])
            elif isinstance(event, StateLost):
                self._sweep, self._must_look = None, True
        return len(events)

    def _apply(self, message: Message) -> int:
        """Decide the open rows that a report names, and return the number of its messages."""
        try:
            report = Report.unpack(message.body)
        except ValueError, TypeError:  # raising would bring the same report again, and stop all other messages
            _log.error(
                "report_unreadable: a station has sent a report that this release cannot read; upgrade the bridge"
            )
            return 0
        # After a restore, two copies of the state may have used one number of the old incarnation for different rows.
        if report.incarnation32 == self._agent.last_key()[1]:
            values = {"outcome": report.outcome.value, "time": min(message.time or time.time(), TIME_MAX)}
            self._session.run(
                REPORT,
                values
                | {"incarnation": report.incarnation32, "tag": report.tag, "numbers": array_text(report.numbers)},
            )
            self._has_decided = True
        return len(report.numbers)

    def review(self) -> None:
        """Look again for rows that are overdue, or that were locked."""
        self._has_decided = self._must_look = True

    def work(self, is_attached: bool, review_receipts: Callable[[], None]) -> bool:
        """Sweep and publish a batch, and return whether to call again at once.

        `review_receipts` is called before rows become `unknown`, because `lost` or `refused` says more.
        """
        now = time.monotonic()
        self._settled_at = min(self._settled_at, now + SETTLE_S) if is_attached else math.inf
        has_more = now >= self._settled_at and self._advance_sweep(now, review_receipts)
        return self._publish() or has_more

    def give_up(self) -> None:
        """Make all open rows `unknown`, because the host's membership has ended, and no report can reach it."""
        self._session.run(CLOSE_ALL)
        self._has_decided = True
        while self._publish():
            pass

    def _advance_sweep(self, now: float, review_receipts: Callable[[], None]) -> bool:
        if self._sweep is None and self._must_look:
            self._must_look = False
            if found := self._session.run(FIND_OVERDUE, self._overdue_values(None, 1)):
                self._sweep = _Sweep(found[0][0], self._agent.backlog_condition())
        if self._sweep is None:
            return False
        if not self._sweep.is_drained():
            if now >= self._probe_at:
                self._probe_at = now + PROBE_S
                self._agent.ask_for_backlog()
            return False
        overdue = self._session.run(OVERDUE, self._overdue_values(self._sweep.until, BATCH))
        for outcome in ("unknown", "expired"):
            if ids := [id for id, due in overdue if due == outcome]:
                if outcome == "unknown":
                    review_receipts()
                self._session.run(CLOSE, [outcome, array_text(ids)])
                self._has_decided = True
        if len(overdue) < BATCH:
            self._sweep = None
        return self._sweep is not None

    def _overdue_values(self, until: float | None, rows: int) -> dict[str, float | None]:
        incarnation = self._agent.last_key()[1]
        doubted = self._doubted[2] if self._doubted is not None and self._doubted[1] == incarnation else 0
        return {"incarnation": incarnation, "doubted": doubted, "until": until, "rows": rows}

    def _publish(self) -> bool:
        if self._has_decided:
            found = self._session.run(PUBLISH, [self._session.database.inbox_channel])
            published = Counter({outcome: count for outcome, count, _ in found})
            self._counts.update(published)
            self._has_decided = published.total() == BATCH
        return self._has_decided
