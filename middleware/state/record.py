"""The custody record: a station's state for one stay of one mobile host (docs/internals/custody.md).

The fields of `RecordImage` are durable. The others are rebuilt after a restart: the acknowledged cursor falls back to
`base_cursor`, and there is no channel.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

from roamcast.middleware.model.effects import Channel
from roamcast.middleware.model.rows import HostId, MessageId, SpoolItem, Vector
from roamcast.middleware.model.writes import RecordImage, RecordKey
from roamcast.middleware.state.extensions import (
    ENDED_SUBS,
    JOIN_ORDER,
    PUBLISHED_PRESENCE,
    SUBS,
    EndedSubs,
    PublishedPresence,
    Subs,
    pack_ended_subs,
    pack_presence,
    pack_subs,
    unpack_extensions,
    with_extension,
)

LOST = 0
"""In place of the slot to request custody from: that station is lost, so the host must report its own position."""

EVERYWHERE = -1
"""In place of `Record.prev`: the former station is lost, and any remaining station may have an older record."""

UNKNOWN_POSITION: Final = 1 << 62
"""In place of `Record.sent_before` after a restart: any entry may have been sent before the crash."""


@dataclass(slots=True)
class SpoolEntry:
    """One message in a spool."""

    position: int
    """The position in the current session. It is negative if the entry was spooled before the session opened."""
    item: SpoolItem


@dataclass(slots=True, eq=False)
class Record:
    """The state of one *stay* of a host: the time from the arrival of custody at this station until its release.

    The setters change memory only; the caller saves the record.

    Raises:
        ValueError: `extensions` is malformed.
    """

    # ---- durable ----
    host_id: HostId
    """(host number, incarnation). The incarnation is 0 from enrolment until the host's first HELLO."""
    arrival_epoch: int
    """The epoch of the attempt that brought custody here; 0 for the record created by enrolment."""
    state: str = "open"
    """'open', 'moved', 'done' or 'tomb'; `custody.handoff` explains the transitions."""
    prev: int | None = None
    """The slot of the station that custody came from, or `EVERYWHERE`; None if custody began here."""
    link: bool = False
    """True while this record awaits RELEASED from station `prev`, which until then retains the log for the host."""
    arrival_vector: Vector = ()
    """This station's DELIV vector when custody arrived."""
    arrival_position: int = 0
    """The end of this station's log when custody arrived."""
    ready: bool = False
    """True once the host has passed `arrival_position`, so that this station can serve it without `prev`."""
    last_epoch: int = 0
    """The epoch of the last session whose WELCOME the host is known to have received."""
    session_epoch: int = 0
    """The epoch of the newest session that this station has opened for the record."""
    highest_epoch: int = 0
    """The highest epoch of any attempt that this record has accepted."""
    base: Vector = ()
    """The messages that the host has received, or that are in its spool, as of `base_cursor`."""
    base_cursor: int = 0
    """The position in session `session_epoch` that `base` corresponds to."""
    closed: bool = False
    """True once the host's final cursor for session `last_epoch` has been applied to `base`."""
    last_number: int = 0
    """The host's highest durable sequence number. It identifies retransmissions."""
    last_id: MessageId = (0, 0)
    """The id of the message `last_number`."""
    send_floor: Vector = ()
    """The causal past that the host brought with it. Its next messages are ordered after this vector."""
    moved_to: tuple[int, int] | None = None
    """(slot, epoch) of the attempt that custody is promised to, or None."""
    successor_spooled: bool = False
    """True once the station in `moved_to` (the host's next station, not a retirement's successor) has sent SPOOLED."""
    join: int = 0
    """The join order of a new incarnation that the host has not confirmed yet; otherwise 0."""
    gap: bool = False
    """True if messages for the host were discarded and the host has not confirmed the notification."""
    expiry_acked: bool = False
    """True once station `prev` has acknowledged EXPIRE."""
    ephemeral: bool = False
    """True if the agent keeps no state, so that its custody expires soon after it disconnects."""
    away_since: int = 0
    """The UTC time at which the channel was lost, in microseconds; 0 while attached."""
    extensions: tuple[tuple[str, bytes], ...] = ()
    """(name, packed state) pairs that travel with custody; see `state.extensions`."""
    shift: int = 0
    """The offset to subtract from positions of session `session_epoch`, if a retired station assigned them."""

    # ---- unpacked from `extensions` ----
    subs: Subs = field(init=False)
    """The subscriptions as of `base`."""
    ended_subs: EndedSubs = field(init=False)
    """The subscriptions that a station has ended, because of a revoked permission or a gap."""
    published_presence: PublishedPresence | None = field(init=False)
    """The presence that was last published for the host, or None."""

    # ---- volatile ----
    reported_subs: frozenset[MessageId] = frozenset()
    """The keys of `ended_subs` that the last WELCOME or UNSUBSCRIBED listed and the host has not confirmed."""
    noted_by: set[int] = field(default_factory=set)
    """If `prev` is `EVERYWHERE`: the stations that have answered this record's CLAIMED with NOTED."""
    fates_reported: bool = False
    """True once the host has learned, since the last loss of a station, that none of its messages is missing."""
    channel: Channel | None = None
    """The connection of the current session, or None if the host is away."""
    acked_cursor: int = 0
    """The highest position that the host has acknowledged in the current session."""
    sent: int = 0
    """The last position sent. It is stale while the host is at the front; use `Downlink.sent_to`."""
    sent_before: int = 0
    """The highest log position sent in earlier sessions of this stay."""
    spool: list[SpoolEntry] = field(default_factory=list)
    """The spooled messages, by ascending position. Their payloads stay in the store."""
    spool_bytes: int = 0
    """The total payload size of `spool`."""
    served_bytes: int = 0
    """The bytes sent in this session in frames for this host alone."""
    unanswered_acks: int = 0
    """The number of ACKs since the last PING or PROGRESS."""
    extended: bool = False
    """True if the session uses host link 1.2."""
    ping_us: int = 0
    """The host's ping interval, in microseconds."""
    last_received_at: int = 0
    """The monotonic time of the host's last frame."""
    wait_sent_at: int = 0
    """The monotonic time at which the host was last sent WAIT because of backpressure; 0 if it is not waiting."""
    away_from: int = 0
    """The monotonic time at which the channel was lost."""
    retry_at: int = 0
    """The monotonic time of the next retransmission by `Retries`."""
    retry_delay: int = 0
    """The current retransmission interval, in microseconds."""

    def __post_init__(self) -> None:
        self.subs, self.ended_subs, self.published_presence = unpack_extensions(dict(self.extensions))

    @property
    def key(self) -> RecordKey:
        """The record's key in the store."""
        return (*self.host_id, self.arrival_epoch)

    @property
    def confirmed(self) -> bool:
        """Whether the host is known to have received a WELCOME in this stay. Always true for an enrolment's record."""
        return self.last_epoch >= self.arrival_epoch

    @property
    def is_active(self) -> bool:
        """Whether the record is open and not an unconfirmed join. Such a record holds back the GC watermark."""
        return self.state == "open" and not self.join

    @property
    def order(self) -> int:
        """The join order of this incarnation; 0 for the first incarnation of a name."""
        return self.join or int.from_bytes(dict(self.extensions).get(JOIN_ORDER, b"")[:8], "big")

    def set_order(self, order: int) -> None:
        """Set the join order with which the incarnation is bound."""
        self.extensions = with_extension(self.extensions, JOIN_ORDER, order.to_bytes(8, "big"))

    def set_subs(self, subs: Subs) -> None:
        """Set the subscriptions as of `base`."""
        if subs != self.subs:
            self.subs = subs
            self.extensions = with_extension(self.extensions, SUBS, pack_subs(subs))

    def set_ended_subs(self, ended: EndedSubs) -> None:
        """Set the subscriptions that a station has ended."""
        self.ended_subs = ended
        self.extensions = with_extension(self.extensions, ENDED_SUBS, pack_ended_subs(ended))

    def set_published_presence(self, presence: PublishedPresence | None) -> None:
        """Set the presence that was last published for the host."""
        self.published_presence = presence
        self.extensions = with_extension(self.extensions, PUBLISHED_PRESENCE, pack_presence(presence))

    def image(self) -> RecordImage:
        """Return a snapshot of the durable fields."""
        return RecordImage(*(getattr(self, name) for name in RecordImage.__slots__))

    @classmethod
    def of(cls, image: RecordImage) -> Record:
        """Rebuild a record from its durable fields."""
        record = cls(**{name: getattr(image, name) for name in RecordImage.__slots__})
        record.acked_cursor = image.base_cursor
        record.sent = image.base_cursor
        record.sent_before = UNKNOWN_POSITION
        return record
