"""Marks on the rows whose transaction did not commit, and counts of their further crashes.

functions.sql explains the method. Its names call a marked row a suspect, and a crash a break.

The workers of one process handle marked rows one at a time, so that a death is counted for the right row. A crash or
failover of the database resets the counts, but not the attempts.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from roamcast.mss_station.backend.bridge.database import qualified
from roamcast.mss_station.backend.bridge.workers.drivers import Driver
from roamcast.mss_station.backend.bridge.workers.row import COLUMNS, InboxRow, row_of

CLAIM: Final = f"""
SELECT was_abandoned, roamcast.is_suspect(id), {COLUMNS}
FROM (SELECT (entry).*, was_abandoned FROM roamcast.{{function}}(1)) AS claimed
"""


class Claimed(NamedTuple):
    """A claimed row and its crash mark."""

    row: InboxRow
    is_marked: bool
    is_newly_marked: bool = False
    """Whether the mark lasts only if this transaction commits."""


class Crashes:
    """The database's record, which all workers share and which outlives them."""

    def __init__(self, schema: str, is_fair: bool) -> None:
        self._schema = schema
        self._claim = qualified(CLAIM.format(function="claim_fair_traced" if is_fair else "claim_traced"), schema)

    async def claim(self, driver: Driver) -> Claimed | None:
        """Claim the next row, if there is one, and mark it if an earlier claim of it was rolled back."""
        if not (found := await driver.fetch(self._claim)):
            return None
        [(was_abandoned, is_marked, *values)] = found
        claimed = Claimed(row_of(values), was_abandoned or is_marked, was_abandoned and not is_marked)
        if claimed.is_newly_marked:
            await self._mark_crashed(driver, claimed.row)
        return claimed

    async def _mark_crashed(self, driver: Driver, row: InboxRow) -> None:
        await driver.fetch(qualified("SELECT roamcast.suspect(%s::bigint[])", self._schema), [row.id])

    async def count_crash(self, driver: Driver, row: InboxRow) -> int:
        """Return the number of crashes since `row` was marked if one of them is new, and otherwise 0."""
        [(crashes,)] = await driver.fetch(qualified("SELECT roamcast.count_break(%s::bigint)", self._schema), row.id)
        return int(crashes or 0)

    async def clear_crash_mark(self, driver: Driver, row: InboxRow) -> None:
        """Remove the mark that says a worker died while it held `row`.

        The mark disappears only if this transaction commits. Otherwise the next worker counts another crash.
        """
        await driver.fetch(qualified("SELECT roamcast.acquit(%s::bigint)", self._schema), row.id)
