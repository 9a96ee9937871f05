"""Merge a received packet: its entries, version lists, requests and digest, in that order.

An entry is compared and stored in one step, so no other update can come between the two.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace

from roamcast.middleware.lan_update.anti_entropy import PeerSession, Sessions
from roamcast.middleware.lan_update.digest import bucket_of
from roamcast.middleware.lan_update.freshness import Freshness
from roamcast.middleware.lan_update.replica import Replica
from roamcast.middleware.lan_update.settings import LanSettings
from roamcast.middleware.model.config_records import BUCKETS, Entry, LanPacket, Version
from roamcast.middleware.model.effects import Reject

Verify = Callable[[Entry, Mapping[str, Entry]], bool]
"""Returns whether an entry's signature is its author's, given the current entries, which include the members' keys."""

REFUSALS = {
    "bad-signature": "the signature is not the author's",
    "bad-entry": "the entry is too large, or has holders though it is not deleted",
    "unknown-author": "no membership entry of the author is known",
}


class PacketMerger:
    """The processing of received packets at one node."""

    def __init__(
        self,
        replica: Replica,
        sessions: Sessions,
        freshness: Freshness,
        settings: LanSettings,
        verify: Verify,
        is_permanent: Callable[[str], bool],
    ) -> None:
        self.dropped: dict[str, int] = {}
        """The number of rejected entries, by reason code."""
        self._replica = replica
        self._sessions = sessions
        self._freshness = freshness
        self._settings = settings
        self._verify = verify
        self._is_permanent = is_permanent

    # ---- entries ----

    def merge_entries(self, peer: str, session: PeerSession, entries: tuple[Entry, ...]) -> None:
        """Verify and merge entries. Membership entries go first, each after the membership entry of its author."""
        replica = self._replica
        refused: dict[str, list[str]] = {}
        waiting = [entry for entry in entries if replica.role(entry.key, entry.value) is not None]
        while ready := [entry for entry in waiting if self._knows_author(entry)]:
            waiting = [entry for entry in waiting if not self._knows_author(entry)]
            for entry in ready:
                self._check(session, entry, refused)
        for entry in (*waiting, *(e for e in entries if replica.role(e.key, e.value) is None)):
            self._check(session, entry, refused)
        for code, keys in refused.items():
            self._refuse(peer, code, keys)
        session.has_unverified = session.has_unverified or "unknown-author" in refused
        session.has_refused = session.has_refused or bool(refused)

    def _knows_author(self, entry: Entry) -> bool:
        author = entry.version.node
        role = self._replica.role(entry.key, entry.value)
        return author in self._replica.members or (role is not None and role[0] == author)

    def _check(self, session: PeerSession, entry: Entry, refused: dict[str, list[str]]) -> None:
        held = self._replica.entries.get(entry.key)
        if held is not None and held.version == entry.version:
            self._merge_same_version(session, held, entry.holders)
        elif not self._is_well_formed(entry):
            refused.setdefault("bad-entry", []).append(entry.key)
        elif not self._knows_author(entry):
            refused.setdefault("unknown-author", []).append(entry.key)
        elif not self._verify(entry, self._replica.entries):
            refused.setdefault("bad-signature", []).append(entry.key)
        else:
            self._merge_entry(session, entry, held)

    def _is_well_formed(self, entry: Entry) -> bool:
        settings = self._settings
        if len(entry.key.encode()) > settings.key_bytes_max:
            return False
        return entry.value is None or (len(entry.value) <= settings.value_bytes_max and not entry.holders)

    def _refuse(self, peer: str, code: str, keys: list[str]) -> None:
        self.dropped[code] = self.dropped.get(code, 0) + len(keys)
        text = f"{REFUSALS[code]}: {len(keys)} of a packet, the first is {keys[0]!r}"
        self._replica.out.append(Reject(peer, code, text))
        self._replica.notice("warning", "lan-entries-refused", peer=peer, code=code, text=text)

    def _merge_entry(self, session: PeerSession, entry: Entry, held: Entry | None) -> None:
        replica = self._replica
        if held is not None and entry.version < held.version:
            replica.note_loser(entry)
            self._sessions.enqueue(session, entry.key)
            return
        if held is None and self._was_purged(entry.key, entry.version):
            return
        stored = replace(entry, holders=entry.holders | {replica.own}) if entry.value is None else entry
        replica.store(stored)
        self._freshness.prove(entry.key, session)
        session.cancel(entry.key)
        if replica.role(entry.key, entry.value) is not None:
            self._sessions.follow_members()
        self._relay(session, stored, entry.holders)

    def _was_purged(self, key: str, version: Version) -> bool:
        """Return whether this version is a tombstone that this node has purged.

        It is not accepted again. Nodes purge at different times, and would otherwise return it to each other forever.
        The exception is a member that has joined since: nodes that still had the tombstone now keep it, and the new
        member would fetch it from one node and drop it for another without end.
        """
        line = self._replica.image.history.get(key, {}).get(version)
        was_held = line is not None and self._replica.is_settled(line.entry)
        return was_held and self._freshness.has_authority

    def _relay(self, session: PeerSession, entry: Entry, received_holders: frozenset[str]) -> None:
        """Relay an entry to the other members unless this node is stale, and back to the sender if it lacks holders."""
        # Suppose that two nodes start from old backups with different values of a key that the group has deleted and
        # purged. One gets the newer value from the other. If it relayed that value like any update, the fresh nodes
        # would accept it, and the deleted key would return.
        if self._is_initial_bulk(entry):
            self._sessions.compare_soon()
        elif not self._freshness.stale:
            self._sessions.enqueue_for_all(entry.key, but=session)
        if entry.holders != received_holders:
            self._sessions.enqueue(session, entry.key)

    def _is_initial_bulk(self, entry: Entry) -> bool:
        """Return whether the entry is part of a new node's large first transfer, which the others have already."""
        replica = self._replica
        is_large = len(replica.entries) - len(replica.members) > self._settings.kept_max
        is_first = not replica.image.alive and bool(replica.image.incomplete)
        return is_first and is_large and replica.role(entry.key, None) is None

    def _merge_same_version(self, session: PeerSession, held: Entry, holders: frozenset[str]) -> None:
        """Handle a version that both nodes have. For a tombstone, merge the holders."""
        session.cancel(held.key)
        self._freshness.prove(held.key, session)
        if held.value is not None:
            return
        union = held.holders | holders
        if union != held.holders:
            self._replica.add_holders(held, union)
            self._relay(session, replace(held, holders=union), holders)
        elif union != holders:
            self._sessions.enqueue(session, held.key)

    # ---- versions ----

    def compare_versions(self, peer: str, session: PeerSession, packet: LanPacket) -> None:
        """Compare version lists: request what is newer at the peer, and queue what is older or missing there."""
        listed: dict[str, None] = {}
        for key, version, holders in packet.versions:
            listed[key] = None
            self._compare(session, key, version, holders)
        replica = self._replica
        for bucket in packet.described:
            if session.overflowed and len(session.dirty) >= self._settings.kept_max:
                # Only membership entries still fit. The digest that follows an overflow finds the others.
                keys = [member.key for member in replica.members.values() if bucket_of(member.key) == bucket]
                session.drops += 1
            else:
                keys = list(replica.digest.keys[bucket])
            for key in keys:
                if key not in listed:
                    self._handle_missing_at_peer(peer, session, replica.entries[key])

    def _compare(self, session: PeerSession, key: str, version: Version, holders: frozenset[str]) -> None:
        replica = self._replica
        held = replica.entries.get(key)
        if held is None:
            if not self._was_purged(key, version):
                session.requests += 1
                self._sessions.ask(session, key, version)
        elif version > held.version:
            session.cancel(key)
            session.requests += 1
            self._sessions.ask(session, key, version)
        elif version < held.version:
            self._sessions.enqueue(session, key)
        else:
            self._merge_same_version(session, held, holders)

    def _handle_missing_at_peer(self, peer: str, session: PeerSession, entry: Entry) -> None:
        """Handle an entry whose key the peer lacks, because it never had it, purged it or set it aside."""
        replica = self._replica
        freshness = self._freshness
        trusted = not session.reports_stale and not freshness.has_authority
        if peer in entry.holders and replica.is_settled(entry):
            if trusted:
                replica.settled_since(entry)  # records the holders for `_was_purged`
                replica.drop(entry.key)
        elif not freshness.stale or replica.role(entry.key, entry.value) is not None or self._is_permanent(entry.key):
            self._sessions.enqueue(session, entry.key)
        elif trusted and freshness.lacks_proof(entry):
            replica.set_aside(entry)
            replica.notice("warning", "lan-set-aside", key=entry.key, peer=peer)

    # ---- requests and digests ----

    def answer_requests(self, session: PeerSession, want: tuple[str, ...]) -> None:
        """Queue the requested entries. A stale node does not answer, since its keys may have been deleted."""
        if not self._freshness.stale:
            for key in want:
                if key in self._replica.entries:
                    self._sessions.enqueue(session, key)

    def compare_digest(self, session: PeerSession, sums: tuple[int, ...]) -> bool:
        """Queue version lists for the buckets that differ, and for no others. Return whether the digests are equal.

        Each node lists buckets in an order of its own, so a peer that lacks many gets different ones from each.
        """
        replica = self._replica
        own = replica.digest.sums
        differing = [bucket for bucket in range(BUCKETS) if sums[bucket] != own[bucket]]
        differing.sort(key=lambda bucket: bucket_of(f"{replica.own} {bucket}"))
        queued = [bucket for bucket in session.buckets_to_list if sums[bucket] != own[bucket]]
        session.buckets_to_list = dict.fromkeys([*queued, *differing])
        return not differing


def is_well_formed(packet: LanPacket) -> bool:
    """Return whether the packet's digest is complete or absent, and all its buckets exist."""
    return len(packet.sums) in (0, BUCKETS) and all(0 <= bucket < BUCKETS for bucket in packet.described)
