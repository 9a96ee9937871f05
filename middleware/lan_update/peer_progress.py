"""A node's knowledge of one peer: how far they have caught up with each other, and whether it responds."""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum, auto

from roamcast.middleware.lan_update.anti_entropy import PeerSession
from roamcast.middleware.lan_update.batches import IncomingBatch
from roamcast.middleware.lan_update.end_marks import MarkSender, Rounds
from roamcast.middleware.model.config_records import LanProgress


class Silence(Enum):
    """The reason why a node does not wait for a peer."""

    NO_PROGRESS = auto()  # its heartbeats arrive, but a round has not advanced for `silent_after`
    NO_HEARTBEATS = auto()  # it is still linked, so it may only be slow
    NO_LINK = auto()


@dataclass(slots=True)
class PeerProgress:
    """The volatile state of `CatchUp` for one peer."""

    session: PeerSession
    rounds: Rounds
    marks: MarkSender
    has_reported: bool = False
    """True if the peer's last packet since this node's start had a report. It sends none to a node that it does not
    know as a member, and then notes no intents either."""
    batch: IncomingBatch | None = None
    is_drained: bool = False
    """True if the peer's last packet has completed a batch, or has left its queue empty."""
    last_report: LanProgress | None = None
    """This node's report in its last packet to the peer; None if that has failed."""
    reported_in_step: bool = False
    """The `is_in_step` of that packet."""
    failures: int = 0
    """The session's `failures` that have been acted on."""
    linked: int = 0
    """The ticket of the last new link."""
    fetch: int = 0
    """A ticket after which a round with this peer must begin."""
    has_answered: bool = False
    """True once a packet has arrived that the peer made after this node's start."""
    silence: Silence | None = None
    silent_at: int | None = None
    """While a round is open, the monotonic time at which the peer counts as silent unless it makes progress."""

    @property
    def declines(self) -> bool:
        """Whether the peer is stale, and so answers nothing."""
        return self.rounds.last is not None and self.rounds.last.declines

    @property
    def responds(self) -> bool:
        """Whether an end mark can be expected from the peer."""
        return self.silence is None and not self.declines

    @property
    def is_compared(self) -> bool:
        """Whether a round has ended since the start, the last new link and the last gap."""
        return self.rounds.is_in_step and self.rounds.received > self.linked

    @property
    def is_complete(self) -> bool:
        """Whether the peer has reported that it has no partial transfer."""
        return self.rounds.last is not None and not self.rounds.last.incomplete
