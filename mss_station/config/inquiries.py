"""Inquiries: find out which entries the peers have for a few keys, and give them this station's.

An inquiry uses only the packets of the replication, so a peer of any release answers it. The question is a packet that
requests the keys and this station's own record. The peer queues those entries before it acknowledges that packet. Its
answer starts with the record, and ends with a packet that has left nothing behind. Inquiries go ahead of a transfer in
both directions. A peer of release 0.4 or older answers behind its queue, up to a packet that has room to spare.

A packet that the peer made while its link was down can follow the acknowledgement, and is no answer. It lacks the
record, unless this station's start or an earlier question requested that. The first packet on a link therefore never
counts.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final

from roamcast.middleware.lan_update.node import LanNode
from roamcast.middleware.lan_update.settings import LanSettings
from roamcast.middleware.model.config_records import LanPacket
from roamcast.middleware.model.settings import SECOND

STALLED_AFTER: Final = LanSettings().silent_after
"""The time without any acknowledgement after which a peer counts as down, although its heartbeats arrive."""
REPEAT_AFTER: Final = SECOND // 2
"""The time after which a question is asked again, because a new link or a comparison of digests can swallow it."""


@dataclass(slots=True)
class _Question:
    ask_at: int = 0
    packets: set[int] = field(default_factory=set)
    """The numbers of the packets that have carried it."""
    is_acknowledged: bool = False
    has_answer_begun: bool = False
    is_answered: bool = False
    """Whether the open tick has the answer."""


@dataclass(slots=True, eq=False)
class Inquiry:
    """One inquiry, which is over when no question is open."""

    keys: tuple[str, ...]
    questions: dict[str, _Question]
    """The open questions, by peer id."""


class Inquiries:
    """The inquiries of one station."""

    def __init__(self) -> None:
        self._open: list[Inquiry] = []
        self._senders: set[str] = set()
        """The peers that have sent a packet since the start, their last new link and the last rollback."""
        self._unreachable: set[str] = set()
        """The peers that were unreachable at the last inquiry, and have sent nothing since."""
        self._asked_at: dict[str, int] = {}
        """By peer, the monotonic time of the first question since its last acknowledgement."""
        self._stalled: set[str] = set()

    def begin(self, keys: Iterable[str], reachable: dict[str, bool]) -> Inquiry:
        """Start an inquiry in the open tick. `reachable` has every peer's id."""
        self._open.append(Inquiry(tuple(keys), {id: _Question() for id in reachable}))
        self.set_reachable(reachable)
        return self._open[-1]

    def set_reachable(self, reachable: dict[str, bool]) -> None:
        """Stop waiting for the peers that are down or have left the group."""
        self._unreachable = {id for id, is_reachable in reachable.items() if not is_reachable}
        self._stalled = {id for id in self._stalled if reachable.get(id)}
        awaited = reachable.keys() - self._unreachable - self._stalled
        self._asked_at = {id: at for id, at in self._asked_at.items() if id in awaited}
        for inquiry in self._open:
            inquiry.questions = {id: question for id, question in inquiry.questions.items() if id in awaited}

    @property
    def has_stalled_peer(self) -> bool:
        """Whether inquiries leave out a peer that runs, but that this station's packets do not reach."""
        return bool(self._stalled)

    def end(self, inquiry: Inquiry) -> None:
        """Stop waiting for the inquiry's answers."""
        self._open.remove(inquiry)

    def is_in_minority(self, peers: tuple[str, ...]) -> bool:
        """Return whether more than half of all stations are known not to answer."""
        return 2 * len(self._unreachable.intersection(peers)) > len(peers) + 1

    # ---- the replicator's tick ----

    def ask(self, node: LanNode, now: int) -> None:
        """Queue the questions that are due."""
        for inquiry in self._open:
            for id, question in inquiry.questions.items():
                if question.ask_at <= now and not question.is_answered:
                    if question.is_acknowledged:  # on a slow link, repeating the keys would keep its packets full
                        node.request(id, ())
                    elif not question.ask_at or question.packets:
                        node.inquire(id, inquiry.keys)
                    else:
                        node.request(id, inquiry.keys)
                    question.ask_at = now + REPEAT_AFTER
                    if now >= self._asked_at.setdefault(id, now) + STALLED_AFTER:
                        self._stalled.add(id)

    def next_deadline(self) -> int | None:
        """Return when `ask` has work, or None."""
        return min((question.ask_at for one in self._open for question in one.questions.values()), default=None)

    def sent(self, id: str, packet: LanPacket, *, is_full: bool) -> None:
        """Note a packet for a peer. A full one may have left this station's entries behind, so it does not count."""
        for inquiry, question in self._questions_for(id):
            if not is_full and set(inquiry.keys).issubset(packet.want):
                question.packets.add(packet.number)
            elif not question.packets:
                question.ask_at = min(question.ask_at, 1)

    def heard(self, id: str) -> None:
        """Note that a peer responds."""
        self._unreachable.discard(id)

    def acknowledged(self, id: str, number: int) -> None:
        """Note that a peer has processed the packet `number`."""
        self.heard(id)
        self._stalled.discard(id)
        self._asked_at.pop(id, None)
        for _, question in self._questions_for(id):
            question.is_acknowledged |= number in question.packets

    def received(self, id: str, *, has_own_record: bool, is_full: bool) -> None:
        """Note a packet from a peer."""
        self.heard(id)
        for _, question in self._questions_for(id):
            # The first packet on a link never begins an answer (`_senders`). Otherwise:
            # 1. This station starts, and asks a peer for a name that the peer has enrolled.
            # 2. The peer acknowledges the question. It then sends a packet that it made before, which has this
            #    station's record but not the name.
            # 3. This station takes that packet for the answer, enrols the name again, and supersedes the peer's host.
            question.has_answer_begun |= question.is_acknowledged and has_own_record and id in self._senders
            question.is_answered |= question.has_answer_begun and not is_full
        self._senders.add(id)

    def commit(self) -> None:
        """Close the questions whose answers are now durable."""
        for inquiry in self._open:
            inquiry.questions = {id: question for id, question in inquiry.questions.items() if not question.is_answered}

    def start_over(self, id: str) -> None:
        """Ask a peer anew, because a new link or a rollback may have lost a part of its answer."""
        self._senders.discard(id)
        self._stalled.discard(id)
        self._asked_at.pop(id, None)
        for inquiry, _ in self._questions_for(id):
            inquiry.questions[id] = _Question()

    def _questions_for(self, id: str) -> list[tuple[Inquiry, _Question]]:
        return [(inquiry, inquiry.questions[id]) for inquiry in self._open if id in inquiry.questions]
