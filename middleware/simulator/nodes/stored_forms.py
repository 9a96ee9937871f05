"""Hosts without a resume token and header-only entries, which stations must serve but never produce.

A store of an earlier release can hold both. To reach every state that such a store may have, the simulated stations
withhold tokens and strip bodies themselves, until `StoredForms.end`.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace

from roamcast.middleware.model.rows import Kind, Row
from roamcast.middleware.model.station_frames import DataBatch, PeerFrame
from roamcast.middleware.state.record import Record
from roamcast.middleware.station.core import StationCore


@dataclass(slots=True)
class StoredForms:
    """The deviations of all stations of a run."""

    header_bytes: int
    """The size from which a direct message reaches peers as a header-only entry; 0 = never."""
    strips_for_all: bool
    """Whether no peer gets such a body, so that every station that needs it must pull it. Otherwise half of them do."""
    tokenless: set[int] = field(default_factory=set)
    """The numbers of the hosts that are granted no token."""

    def end(self) -> None:
        """Grant tokens to all hosts, and send all bodies."""
        self.header_bytes = 0
        self.tokenless.clear()

    def withhold_tokens(self, core: StationCore) -> None:
        """Make `core` grant no token to the `tokenless` hosts."""
        may_grant = core.sessions.may_grant_token

        def may_grant_token(record: Record) -> bool:
            return record.host_id.number not in self.tokenless and may_grant(record)

        core.sessions.may_grant_token = may_grant_token  # type: ignore[method-assign]

    def first_send(self, frame: PeerFrame, peer: int) -> PeerFrame:
        """Return a broadcast frame as `peer` receives it."""
        if not self.header_bytes or not isinstance(frame, DataBatch):
            return frame
        return replace(frame, rows=tuple(self._stripped(row, peer) for row in frame.rows))

    def _stripped(self, row: Row, peer: int) -> Row:
        is_large = row.kind is Kind.MAIL and row.size >= self.header_bytes
        return replace(row, item=None, lean=True) if is_large and (self.strips_for_all or (row.n + peer) % 2) else row
