"""The custody record: a station's state for one stay of one mobile host (docs/internals/custody.md).

The fields of `RecordImage` are durable, and are documented there. The others are rebuilt after a restart: the
acknowledged cursor falls back to `base_cursor`, and there is no channel.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace

from roamcast.middleware.model.effects import Channel
from roamcast.middleware.model.link_features import LinkFeatures
from roamcast.middleware.model.rows import HostId, MessageId, SpoolItem, Vector
from roamcast.middleware.model.writes import UNKNOWN_POSITION, Legacy, RecordImage, RecordKey

_NO_FEATURES = LinkFeatures()


@dataclass(slots=True)
class SpoolEntry:
    """One message in a spool."""

    position: int
    """The position in the current session. It is negative if the entry was spooled before the session opened."""
    item: SpoolItem
    expires: int | None = field(default=None, compare=False)
    """As in `Item`, once `Absence` has read it from the payload."""


@dataclass(slots=True)
class Transfer:
    """The retained messages of a SUB to a wildcard, for which the host's stream waits."""

    number: int
    """The host's sequence number of the SUB; 0 if it brings no retained messages."""
    after: int = 0
    """The owner of the last member that has been dealt with."""


@dataclass(slots=True, eq=False)
class Record:
    """The state of one *stay* of a host: its consecutive sessions at this station."""

    # ---- durable ----
    host_id: HostId
    """(host number, incarnation). The incarnation is 0 from enrolment until the host's first HELLO."""
    arrival_epoch: int
    last_epoch: int = 0
    session_epoch: int = 0
    highest_epoch: int = 0
    base: Vector = ()
    """Use `state.stream.base_of`, which adds the host's floor."""
    base_cursor: int = 0
    sent: int = 0
    """While the host is attached, the last position sent; see `Downlink.sent_to`. Otherwise as in `RecordImage`."""
    past: Vector = ()
    moved_to: tuple[int, int] | None = None
    join: int = 0
    gap: bool = False
    tokens: bool = False
    ephemeral: bool = False
    away_since: int = 0
    shift: int = 0
    legacy: Legacy | None = None

    # ---- volatile ----
    channel: Channel | None = None
    """The connection of the current session, or None if the host is away."""
    former: int = 0
    """The slot of the station that the host came from, until it has confirmed the session; otherwise 0."""
    order: int = 0
    """The join order of the session's incarnation."""
    acked_cursor: int = 0
    """The highest position that the host has acknowledged in the current session."""
    acked: Vector = ()
    """The `ResumeToken.acked` that the host has last reported; empty if it has reported none."""
    sent_before: int = 0
    """The highest log position sent in earlier sessions of this stay."""
    skip_to: int | None = None
    """A position up to which `base` covers the backlog, once it has been looked up."""
    last_id: MessageId = (0, 0)
    """The id of the host's last message that was delivered during this stay; (0, 0) if there is none."""
    ending: bool = False
    """True from the revocation of a permission until the end of the subscription is delivered. The stream waits."""
    reported_subs: frozenset[MessageId] = frozenset()
    """The ended subscriptions that the last WELCOME or UNSUBSCRIBED listed."""
    confirmed_subs: frozenset[MessageId] = frozenset()
    """The ended subscriptions that the host has confirmed, until that is published."""
    transfer: Transfer | None = None
    resumed_sub: int = 0
    """The sequence number of the SUB whose transfer the session has continued at its start; 0 for none."""
    pages_sent: int = 0
    pages_acked: int = 0
    """The numbers of RETAINED_PAGE frames that were sent and acknowledged in this session."""
    published_online: bool = False
    """True once the host has been published as online in the current session."""
    spool: list[SpoolEntry] = field(default_factory=list)
    """The spooled messages, by ascending position. Their payloads stay in the store."""
    spool_bytes: int = 0
    """The total payload size of `spool`."""
    served_bytes: int = 0
    """The bytes sent in this session in frames for this host alone."""
    unanswered_acks: int = 0
    """The number of ACKs since the last PING or PROGRESS."""
    features: LinkFeatures = _NO_FEATURES
    """The extensions of the host link that the agent has offered."""
    proven: int = 0
    """The log position in the session's last proof."""
    stable: Vector = ()
    """The last `Pong.stable` of the session."""
    lossy: tuple[int, ...] = ()
    """The lost stations of whose gap the host knows once it has the newest WELCOME."""
    lossy_confirmed: tuple[int, ...] = ()
    """`lossy` of the last confirmed session. The host's replicated state follows only when its entry is delivered."""
    stations: tuple[tuple[str, int, str, bytes], ...] = ()
    """The stations that the session's WELCOME has listed."""
    ping_us: int = 0
    """The host's ping interval, in microseconds."""
    clock_offset: int = 0
    """The station's wall clock minus its monotonic clock at the start of the session."""
    last_received_at: int = 0
    """The monotonic time of the host's last frame."""
    wait_sent_at: int = 0
    """The monotonic time at which the host was last sent WAIT because of backpressure; 0 if it is not waiting."""
    away_from: int = 0
    """The monotonic time at which the channel was lost."""

    @property
    def key(self) -> RecordKey:
        """The record's key in the store."""
        return (*self.host_id, self.arrival_epoch)

    @property
    def confirmed(self) -> bool:
        """Whether the host is known to have received a WELCOME in this stay. Always true for an enrolment's record."""
        return self.last_epoch >= self.arrival_epoch

    @property
    def session_confirmed(self) -> bool:
        """Whether the host is known to have received the newest WELCOME."""
        return self.last_epoch == self.session_epoch

    def image(self) -> RecordImage:
        """Return a snapshot of the durable fields."""
        image = RecordImage(*(getattr(self, name) for name in RecordImage.__slots__))
        return replace(image, sent=UNKNOWN_POSITION if self.channel is not None else max(self.sent, self.sent_before))

    @classmethod
    def of(cls, image: RecordImage) -> Record:
        """Rebuild a record from its durable fields."""
        return cls(**{name: getattr(image, name) for name in RecordImage.__slots__}, acked_cursor=image.base_cursor)
