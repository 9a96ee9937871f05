"""Configuration replication: the driver of the LAN update protocol (Saitoh et al.) in the station's ticks.

A tick's configuration changes share its transaction, and packets and acknowledgements leave after the commit. A packet
for an unlinked peer waits for the link for as long as the node waits for its acknowledgement; otherwise every start
would begin with failed packets.

A new station gets full packets from all its peers at once, and must verify the signature of every entry. It merges
about one such packet in each tick, so that the length of its ticks does not grow with the group.
"""

from __future__ import annotations

import secrets
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Final, Protocol

from roamcast.middleware.lan_update.catch_up import CatchUp
from roamcast.middleware.lan_update.effects import Acknowledge, Changed, Dropped, LanPersist, SendLan
from roamcast.middleware.lan_update.inquiries import Inquiries
from roamcast.middleware.lan_update.node import LanNode
from roamcast.middleware.lan_update.settings import LanSettings
from roamcast.middleware.model.catch_up import CatchUpState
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
from roamcast.middleware.model.delivery_log import Logged
from roamcast.middleware.model.effects import Notice, Reject
from roamcast.middleware.model.writes import DurableState
from roamcast.mss_station.config import schema
from roamcast.mss_station.config.confirmations import Confirmations
from roamcast.mss_station.config.provisional import ProvisionalPermissions
from roamcast.mss_station.config.registry import Change, ConfigRegistry, StationsChanged
from roamcast.mss_station.config.settings import SETTINGS
from roamcast.mss_station.config.signing import Signer, verify
from roamcast.mss_station.config.topic_schema import GROUPS, names_value
from roamcast.mss_station.system.files import StationInfo
from roamcast.mss_station.system.metrics import Metrics
from roamcast.transport.wire.peer import encode_peer

LAN_SETTINGS: Final = LanSettings()
UNREAD_MAX: Final = 64
"""The most frames that are left for later ticks. A peer normally has one packet and one acknowledgement in flight."""

Subscriber = Callable[[list[Change], bool], None]
"""A consumer of configuration changes. The flag is true if they undo a rolled-back tick."""


class PeerSender(Protocol):
    """The part of `PeerPort` that replication uses."""

    def send_lan(self, slot: int, data: bytes) -> bool | None:
        """Send a frame. Return whether it was accepted, or None if there is no connection to the peer."""

    def is_lan_in_transit(self, slot: int) -> bool:
        """Return whether the last packet to `slot` is still queued on its connection."""


def make_node(own: StationInfo, image: LanImage, signer: Signer) -> LanNode:
    """Build a protocol node from the stored configuration, with a new boot number."""

    authors: dict[str, tuple[Entry, tuple[bytes, ...]]] = {}  # so that each record is decoded once

    def is_signed(entry: Entry, entries: Mapping[str, Entry]) -> bool:
        author = entry.version.node
        if (record := entries.get(schema.station_key(author))) is None:
            return verify(entry, own.group, schema.author_keys(entry, entries))
        if author not in authors or authors[author][0] is not record:
            authors[author] = record, schema.author_keys(entry, entries)
        return verify(entry, own.group, authors[author][1])

    boot = secrets.randbits(64)
    return LanNode(
        own.id, image, boot, LAN_SETTINGS, schema.role, signer.sign, is_signed, schema.stands_alone, schema.is_permanent
    )


def assumes_absence(key: str, value: bytes | None) -> bool:
    """Return whether an entry is written on the assumption that its key does not exist yet.

    That is true of a host's record, and of the empty list of a new group. Such an entry must not replace one that this
    station has not seen.
    """
    return key.startswith(schema.HOSTS) or (key.startswith(GROUPS) and value == names_value(()))


class ConfigReplicator:
    """The `Participant` (see `mss_station/runtime/participant.py`) that runs a `LanNode` and updates the registry.

    Args:
        image: The stored configuration. The node takes ownership of it.
        registry: The registry to keep up to date.
    """

    frame_types = (LanPacket, LanAck)

    def __init__(
        self, *, own: StationInfo, image: LanImage, signer: Signer, registry: ConfigRegistry, metrics: Metrics
    ) -> None:
        self._own = own
        self._signer = signer
        self._registry = registry
        self._metrics = metrics
        self._subscribers: list[Subscriber] = []
        self._after_changes: list[Callable[[], None]] = []
        self._node = make_node(own, image, signer)
        self._state: tuple[tuple[bool, ...], CatchUpState] | None = None
        """The last result of `state`, with the facts from which it was built."""
        self._was_behind = False
        """Whether the node was behind when the registry was last updated, or has been since."""
        registry.catch_up = self.state(is_linked=False)
        self._has_input = False
        """Whether the node has been given work since it was last flushed."""
        self.are_changes_local = False
        """Whether this station has written all the entries whose changes the subscribers are being given."""
        self._unread: deque[tuple[str, LanFrame]] = deque()
        """(peer id, frame) of the frames that a new station has left for a later tick, in the order of arrival."""
        self._merged = 0
        """The number of entries in the packets that the node has been given in the open tick."""
        self._last_sent: dict[str, int] = {}
        """By peer id: the number of the last packet that a connection has accepted."""
        self._started = False
        self._now = 0
        self._asked_at: int | None = None
        self._writes: list[LanWrite] = []
        self._sends: list[SendLan | Acknowledge] = []
        self._failed: list[tuple[str, int]] = []
        """(peer id, packet number) of the failed sends that the node has yet to learn of."""
        self._waiting: dict[str, LanPacket] = {}
        """By peer id: the packet that waits for the link."""
        self._sent_to: dict[str, int] = {}
        """By peer id: the slots to which a packet may be in transit."""
        self.confirmations = Confirmations(own.id)
        """The peers' confirmations of this station's writes."""
        self.has_uncommitted_input = False
        """Whether a peer's frame has reached the node in the open tick."""

    def subscribe(self, subscriber: Subscriber) -> None:
        """Call `subscriber` with the registry's changes in each tick, before the core is flushed."""
        self._subscribers.append(subscriber)

    def after_changes(self, callback: Callable[[], None]) -> None:
        """Call `callback` in every tick that is not routine, after the subscribers."""
        self._after_changes.append(callback)

    @property
    def catch_up(self) -> CatchUp:
        """The node's progress with its peers. A rollback replaces it."""
        return self._node.catch_up

    @property
    def inquiries(self) -> Inquiries:
        """The node's inquiries. A rollback replaces them."""
        return self._node.inquiries

    @property
    def is_behind(self) -> bool:
        """Whether a responsive peer may have entries that the registry lacks. The node can be a tick ahead of it."""
        return self._was_behind or bool(self.catch_up.behind())

    def state(self, *, is_linked: bool, omits_straggler: bool = False) -> CatchUpState:
        """Return the node's state, as the same object while it lasts.

        Args:
            is_linked: False until a peer answers.
            omits_straggler: True if the only peer that the node is behind is no longer awaited.
        """
        completeness, has_peers = self._node.catch_up.completeness, bool(self._node.peers())
        is_behind = has_peers and (not is_linked or (self._was_behind and not omits_straggler))
        facts = (has_peers, is_behind, bool(completeness.transfers), completeness.is_new)
        may_lag = bool(self._node.catch_up.expected())
        if self._state is None or self._state[0] != (*facts, may_lag):
            is_provisional = ProvisionalPermissions(self._registry, completeness)
            self._state = (*facts, may_lag), CatchUpState(*facts, is_provisional, may_lag)
        return self._state[1]

    def fetch(self) -> int:
        """Call `CatchUp.fetch` in the open tick."""
        self._has_input = True
        return self.catch_up.fetch()

    def peer_lost(self, id: str) -> None:
        """Stop waiting for a peer without a connection. Its packet fails now, so that it cannot delay a new link."""
        self.catch_up.unreachable(id)
        if id in self._last_sent:
            self._node.failed(id, self._last_sent.pop(id))

    @property
    def entries(self) -> Mapping[str, Entry]:
        """All entries by key. A tombstone has the value None."""
        return self._node.entries

    def put(self, key: str, value: bytes | None, *, amends: bool = False) -> Version:
        """Write an entry in the open tick. None deletes it. With `amends`, any concurrent write wins.

        A station whose configuration is incomplete, or that its peers do not answer, cannot know their hosts. Its
        enrolments therefore get a *low-priority* version, which loses against any ordinary one. A new key for such a
        host has low priority too, or it would bring back a number that has lost elsewhere.

        Raises:
            LanRefused: The node accepts no local updates at present. Nothing has changed.
        """
        # Of two ordinary versions, the later wins. Without low priority, a late enrolment would destroy a host:
        # 1. s1 is cut off. s2 enrols ann, and stores a message for her host number.
        # 2. s1, which does not know that, enrols ann under another number.
        # 3. The partition heals. s1's record wins, so the first number is revoked and its message is discarded.
        # Likewise, the empty list of a group that s1 takes for new would remove the members that s2 has listed.
        is_doubtful = self.catch_up.is_cut_off() or self._registry.catch_up.is_incomplete
        is_known_host = key.startswith(schema.HOSTS) and key in self.entries
        low_priority = (
            (is_doubtful and assumes_absence(key, value)) or is_known_host or schema.always_yields(key, value)
        )
        age = 0 if self._asked_at is None or not key.startswith(schema.HOSTS) else max(0, self._now - self._asked_at)
        version = self._node.put(key, value, yields=low_priority, amends=amends, age=age)
        self._has_input = True
        self.confirmations.stage(key, version)
        return version

    @contextmanager
    def dated(self, asked_at: int) -> Iterator[None]:
        """Give the hosts that the block enrols the version of the monotonic time `asked_at`, when their inquiry began.

        Suppose that this station hears that a name is free, and then spends seconds in a commit. A peer that starts
        meanwhile takes it for down, enrols the name, and stores a message. This station's record is written later,
        but must lose.
        """
        self._asked_at = asked_at
        try:
            yield
        finally:
            self._asked_at = None

    def search_purged(self, is_wanted: Callable[[str], bool]) -> list[str]:
        """Call `LanNode.search_purged`."""
        return self._node.search_purged(is_wanted)

    def drop_history(self, keys: Iterable[str]) -> None:
        """Call `LanNode.drop_history` in the open tick. This frees the names and keys of forgotten hosts."""
        for key in self._node.drop_history(keys):
            self._registry.deleted_hosts.put(key, False)

    def resend(self, peer: str, keys: Iterable[str]) -> None:
        """Send entries to a peer again in the open tick, so that it confirms them."""
        self._node.resend(peer, keys)

    def declare_fresh(self) -> bool:
        """Accept local updates without waiting for a fresh peer. Return whether this station was stale."""
        was_stale = self.is_stale
        self._node.declare_fresh()
        return was_stale

    def lapsed(self) -> list[int]:
        """Return the slots of the peers that missed a packet and have not responded since."""
        peers = [self._registry.peer(id) for id in self._node.status()["lapsed"]]
        return [info.slot for info in peers if info is not None]

    @property
    def is_stale(self) -> bool:
        """Whether local updates are refused until this station has synchronised with a fresh peer."""
        return self._node.is_stale

    def status(self) -> dict[str, Any]:
        """Return the `configuration` section of the station status."""
        registry = self._registry
        faults = registry.lasting_faults() if registry.catch_up.is_incomplete else registry.faults
        return {**self._node.status(), "faults": faults}

    # ---- Participant ----

    def begin(self, now: int, wall: int) -> None:
        """Open a tick, and report the previous tick's failed sends to the node."""
        self._now = now
        self._merged = 0
        self._node.begin(now, wall)
        if not self._started:
            self._started = True
            self._node.start()
        failed, self._failed = self._failed, []
        for peer, number in failed:
            self._node.failed(peer, number)

    def receive(self, slot: int, frame: LanFrame) -> None:
        """Handle a packet or an acknowledgement from the linked peer `slot`, or leave it for a later tick."""
        if self._unread or self._is_tick_full():
            self._unread.append((self._id_of(slot), frame))
        else:
            self._read(self._id_of(slot), frame)

    def note_tick_full(self) -> None:
        """Make a new station leave further frames for a later tick, because the open one has much other work."""
        self._merged += LAN_SETTINGS.entries_max

    def _is_tick_full(self) -> bool:
        """Return whether further packets wait, in their order, for the next ticks.

        All peers send a new station full packets at once, so it merges only about one packet in each tick.
        """
        return self._merged >= LAN_SETTINGS.entries_max and self.catch_up.completeness.is_new

    def _read(self, peer: str, frame: LanFrame) -> None:
        self.has_uncommitted_input = True
        if isinstance(frame, LanPacket):
            self._merged += len(frame.entries)
            self._send_waiting(peer)
            self._node.receive(peer, frame)
            self._was_behind = self.is_behind
            self.confirmations.received(peer, frame)
        else:
            self._node.acked(peer, frame.number)
            self.confirmations.acknowledged(peer, frame.number)

    def peer_linked(self, slot: int, clock_offset: int | None = None) -> None:
        """Start or resume replication with the linked peer `slot`."""
        peer = self._id_of(slot)
        self._node.heard(peer, clock_offset)
        if clock_offset is not None:  # only a new link has one
            self.catch_up.linked(peer)
            self._was_behind = self.is_behind
        self._send_waiting(peer)

    def _send_waiting(self, peer: str) -> None:
        if peer in self._waiting:
            self._sends.append(SendLan(peer, self._waiting.pop(peer)))

    def peer_clock(self, slot: int, ahead: int) -> None:
        """Record a measurement of the clock of the peer `slot`."""
        for info in self._registry.stations():
            if info.slot == slot:
                self._node.clock_measured(info.id, ahead)

    def before_timers(self) -> None:
        """Do nothing: the core's timers run under the configuration that the tick began with."""

    def after_timers(self, peers: PeerSender) -> None:
        """Read waiting frames, run the node's timers, update the registry, and notify the subscribers."""
        while self._unread and (not self._is_tick_full() or len(self._unread) > UNREAD_MAX):
            self._read(*self._unread.popleft())
        self._sent_to = {peer: slot for peer, slot in self._sent_to.items() if peers.is_lan_in_transit(slot)}
        for peer in self._sent_to:
            self._node.in_transit(peer)
        self._node.expire()
        self._has_input = True
        while self._has_input:  # what the subscribers write belongs to the same commit as its cause
            self._has_input = False
            self._flush_node()
            self._was_behind = bool(self._node.catch_up.behind())
            for callback in self._after_changes:
                callback()

    def _flush_node(self) -> None:
        changes: list[Change] = []
        self.are_changes_local = True
        for effect in self._node.flush():
            match effect:
                case LanPersist(batch):
                    self._writes += batch
                    self._report_lost_writes(batch)
                case Changed(entry):
                    changes += self._registry.apply(entry)
                    self.are_changes_local &= entry.version.node == self._own.id
                case Dropped(key):
                    changes += self._registry.drop(key)
                    self.confirmations.forget(key)
                case SendLan() | Acknowledge():
                    self._sends.append(effect)
                case Notice():
                    self._metrics.notice(effect)
                case Reject():
                    self._metrics.reject(effect)
        self._notify(changes, rolled_back=False)
        for change in changes:
            if isinstance(change, StationsChanged):
                self._send_settings(change)

    def _send_settings(self, change: StationsChanged) -> None:
        """Queue the settings for new peers, which would otherwise use defaults for much of a large first transfer."""
        keys = [key for key in map(schema.setting_key, SETTINGS) if key in self.entries]
        for peer in sorted({info.id for info in change.after} - {info.id for info in change.before}):
            self._node.resend(peer, keys)

    def flush(self) -> tuple[list[LanWrite], tuple[Logged, ...]]:
        """Return the tick's writes. Configuration changes have no delivery log events."""
        writes, self._writes = self._writes, []
        return writes, ()

    def committed(self, peers: PeerSender) -> None:
        """Send the tick's packets and acknowledgements."""
        # An acknowledgement must not leave before the commit, because its receiver takes it for a second copy:
        # 1. s1 sends a revocation, and s2 acknowledges it. s1 tells the operator that two stations have it.
        # 2. s2's commit fails, and s2 forgets the revocation.
        # 3. s1 is lost, and with it the only copy.
        self.confirmations.commit(self._node.peers())
        self.has_uncommitted_input = False
        sends, self._sends = self._sends, []
        for effect in sends:
            frame: LanFrame = effect.packet if isinstance(effect, SendLan) else LanAck(effect.number)
            peer = self._registry.peer(effect.peer)
            sent = None if peer is None else peers.send_lan(peer.slot, encode_peer(frame))
            if not isinstance(effect, SendLan):
                continue
            self.confirmations.sent(effect.peer, effect.packet)
            self._waiting.pop(effect.peer, None)
            if sent is None and peer is not None:
                self._waiting[effect.peer] = effect.packet
            elif sent and peer is not None:
                self._sent_to[effect.peer] = peer.slot
                self._last_sent[effect.peer] = effect.packet.number
            else:
                self._failed.append((effect.peer, effect.packet.number))

    def discard(self) -> None:
        """Free the node's entries. The next call must be `reload`, after a rollback."""
        self._node = make_node(self._own, LanImage(), self._signer)

    def reload(self, image: DurableState, *, rolled_back: bool) -> None:
        """After a rollback, rebuild the node and the registry from the store, and notify the subscribers."""
        if not rolled_back:
            return
        self._node = make_node(self._own, image.lan, self._signer)
        self._started = False
        self._state = None
        self._registry.catch_up = self.state(is_linked=False)
        self._writes.clear()
        self._failed.clear()
        self._unread.clear()
        self._sends.clear()
        self._waiting.clear()
        self.confirmations.roll_back()
        self.has_uncommitted_input = False
        self._notify(self._registry.reload(image.lan.entries, image.lan.purged()), rolled_back=True)

    def next_deadline(self) -> int | None:
        """Return the time of the node's next timer: 0 for at once, None for none."""
        if self._failed or self._unread or not self._started:
            return 0
        return self._node.next_deadline()

    def _notify(self, changes: list[Change], *, rolled_back: bool) -> None:
        if changes:
            for subscriber in self._subscribers:
                subscriber(changes, rolled_back)

    def _id_of(self, slot: int) -> str:
        return next(info.id for info in self._registry.stations() if info.slot == slot)

    def _report_lost_writes(self, writes: tuple[LanWrite, ...]) -> None:
        for write in writes:
            if isinstance(write, PutHistory) and write.lost_to is not None:
                if write.entry.key.startswith(schema.HOLDS):  # several stations may delete an expired one
                    continue
                fields = {"key": write.entry.key, "by": write.entry.version.node, "to": write.lost_to.node}
                self._metrics.notice(Notice("warning", "concurrent_write_lost", fields))
