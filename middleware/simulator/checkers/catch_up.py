"""The checker of what nodes believe about catching up. It compares their claims with the stores:

- a node that has caught up with a peer has all that the peer had when the node asked;
- a peer that has confirmed an offer has all that the node had when it made the offer;
- a node whose store says that it is complete has, for each entry, all that the entry's author had when it wrote.

A newer version counts, and so does the absence of a key that some node has purged or set aside. The third rule holds
only while no node is restored or removed, because either can destroy the only copy of an entry.
"""

from __future__ import annotations

from collections.abc import Mapping

from roamcast.middleware.model.config_records import (
    DropEntry,
    Entry,
    LanPacket,
    LanWrite,
    PutEntry,
    Version,
)
from roamcast.middleware.simulator.checkers.lan import LanChecker
from roamcast.middleware.simulator.engine.result import Violation
from roamcast.middleware.simulator.nodes.lan import LanDriver, role

Snapshot = Mapping[str, Entry]


class CatchUpChecker:
    """Raises Violation at the first false claim. `stores` knows the durable entries of all nodes."""

    def __init__(self, stores: LanChecker) -> None:
        self.checks = 0
        self._stores = stores
        self._asks: dict[int, dict[tuple[str, int], Snapshot]] = {}
        """By node, and then by peer and ticket: what the peer had when the ask was first sent."""
        self._offers: dict[int, tuple[int, Snapshot]] = {}
        self._pasts: dict[tuple[str, Version], Snapshot] = {}
        """The store of each entry's author at the time of the write; empty if it was incomplete."""
        self._unchecked: dict[int, list[Entry]] = {}
        self._dropped: dict[str, None] = {}
        self._has_removal = False

    def stopped(self, node: int) -> None:
        """Forget the open questions of a node's process."""
        self._asks.pop(node, None)
        self._offers.pop(node, None)

    def sent(self, node: LanDriver, target: int, packet: LanPacket) -> None:
        """Observe an outgoing packet."""
        if packet.progress is not None and packet.progress.ask:
            asks = self._asks.setdefault(node.number, {})
            asks.setdefault((f"n{target}", packet.progress.ask), dict(self._stores.has(target)))

    def offered(self, node: LanDriver, ticket: int) -> None:
        """Observe the start of an offer."""
        self._offers[node.number] = ticket, dict(self._stores.has(node.number))

    def has_open_offer(self, node: int) -> bool:
        """Return whether some peer has yet to confirm the node's last offer."""
        return node in self._offers

    def committed(self, node: LanDriver, writes: tuple[LanWrite, ...]) -> None:
        """Check a commit, which `stores` has seen."""
        number = node.number
        is_complete = not node.disk.state.incomplete
        for write in writes:
            match write:
                case DropEntry(key):
                    self._dropped[key] = None
                case PutEntry(entry) if (member := role(entry.key, entry.value)) is not None:
                    self._has_removal |= not member[1]
                case PutEntry(entry) if (entry.key, entry.version) in self._pasts:
                    self._unchecked.setdefault(number, []).append(entry)
                case PutEntry(entry):
                    past = dict(self._stores.has(number)) if is_complete else {}
                    self._pasts[entry.key, entry.version] = past
                    if not is_complete:  # a provisional entry that the node overwrites is no longer in its store
                        others = (each for each in self._unchecked.get(number, ()) if each.key != entry.key)
                        self._unchecked[number] = list(others)
        if is_complete and not (self._stores.rolled_back or self._has_removal):
            for entry in self._unchecked.pop(number, ()):
                self._require(number, self._pasts[entry.key, entry.version], f"is complete with {entry.key}")

    def check(self, node: LanDriver) -> None:
        """Check the claims of a running node."""
        if (core := node.core) is None:
            return
        kept = [peer for peer in core.peers() if int(peer[1:]) not in self._stores.rolled_back]
        asks = self._asks.get(node.number, {})
        for peer in kept:
            if (had := asks.pop((peer, core.catch_up.caught_up_at(peer)), None)) is not None:
                self._require(node.number, had, f"has caught up with {peer}")
        if (offer := self._offers.get(node.number)) is not None and not core.catch_up.lacking(offer[0]):
            del self._offers[node.number]
            for peer in () if core.status()["removed"] else kept:
                self._require(int(peer[1:]), offer[1], f"has confirmed the offer of {node.name}")

    def _require(self, node: int, entries: Snapshot, claim: str) -> None:
        self.checks += 1
        held = self._stores.has(node)
        for key, entry in entries.items():
            if key not in self._dropped and (key not in held or held[key].version < entry.version):
                raise Violation("not caught up", [f"n{node} {claim}, but lacks {key} {tuple(entry.version)}"])
