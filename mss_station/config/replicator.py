"""The LAN update layer at this station: its node, fed and emptied with the station's ticks.

What a tick changes of the configuration is in the same transaction as what it changes of the messages; packets and
acknowledgements go out after the commit. A packet for a peer that is not linked waits for the link, as long as the node
waits for its acknowledgement; a start would else begin with packets that fail. The answer to a peer that only its own
connection reaches (it has moved, and its new endpoint is just what it wants to tell) goes back on that connection.
"""

from __future__ import annotations

import secrets
from collections.abc import Callable, Mapping
from typing import Any

from roamcast.middleware.lan_update.effects import Acknowledge, Changed, Dropped, LanPersist, SendLan
from roamcast.middleware.lan_update.node import LanNode
from roamcast.middleware.lan_update.settings import LanSettings
from roamcast.middleware.model.config_records import (
    Entry,
    LanAck,
    LanFrame,
    LanImage,
    LanPacket,
    LanWrite,
    PutHistory,
    Version,
)
from roamcast.middleware.model.effects import Notice, Reject
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.registry import Change, ConfigRegistry
from roamcast.mss_station.config.signing import Signer, verify
from roamcast.mss_station.system.files import StationInfo
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.wire.peer import encode_peer

Send = Callable[[int, bytes], bool | None]
"""(slot of the peer, frame) -> whether it went out; None: the peer is not linked."""


def make_node(own: StationInfo, image: LanImage, signer: Signer) -> LanNode:
    """A node over what a store holds, in a new life."""

    def is_signed(entry: Entry, entries: Mapping[str, Entry]) -> bool:
        return verify(entry, own.group, schema.author_keys(entry, entries))

    return LanNode(own.id, image, secrets.randbits(64), LanSettings(), schema.role, signer.sign, is_signed)


class ConfigReplicator:
    """The node, and what its effects become.

    Args:
        own: this station.
        image: what the store holds of the configuration; taken over.
        directory: fed with every change.
        send: sends one frame to a peer.
        in_transit: whether the last packet to this slot is still queued on its connection.
    """

    def __init__(
        self,
        own: StationInfo,
        image: LanImage,
        signer: Signer,
        directory: ConfigRegistry,
        metrics: Metrics,
        send: Send,
        in_transit: Callable[[int], bool],
    ) -> None:
        self._own = own
        self._signer = signer
        self._directory = directory
        self._metrics = metrics
        self._send = send
        self._in_transit = in_transit
        self._sent_to: dict[str, int] = {}
        """Slots, by id, of the peers to which a packet may be in transit."""
        self._started = False
        self._failed: list[tuple[str, int]] = []
        self._sends: list[SendLan | Acknowledge] = []
        self._waiting: dict[str, LanPacket] = {}
        """By peer: the packet that waits for the link."""
        self._node = make_node(own, image, signer)

    def start_again(self, image: LanImage) -> list[Change]:
        """The tick was rolled back: a new node from what is durable; returns what the directory unlearns by that."""
        self._node = make_node(self._own, image, self._signer)
        self._started = False
        self._failed, self._sends, self._waiting = [], [], {}
        return self._directory.reload(image.entries)

    @property
    def entries(self) -> Mapping[str, Entry]:
        """What is held, by key; tombstones have value None."""
        return self._node.entries

    # ---- a tick ----

    def begin(self, now: int, wall: int) -> None:
        """Open a tick. now: monotonic, wall: UTC; microseconds."""
        self._node.begin(now, wall)
        if not self._started:
            self._started = True
            self._node.start()
        failed, self._failed = self._failed, []
        for peer, number in failed:
            self._node.failed(peer, number)

    def receive(self, slot: int, frame: LanFrame) -> None:
        """A frame of the linked peer `slot`."""
        peer = self._id_of(slot)
        if isinstance(frame, LanPacket):
            self._node.receive(peer, frame)
        else:
            self._node.acked(peer, frame.number)

    def heard(self, slot: int, ahead: int | None = None) -> None:
        """The peer `slot` has come to be linked, or is linked and was said to have lapsed."""
        peer = self._id_of(slot)
        self._node.heard(peer, ahead)
        if peer in self._waiting:
            self._sends.append(SendLan(peer, self._waiting.pop(peer)))

    def _id_of(self, slot: int) -> str:
        return next(card.id for card in self._directory.stations() if card.slot == slot)

    def put(self, key: str, value: bytes | None) -> Version:
        """Write an entry here; None deletes. Raises LanRefused: not taken, nothing has changed."""
        return self._node.put(key, value)

    def declare_fresh(self) -> bool:
        """Accept local updates without waiting for a fresh peer. Return whether this station was stale."""
        was_stale = bool(self._node.status()["stale"])
        self._node.declare_fresh()
        return was_stale

    def flush(self) -> tuple[list[LanWrite], list[Change]]:
        """Close the tick: what is to be made durable, and what the directory has learned. `sent` after the commit."""
        self._sent_to = {peer: slot for peer, slot in self._sent_to.items() if self._in_transit(slot)}
        for peer in self._sent_to:
            self._node.in_transit(peer)
        self._node.expire()
        writes: list[LanWrite] = []
        changes: list[Change] = []
        for effect in self._node.flush():
            match effect:
                case LanPersist(batch):
                    writes += batch
                    self._tell_losers(batch)
                case Changed(entry):
                    changes += self._directory.apply(entry)
                case Dropped(key):
                    changes += self._directory.drop(key)
                case SendLan() | Acknowledge():
                    self._sends.append(effect)
                case Notice():
                    self._metrics.notice(effect)
                case Reject():
                    self._metrics.reject(effect)
        return writes, changes

    def committed(self) -> None:
        """What the tick wanted to make durable is: send what stands behind it."""
        sends, self._sends = self._sends, []
        for effect in sends:
            frame: LanFrame = effect.packet if isinstance(effect, SendLan) else LanAck(effect.number)
            peer = self._directory.peer(effect.peer)
            sent = None if peer is None else self._send(peer.slot, encode_peer(frame))
            if not isinstance(effect, SendLan):
                continue
            if sent is None and peer is not None:
                self._waiting[effect.peer] = effect.packet
            elif sent and peer is not None:
                self._sent_to[effect.peer] = peer.slot
            else:
                self._failed.append((effect.peer, effect.packet.number))

    def next_deadline(self) -> int | None:
        """When the node has something to do next; 0: at once; None: nothing to wait for."""
        return 0 if self._failed or not self._started else self._node.next_deadline()

    def lapsed(self) -> list[int]:
        """Slots of the peers to which packets have failed, and which were not heard since."""
        peers = [self._directory.peer(id) for id in self._node.status()["lapsed"]]
        return [card.slot for card in peers if card is not None]

    def status(self) -> dict[str, Any]:
        """What an operator wants to know of the configuration; plain data."""
        return {**self._node.status(), "faults": self._directory.faults}

    def _tell_losers(self, writes: tuple[LanWrite, ...]) -> None:
        for write in writes:
            if isinstance(write, PutHistory) and write.lost_to is not None:
                fields = {"key": write.entry.key, "by": write.entry.version.node, "to": write.lost_to.node}
                self._metrics.notice(Notice("warning", "concurrent_write_lost", fields))
