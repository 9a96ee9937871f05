"""Which peers are known to have stored the configuration changes of this station.

The evidence is in the frames of the replication: a peer acknowledges a packet only after its commit, and its own
packets list only versions that it has committed. Nothing here is stored, so the changes of an earlier run, and those
from before a peer joined, are *inherited*: they are confirmed only on demand, by sending them again.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterable
from dataclasses import dataclass, field
from itertools import chain, islice
from typing import Final

from roamcast.middleware.model.config_records import Entry, LanPacket, Version

RESENT_MAX: Final = 2_000
"""The most entries that are queued again for a peer at once."""


@dataclass(slots=True)
class _Peer:
    pending: OrderedDict[str, tuple[int, Version]] = field(default_factory=OrderedDict)
    """By key, the number of the first unconfirmed write and the version of the last one; oldest first."""
    inherited: dict[str, Version] | None = None
    """The unconfirmed entries that were written before `pending` began; None until they are asked for."""
    first: int | None = None
    """The number of the first write since the peer is a member."""
    sent: LanPacket | None = None
    """The last packet, until it is acknowledged."""
    entries: list[Entry] = field(default_factory=list)
    """The entries of that packet and, if it continues a batch, those of the earlier parts."""

    def confirm(self, key: str, version: Version) -> None:
        if key in self.pending and self.pending[key][1] <= version:
            del self.pending[key]
        if self.inherited and key in self.inherited and self.inherited[key] <= version:
            del self.inherited[key]


class Confirmations:
    """The unconfirmed writes of the station `own`, by peer id. Writes are numbered from 1 in each run."""

    def __init__(self, own: str) -> None:
        self._own = own
        self._peers: dict[str, _Peer] = {}
        self._staged: list[tuple[str, int, Version]] = []
        self.writes = 0
        """The number of the last write."""

    # ---- this station's writes ----

    def stage(self, key: str, version: Version) -> None:
        """Note a write of the open tick."""
        self.writes += 1
        self._staged.append((key, self.writes, version))

    def commit(self, peers: Iterable[str]) -> None:
        """Note that the tick is durable. `peers` are the current members."""
        if not self._staged:
            return
        staged, self._staged = self._staged, []
        self._peers = {id: self._peer(id) for id in peers}
        for peer in self._peers.values():
            peer.first = peer.first or staged[0][1]
            for key, number, version in staged:
                peer.pending[key] = (peer.pending.get(key, (number,))[0], version)

    def roll_back(self) -> None:
        """Forget the writes of a tick that was not committed, and the packets of the discarded node."""
        self._staged.clear()
        for peer in self._peers.values():
            peer.sent = None

    def forget(self, key: str) -> None:
        """Stop waiting for a key that this station no longer has."""
        for peer in self._peers.values():
            peer.pending.pop(key, None)
            (peer.inherited or {}).pop(key, None)

    # ---- evidence ----

    def sent(self, id: str, packet: LanPacket) -> None:
        """Note a packet for a peer."""
        peer = self._peer(id)
        if packet.step is None or packet.step.part <= 1:
            peer.entries = []
        peer.sent = packet
        peer.entries += packet.entries

    def acknowledged(self, id: str, number: int) -> None:
        """Note that a peer has processed the packet `number`. It stores a batch only with the last part."""
        peer = self._peer(id)
        if peer.sent is None or peer.sent.number != number or (peer.sent.step and peer.sent.step.has_more):
            return
        for entry in peer.entries:
            peer.confirm(entry.key, entry.version)
        peer.sent, peer.entries = None, []

    def received(self, id: str, packet: LanPacket) -> None:
        """Note the versions that a peer's packet shows it to have."""
        peer = self._peer(id)
        for entry in packet.entries:
            peer.confirm(entry.key, entry.version)
        for key, version, _ in packet.versions:
            peer.confirm(key, version)

    # ---- queries ----

    def has(self, id: str, upto: int, entries: Iterable[Entry], *, inherited: bool) -> bool:
        """Return whether a peer has confirmed this run's writes up to the number `upto`.

        Args:
            id: The peer.
            upto: The number of a committed write.
            entries: The committed configuration. It is read at most once for each peer.
            inherited: Whether the peer must also have confirmed the inherited entries.
        """
        peer = self._peer(id)
        inherited = inherited or peer.first is None or peer.first > upto
        if inherited and peer.inherited is None:
            own = (entry for entry in entries if entry.version.node == self._own)
            peer.inherited = {entry.key: entry.version for entry in own}
        is_pending = bool(peer.pending) and next(iter(peer.pending.values()))[0] <= upto
        return not is_pending and not (inherited and peer.inherited)

    def to_resend(self, id: str) -> list[str]:
        """Return unconfirmed keys to send to a peer again; none while a packet to it is unacknowledged."""
        peer = self._peer(id)
        return [] if peer.sent is not None else list(islice(chain(peer.pending, peer.inherited or ()), RESENT_MAX))

    def _peer(self, id: str) -> _Peer:
        if id not in self._peers:
            self._peers[id] = _Peer()
        return self._peers[id]
