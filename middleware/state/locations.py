"""Estimates of where hosts are, used to place the bodies of large direct messages.

The body goes to the addressee's probable station; any other station that needs it pulls it. The estimate comes from the
local custody records, otherwise from the station at which the host last sent a message or that has pulled a body for
it, and failing that from its last published session. Nothing here is durable.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from roamcast.middleware.model.message_table import MessageTable
from roamcast.middleware.model.rows import Kind, Row
from roamcast.middleware.model.settings import Settings
from roamcast.middleware.model.view import View
from roamcast.middleware.state.record import Record
from roamcast.middleware.state.registry import Registry

REMOTE_KINDS = frozenset({Kind.BIND, Kind.LEAVE, Kind.EXPIRE, Kind.PROGRESS})
"""The kinds of log entry whose origin need not have custody of the host that they concern."""

Placement = Callable[[Row, View], frozenset[int] | None]
"""A placement policy: the peers that receive the body of a large direct message with its log entry; None for all.

The choice affects only cost, because a station that lacks a body pulls it.
"""


class HostLocations:
    """The probable station of each host.

    The log is scanned only on demand and before entries are dropped, so a group without header-only entries pays
    nothing.
    """

    def __init__(
        self,
        own: int,
        table: MessageTable,
        records: Callable[[int], Iterable[Record]],
        registry: Registry,
        placement: Placement | None = None,
    ) -> None:
        """`records` returns the local records of a host number. `placement` replaces the default policy."""
        self._own = own
        self._placement = placement or self._probable_stations
        self._table = table
        self._records = records
        self._registry = registry
        self._last_seen: dict[int, tuple[int, int]] = {}
        """(hybrid clock, slot) of the latest evidence of each host's location, by host number."""
        self._scanned_to = 0

    def scan_log(self) -> None:
        """Update the estimates from the entries delivered since the last scan."""
        table = self._table
        for position in range(max(self._scanned_to + 1, table.first_logged), table.last_position + 1):
            row = table.row_at(position)
            if row is not None and row.kind not in REMOTE_KINDS:
                self._observe(row.host, row.slot, row.hlc)
        self._scanned_to = table.last_position

    def _observe(self, host: int, slot: int, hlc: int) -> None:
        """Record that `host` was at station `slot` at time `hlc`, unless later evidence exists."""
        if self._last_seen.get(host, (0, 0))[0] <= hlc:
            self._last_seen[host] = (hlc, slot)

    def confirm(self, host: int, slot: int, hlc: int) -> None:
        """Record that `host` is at station `slot` now, even if earlier evidence has a higher clock."""
        self._last_seen[host] = (max(hlc, self._last_seen.get(host, (0, 0))[0]), slot)

    def forget(self, host: int) -> None:
        """Drop the estimate for a forgotten host."""
        self._last_seen.pop(host, None)

    def targets(self, row: Row, settings: Settings, view: View) -> frozenset[int] | None:
        """Return the peers that receive the body together with the new entry `row`, or None for all peers."""
        # Only direct messages (`Kind.MAIL`) have a single recipient, so only they can be header-only.
        if row.kind is not Kind.MAIL or row.size < settings.lean_bytes or settings.copies != 1:
            return None
        return self._placement(row, view)

    def _probable_stations(self, row: Row, view: View) -> frozenset[int] | None:
        """Return the peers that probably have custody of the addressee, or None for all peers."""
        stays = list(self._records(row.addressee))
        if any(record.moved_to is None for record in stays):
            return frozenset()
        slots = {record.moved_to[0] for record in stays if record.moved_to is not None}
        if not slots:
            self.scan_log()
            slots = {self._last_seen.get(row.addressee, (0, self._registry.state(row.addressee).home))[1]}
        stations = frozenset(view.successor_of(slot) for slot in slots)
        return None if 0 in stations or self._own in stations else stations
