"""End marks for a peer with station link 2.2 or older, which sends none.

Such a peer fills each packet as far as it can, and always answers a request for an entry that it has. So each ask goes
with a *probe*, a request for this node's membership entry. Once the peer has acknowledged the ask and sent that entry,
a packet without versions and with room to spare shows that its queues are empty. The peer reports no dropped updates,
but follows them with its digest.
"""

from __future__ import annotations

from roamcast.middleware.lan_update.anti_entropy import is_full
from roamcast.middleware.lan_update.replica import Replica
from roamcast.middleware.lan_update.settings import LanSettings
from roamcast.middleware.model.config_records import LanPacket, LanProgress


class OlderPeer:
    """The evidence from which the reports of the older peer `peer` are inferred."""

    def __init__(self, peer: str, replica: Replica, settings: LanSettings) -> None:
        self.probe_at = 0
        """The monotonic time of the next probe. It is repeated, because the peer may take it for superfluous."""
        self._peer = peer
        self._replica = replica
        self._settings = settings
        self._sequence = self._since = self._ask = self._answering = self._entries = 0
        self._unacknowledged: int | None = None

    def asked(self, ask: int, number: int) -> None:
        """Note that the packet `number` stands for an ask."""
        if ask != self._ask:
            self._ask, self._since = ask, self._sequence + 1
        self._unacknowledged = number

    def acknowledged(self, number: int) -> None:
        """Note that the peer has processed the packet `number`."""
        if number == self._unacknowledged:
            self._unacknowledged = None

    def report(self, packet: LanPacket) -> LanProgress:
        """Return the report that a current peer would have put into `packet`, which has been merged."""
        replica = self._replica
        has_more = is_full(packet, self._settings)
        self._entries += len(packet.entries)
        may_have_overflowed = not has_more and self._entries >= self._settings.kept_max // 2
        differs = bool(packet.sums) and list(packet.sums) != replica.digest.sums
        self._sequence += 1 + (differs or may_have_overflowed)
        if not has_more:
            self._entries = 0
        own = replica.members.get(replica.own)
        if self._unacknowledged is None and own is not None and any(entry.key == own.key for entry in packet.entries):
            self._answering = self._ask
        if packet.described:
            self.probe_at = 0
        return LanProgress(
            sequence=self._sequence,
            answering=self._answering,
            since=self._since,
            is_end=not (has_more or packet.described),
            queued=int(has_more),
            has_urgent=has_more,
            declines=packet.stale,
            incomplete=frozenset({self._peer} if packet.stale else ()),
        )
