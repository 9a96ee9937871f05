"""The beginning of a delivery log, which lists every entry that the station has, written in pages.

Each page is a transaction of its own, and ends with a `BEGINNING` event. Memory therefore does not grow with the
backlog, and a station that is interrupted continues after its last page. No core may change the entries meanwhile.
The first core that does logs the rest, which is less than a page (`StationCore.begin_log`).
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Sequence
from typing import Final

from roamcast.middleware.model.backlog import duplicates_among
from roamcast.middleware.model.delivery_log import BEGINNING, Logged
from roamcast.middleware.model.rows import Row
from roamcast.middleware.model.writes import DurableState
from roamcast.middleware.state.log_events import order_events
from roamcast.mss_station.log.live import NameOf
from roamcast.mss_station.log.writer import DeliveryLog
from roamcast.mss_station.store import TailWrite

PAGE: Final = 2_000
"""The entries of one page. They fill a block, so each page reaches the segment before the next is read."""


def _position(row: Row) -> int:
    return row.position or 0


class LogBeginning:
    """The pages that `log` lacks of the entries in `image`, which belongs to the station in the slot `own`.

    Reading a page raises StoreError.
    """

    def __init__(self, log: DeliveryLog, image: DurableState, own: int, name_of: NameOf) -> None:
        self._log = log
        self._own = own
        self._name_of = name_of
        self._backlog = image.backlog
        self._duplicates = image.duplicates
        self._table = sorted(filter(_position, image.rows.values()), key=_position)

    def step(self, commit: Callable[[Sequence[TailWrite]], bool]) -> bool:
        """Log the next page between two ticks. Return False, and do nothing, if less than a page is left.

        `commit` returns whether its writes are durable. If they are not, the next step repeats the page.
        """
        log = self._log
        if log.begun_to is None:
            return False
        archived = self._backlog.following(log.begun_to, PAGE)
        rows = [entry.row for entry in archived]
        first = bisect_right(self._table, _position(rows[-1]) if rows else log.begun_to, key=_position)
        rows += self._table[first : first + PAGE - len(rows)]
        if len(rows) < PAGE:
            return False
        duplicates = duplicates_among(archived) | self._duplicates.keys()
        events = [event for row in rows for event in order_events(row, self._own, duplicates)]
        events.append(Logged(BEGINNING, (rows[-1].position, True)))
        log.end_tick(commit(log.stage(events, True, self._name_of)), True)
        return True
