"""Send the rows of the view `live` as live messages.

A row is sent only after its deletion has committed, so it is sent at most once. A row that cannot be sent at once is
deleted too, as an agent drops a live message for which it has no session or no room.

While no bridge takes the rows, insertions delete the old ones (functions.sql). The function `erase` waits for an
open transaction that has deleted one of the host's rows in this way.
"""

from __future__ import annotations

import logging
import time
from collections import Counter, deque
from typing import Final

from roamcast.mh_agent import Receipt
from roamcast.mh_agent.transactional import TransactionalAgent
from roamcast.mss_station.backend.bridge.row_messages import HEADERS, message_of
from roamcast.mss_station.backend.bridge.session import DatabaseSession
from roamcast.transport.plain_text import printable

BATCH: Final = 200
REPORT_S: Final = 1.0
"""The time in which a station's report of a drop still counts."""
LOG_S: Final = 60.0
IS_USABLE: Final = """
SELECT bool_and(coalesce(has_table_privilege(to_regclass(name), kind), false))
FROM unnest(ARRAY['roamcast.live', 'roamcast.outbox']) AS name, unnest('{SELECT, UPDATE, DELETE}'::text[]) AS kind
"""
EXISTS: Final = "(SELECT true FROM roamcast.live ORDER BY id LIMIT 1)"
TAKE: Final = f"""
WITH taken AS (
    DELETE FROM roamcast.live
    WHERE id = ANY (ARRAY(SELECT id FROM roamcast.live ORDER BY id LIMIT {BATCH} FOR UPDATE SKIP LOCKED)) RETURNING *)
SELECT origin = (SELECT roamcast.origin()), left(recipient, 200), left(topic, 200), body, octet_length(body), {HEADERS},
    left(in_reply_to, 200), false, date_part('epoch', deadline),
    date_part('epoch', clock_timestamp()) - date_part('epoch', created_at)
FROM taken ORDER BY id
"""

_log = logging.getLogger("roamcast.bridge")


class LiveRows:
    """The live rows during one session. `results` counts those that were `sent`, and the others by their reason."""

    def __init__(self, session: DatabaseSession, agent: TransactionalAgent, results: Counter[str]) -> None:
        self.probe = "false"
        """The SQL for whether rows are waiting."""
        self.has_rows = False
        self.taken_at = 0.0
        """The last time at which there were rows, in monotonic seconds."""
        self._session = session
        self._agent = agent
        self._results = results
        self._recent: deque[tuple[float, Receipt]] = deque()
        """The messages that are not counted yet, with their times."""
        self._log_at = 0.0

    def check_rights(self) -> bool:
        """Return whether the role may use the view. If not, no row is taken."""
        [(is_usable,)] = self._session.run(IS_USABLE)
        self.probe = EXISTS if is_usable else "false"
        return bool(is_usable)

    def send(self, is_attached: bool) -> bool:
        """Send or drop a batch. Return whether to call again at once."""
        while self._recent and self._recent[0][0] < time.monotonic() - REPORT_S:
            self._count(self._recent.popleft()[1])
        if not self.has_rows:
            return False
        since = self._agent.now()
        rows = self._session.run(TAKE)
        self._session.sync()
        for is_of_this_origin, *columns in rows:
            self.taken_at = time.monotonic()
            if not is_of_this_origin:
                self._results["restored"] += 1
            elif isinstance(message := message_of(*columns), Receipt):
                self._count(message)
            elif not is_attached:
                self._results["not-attached"] += 1
            else:
                self._recent.append((self.taken_at, self._agent.send_live(message, since)))
        self.has_rows = len(rows) == BATCH
        return self.has_rows

    def _count(self, receipt: Receipt) -> None:
        result = {"dropped": receipt.reason, "refused": "invalid"}.get(receipt.state, receipt.state)
        self._results[result] += 1
        if result in ("invalid", "no-right") and time.monotonic() >= self._log_at:
            self._log_at = time.monotonic() + LOG_S
            cause = receipt.reason if result == "invalid" else "the topic is unknown, or a permission is missing"
            _log.warning("live_dropped: a live row was not sent: %s", printable(cause))
