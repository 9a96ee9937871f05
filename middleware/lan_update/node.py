"""The replicated configuration: a last-writer-wins key-value store, after Saitoh et al., section 4.

An update that is durable at one node reaches every member along any chain of nodes that run together for a few packet
timeouts, however they halt and recover. A key's version never decreases, equal versions have equal values, and deleted
keys do not return.

A local update is pushed to all peers, and each receiver relays it. Missed updates are found by anti-entropy, which
begins at every start and after failed packets. Each step answers the one before (`merging`, `anti_entropy`):

1. A node sends its *digest*, one hash sum per bucket of keys (`digest`).
2. The peer lists its *versions* in the buckets that differ.
3. The node *requests* the keys that are newer at the peer, and sends those that are newer locally.
4. The peer sends the requested *entries*.

A deletion is a tombstone that is purged after all members have stored it (`purging`). A node that was down for too long
must first catch up (`freshness`), and a node with a wrong clock must not write (`clock_guard`). Each packet also has a
report, from which its receiver learns whether it has everything that the sender had (`catch_up`). A node that has
missed nothing stores whole commits only (`batches`), and can make sure that no peer creates the same key (`inquiries`).

The core performs no I/O. The driver works in ticks: `begin`, any inputs, `expire`, then `flush`. Every `LanPersist`
must be durable before a later effect leaves the process. See docs/internals/lan-update.md.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from typing import Any

from roamcast.middleware.lan_update.anti_entropy import PeerSession, Sessions
from roamcast.middleware.lan_update.catch_up import CatchUp
from roamcast.middleware.lan_update.clock_guard import ClockGuard
from roamcast.middleware.lan_update.effects import Acknowledge, LanEffect
from roamcast.middleware.lan_update.errors import LanRefused
from roamcast.middleware.lan_update.freshness import Freshness
from roamcast.middleware.lan_update.inquiries import Inquiries
from roamcast.middleware.lan_update.merging import PacketMerger, Verify, is_well_formed
from roamcast.middleware.lan_update.purging import STEP_INTERVAL, purge
from roamcast.middleware.lan_update.replica import Replica, Role
from roamcast.middleware.lan_update.settings import LanSettings
from roamcast.middleware.model.config_records import Entry, LanImage, LanPacket, Version
from roamcast.middleware.model.effects import Reject
from roamcast.middleware.model.settings import SECOND, earliest

Sign = Callable[[Entry], bytes]
"""Returns this node's signature over an entry's key, version, value and `after`."""


def _no_key(key: str) -> bool:
    return False


class LanNode:
    """The replica of one process. Call every method but the queries between `begin` and `flush`.

    Args:
        own: this node's id. The id of a removed node cannot be reused.
        image: the stored state. The node takes it over and modifies it. A joining node's image must contain its
            sponsor's membership entry.
        boot: 64 random bits that identify this process.
        settings: the limits and timers.
        role: recognises and decodes membership entries.
        sign: signs this node's entries.
        verify: checks the signatures of received entries.
        stands_alone: recognises the keys whose entries mean the same whatever other entries are missing.
        is_permanent: recognises the other keys than those of members that are never deleted.
    """

    def __init__(
        self,
        own: str,
        image: LanImage,
        boot: int,
        settings: LanSettings,
        role: Role,
        sign: Sign,
        verify: Verify,
        stands_alone: Callable[[str], bool] = _no_key,
        is_permanent: Callable[[str], bool] = _no_key,
    ) -> None:
        self._own = own
        self._boot = boot
        self._settings = settings
        self._sign = sign
        self._replica = Replica(own, image, role)
        self._sessions = Sessions(self._replica, settings, boot)
        self._freshness = Freshness(self._replica, self._sessions, settings)
        self._clock = ClockGuard(self._replica, self._sessions, settings)
        self._merger = PacketMerger(self._replica, self._sessions, self._freshness, settings, verify, is_permanent)
        self.catch_up = CatchUp(self._replica, self._sessions, self._freshness, settings, boot, stands_alone)
        self.inquiries = Inquiries(self._replica, self.catch_up, self._freshness)
        self._sweep: deque[str] = deque()
        """The keys of the tombstones that `purge` has yet to examine."""
        self._sweep_at: int | None = None
        self._repeat_at: int | None = None

    @property
    def entries(self) -> Mapping[str, Entry]:
        """A live view of the current entries, by key. Tombstones have the value None."""
        return self._replica.entries

    def peers(self) -> tuple[str, ...]:
        """Return the sorted ids of the other active members."""
        return self._replica.peers

    # ---- ticks ----

    def begin(self, now: int, wall: int) -> None:
        """Start a tick at the monotonic time `now` and the UTC time `wall`, both in microseconds."""
        self._replica.now = now
        self._replica.wall = wall

    def start(self) -> None:
        """Determine whether this node is stale. Call this in the first tick, which sends the digest to all peers."""
        replica = self._replica
        self._repeat_at = replica.now + self._settings.exchange_interval
        if replica.removed:
            self._sessions.stop_after_removal()
            return
        self._freshness.start()
        replica.commit()

    def flush(self) -> list[LanEffect]:
        """End the tick, and return its effects in order."""
        self.catch_up.prepare()
        self.inquiries.prepare()
        self._replica.commit()
        self._sessions.pump(self._freshness.reports_stale(), self.inquiries.with_report)
        out, self._replica.out = self._replica.out, []
        return out

    # ---- local updates ----

    def put(
        self,
        key: str,
        value: bytes | None,
        *,
        yields: bool = False,
        amends: bool = False,
        age: int = 0,
    ) -> Version:
        """Set `key` to `value`, or delete it if `value` is None.

        With `yields`, the entry gets a low-priority version. It then loses against every ordinary entry of the key,
        even an earlier one, provided that this node has none yet. With `amends`, it directly follows the stored entry,
        and so loses against a concurrent one. With `age`, an ordinary entry counts as written that many microseconds
        ago.

        Returns:
            The version of the new entry.

        Raises:
            LanRefused: this node is removed or stale, its clock is wrong, or the key or value is too large.
        """
        self._check_local(key, value)
        replica = self._replica
        held = replica.entries.get(key)
        holders = frozenset({self._own}) if value is None else frozenset()
        version = self._low_priority_version(held) if yields else self._version(held, age)
        if amends and held is not None:
            version = self._version_after(held)
        entry = Entry(key, version, value, held.version if held else None, holders=holders)
        entry = replace(entry, signature=self._sign(entry))
        replica.store(entry)
        if replica.removed:
            self._stop_after_removal(self._own)
        else:
            if replica.role(key, value) is not None:
                self._sessions.follow_members()
            self._sessions.enqueue_for_all(key)
        replica.commit()
        return entry.version

    def _version(self, held: Entry | None, age: int = 0) -> Version:
        """Return a version above that of the key's stored entry `held`, even if the clock is behind it."""
        wall = self._replica.wall - age
        # Suppose that this node is restored from a backup, with its clock set back, and writes a key again at the same
        # reading of its clock. Without the boot id, two values would have one version, and the nodes would never
        # converge.
        if held is None or wall > held.version.time:
            return Version(wall, 0, self._own, self._boot)
        return self._version_after(held)

    def _version_after(self, held: Entry) -> Version:
        return Version(held.version.time, held.version.count + 1, self._own, self._boot)

    def _low_priority_version(self, held: Entry | None) -> Version:
        """Return a version above that of `held` and, if possible, below all ordinary ones."""
        if held is not None and held.version.time:
            return self._version(held)
        return Version(0, max(self._replica.wall, held.version.count + 1 if held else 0), self._own, self._boot)

    def _check_local(self, key: str, value: bytes | None) -> None:
        settings = self._settings
        if self._replica.removed:
            raise LanRefused(f"station {self._own} was removed from the group; it can only join again under a new id")
        if not self._freshness.accepts_updates:
            raise LanRefused(
                "this station was away for so long that deletions may have been forgotten meanwhile; it takes no "
                "updates until it has compared its configuration with an up-to-date station. If all other stations "
                "are permanently lost, run `mss-station config declare-fresh DIR`"
            )
        if self._clock.is_off():
            skew = self._clock.skew() or 0
            off = f"{abs(skew) // SECOND} s {'ahead of' if skew > 0 else 'behind'}"
            raise LanRefused(
                f"the clock of this station is {off} those of the others; set it right, or make the update elsewhere"
            )
        if len(key.encode()) > settings.key_bytes_max:
            raise LanRefused(f"the key is longer than {settings.key_bytes_max} bytes")
        if value is not None and len(value) > settings.value_bytes_max:
            raise LanRefused(f"the value of {key!r} is larger than {settings.value_bytes_max} bytes")

    def declare_fresh(self) -> None:
        """Accept local updates without catching up, because the operator declares that no fresh member remains."""
        self._freshness.declare()
        self._replica.commit()

    # ---- the history of deleted keys ----

    def search_purged(self, is_wanted: Callable[[str], bool]) -> list[str]:
        """Return the wanted keys whose tombstones this node has purged, and watch for them in the peers' packets."""
        keys = list(filter(is_wanted, self._replica.image.purged()))
        self._replica.unmentioned = set(keys)
        return keys

    def drop_history(self, keys: Iterable[str]) -> list[str]:
        """Delete the history of those `keys` that no peer has any more, and return them.

        A mutual round with every peer must have begun after `search_purged`, and ended. A peer with one of the
        tombstones has listed it in that round. Without the history, this node would fetch it again as a new one.
        """
        replica = self._replica
        dropped = [key for key in keys if key in replica.unmentioned]
        for key in dropped:
            replica.unmentioned.remove(key)
            replica.drop_history(key)
        replica.commit()
        return dropped

    # ---- peers ----

    def receive(self, peer: str, packet: LanPacket) -> None:
        """Process a packet from `peer`, which the driver has authenticated. A non-member is answered like a member."""
        replica = self._replica
        if not is_well_formed(packet):
            replica.out.append(Reject(peer, "bad-packet", "no such bucket, or not all sums"))
        elif replica.removed or replica.is_removed(peer):
            if self._sessions.answer_with_membership(peer, self._own if replica.removed else peer, packet):
                replica.out.append(Acknowledge(peer, packet.number))
        elif (entries := self.catch_up.entries_to_merge(peer, packet)) is not None:
            new = [entry for entry in entries if not replica.has(entry)]
            self._merge(peer, self._sessions.of(peer), replace(packet, entries=entries))
            self.catch_up.receive(peer, packet, [entry.key for entry in new if replica.has(entry)])
            self.inquiries.receive(peer, packet)
            replica.commit()
            replica.out.append(Acknowledge(peer, packet.number))
        else:
            self._sessions.resume(self._sessions.of(peer), False)

    def _merge(self, peer: str, session: PeerSession, packet: LanPacket) -> None:
        replica = self._replica
        merger = self._merger
        freshness = self._freshness
        changes = replica.changes
        session.clock = packet.wall - replica.now
        session.reports_stale = packet.stale
        self._sessions.resume(session, bool(packet.sums))
        if replica.unmentioned:
            replica.unmentioned -= {*(entry.key for entry in packet.entries), *(key for key, _, _ in packet.versions)}
        merger.merge_entries(peer, session, packet.entries)
        if replica.removed:
            self._stop_after_removal(peer)
            return
        if replica.is_removed(peer):
            return
        merger.compare_versions(peer, session, packet)
        merger.answer_requests(session, packet.want)
        if packet.sums and merger.compare_digest(session, packet.sums):
            session.needs_digest = session.needs_digest or (packet.stale and not freshness.reports_stale())
            freshness.on_equal_digest(session)
        freshness.advance()
        if replica.changes > changes:
            freshness.on_change(session)
        self._clock.watch()

    def _stop_after_removal(self, informant: str) -> None:
        self._sessions.stop_after_removal()
        level = "info" if informant == self._own else "alarm"
        self._replica.notice(level, "lan-removed", station=self._own, told_by=informant)

    def acked(self, peer: str, number: int) -> None:
        """Process the `LanAck` for the packet `number` from `peer`."""
        self._sessions.acked(peer, number)
        self.catch_up.acked(peer)

    def failed(self, peer: str, number: int) -> None:
        """Record that the packet `number` could not be sent. Timeouts need no call, as `expire` detects them."""
        self._sessions.failed(peer, number)

    def resend(self, peer: str, keys: Iterable[str]) -> None:
        """Send entries to a member again, to learn from its `LanAck` that it has them. A stale node sends none."""
        if peer in self._replica.peers and not self._replica.removed and not self._freshness.stale:
            for key in keys:
                self._sessions.enqueue(self._sessions.of(peer), key)

    def in_transit(self, peer: str) -> None:
        """Restart the timeout of the unacknowledged packet to `peer`, which is still queued on a working link."""
        self._sessions.postpone(peer)

    def heard(self, peer: str, ahead: int | None = None) -> None:
        """Record any other frame from a linked peer. If packets to it have failed, the exchange resumes.

        Args:
            peer: the peer's id.
            ahead: how far its clock is ahead of the local one, in microseconds, if the frame shows that.
        """
        if ahead is not None:
            self.clock_measured(peer, ahead)
        self._sessions.frame_received(peer)

    def clock_measured(self, peer: str, ahead: int) -> None:
        """Record how far a peer's clock is ahead of the local one. Packets are too rare to show a correction."""
        self._sessions.of(peer).clock = self._replica.wall + ahead - self._replica.now

    # ---- time ----

    def expire(self) -> None:
        """Run the timers that are due."""
        replica = self._replica
        self._sessions.run_timers()
        if self._repeat_at is not None and self._repeat_at <= replica.now:
            self._repeat_at = replica.now + self._settings.exchange_interval
            self._repeat()
            replica.commit()
        if self._sweep_at is not None and self._sweep_at <= replica.now:
            if replica.removed or self._clock.is_off() or self._freshness.reports_stale():
                self._sweep.clear()
            self._continue_sweep()
            replica.commit()

    def _repeat(self) -> None:
        """Retry failed exchanges. At a fresh node with a correct clock, also purge tombstones.

        Such a node stores the current time as `alive`, from which `freshness` computes its downtime at the next start.
        """
        replica = self._replica
        freshness = self._freshness
        # Suppose that a partition hides an update, and heals without a restart. Unless the driver calls `heard` or the
        # peer sends a packet, only this repetition starts a comparison.
        self._sessions.repeat(everybody=freshness.reports_stale())
        if replica.removed:
            return
        self.catch_up.repeat()
        freshness.advance()
        self._clock.watch()
        if self._clock.is_off():
            self._sessions.ask_clocks()
        elif not freshness.reports_stale():
            replica.note_alive()
            self._sweep = self._sweep or deque(replica.tombstones)
            self._continue_sweep()

    def _continue_sweep(self) -> None:
        purge(self._replica, self._sweep, self._settings.purge_after)
        self._sweep_at = self._replica.now + STEP_INTERVAL if self._sweep else None

    def next_deadline(self) -> int | None:
        """Return when `expire` must be called next; None before `start`."""
        return earliest(self._repeat_at, self._sweep_at, self._sessions.next_deadline(), self.catch_up.next_deadline())

    # ---- status ----

    @property
    def is_stale(self) -> bool:
        """Whether this node refuses local updates until it has synchronised with a fresh peer."""
        return self._freshness.stale

    def status(self) -> dict[str, Any]:
        """Return the state for `mss-station status`.

        `skew_s` is the lead of the local clock over the peers' median in seconds, or None. `lapsed` lists the peers
        that have not responded since a packet failed. `unsent` counts queued keys by peer, and `dropped` rejected
        entries by code.
        """
        replica = self._replica
        sessions = self._sessions.sessions
        skew = self._clock.skew()
        return {
            "stale": self._freshness.stale,
            "former": self._freshness.is_recovering,
            "removed": replica.removed,
            "skew_s": None if skew is None else skew / SECOND,
            "lapsed": [peer for peer in replica.peers if sessions[peer].lapsed],
            "unsent": {peer: count for peer in replica.peers if (count := sessions[peer].unsent())},
            "entries": len(replica.entries),
            "tombstones": len(replica.tombstones),
            "dropped": dict(self._merger.dropped),
        }
