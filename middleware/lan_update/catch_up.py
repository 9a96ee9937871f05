"""A node's progress in catching up with its peers (docs/internals/catching-up.md).

This module decides when a round with a peer is needed (`end_marks`), and what its end proves (`completeness`). The node
is *behind* a peer until a round has ended that began after the start, the last new link, the last gap in the peer's
packets and the last entry of a partial transfer from it. Otherwise it is in step, and receives whole batches. It may
still lag, so its driver makes a *quick check* before a final decision (`fetch` and `unchecked`).

Nothing waits for a peer that is unreachable, stale or has stopped making progress. That ends only the waiting: a
partial transfer stays on record until a mark ends it, or its source is removed from the group.

Quick checks that wait at the same time share their packets, and a node's answers never wait for its own checks. In a
pair, a node already has every change with two copies, so it waits only until its packet has been unacknowledged for
2 s, unless a batch is arriving or the peer has missed heartbeats since its last mark. A peer that is out of step may
have changes that it made alone, so a change waits up to 1.5 s for such a peer too.

A slow peer can take very long to finish a round while it keeps making progress: out of step it first lists its
versions, and in step it first relays what it has received from others. A running node therefore treats one such peer as
down if it has shown nothing new, and is not needed for a quick check. Refusals go on without a `straggler` after 5 s,
and the ends of subscriptions and expiries without a `dispensable` peer after 30 s.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from itertools import chain, count
from typing import Any

from roamcast.middleware.lan_update.anti_entropy import Sessions
from roamcast.middleware.lan_update.batches import IncomingBatch
from roamcast.middleware.lan_update.completeness import Completeness, Transfer
from roamcast.middleware.lan_update.end_marks import MarkSender, Rounds
from roamcast.middleware.lan_update.freshness import Freshness
from roamcast.middleware.lan_update.peer_progress import PeerProgress, Silence
from roamcast.middleware.lan_update.replica import Replica
from roamcast.middleware.lan_update.settings import LanSettings
from roamcast.middleware.model.config_records import Entry, LanPacket, LanProgress, LanStep


def _provisional_sources(progress: LanProgress) -> frozenset[str]:
    return progress.incomplete if progress.has_provisional else frozenset()


class CatchUp:
    """The progress of one node with all its peers. Call the inputs between `LanNode.begin` and `LanNode.flush`.

    Args:
        stands_alone: Returns whether the entry of a key means the same whatever other entries are missing.
    """

    def __init__(
        self,
        replica: Replica,
        sessions: Sessions,
        freshness: Freshness,
        settings: LanSettings,
        boot: int,
        stands_alone: Callable[[str], bool],
    ) -> None:
        self.completeness = Completeness(replica)
        self._replica = replica
        self._sessions = sessions
        self._freshness = freshness
        self._settings = settings
        self._stands_alone = stands_alone
        self._tickets = count((boot >> 2) + 1)
        self._fetch = self._offer = 0
        self._members: tuple[str, ...] = ()
        self.peers: dict[str, PeerProgress] = {}
        self._follow_members()

    # ---- queries ----

    def comparing(self) -> list[str]:
        """Return the responsive peers with which this node has not finished a round since a start, new link or gap.

        A peer that is about to stand in for the source of a partial transfer counts too.
        """
        partial = self.completeness.transfers
        return [
            id
            for id, peer in self.peers.items()
            if (not peer.is_compared or (partial and self._needs_mutual_round(peer))) and peer.responds
        ]

    def behind(self) -> list[str]:
        """Return the peers of `comparing`, and the responsive ones whose transfer has partly arrived."""
        comparing, partial = self.comparing(), self.completeness.transfers
        if not partial:
            return comparing
        return [id for id, peer in self.peers.items() if id in comparing or (id in partial and peer.responds)]

    def straggler(self) -> str | None:
        """Return the only peer that this node is behind, if it has shown nothing new and the others suffice for checks.

        A slow peer that is catching up itself can take very long to list its versions.
        """
        behind = self.behind()
        if len(behind) != 1 or self.completeness.transfers or not self.peers[behind[0]].has_reported:
            return None
        return behind[0] if len(set(self.expected()).difference(behind)) >= self._needed() else None

    def has_fetched(self, ticket: int) -> bool:
        """Return whether this node has all that its responsive peers had at the `fetch` of `ticket`."""
        return all(peer.rounds.received > ticket or not peer.responds for peer in self.peers.values())

    def dispensable(self, ticket: int) -> str | None:
        """Return the only peer that has not answered the `fetch` of `ticket`, if it has shown nothing new.

        This node then has every change that two nodes had stored at that fetch. A peer that is down counts as one that
        has not answered: if c has confirmed a grant with b, and b is down, only the mark of c brings that grant.
        """
        answered = self.answered(ticket)
        missing = [id for id in self.peers if id not in answered]
        if len(missing) != 1 or not answered or self.completeness.transfers:
            return None
        peer = self.peers[missing[0]]
        return missing[0] if peer.has_reported and not self._has_shown_more(peer) else None

    def _has_shown_more(self, peer: PeerProgress) -> bool:
        """Return whether the peer has listed, or sent in an unfinished batch, an entry that this node still lacks."""
        kept = ((entry.key, entry.version) for entry in (peer.batch.entries if peer.batch else ()))
        held = self._replica.entries
        return any(
            (key not in held or held[key].version < version) and self._depends_on_others(key)
            for key, version in chain(peer.session.want.items(), kept)
        )

    def owed_marks(self) -> dict[str, range]:
        """Return, for each responsive peer with an open round, the tickets that it has yet to answer on this link."""
        return {
            id: range(
                max(peer.rounds.received + 1, peer.linked),
                max(self._fetch, peer.fetch, peer.linked, peer.rounds.began) + 1,
            )
            for id, peer in self.peers.items()
            if peer.rounds.is_open and peer.responds
        }

    def answered(self, ticket: int) -> list[str]:
        """Return the peers from which this node has all that they had when `fetch` returned `ticket`."""
        return [id for id, peer in self.peers.items() if peer.rounds.received > ticket]

    def expected(self) -> list[str]:
        """Return the responsive peers, except those that have acknowledged nothing for `silent_after`."""
        limit = self._settings.silent_after / self._settings.packet_timeout
        return [id for id, peer in self.peers.items() if peer.responds and peer.session.timeouts < limit]

    def awaited(self, answered: Collection[str]) -> list[str]:
        """Return the peers for which a quick check still waits.

        It needs all peers but one, and at least one, so it finds every change that two nodes have stored. If fewer
        respond, those suffice.
        """
        return [] if len(answered) >= self._needed() else [id for id in self.expected() if id not in answered]

    def unchecked(self, ticket: int) -> list[str]:
        """Return the `awaited` peers of the quick check for which `fetch` returned `ticket`.

        In a pair, this node has every change with two copies. So it stops waiting for an overdue packet, unless there
        is a sign that the peer has more.
        """
        if len(self.peers) == 1:
            (peer,) = self.peers.values()
            if peer.session.timeouts and peer.is_drained and peer.rounds.received > peer.fetch and not self.behind():
                return []
        return self.awaited(self.answered(ticket))

    def _needed(self) -> int:
        return max(1, len(self.peers) - 1)

    def is_cut_off(self) -> bool:
        """Return whether this node must assume that others have written what a quick check does not find.

        That is so if more than half of all nodes are down or stale. It is also so if a peer runs but does not answer,
        unless the others suffice for a check and know its intents.
        """
        expected = self.expected()
        others = [peer for id, peer in self.peers.items() if id not in expected]
        running = [peer for peer in others if peer.silence in (None, Silence.NO_PROGRESS) and not peer.declines]
        if 2 * (len(others) - len(running)) > len(self.peers) + 1:
            return True
        is_covered = len(expected) >= self._needed() and all(peer.has_reported for peer in self.peers.values())
        return bool(running) and not is_covered

    def has_open_round(self) -> bool:
        """Return whether the mark of a responsive peer is outstanding."""
        return any(peer.rounds.is_open and peer.responds for peer in self.peers.values())

    def lacking(self, ticket: int) -> list[str]:
        """Return the peers that are not known to have all that this node had when `offer` returned `ticket`."""
        return [id for id, peer in self.peers.items() if peer.rounds.delivered < ticket]

    def caught_up_at(self, id: str) -> int:
        """Return the ticket at which the last finished round with a peer began, or 0."""
        return self.peers[id].rounds.received if id in self.peers else 0

    def report_of(self, id: str) -> LanProgress | None:
        """Return the latest report of a peer, if there is one."""
        return self.peers[id].rounds.last if id in self.peers else None

    def status(self) -> dict[str, Any]:
        """Return the state for `mss-station status`."""
        behind = []
        for id in self.behind():
            last = self.report_of(id)
            behind.append({"id": id, "entries": last and last.entries, "queued": last and last.queued})
        return {
            "entries": len(self._replica.entries),
            "behind": behind,
            "incomplete": sorted(self.completeness.transfers.keys() - {self._replica.own}),
            "new": self.completeness.is_new,
        }

    # ---- inputs from the driver ----

    def fetch(self) -> int:
        """Ask all peers for a new end mark, and return the ticket for `has_fetched`."""
        self._fetch = next(self._tickets)
        return self._fetch

    def fetch_from(self, id: str) -> int:
        """Ask one peer for a new end mark, in the very next packet if possible. Return the ticket."""
        peer = self.peers[id]
        peer.fetch = next(self._tickets)
        if peer.is_compared and not peer.rounds.is_open:
            peer.rounds.begin(is_mutual=False)
        return peer.fetch

    def offer(self) -> int:
        """Begin a mutual round with every peer, and return the ticket for `lacking`."""
        self._offer = next(self._tickets)
        return self._offer

    def linked(self, id: str) -> None:
        """Note that a peer has become reachable, and may have changes from the time in which it was not."""
        if (peer := self.peers.get(id)) is None:
            return
        self._note_progress(peer)
        peer.session.timeouts = 0
        self._sessions.resume(peer.session, False)
        if peer.rounds.last is not None:
            peer.linked = next(self._tickets)

    def returned(self, id: str) -> None:
        """Note that a peer's heartbeats have resumed on the same link. Its next packet shows whether any was lost."""
        if (peer := self.peers.get(id)) is None or not peer.has_reported:
            self.linked(id)
            return
        self._note_progress(peer)
        self._sessions.resume(peer.session, False)
        peer.fetch = next(self._tickets)

    def unreachable(self, id: str, *, is_linked: bool = False) -> None:
        """Stop waiting for a peer until it responds again."""
        if (peer := self.peers.get(id)) is not None:
            peer.silence, peer.silent_at = Silence.NO_HEARTBEATS if is_linked else Silence.NO_LINK, None

    def delayed(self, id: str) -> None:
        """Keep waiting for a peer, because its link is slow but delivers."""
        if (peer := self.peers.get(id)) is not None and peer.silence is None:
            self._note_progress(peer)

    # ---- frames ----

    def acked(self, id: str) -> None:
        """Process the acknowledgement of a packet."""
        if (peer := self.peers.get(id)) is not None:
            self._note_progress(peer)

    def entries_to_merge(self, id: str, packet: LanPacket) -> tuple[Entry, ...] | None:
        """Return the entries to merge with a packet. None means that it is a part of a broken batch: ignore it."""
        self._follow_members()
        peer, progress, step = self.peers.get(id), packet.progress, packet.step or LanStep()
        if peer is None:
            return None if step.part else packet.entries
        self._sessions.set_in_step(id, step.is_in_step)
        batch, peer.batch = peer.batch, None
        if not step.part or progress is None:
            return packet.entries
        if step.part == 1:
            batch = IncomingBatch(_provisional_sources(progress))
        if batch is None or not (peer.rounds.is_in_step and peer.rounds.is_next(progress)):
            if peer.rounds.is_in_step:
                peer.rounds.start_over()
            peer.last_report = None  # the next report makes the peer give up the batch
            return None
        peer.batch = batch
        return batch.keep_back(packet.entries, self._replica) if step.has_more else (*batch.entries, *packet.entries)

    def receive(self, id: str, packet: LanPacket, stored: Sequence[str]) -> None:
        """Process the report of a merged packet, of which the entries of the keys `stored` were new.

        The new entries are first recorded as a partial transfer. If the packet also shows that the peer has no more,
        `_end_transfers` removes that record before it is saved.
        """
        self._follow_members()
        peer, progress = self.peers.get(id), packet.progress
        sources = frozenset() if progress is None else _provisional_sources(progress)
        if peer is not None:
            peer.has_reported = packet.step is not None
            # A peer that sends no report does not know this node. It starts its lists anew after every failed packet,
            # so they may never reach this node's membership entry.
            if progress is None and packet.described and (own := self._replica.members.get(self._replica.own)):
                self._sessions.enqueue(peer.session, own.key)
        if peer is not None and progress is not None:
            self._receive_report(id, peer, progress, has_stored=bool(stored))
            peer.is_drained = peer.batch is None and not progress.queued
            # The last part of a batch gives this node all that the peer had at one moment, even if the peer has queued
            # more since. If that counted as partial, a busy writer that stopped would leave its peers incomplete. The
            # sources are those of the first part: the peer may have become complete meanwhile, but the entries of the
            # batch are still the old mixture.
            if peer.batch is not None and packet.step is not None and not packet.step.has_more:
                sources, peer.batch, peer.is_drained = peer.batch.sources, None, True
        # This packet may have brought the membership entry that verifies entries which were rejected earlier. A round
        # counts those as received, so only a new comparison fetches them again.
        self._retry_refused()
        # Membership entries, log heads and holds mean the same whatever else is missing. They form no mixture, so they
        # must not make this node incomplete.
        keys = list(filter(self._depends_on_others, stored))
        # A list of versions shows that this node lacks entries before any has arrived. If the peer then died without a
        # record here, this node would take the missing entries for entries that do not exist. A node that is in step
        # needs no record, because the newer versions are queued at the peer, and arrive as a batch.
        lists_missed = packet.versions and not (peer is not None and peer.has_reported and peer.rounds.is_in_step)
        if keys or (lists_missed and any(map(self._depends_on_others, self._sessions.of(id).want))):
            self.completeness.extend(id, keys, next(self._tickets), is_inherited=False)
        # Suppose that s1 dies in the middle of a transfer to s2, and that s2 relays what it has. The mark of s2 ends
        # only the transfer from s2. Unless s1 is recorded as a source too, this node would take the mixture for
        # complete.
        for source in sorted(sources - {self._replica.own, id}) if keys else ():
            self.completeness.extend(source, keys, next(self._tickets), is_inherited=True)
        self._end_transfers()

    def _receive_report(self, id: str, peer: PeerProgress, progress: LanProgress, *, has_stored: bool) -> None:
        rounds = peer.rounds
        if not self._freshness.stale:
            peer.marks.asked(progress)
        was_new = rounds.last is not None and id in rounds.last.incomplete
        rounds.receive(progress)
        peer.has_answered = peer.has_answered or rounds.is_being_answered or rounds.is_in_step
        if was_new and id not in progress.incomplete and self.completeness.is_new:
            rounds.start_over()  # the earlier rounds covered only a part of the configuration
        if has_stored or rounds.is_being_answered or peer.is_compared:
            self._note_progress(peer)

    def _depends_on_others(self, key: str) -> bool:
        return self._replica.role(key, None) is None and not self._stands_alone(key)

    def _note_progress(self, peer: PeerProgress) -> None:
        peer.silence = peer.silent_at = None

    def _retry_refused(self) -> None:
        for peer in self.peers.values():
            if peer.session.may_verify_more:
                peer.session.may_verify_more = False
                peer.rounds.start_over()

    def _follow_members(self) -> None:
        members = () if self._replica.removed else self._replica.peers
        if members is self._members:
            return
        known, self._members, self.peers = self.peers, members, {}
        for id in members:
            session = self._sessions.of(id)
            if id in known and known[id].session is session:
                self.peers[id] = known[id]
            else:
                marks = MarkSender(session, next(self._tickets))
                self.peers[id] = PeerProgress(session, Rounds(session, self._tickets), marks)

    # ---- partial transfers ----

    def _end_transfers(self) -> None:
        transfers = self.completeness.transfers
        for source in [source for source, transfer in transfers.items() if self._has_ended(source, transfer)]:
            del transfers[source]
        self.completeness.save()

    def _has_ended(self, source: str, transfer: Transfer) -> bool:
        if source == self._replica.own:
            return self._has_first_copy()
        if self._replica.is_removed(source):
            return True
        if (peer := self.peers.get(source)) is not None:
            rounds = peer.rounds
            is_drained = rounds.is_in_step and peer.is_drained
            if rounds.received > (transfer.inherited if is_drained else transfer.extended):
                return True
        # A peer that stays complete after it has been given the partial transfer had all of those entries before.
        return any(
            self._may_replace_source(other) and other.rounds.delivered > transfer.extended
            for other in self.peers.values()
        )

    def _may_replace_source(self, peer: PeerProgress) -> bool:
        """Return whether the peer is complete and up to date, so that it can end a transfer in its source's place."""
        return peer.is_complete and peer.is_compared and peer.is_drained

    def _has_first_copy(self) -> bool:
        """Return whether this node has caught up with a peer that is not new itself, or else with all peers."""
        reports = {id: peer.rounds.last for id, peer in self.peers.items() if peer.is_compared}
        from_member = any(last is not None and id not in last.incomplete for id, last in reports.items())
        return from_member or len(reports) == len(self.peers)

    # ---- timers ----

    def repeat(self) -> None:
        """Repeat the unanswered asks. A delayed packet with an earlier ask can displace one at the peer."""
        for peer in self.peers.values():
            peer.rounds.ask_again()

    def next_deadline(self) -> int | None:
        """Return when `prepare` has work next, or None."""
        return min((peer.silent_at for peer in self.peers.values() if peer.silent_at is not None), default=None)

    # ---- packets to the peers ----

    def prepare(self) -> None:
        """Begin the rounds that are needed, and queue what they and the peers' rounds require."""
        self._follow_members()
        self._retry_refused()
        if self.completeness.transfers:
            self._end_transfers()
        for peer in self.peers.values():
            if peer.silent_at is not None and peer.silent_at <= self._replica.now:
                peer.silence, peer.silent_at = Silence.NO_PROGRESS, None
        for id, peer in self.peers.items():
            if peer.failures != peer.session.failures:
                peer.failures, peer.last_report = peer.session.failures, None
                peer.rounds.ask_again()
            if not peer.rounds.is_open:
                self._begin_round(id, peer)
            if not peer.rounds.is_open or not peer.responds:
                peer.silent_at = None
            elif peer.silent_at is None:
                peer.silent_at = self._replica.now + self._settings.silent_after
            if peer.session.flight is None:
                self._queue(peer)

    def _begin_round(self, id: str, peer: PeerProgress) -> None:
        rounds, transfers = peer.rounds, self.completeness.transfers
        is_offering = rounds.delivered < self._offer and not self._freshness.stale
        if not peer.is_compared:
            rounds.begin(is_mutual=False)
        elif is_offering or (transfers and self._needs_mutual_round(peer)):
            rounds.begin(is_mutual=True)  # it fetches too, and steady checks must not postpone it
        elif id in transfers or rounds.received < max(self._fetch, peer.fetch):
            rounds.begin(is_mutual=False)

    def _needs_mutual_round(self, peer: PeerProgress) -> bool:
        """Return whether a mutual round with `peer` may end a transfer that its source does not continue."""
        sources = (self.peers.get(source) for source in self.completeness.transfers if source != self._replica.own)
        is_abandoned = any(source is None or not source.responds for source in sources)
        return is_abandoned and self._may_replace_source(peer) and not self._freshness.stale

    def _queue(self, peer: PeerProgress) -> None:
        session, rounds = peer.session, peer.rounds
        if session.has_withheld and not self.completeness.transfers:
            session.has_withheld = False
            session.drops += 1
        if session.lapsed and session.is_idle():
            return
        session.needs_digest = session.needs_digest or rounds.needs_digest
        session.has_report = rounds.has_ask or self._has_news(peer)

    def _has_news(self, peer: PeerProgress) -> bool:
        """Return whether the peer may be waiting for a change of the last report."""
        last_report, marks = peer.last_report, peer.marks
        if (
            last_report is None
            or peer.reported_in_step != self._takes_batches(peer)
            or last_report.queued
            or not last_report.is_end
            or last_report.answering != marks.answering
        ):
            return True
        has_fewer_sources = not last_report.incomplete <= self._replica.image.incomplete
        return last_report.sequence + 1 != marks.sequence or has_fewer_sources

    def _takes_batches(self, peer: PeerProgress) -> bool:
        return peer.rounds.is_in_step and peer.has_reported and not self._freshness.stale

    def with_report(self, id: str, packet: LanPacket) -> LanPacket:
        """Return the packet that has just been dequeued for `id`, with this node's report."""
        if (peer := self.peers.get(id)) is None:
            return packet
        ask, compares = peer.rounds.take_ask()
        replica, session, sequence = self._replica, peer.session, peer.marks.sequence
        batch = session.batch
        covered = (*packet.entries, *batch.unsent.values()) if batch and batch.parts == 1 else packet.entries
        relayed = (entry.key for entry in covered if entry.version.node != replica.own)
        peer.last_report = LanProgress(
            sequence=sequence,
            ask=ask,
            compares=compares,
            answering=peer.marks.answering,
            since=peer.marks.since,
            is_end=peer.marks.count_packet(),
            queued=len(session.dirty) + len(session.failed_keys) + (len(batch.unsent) if batch else 0),
            has_urgent=bool(session.urgent),
            declines=self._freshness.stale,
            entries=len(replica.entries),
            incomplete=replica.image.incomplete,
            has_provisional=any(self.completeness.is_provisional(key, if_unknown=True) for key in relayed),
        )
        peer.reported_in_step = self._takes_batches(peer)
        step = LanStep(peer.reported_in_step, batch.parts if batch else 0, session.has_more_parts)
        return replace(packet, progress=peer.last_report, step=step)
