"""End marks: how a node learns that it has received everything that one peer had.

A node *asks* for a mark, and the peer sets it in the packet that carries the last of what it had queued at that moment.
Later updates queue behind the mark, so they cannot postpone it. A *round* takes one or two marks:

1. If updates may have been dropped, the node asks with its digest. The mark follows the versions of the differing
   buckets. If those show nothing new, the round is over, so a start without differences takes one exchange.
2. The node asks without a digest, after its requests. The mark follows the queued entries.

The peer numbers its packets consecutively, and skips a number when it leaves an update out. A gap thus reveals a lost
packet, a full queue and a restart alike. Without a gap since the last round, the node is *in step*: all that it lacks
is in the peer's queue, or in its current batch.

A *mutual* round asks the second time only after sending what the peer lacks, so its end proves the reverse too.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field

from roamcast.middleware.lan_update.anti_entropy import PeerSession
from roamcast.middleware.model.config_records import LanProgress


class MarkSender:
    """The answering side, for one peer. `first` is a sequence number that no earlier process has used."""

    def __init__(self, session: PeerSession, first: int) -> None:
        self.answering = 0
        """The peer's last ask, which this node's packets answer."""
        self.since = 0
        """The sequence number of the packet with which that answer began."""
        self._session = session
        self._packets = first
        self._buckets: list[int] = []
        """The buckets that must be listed before the mark is set."""
        self._keys: list[str] = []
        """The keys whose entries must be sent before the mark is set."""

    @property
    def sequence(self) -> int:
        """The sequence number of the next packet."""
        return self._packets + self._session.drops

    def asked(self, progress: LanProgress) -> None:
        """Place the mark that a packet asks for. The rest of that packet has been processed."""
        if progress.ask and progress.ask != self.answering:
            self.answering, self.since = progress.ask, self.sequence
            self._buckets = list(self._session.buckets_to_list) if progress.compares else []
            self._keys = [] if progress.compares else list(self._session.dirty)

    def count_packet(self) -> bool:
        """Count the packet that has just been dequeued, and return whether it reaches the mark."""
        self._packets += 1
        self._buckets = [bucket for bucket in self._buckets if bucket in self._session.buckets_to_list]
        self._keys = [key for key in self._keys if key in self._session.dirty]
        return not (self._buckets or self._keys or self._session.has_more_parts)


@dataclass(slots=True)
class _Round:
    began: int
    """The ticket of the first ask."""
    ask: int
    """The ticket of the current ask."""
    compares: bool
    """True while the round is in its first step, which compares digests."""
    is_mutual: bool
    requests: int
    """The session's `requests` at the beginning."""
    losses: int
    """The result of `_losses` at the beginning."""
    since: int | None = None
    """The peer's sequence number from which no packet may be missing."""
    is_asked: bool = False
    is_answered: bool = False
    unsent_keys: list[str] = field(default_factory=list)
    """The keys that must be sent before the ask."""


class Rounds:
    """The asking side, for one peer.

    `tickets` yields rising numbers. They identify the asks, and serve as the logical time of the whole node.
    """

    def __init__(self, session: PeerSession, tickets: Iterator[int]) -> None:
        self.is_in_step = False
        """True if no packet of the peer has been missed since the last finished round."""
        self.received = 0
        """The ticket at which the last finished round began: this node has all that the peer had then."""
        self.delivered = 0
        """The same for mutual rounds: the peer also has all that this node had then."""
        self.last: LanProgress | None = None
        """The peer's latest report."""
        self._session = session
        self._tickets = tickets
        self._round: _Round | None = None
        self._gapless_from = 0
        """The peer's sequence number from which all its packets have arrived."""

    @property
    def is_open(self) -> bool:
        """Whether a round is under way."""
        return self._round is not None

    @property
    def began(self) -> int:
        """The ticket at which the open round began, or 0."""
        return 0 if self._round is None else self._round.began

    @property
    def has_ask(self) -> bool:
        """Whether an ask has yet to be sent."""
        return self._round is not None and not self._round.is_asked

    @property
    def needs_digest(self) -> bool:
        """Whether the next packet must carry the digest."""
        return self._round is not None and self.has_ask and self._round.compares

    @property
    def is_being_answered(self) -> bool:
        """Whether the peer is working towards the awaited mark."""
        return self._round is not None and self._round.is_answered

    def begin(self, *, is_mutual: bool) -> None:
        """Begin a round."""
        ticket, compares = next(self._tickets), is_mutual or not self.is_in_step
        self._round = _Round(ticket, ticket, compares, is_mutual, self._session.requests, self._losses(is_mutual))
        self._round.since = None if compares else self._gapless_from

    def start_over(self) -> None:
        """Require a new comparison."""
        self.is_in_step = False
        self._round = None

    def ask_again(self) -> None:
        """Repeat an unanswered ask, which may have been lost. A peer that has it already ignores the repetition."""
        if self._round is not None and not self._round.is_answered:
            self._round.is_asked = False

    def take_ask(self) -> tuple[int, bool]:
        """Return `ask` and `compares` for the packet that has just been dequeued."""
        current, session = self._round, self._session
        if current is None or current.is_asked:
            return 0, False
        current.unsent_keys = [key for key in current.unsent_keys if key in session.dirty]
        is_unstored = current.unsent_keys or (current.is_mutual and session.has_more_parts)
        if is_unstored or (session.want and not current.compares):
            return 0, False
        current.is_asked = True
        return current.ask, current.compares

    def is_next(self, progress: LanProgress) -> bool:
        """Return whether a packet follows the previous one without a gap."""
        return self.last is not None and progress.sequence == self.last.sequence + 1

    def receive(self, progress: LanProgress) -> None:
        """Process the report in a packet, after the rest of that packet."""
        has_gap = not self.is_next(progress)
        self.last = progress
        if has_gap:
            self._gapless_from = progress.sequence
            self.is_in_step = False
        if (current := self._round) is None:
            return
        if progress.answering != current.ask:
            if current.is_answered or (has_gap and not current.compares):
                self._round = None
            elif has_gap:  # the peer may have restarted after it acknowledged the ask
                self.ask_again()
            return
        current.is_asked = current.is_answered = True
        if current.since is None:
            current.since = progress.since
        # A round with a gap still runs to its mark. Starting over at once would list the same buckets again and again
        # during a large transfer, in which the peer's queue overflows all the time.
        if progress.is_end:
            self._reach_mark(current, self._gapless_from <= current.since <= progress.sequence)

    def _reach_mark(self, current: _Round, is_gapless: bool) -> None:
        session = self._session
        if not is_gapless or self._losses(current.is_mutual) != current.losses:
            self._round = None
        elif current.compares and (current.is_mutual or session.requests != current.requests):
            current.ask = next(self._tickets)
            current.compares = current.is_asked = current.is_answered = False
            current.unsent_keys = list(session.dirty) if current.is_mutual else []
        else:
            self._round = None
            self.is_in_step = True
            self.received = current.began
            self.delivered = current.began if current.is_mutual else self.delivered

    def _losses(self, is_mutual: bool) -> int:
        """Count the occasions on which this node may have failed to send something that the round depends on."""
        session = self._session
        return session.lost_requests + (session.drops + session.failures if is_mutual else 0)
