"""Finding the duplicates that are other messages, because a restored sender has used a sequence number twice.

A station normally answers an old copy of a host's state with RESET. It cannot if the host has sent its later messages
at a station that is down or cut off. The host then gives their numbers to new messages, and each of those counts as a
duplicate of an old one when the stations meet again. Its recipients may never get it, although its receipt is `stored`.

Each collection therefore compares the new duplicates with their first entries, before any of them can be deleted. If
they differ, the station appends a refusal of that number, which corrects the sender's receipt.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

from roamcast.middleware.model.host_frames import REUSED_REFUSAL
from roamcast.middleware.model.rows import (
    MESSAGE_KINDS,
    REFUSAL_KINDS,
    STATION_KINDS,
    TOPIC_KINDS,
    Item,
    Kind,
    MessageId,
    Row,
)
from roamcast.middleware.state.duplicates import Key
from roamcast.middleware.state.station import StationState

PAGE = 200
ROW_COST = 10
"""The cost of reading an entry from the backlog, in the units of `custody.retention`."""


class ReusedNumbers:
    """The comparison at one station."""

    def __init__(self, station: StationState, decode_item: Callable[[bytes], Item]) -> None:
        self.station = station
        self._decode_item = decode_item
        origins = station.table.origins
        self.unchecked: list[MessageId] = [
            (one.slot, one.n) for one in station.duplicates if one.n > origins[one.slot].settled
        ]
        """The duplicates that have yet to be compared."""

    def check(self) -> Iterator[int]:
        """Compare the new duplicates, yielding the cost of each step. None is left unless the station cannot write."""
        station = self.station
        while self.unchecked and station.may_write:
            wanted: dict[Key, list[MessageId]] = {}
            unchecked, self.unchecked = self.unchecked, []
            for message in unchecked:
                if (key := station.duplicates.key_of(message)) is not None:
                    wanted.setdefault(key, []).append(message)
            for page in self._unsettled():
                for first in page:
                    if (key := (first.host, first.incarnation, first.number)) in wanted and self._is_first(first):
                        self._compare(first, wanted.pop(key))
                        yield 2 * ROW_COST
                if not wanted:
                    break
                yield len(page) * (1 if page and (page[0].position or 0) >= station.table.first_logged else ROW_COST)

    def _unsettled(self) -> Iterator[list[Row]]:
        """Yield pages of the entries that may not be settled. A first entry is usually among the newest or oldest."""
        table, queues = self.station.table, self.station.queues
        for start in range(table.first_logged, table.last_position + 1, PAGE):
            yield [row for row in map(table.row_at, range(start, start + PAGE)) if row is not None]
        first = queues.first_position_beyond(tuple(table.vector("settled")), tuple(table.vector("floor")))
        after = table.first_logged if first is None else first - 1
        while page := queues.backlog.following(after, PAGE):
            after = page[-1].position
            yield [stored.row for stored in page]

    def _is_first(self, row: Row) -> bool:
        return row.kind not in STATION_KINDS and row.id not in self.station.duplicates

    def _compare(self, first: Row, duplicates: list[MessageId]) -> None:
        station = self.station
        if first.kind in REFUSAL_KINDS or station.duplicates.was_refused(first) or not station.may_write:
            return
        others = (station.table.find(*message) for message in duplicates)
        other = next((row for row in others if row is not None and self._differ(first, row)), None)
        if other is not None and first.host in station.names:
            name = station.names[first.host]
            station.notice("warning", "host-reused-number", host=name, number=first.number)
            sender = first.host, first.incarnation
            station.write_row(
                Kind.REFUSED,
                *sender,
                number=first.number,
                sender_cursor=first.sender_cursor,
                addressee=first.host,
                body=REUSED_REFUSAL.encode(),
            )

    def _differ(self, one: Row, other: Row) -> bool:
        """Return whether two entries with one key are known to be different messages."""
        if other.kind in REFUSAL_KINDS:
            return False
        if one.kind is not other.kind and not (one.kind in TOPIC_KINDS and other.kind in TOPIC_KINDS):
            return True
        # Two stations may have different numbers for one name, and this one may know only one of them.
        if len({self._name_of_addressee(one), self._name_of_addressee(other)} - {None}) > 1:
            return True
        if one.kind not in MESSAGE_KINDS:
            return False
        if one.kind is Kind.MAIL and one.timestamp != other.timestamp:
            return True
        items = (self.station.table.with_payload(row).item for row in (one, other))
        return len({self._decode_item(item).body for item in items if item is not None}) > 1

    def _name_of_addressee(self, row: Row) -> str | None:
        station = self.station
        if row.kind is Kind.MAIL:
            return station.names.get(row.addressee)
        name = station.topic_name(row.addressee)
        return None if name.startswith("#") else name
