"""Inquiries: how a node creates a key that no other node creates at the same time, without waiting for all peers.

While an inquiry is open, every packet of its node lists the keys as *intents*. The inquiry has two steps, and each ends
as a quick check does (`CatchUp.awaited`), with end marks that answer such packets:

1. Before the write, the marks bring the keys' entries if there are any.
2. After the write, the packets also carry the entries, so the marks prove that those peers have stored them.

The marks alone are not enough. Suppose that a and c both hear from b that a name is free. Then a enrols it and stores a
message, and c's later record destroys that host. But the peers of any two checks share a node, which sees both intents
and names the first node to the second as a *rival*. The second waits for the mark of its rival too. By then the rival
has either written, so that its entry has arrived, or has seen the intent. Of two nodes that see each other's intent,
the one with the higher id waits until the other has finished, and asks again. So only one of them writes.

An inquiry waits for a linked rival even if its heartbeats are missing, and asks the other peers again if the rival
loses its link. After a restart, a node also names as rivals the peers from which it has not heard. The entries of an
inquiry go ahead of any transfer.

This is not consensus: a rival without a link is left out. A peer that has not reported yet knows no intents, so both
steps wait for it as long as it responds. If another node has written meanwhile, the second step finds the winner.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field, replace

from roamcast.middleware.lan_update.catch_up import CatchUp
from roamcast.middleware.lan_update.freshness import Freshness
from roamcast.middleware.lan_update.peer_progress import PeerProgress, Silence
from roamcast.middleware.lan_update.replica import Replica
from roamcast.middleware.model.config_records import LanPacket, LanStep


@dataclass(slots=True)
class _Question:
    """One step of an inquiry with one peer."""

    failures: int
    has_reported: bool
    """With `failures`, the peer's state when the question was queued."""
    ticket: int | None = None
    """The ticket after which a round answers the question; None until the question has been sent."""

    def is_void(self, peer: PeerProgress) -> bool:
        """Return whether the peer may have missed the question's entries or intents."""
        return (self.failures, self.has_reported) != (peer.session.failures, peer.has_reported)


@dataclass(slots=True, eq=False)
class Inquiry:
    """One inquiry. Only `Inquiries` changes it."""

    keys: tuple[str, ...]
    is_written: bool = False
    """True in the second step."""
    is_ending: bool = False
    """True if nobody waits for the second step any more."""
    questions: dict[str, _Question] = field(default_factory=dict)
    rivals: set[str] = field(default_factory=set)
    """The peers that have had an intent for one of the keys since the inquiry began."""
    unheard: set[str] = field(default_factory=set)
    """The peers that may be rivals, because a node that has restarted has forgotten their intents."""
    ahead: list[str] = field(default_factory=list)
    """The rivals that go first."""
    left_out: set[str] = field(default_factory=set)
    """The peers that have been unable to write since before the current questions."""


@dataclass(slots=True)
class _Intents:
    """The intents that have passed between this node and one peer."""

    sent: tuple[str, ...] = ()
    received: dict[str, set[str]] = field(default_factory=dict)
    """By the key of each of the peer's intents, the other peers that have had the same one while it lasted. A rival
    stays listed after it has finished, because its entry may be queued behind the mark that the peer awaits."""


class Inquiries:
    """The inquiries of one node, and its part in those of its peers."""

    def __init__(self, replica: Replica, catch_up: CatchUp, freshness: Freshness) -> None:
        self._replica = replica
        self._catch_up = catch_up
        self._freshness = freshness
        self._open: list[Inquiry] = []
        self._intents: dict[str, _Intents] = {}

    # ---- the driver's interface ----

    def begin(self, keys: Iterable[str]) -> Inquiry:
        """Begin the first step of an inquiry in the open tick."""
        inquiry = Inquiry(tuple(keys), unheard=set(self._unheard()), left_out=self._left_out())
        self._open.append(inquiry)
        self._note_rivals(inquiry)
        return inquiry

    def written(self, inquiry: Inquiry) -> None:
        """Begin or repeat the second step in the open tick."""
        inquiry.is_written = True
        inquiry.questions.clear()

    def end(self, inquiry: Inquiry) -> None:
        """End an inquiry. After a write, its intents remain until enough peers have the entries."""
        inquiry.is_ending = True
        if not (inquiry.is_written and self.awaited(inquiry)):
            self._open.remove(inquiry)

    def answered(self, inquiry: Inquiry) -> list[str]:
        """Return the peers whose marks for the current step have arrived."""
        return [
            id
            for id, peer in self._catch_up.peers.items()
            if (question := inquiry.questions.get(id)) is not None
            and question.ticket is not None
            and peer.rounds.received > question.ticket
            and not question.is_void(peer)
        ]

    def awaited(self, inquiry: Inquiry) -> list[str]:
        """Return the peers for which the current step waits. If none is left, write before passing any other input."""
        peers, answered = self._catch_up.peers, self.answered(inquiry)
        awaited = set(self._catch_up.awaited([id for id in answered if peers[id].has_reported]))
        expected = self._catch_up.expected()
        awaited.update(id for id in expected if not peers[id].has_reported)
        if inquiry.is_written or not self._missing_keys(inquiry):
            return sorted(awaited.difference(answered))
        awaited.update(inquiry.unheard.intersection(expected), filter(self._may_write, inquiry.rivals))
        return sorted(awaited.difference(answered).union(inquiry.ahead))

    # ---- rivals ----

    def _missing_keys(self, inquiry: Inquiry) -> list[str]:
        entries = self._replica.entries
        return [key for key in inquiry.keys if key not in entries or entries[key].value is None]

    def _may_write(self, id: str) -> bool:
        """Return whether a rival may still write. Missing heartbeats prove nothing: it may be in that very commit."""
        peer = self._catch_up.peers.get(id)
        return peer is not None and peer.silence is not Silence.NO_LINK and not peer.declines

    def _left_out(self) -> set[str]:
        return {id for id in self._catch_up.peers if not self._may_write(id)}

    def _unheard(self) -> frozenset[str]:
        return frozenset(id for id, peer in self._catch_up.peers.items() if not peer.has_answered)

    def _note_rivals(self, inquiry: Inquiry) -> None:
        if inquiry.is_written:
            return
        keys = self._missing_keys(inquiry)
        rivals = [id for id, intents in self._intents.items() if any(key in intents.received for key in keys)]
        inquiry.rivals.update(rivals)
        ahead = sorted(id for id in rivals if id < self._replica.own and self._may_write(id))
        has_finished = any(id not in ahead for id in inquiry.ahead)  # that rival may have written after its last mark
        # Suppose that b names a as a rival, and that a then confirms its record with b and crashes before this node has
        # heard from it. Only a new answer from b brings that record.
        left_out = self._left_out()
        if has_finished or (keys and (left_out - inquiry.left_out) & (inquiry.rivals | inquiry.unheard)):
            inquiry.questions.clear()
            inquiry.left_out = left_out
        inquiry.left_out &= left_out
        inquiry.ahead = ahead

    # ---- packets ----

    def receive(self, id: str, packet: LanPacket) -> None:
        """Process the intents and rivals in a packet, after `CatchUp.receive`."""
        if (peer := self._catch_up.peers.get(id)) is None:
            return
        step = packet.step or LanStep()
        self._note_intents(id, peer, step.intents)
        for inquiry in self._open:
            inquiry.unheard.update(step.unheard)
            inquiry.rivals.update(*(rivals for key, rivals in step.rivals if key in inquiry.keys))
            self._note_rivals(inquiry)

    def _note_intents(self, id: str, peer: PeerProgress, keys: tuple[str, ...]) -> None:
        intents = self._intents.setdefault(id, _Intents())
        if peer.rounds.is_in_step:  # otherwise this may be an old packet that a newer one has overtaken
            intents.received = {key: intents.received[key] for key in keys if key in intents.received}
        for key in keys:
            if key in intents.received:
                continue
            rivals = {other for other, theirs in self._intents.items() if key in theirs.received}
            intents.received[key] = rivals
            for other in rivals:
                self._intents[other].received[key].add(id)
            if key in self._replica.entries and not (peer.session.takes_batches or self._freshness.stale):
                peer.session.urgent[key] = None  # the peer does not wait for the end of a long transfer

    def prepare(self) -> None:
        """Queue the questions that are due, after `CatchUp.prepare`."""
        self._open = [inquiry for inquiry in self._open if not inquiry.is_ending or self.awaited(inquiry)]
        for inquiry in self._open:
            self._note_rivals(inquiry)
        keys = self._own_intents()
        for id, peer in self._catch_up.peers.items():
            # A question counts only once the peer has reported, because it may not know this node before.
            if peer.session.flight is None and not peer.session.lapsed and peer.rounds.last is not None:
                for inquiry in self._open:
                    self._ask(inquiry, id, peer)
                if peer.has_reported and self._intents[id].sent != keys:
                    peer.session.has_report = True

    def _ask(self, inquiry: Inquiry, id: str, peer: PeerProgress) -> None:
        session = peer.session
        if id not in inquiry.questions or inquiry.questions[id].is_void(peer):
            if inquiry.is_written and session.batch is not None:
                return  # the entries cannot overtake the batch, and must not pile up behind it
            inquiry.questions[id] = _Question(session.failures, peer.has_reported)
            if inquiry.is_written and not self._freshness.stale:
                session.urgent |= dict.fromkeys(inquiry.keys)
        session.has_report = session.has_report or inquiry.questions[id].ticket is None

    def _own_intents(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys(key for inquiry in self._open for key in inquiry.keys))

    def with_report(self, id: str, packet: LanPacket) -> LanPacket:
        """Return the packet that has just been dequeued for `id`, with the report of `CatchUp` and the intents."""
        if (peer := self._catch_up.peers.get(id)) is None:
            return packet
        if sent := [inquiry for inquiry in self._open if self._is_sent_now(inquiry, id, peer)]:
            ticket = self._catch_up.fetch_from(id)
            for inquiry in sent:
                inquiry.questions[id].ticket = ticket
        packet = self._catch_up.with_report(id, packet)
        if packet.step is None or not peer.has_reported:
            return packet
        intents = self._intents[id]
        intents.sent = self._own_intents()
        rivals = tuple((key, frozenset(ids)) for key, ids in intents.received.items() if ids)
        unheard = self._unheard() if intents.received else frozenset()
        return replace(packet, step=replace(packet.step, intents=intents.sent, rivals=rivals, unheard=unheard))

    def _is_sent_now(self, inquiry: Inquiry, id: str, peer: PeerProgress) -> bool:
        """Return whether the packet that has just been dequeued completes a question."""
        if id not in inquiry.questions or inquiry.questions[id].ticket is not None:
            return False
        session = peer.session
        return not (inquiry.is_written and (session.has_more_parts or any(k in session.urgent for k in inquiry.keys)))
