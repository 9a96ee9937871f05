"""A session: a station's state for one attached host, from WELCOME until the connection is lost or replaced.

Nothing here is durable, and an absent host has no session. Every field has at most one module that changes it.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from roamcast.middleware.model.effects import Channel
from roamcast.middleware.model.host_frames import PAGES_AHEAD
from roamcast.middleware.model.rows import HostId, MessageId, Vector
from roamcast.middleware.model.sent_entries import SentEntries
from roamcast.middleware.state.record import Record


@dataclass(slots=True)
class Transfer:
    """The retained messages of a SUB to a wildcard, for which the host's stream waits."""

    number: int
    """The host's sequence number of the SUB; 0 if it brings no retained messages."""
    after: int = 0
    """The owner of the last member that has been dealt with."""


@dataclass(slots=True)
class Pages:
    """The RETAINED_PAGE frames of one session (`delivery.retained`). Only its methods change it."""

    transfer: Transfer | None = None
    resumed_sub: int = 0
    """The sequence number of the SUB whose transfer the session has continued at its start; 0 for none."""
    count: int = 0
    """The number of pages sent."""
    acknowledged: int = 0
    """The number of pages that the host has acknowledged."""

    @classmethod
    def resuming(cls, number: int, after: int) -> Pages:
        """Return the state for a session whose HELLO has `Hello.retained` = (number, after)."""
        if not number:
            return cls()
        return cls(Transfer(number, after), number, acknowledged=-PAGES_AHEAD)  # the host may still hold earlier pages

    @property
    def has_credit(self) -> bool:
        """Whether the host has room for another page."""
        return self.count - self.acknowledged < PAGES_AHEAD

    def begin_transfer(self, number: int) -> None:
        """Start the pages of the SUB `number`. A replayed SUB whose pages this session has sent gets an empty one."""
        self.transfer = Transfer(0 if number == self.resumed_sub else number)

    def end_transfer(self) -> None:
        """Let the host's stream go on."""
        self.transfer = None

    def next_number(self) -> int:
        """Count a page that is about to be sent, and return its number."""
        self.count += 1
        return self.count

    def acknowledge(self, page: int) -> None:
        """Apply a RETAINED_ACK."""
        self.acknowledged = max(self.acknowledged, min(page, self.count))


class SentBefore(NamedTuple):
    """What an agent has sent before an attempt, according to its HELLO."""

    first_unacked: int
    sent_to: Vector

    def disowns(self, slot: int, number: int, replacements: Mapping[int, int]) -> bool:
        """Return whether an entry of the station `slot` would confirm a message that the agent has not sent there.

        An agent may take a station for the lost one whose key it has, so these count as one.
        """
        if not (self.sent_to and slot) or number < self.first_unacked:
            return False
        station = replacements.get(slot, slot)
        return all(number > sent for at, sent in enumerate(self.sent_to) if replacements.get(at, at) in (0, station))


@dataclass(slots=True, eq=False)
class HostSession:
    """The state of one connection of a host. `custody.sessions` creates it for each WELCOME."""

    # ---- constant ----
    record: Record
    channel: Channel
    host_id: HostId
    epoch: int
    version: tuple[int, int]
    """The agent's version of the host link."""
    stations: tuple[tuple[str, int, str, bytes], ...]
    """The stations that WELCOME has listed."""
    ping_us: int
    """The host's ping interval, in microseconds."""
    clock_offset: int
    """The station's wall clock minus its monotonic clock at the start of the session."""
    sent_before: SentBefore
    pages: Pages
    entries: SentEntries
    opened_at: int
    opened_position: int
    """The monotonic time and the end of the log at the start of the session."""

    # ---- changed by `delivery.places` ----
    sent: int
    """The last position sent, unless the host is in `Places.at_broadcast`. Use `Places.sent_to`."""

    # ---- changed by `custody.uplink` ----
    last_received_at: int
    """The monotonic time of the host's last frame."""
    last_id: MessageId = (0, 0)
    """The id of the host's last message that was delivered during this session; (0, 0) if there is none."""
    proven_at: int | None = None
    """The monotonic time of the last proof that has followed a delivery."""
    reported_stable: Vector = ()
    """The last `Pong.stable`."""
    missing: Mapping[int, int] = field(default_factory=dict)
    """The entries of peers for want of which the last PONG has named no end (`PeerState.missing`)."""
    ponged_at: int = 0
    """The monotonic time of that PONG."""

    # ---- changed by `delivery.presence` ----
    order: int = 0
    """The join order of the host's incarnation."""
    published_online: bool = False
    """True once the host has been published as online."""

    # ---- changed by `station.absence_watch` ----
    probed_at: int = 0
    """The monotonic time of the last ASK for a sign of life."""

    # ---- changed by `delivery.downlink` ----
    served_bytes: int = 0
    """The bytes sent in frames for this host alone."""

    # ---- changed by `delivery.subscriptions` ----
    is_paused: bool = False
    """True from the denial of a subscription until its end is delivered or it is permitted again. The stream waits."""

    # ---- changed by `state.backpressure` ----
    wait_sent_at: int = 0
    """The monotonic time at which the host was last sent WAIT because of backpressure; 0 if it is not waiting."""

    # ---- changed by `custody.rollback` ----
    proven: int = 0
    """The log position in the last proof."""
