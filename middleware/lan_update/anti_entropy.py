"""Anti-entropy sessions: what a node still has to send to each peer, and the packets that carry it.

At most one packet is in flight to each peer. Sessions queue keys, not entries, so a packet carries the current
versions, unless it continues a batch (`batches`). A peer that is not a known member is answered, and its session is
then discarded.

A new node of a large group lacks far more entries than the 10,000 that a peer queues. These rules keep the work in
proportion to the number of entries, and each tick short:

- The members queue the settings first, so that the new station does not run on defaults meanwhile.
- A packet lists at most 1,000 versions, or one bucket. It lists none while 1,000 entries wait for that peer.
- Each node lists the buckets in an order of its own, so the new node gets different entries from each peer. A digest
  cancels the lists of the buckets that have become equal.
- A node that has never been up to date stops relaying once it has 10,000 entries, except for membership entries. It
  sends its digest every 2 s instead, which passes on any update that a peer lacks.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from itertools import chain
from typing import Any

from roamcast.middleware.lan_update.batches import OutgoingBatch
from roamcast.middleware.lan_update.effects import SendLan
from roamcast.middleware.lan_update.replica import Replica
from roamcast.middleware.lan_update.settings import LanSettings
from roamcast.middleware.model.config_records import Entry, LanPacket, Version

VERSION_BYTES = 32
"""The approximate encoded size of a version, without its node id."""
SIGNATURE_BYTES = 68


@dataclass(slots=True, frozen=True)
class PacketInFlight:
    """An unacknowledged packet."""

    number: int
    due: int
    """The monotonic time at which the packet counts as failed."""
    sums: bool
    """True if the packet carries the digest."""
    keys: tuple[str, ...]
    """The keys of its entries."""
    has_requests: bool = False


@dataclass(slots=True)
class PeerSession:
    """The session with one peer. It is volatile: after a restart, the digests reveal whatever was pending."""

    needs_digest: bool = False
    """True if the digest is to be sent."""
    buckets_to_list: dict[int, None] = field(default_factory=dict)
    """The buckets whose versions are to be listed, in that order."""
    want: dict[str, Version] = field(default_factory=dict)
    """The keys to request, each with the newer version that the peer has."""
    dirty: dict[str, None] = field(default_factory=dict)
    """The keys whose entries are to be sent."""
    failed_keys: dict[str, None] = field(default_factory=dict)
    """The keys of failed packets. They return to `dirty` when the peer responds again."""
    overflowed: bool = False
    """True if keys were left out of a queue. The digest is then sent once the queues are empty."""
    lapsed: bool = False
    """True if a packet has failed and the peer has not responded since."""
    retry_at: int = 0
    """The time from which any frame of a lapsed peer, not only a packet, resumes the session."""
    has_unverified: bool = False
    """True if an entry from the peer was rejected because its author is not known here yet."""
    reports_stale: bool = False
    """The `stale` flag of the peer's last packet."""
    equal: bool = False
    """True once the peer's digest has matched this node's."""
    clock: int | None = None
    """The peer's UTC clock minus the local monotonic clock."""
    flight: PacketInFlight | None = None
    """The packet in flight."""
    urgent: dict[str, None] = field(default_factory=dict)
    """The keys of inquiries, whose entries are sent before those of `dirty`."""
    takes_batches: bool = False
    """True if the peer has reported that it is in step."""
    batch: OutgoingBatch | None = None

    # ---- read by `catch_up` ----
    has_report: bool = False
    """True if a packet is to be sent for its report alone."""
    requests: int = 0
    """The number of newer versions that the peer has listed."""
    lost_requests: int = 0
    """The number of times that requests were left out of their queue, or were in a failed packet."""
    drops: int = 0
    """The number of times that entries for the peer were left out of their queue."""
    failures: int = 0
    """The number of failed packets."""
    timeouts: int = 0
    """The number of packet timeouts since the last acknowledgement. A pause of this node adds at most one."""
    has_withheld: bool = False
    """True if entries of this node's first transfer were not relayed. They count as a drop once it is over."""
    has_refused: bool = False
    """True if an entry from the peer was rejected since the last membership entry was stored."""
    may_verify_more: bool = False
    """True if a membership entry has arrived since then, which may have the key that verifies that entry."""

    def cancel(self, key: str) -> None:
        """Cancel the sending of `key`, because the peer has this version or a newer one."""
        self.dirty.pop(key, None)
        self.failed_keys.pop(key, None)
        if self.batch is not None:
            self.batch.unsent.pop(key, None)

    @property
    def has_more_parts(self) -> bool:
        """Whether the peer has been sent entries that it cannot store yet."""
        return self.batch is not None and self.batch.has_more

    def unsent(self) -> int:
        """Return the number of keys that are still to be sent."""
        return len({*self.dirty, *self.failed_keys, *(self.batch.unsent if self.batch else ())})

    def is_idle(self) -> bool:
        """Return whether there is nothing to send."""
        has_content = self.needs_digest or self.buckets_to_list or self.want or self.dirty or self.urgent
        return not (has_content or self.overflowed or self.has_report or self.has_more_parts)


def make_packet(
    session: PeerSession, replica: Replica, settings: LanSettings, number: int, stale: bool
) -> LanPacket | None:
    """Dequeue as much as fits in one packet, and return the packet; None if there is nothing to send.

    Version lists and requested keys share `entries_bytes_max`, and the entries have the same budget again. At least one
    whole bucket and one entry are included, whatever their size.
    """
    if session.is_idle():
        return None
    if session.overflowed and not (session.buckets_to_list or session.want or session.dirty):
        session.needs_digest = True
        session.overflowed = False
    sums = tuple(replica.digest.sums) if session.needs_digest else ()
    has_report, session.has_report, session.needs_digest = session.has_report, False, False
    described, versions, room = _describe(session, replica, settings)
    want = _wanted(session, replica, room)
    entries = _entries(session, replica, settings)
    if not (sums or described or want or entries or has_report or session.batch):
        return None
    return LanPacket(
        number=number,
        stale=stale,
        wall=replica.wall,
        sums=sums,
        described=described,
        versions=versions,
        want=want,
        entries=entries,
    )


def _describe(
    session: PeerSession, replica: Replica, settings: LanSettings
) -> tuple[tuple[int, ...], tuple[tuple[str, Version, frozenset[str]], ...], int]:
    """Return the buckets that fit, the versions of their keys, and the bytes that remain.

    Nothing is listed while many entries are queued, because the peer's requests would overflow that queue.
    """
    room = settings.entries_bytes_max
    if len(session.dirty) >= settings.versions_max:
        return (), (), room
    left = settings.versions_max
    chosen: dict[int, list[Entry]] = {}
    for bucket in list(session.buckets_to_list):
        keys = replica.digest.keys[bucket]
        if chosen and len(keys) > left:
            break
        held = [replica.entries[key] for key in keys]
        size = sum(map(_line_bytes, held))
        if chosen and size > room:
            break
        room -= size
        left -= len(held)
        chosen[bucket] = held
        del session.buckets_to_list[bucket]
    described = tuple(sorted(chosen))
    lines = tuple((entry.key, entry.version, entry.holders) for bucket in described for entry in chosen[bucket])
    return described, lines, room


def _wanted(session: PeerSession, replica: Replica, room: int) -> tuple[str, ...]:
    wanted = []
    for key, version in list(session.want.items()):
        held = replica.entries.get(key)
        if held is None or held.version < version:
            room -= len(key.encode()) + 3
            if room < 0:
                break
            wanted.append(key)
        del session.want[key]
    return tuple(wanted)


def _entries(session: PeerSession, replica: Replica, settings: LanSettings) -> tuple[Entry, ...]:
    """Dequeue the entries that fit. Membership entries come first, since they authenticate the others."""
    first = {member.key: None for member in replica.members.values() if member.key in session.dirty}
    if (batch := session.batch) is not None:
        entries = _fitting(chain((replica.entries[key] for key in first), batch.unsent.values()), settings)
        for entry in entries:
            batch.unsent.pop(entry.key, None)
            if entry.key in first:
                session.dirty.pop(entry.key, None)
        batch.parts, batch.has_more = batch.parts + 1, bool(batch.unsent)
        return entries
    first |= session.urgent
    dropped = []

    def queued() -> Iterable[Entry]:
        for key in chain(first, (key for key in session.dirty if key not in first)):
            if key in replica.entries:
                yield replica.entries[key]
            else:
                dropped.append(key)

    entries = _fitting(queued(), settings)
    for key in (*dropped, *(entry.key for entry in entries)):
        session.dirty.pop(key, None)
        session.urgent.pop(key, None)
    if session.takes_batches and not (session.lapsed or session.overflowed):
        _begin_batch(session, entries, replica, settings)
    return entries


def _fitting(entries: Iterable[Entry], settings: LanSettings) -> tuple[Entry, ...]:
    """Return as many of the first entries as fit into a packet."""
    room = settings.entries_bytes_max
    fitting: list[Entry] = []
    for entry in entries:
        room -= entry_bytes(entry)
        if len(fitting) == settings.entries_max or (fitting and room < 0):
            break
        fitting.append(entry)
    return tuple(fitting)


def _begin_batch(session: PeerSession, first_part: tuple[Entry, ...], replica: Replica, settings: LanSettings) -> None:
    """Move whatever `first_part` has left in the queue into a batch, unless it is too large."""
    rest = {key: replica.entries[key] for key in chain(session.urgent, session.dirty) if key in replica.entries}
    if rest and sum(map(entry_bytes, rest.values())) <= settings.batch_bytes_max:
        session.batch = OutgoingBatch((*(entry.key for entry in first_part), *rest), rest)
        session.dirty.clear()
        session.urgent.clear()


def entry_bytes(entry: Entry) -> int:
    """Return the approximate encoded size of an entry."""
    return _line_bytes(entry) + VERSION_BYTES + SIGNATURE_BYTES + len(entry.value or b"")


def _line_bytes(entry: Entry) -> int:
    names = len(entry.key.encode()) + len(entry.version.node) + 3
    return VERSION_BYTES + names + sum(len(holder) + 2 for holder in entry.holders)


class Sessions:
    """The anti-entropy sessions of one node."""

    def __init__(self, replica: Replica, settings: LanSettings, boot: int) -> None:
        self.sessions: dict[str, PeerSession] = {peer: PeerSession() for peer in replica.peers}
        self._members = replica.peers
        self._replica = replica
        self._settings = settings
        self._number = boot >> 2
        """The last packet number. It starts at a random value, so an earlier process's `LanAck` matches nothing."""
        self._compare_at: int | None = None
        """The time at which a digest makes up for entries that were not relayed."""

    def of(self, peer: str) -> PeerSession:
        """Return the session with `peer`, creating it if necessary."""
        return self.sessions.setdefault(peer, PeerSession())

    def members(self) -> list[PeerSession]:
        """Return the sessions with all active members."""
        return [self.sessions[peer] for peer in self._replica.peers]

    # ---- queues ----

    def enqueue(self, session: PeerSession, key: str) -> None:
        """Queue the entry of `key` for the peer."""
        if self._has_room(session, key, session.dirty):
            session.dirty[key] = None
        else:
            session.drops += 1

    def ask(self, session: PeerSession, key: str, version: Version) -> None:
        """Queue a request for `key`, of which the peer has the newer `version`."""
        if self._has_room(session, key, session.want):
            session.want[key] = version
        else:
            session.lost_requests += 1

    def _has_room(self, session: PeerSession, key: str, keys: Mapping[str, Any]) -> bool:
        """Return whether `key` fits in the queue `keys`; if not, a digest will find it. Membership keys always fit."""
        room = len(keys) < self._settings.kept_max or key in keys or self._replica.role(key, None) is not None
        session.overflowed = session.overflowed or not room
        return room

    def enqueue_for_all(self, key: str, but: PeerSession | None = None) -> None:
        """Queue the entry of `key` for all members except `but`."""
        for session in self.members():
            if session is not but:
                self.enqueue(session, key)

    def sync_all(self) -> None:
        """Queue the digest for all members."""
        for session in self.members():
            session.needs_digest = True

    def compare_soon(self) -> None:
        """Send the digest to all members after at most `packet_timeout`, once their queues are empty."""
        if self._compare_at is None:
            self._compare_at = self._replica.now + self._settings.packet_timeout
        for session in self.members():
            session.has_withheld = True

    def follow_members(self) -> None:
        """Update the sessions after a membership entry was stored.

        New members get the digest, and so do peers whose entries could not be verified before. A removed member gets
        its own membership entry, unless it wrote that entry itself.
        """
        replica = self._replica
        for peer in self._members:
            if peer not in replica.peers:
                entry = replica.entries[replica.members[peer].key]
                dirty = {} if entry.version.node == peer else {entry.key: None}
                self.sessions[peer] = PeerSession(dirty=dirty, flight=self.sessions[peer].flight)
        for peer in replica.peers:
            if peer not in self._members:
                self.of(peer).needs_digest = True
        self._members = replica.peers
        for session in self.members():
            session.needs_digest = session.needs_digest or session.has_unverified
            session.may_verify_more = session.may_verify_more or session.has_refused
            session.has_unverified = session.has_refused = False

    def repeat(self, everybody: bool) -> None:
        """Queue the digest for lapsed peers and those with unverified entries, or for `everybody`."""
        for session in self.members():
            if self._replica.removed:
                self._wake(session)
            elif session.lapsed or session.has_unverified or everybody:
                session.needs_digest = True
                session.has_unverified = False

    def ask_clocks(self) -> None:
        """Request an entry from every member only to obtain an answer, since every packet carries a clock."""
        member = self._replica.members.get(self._replica.own)
        if member is None:
            return
        version = self._replica.entries[member.key].version
        for session in self.members():
            session.want[member.key] = version._replace(count=version.count + 1)

    # ---- removed nodes ----

    def stop_after_removal(self) -> None:
        """Clear all queues, because this node was removed. If it wrote the removal itself, still send that."""
        replica = self._replica
        self.sessions = {peer: PeerSession() for peer in replica.peers}
        self._compare_at = None
        key = replica.members[replica.own].key
        if replica.entries[key].version.node == replica.own:
            self.enqueue_for_all(key)

    def answer_with_membership(self, peer: str, node: str, packet: LanPacket) -> bool:
        """Answer a packet from or to the removed `node` with only its membership entry.

        Returns:
            Whether the packet shows that the peer already has that entry.
        """
        replica = self._replica
        held = replica.entries[replica.members[node].key]
        is_known = any(entry.key == held.key and entry.version >= held.version for entry in packet.entries)
        flight = self.of(peer).flight
        self.sessions[peer] = PeerSession() if is_known else PeerSession(dirty={held.key: None}, flight=flight)
        return is_known

    # ---- packets in flight ----

    def pump(self, stale: bool, with_report: Callable[[str, LanPacket], LanPacket]) -> None:
        """Send a packet to every peer that has queued content and no packet in flight."""
        replica = self._replica
        for peer, session in list(self.sessions.items()):
            if session.flight is not None or (session.is_idle() and peer in replica.peers):
                continue
            packet = make_packet(session, replica, self._settings, self._number + 1, stale)
            if packet is not None:
                self._number += 1
                keys = tuple(entry.key for entry in packet.entries)
                due = replica.now + self._settings.packet_timeout
                session.flight = PacketInFlight(packet.number, due, bool(packet.sums), keys, bool(packet.want))
                replica.out.append(SendLan(peer, with_report(peer, packet)))
            elif peer not in replica.peers:
                del self.sessions[peer]

    def acked(self, peer: str, number: int) -> None:
        """Process a `LanAck`. One for an abandoned packet only shows that the peer is reachable."""
        session = self.sessions.get(peer)
        if session is None or session.flight is None or session.flight.number != number:
            self.frame_received(peer)
            return
        flight, session.flight = session.flight, None
        session.timeouts = 0
        if not session.has_more_parts:
            session.batch = None
        self.resume(session, flight.sums)

    def failed(self, peer: str, number: int) -> None:
        """Abandon the packet `number`, and keep its keys until the peer responds again."""
        session = self.sessions.get(peer)
        if session is None or session.flight is None or session.flight.number != number:
            return
        flight, session.flight = session.flight, None
        if peer not in self._replica.peers:
            del self.sessions[peer]
            return
        session.lost_requests += flight.has_requests
        self._lapse(session, flight.keys)

    def _lapse(self, session: PeerSession, keys: tuple[str, ...]) -> None:
        session.lapsed = True
        session.failures += 1
        session.retry_at = self._replica.now + self._settings.packet_timeout
        if session.batch is not None:
            keys += session.batch.keys
            session.batch, session.takes_batches = None, False
            session.drops += 1  # even if the last packet has arrived, no mark may cover the parts so far
        for key in keys:
            if self._has_room(session, key, session.failed_keys):
                session.failed_keys[key] = None

    def set_in_step(self, peer: str, is_in_step: bool) -> None:
        """Note whether a peer takes batches. If not, it ignores the rest of the current one, which therefore fails."""
        session = self.of(peer)
        session.takes_batches = is_in_step
        if is_in_step or session.batch is None:
            return
        if session.flight is None:
            self._lapse(session, ())
        else:
            self.failed(peer, session.flight.number)

    def postpone(self, peer: str) -> None:
        """Restart the timeout of the packet to `peer`, if it has run out."""
        session = self.sessions.get(peer)
        now = self._replica.now
        if session is not None and session.flight is not None and session.flight.due <= now:
            session.timeouts += 1
            session.flight = replace(session.flight, due=now + self._settings.packet_timeout)

    def frame_received(self, peer: str) -> None:
        """Resume a lapsed session after any other frame from `peer`, at most once per `packet_timeout`."""
        session = self.sessions.get(peer)
        if session is not None and self._replica.now >= session.retry_at:
            self.resume(session, False)

    def resume(self, session: PeerSession, sums: bool) -> None:
        """Resume the session if it has lapsed. `sums` is True if a digest was just exchanged, so none is needed."""
        if session.lapsed:
            session.needs_digest = session.needs_digest or not sums
            self._wake(session)

    def _wake(self, session: PeerSession) -> None:
        """Queue the keys of the failed packets again."""
        session.lapsed = False
        keys, session.failed_keys = tuple(session.failed_keys), {}
        for key in keys:
            self.enqueue(session, key)

    def run_timers(self) -> None:
        """Abandon the packets that have timed out, and queue the digests of `compare_soon`."""
        if self._compare_at is not None and self._compare_at <= self._replica.now:
            self._compare_at = None
            for session in self.members():
                session.overflowed = True
        for peer, session in list(self.sessions.items()):
            if session.flight is not None and session.flight.due <= self._replica.now:
                session.timeouts += 1
                self.failed(peer, session.flight.number)

    def next_deadline(self) -> int | None:
        """Return when `run_timers` has work next, or None."""
        due = [session.flight.due for session in self.sessions.values() if session.flight is not None]
        return min(due if self._compare_at is None else [*due, self._compare_at], default=None)
