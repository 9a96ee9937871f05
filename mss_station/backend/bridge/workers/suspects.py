"""Rows whose transaction did not commit. schema_2_workers.sql explains suspects and breaks."""

from __future__ import annotations

from typing import Final, NamedTuple

from roamcast.mss_station.backend.bridge.database import qualified
from roamcast.mss_station.backend.bridge.workers.drivers import Driver
from roamcast.mss_station.backend.bridge.workers.row import COLUMNS, InboxRow, row_of

CLAIM_TRACED: Final = f"""
SELECT was_abandoned, roamcast.is_suspect(id), {COLUMNS}
FROM (SELECT (entry).*, was_abandoned FROM roamcast.claim_traced(%s::int)) AS claimed
"""


class Claimed(NamedTuple):
    """A row, and what is known against it."""

    row: InboxRow
    is_suspect: bool
    is_new_suspect: bool = False
    """Whether the suspicion lasts only if this transaction commits."""


class StoredSuspects:
    """The database's record, which all workers share and which outlives them."""

    def __init__(self, schema: str) -> None:
        self._schema = schema

    async def claim(self, driver: Driver, count: int) -> list[Claimed]:
        """Claim rows, and make suspects of those that an earlier transaction has abandoned."""
        found = await driver.fetch(qualified(CLAIM_TRACED, self._schema), count)
        claims = [Claimed(row_of(rest), left or known, left and not known) for left, known, *rest in found]
        if new := [each.row.id for each in claims if each.is_new_suspect]:
            await driver.fetch(qualified("SELECT roamcast.suspect(%s::bigint[])", self._schema), new)
        return claims

    async def count_break(self, driver: Driver, row: InboxRow) -> int:
        """Return the number of a suspect's breaks if one of them is new, and otherwise 0."""
        [(breaks,)] = await driver.fetch(qualified("SELECT roamcast.count_break(%s::bigint)", self._schema), row.id)
        return int(breaks or 0)

    async def acquit(self, driver: Driver, row: InboxRow) -> None:
        """End the suspicion if this transaction commits. If it does not, that is a break."""
        await driver.fetch(qualified("SELECT roamcast.acquit(%s::bigint)", self._schema), row.id)

    def committed(self) -> None:
        """Do nothing, because the database knows."""


class RememberedSuspects:
    """The same in one worker's memory, for a schema of revision 1."""

    def __init__(self, schema: str) -> None:
        self._claim = qualified(f"SELECT {COLUMNS} FROM roamcast.claim(%s::int)", schema)
        self._breaks: dict[int, int] = {}
        self._uncounted: set[int] = set()
        self._held: list[int] = []
        self._acquitted: int | None = None

    async def claim(self, driver: Driver, count: int) -> list[Claimed]:
        """Claim rows. Those of the last claim are suspects, unless it was committed."""
        self._breaks = dict.fromkeys(self._held, 0) | self._breaks
        if self._acquitted is not None:
            self._uncounted.add(self._acquitted)
            self._acquitted = None
        rows = [row_of(values) for values in await driver.fetch(self._claim, count)]
        self._held = [row.id for row in rows]
        return [Claimed(row, row.id in self._breaks) for row in rows]

    async def count_break(self, driver: Driver, row: InboxRow) -> int:
        """Return the number of a suspect's breaks if one of them is new, and otherwise 0."""
        if row.id not in self._uncounted:
            return 0
        self._uncounted.remove(row.id)
        self._breaks[row.id] += 1
        return self._breaks[row.id]

    async def acquit(self, driver: Driver, row: InboxRow) -> None:
        """End the suspicion if this transaction commits. If it does not, that is a break."""
        self._acquitted = row.id

    def committed(self) -> None:
        """Note that the last claim was committed."""
        if self._acquitted is not None:
            del self._breaks[self._acquitted]
        self._held, self._acquitted = [], None
