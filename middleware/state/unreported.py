"""The direct messages that ask for an arrival report and have none yet (docs/internals/arrival-reports.md).

Every such message that its recipient's `HostState.reported` covers has its report in the log. All stations keep the
others, so a report that is lost with a station is written again, and no station needs a durable list of open requests.

The floor cannot serve as that vector. It also passes discarded messages, and raising it for an expired host would cover
`gap_entry`, so that the host would not be told of its gap.
"""

from __future__ import annotations

from roamcast.middleware.model.backlog import Backlog, BacklogMessage
from roamcast.middleware.model.message_table import MessageTable
from roamcast.middleware.model.rows import Row, Vector, covers, entry, minimum, raised
from roamcast.middleware.state.duplicates import Duplicates
from roamcast.middleware.state.registry import Registry


class Unreported:
    """The hosts that have such messages, as one station knows them."""

    def __init__(self, table: MessageTable, backlog: Backlog, registry: Registry, duplicates: Duplicates) -> None:
        self._registry = registry
        self._duplicates = duplicates
        self.newest = {-audience: cut for audience, cut in backlog.asking()}
        """By recipient, a vector that covers the delivered entries which ask, until `reported` covers it."""
        for origin in table.origins:
            for row in origin.rows:
                if row.asks and row.position is not None:
                    self.add(row)
        for host in list(self.newest):
            self.release(host, registry.state(host).reported)

    def add(self, row: Row) -> None:
        """Note a delivered entry that asks for a report."""
        newest = self.newest.get(row.addressee, ())
        slot = row.slot
        if entry(newest, slot) < row.n:
            self.newest[row.addressee] = (*newest[:slot], *[0] * (slot - len(newest)), row.n, *newest[slot + 1 :])

    def release(self, host: int, reported: Vector) -> None:
        """Forget a recipient if `reported` covers all its messages."""
        if host in self.newest and covers(reported, self.newest[host]):
            del self.newest[host]

    def may_cover(self, upto: Vector, host: int, written: Vector = ()) -> bool:
        """Return whether `upto` may cover a message to `host` that has no report, neither in the log nor `written`."""
        if host not in self.newest:
            return False
        # `upto` may cover a message only under the id of a duplicate, which a restart may have left out of `newest`.
        relevant = upto if self._duplicates else minimum(upto, self.newest[host])
        return not covers(raised(self._registry.state(host).reported, written), relevant)

    def keeps(self, row: Row | BacklogMessage, host: int) -> bool:
        """Return whether an entry in the queue of `host`, which is in `newest`, may still need its report."""
        reported = self._registry.state(host).reported
        return row.n <= entry(self.newest[host], row.slot) and not self._duplicates.covers(reported, row)
