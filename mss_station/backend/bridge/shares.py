"""Find the senders that have filled their share of the inbox.

Workers only make room, so a sender's last count plus its new rows is an upper bound. Only a sender whose bound has
reached the share is counted again. A rare count of the whole inbox forgets the senders that have no rows any more.
"""

from __future__ import annotations

import time
from collections.abc import Mapping
from typing import Final

from roamcast.mss_station.backend.bridge.capacity import BY_SENDER, ROW_BYTES
from roamcast.mss_station.backend.bridge.database import Connection, Database
from roamcast.mss_station.backend.bridge.usage import NOTHING, Usage

RECOUNT_S: Final = 60.0
FAILED: Final = f"SELECT sender, count(*), sum({ROW_BYTES}), true FROM roamcast.inbox WHERE state = 'failed'"
COUNT_ALL: Final = f"SELECT *, false FROM ({BY_SENDER}) AS waiting UNION ALL {FAILED} GROUP BY sender"
COUNT_SOME: Final = f"""
SELECT who, count(*), sum(size), false FROM unnest(%(senders)s::text[]) AS who, LATERAL (
    SELECT {ROW_BYTES} AS size FROM roamcast.inbox WHERE state = 'waiting' AND sender = who LIMIT %(rows)s
) AS waiting GROUP BY who
UNION ALL {FAILED} AND sender = ANY (%(senders)s::text[]) GROUP BY sender
"""


class Shares:
    """The waiting and failed rows of each sender, as one connection sees them."""

    def __init__(self, connection: Connection, database: Database, share: Usage) -> None:
        self._connection = connection
        self._database = database
        self._share = share
        self._bounds: dict[str, Usage] = {}
        self._full: dict[str, tuple[Usage, Usage]] = {}
        self._recount_at = 0.0

    def full(self, added: Mapping[str, Usage]) -> dict[str, tuple[Usage, Usage]]:
        """Return the waiting and the failed rows of the senders to hold. Raises psycopg.Error.

        A sender stays among them until half of the room that its failed rows leave is free.

        Args:
            added: The rows that were committed since the last call.
        """
        before, self._full = self._full, {}
        for sender, (waiting, failed) in self._count(added, list(before)).items():
            used = self._bounds[sender] = waiting + failed
            if (used + waiting if sender in before else used).fills(self._share):
                self._full[sender] = waiting, failed
        return self._full

    def _count(self, added: Mapping[str, Usage], full: list[str]) -> dict[str, tuple[Usage, Usage]]:
        if time.monotonic() >= self._recount_at:
            self._recount_at = time.monotonic() + RECOUNT_S
            self._bounds.clear()
            return self._query(COUNT_ALL, {})
        for sender, usage in added.items():
            self._bounds[sender] = self._bounds.get(sender, NOTHING) + usage
        senders = {*full, *(sender for sender in added if self._bounds[sender].fills(self._share))}
        for sender in senders:
            del self._bounds[sender]
        return self._query(COUNT_SOME, {"senders": list(senders), "rows": self._share.rows}) if senders else {}

    def _query(self, query: str, values: Mapping[str, object]) -> dict[str, tuple[Usage, Usage]]:
        counts: dict[str, tuple[Usage, Usage]] = {}
        for sender, rows, size, has_failed in self._connection.execute(self._database.sql(query), values):
            waiting, failed = counts.get(sender, (NOTHING, NOTHING))
            counts[sender] = (waiting, Usage(rows, size)) if has_failed else (Usage(rows, size), failed)
        return counts
