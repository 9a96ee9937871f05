"""The custody record: a station's state for one stay of one mobile host (docs/internals/custody.md).

A record holds what outlives a connection; the rest is in `state.session`. Every field has one module that changes it.
The fields that `RecordImage` also has are durable, and are documented there.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from roamcast.middleware.model.effects import Channel
from roamcast.middleware.model.rows import HostId, MessageId, SpoolItem, Vector
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.writes import UNKNOWN_POSITION, Legacy, RecordImage, RecordKey
from roamcast.middleware.state.stream_state import StreamState


@dataclass(slots=True)
class SpoolEntry:
    """One message in a spool."""

    position: int
    """The position in the current session. It is negative if the entry was spooled before the session opened."""
    item: SpoolItem
    expires: int | None = field(default=None, compare=False)
    """As in `Item`, once `Absence` has read it from the payload."""


@dataclass(slots=True, eq=False)
class Record:
    """The state of one *stay* of a host: its consecutive sessions at this station."""

    # ---- the key; changed by `StationState.bind` ----
    host_id: HostId
    """The incarnation is 0 from enrolment until the host's first HELLO."""
    arrival_epoch: int

    # ---- the newest WELCOME and its confirmation; changed by `custody.sessions` ----
    stream: StreamState = field(default_factory=StreamState)
    last_epoch: int = 0
    session_epoch: int = 0
    join: int = 0
    is_ordered: bool = False
    """True if `join` is known to be the order that the enrolling station has assigned. It is not stored."""
    gap: bool = False
    tokens: bool = False
    ephemeral: bool = False
    legacy: Legacy | None = None
    minor_version: int = 0
    """The agent's minor version of the host link. It is not stored, and is 0 until a session opens in this process."""
    former: int = 0
    """The slot of the station that the host came from, until it has confirmed the session; otherwise 0."""
    lossy: tuple[int, ...] = ()
    """The lost stations of whose gap the host knows once it has the newest WELCOME."""
    lossy_confirmed: tuple[int, ...] = ()
    """`lossy` of the last confirmed session. The host's replicated state follows only when its entry is delivered."""

    # ---- the host's whereabouts; changed by the methods below ----
    channel: Channel | None = None
    """The key of the host's session in `StationState.channels`, or None if the host is away."""
    highest_epoch: int = 0
    moved_to: tuple[int, int] | None = None
    away_since: int = 0
    away_from: int = 0
    """The monotonic time at which the host's absence began."""
    is_resumed: bool = False
    """True if the record comes from the store or from a retired station."""
    last_heard_at: int = 0
    """The monotonic time of the last frame in the last session that has ended."""

    # ---- changed by `state.spools` ----
    spool: Sequence[SpoolEntry] = ()
    """The spooled messages, by ascending position. Their payloads stay in the store."""
    spool_bytes: int = 0
    """The total payload size of `spool`."""

    # ---- changed by `delivery.subscriptions` ----
    reported_subs: tuple[MessageId, ...] = ()
    """The ended subscriptions that the last WELCOME or UNSUBSCRIBED listed."""
    confirmed_subs: frozenset[MessageId] = frozenset()
    """The ended subscriptions that the host has confirmed, until that is published."""

    # ---- changed by `custody.reports`, and not stored ----
    unwatched: Vector | None = None
    """The entries that the agent may have judged by a clock which this process does not know; None for all."""
    clock_base: int = 0
    """With `unwatched`, the highest reading that the agent may still follow, minus the monotonic clock."""

    # ---- changed by `custody.uplink` ----
    unanswered_acks: int = 0
    """The number of ACKs since the last PING or PROGRESS, in any session of the stay."""

    @property
    def key(self) -> RecordKey:
        """The record's key in the store."""
        return (*self.host_id, self.arrival_epoch)

    @property
    def is_enrolment(self) -> bool:
        """Whether the record only stands for a host that has never attached. One from store format 4 holds more."""
        return not self.host_id.incarnation and self.legacy is None

    @property
    def confirmed(self) -> bool:
        """Whether the host is known to have received a WELCOME in this stay. Always true for an enrolment's record."""
        return self.last_epoch >= self.arrival_epoch

    @property
    def session_confirmed(self) -> bool:
        """Whether the host is known to have received the newest WELCOME."""
        return self.last_epoch == self.session_epoch

    # ---- whereabouts. `now` is the monotonic time, and `wall` is UTC. ----

    def attach(self, channel: Channel, epoch: int) -> None:
        """Note that the attempt `epoch` has become a session on `channel`."""
        self.channel = channel
        self.highest_epoch = epoch
        self.moved_to = None
        self.away_since = 0

    def note_attempt(self, epoch: int) -> None:
        """Note in an enrolment's record that the attempt `epoch` has been given a join order."""
        self.highest_epoch = epoch

    def detach(self, last_heard_at: int, now: int, wall: int) -> None:
        """Note that the session has ended."""
        self.channel = None
        self.last_heard_at = last_heard_at
        self.away_from, self.away_since = now, wall

    def move_to(self, slot: int, epoch: int, now: int, wall: int) -> None:
        """Note that the attempt `epoch` at station `slot` has asked for the host's position."""
        self.moved_to = (slot, epoch)
        self.highest_epoch = epoch
        self.away_from, self.away_since = now, wall

    def resume_absence(self, now: int, wall: int) -> None:
        """Time the absence of a host whose record comes from the store or from a retired station."""
        self.away_from, self.away_since = now, self.away_since or wall
        self.is_resumed = True

    def correct_absence(self, base: int, lead: int) -> None:
        """Correct `away_since` if it was read from a clock that led by `lead`. `base` is UTC minus monotonic time."""
        if self.away_since and abs(self.away_since - lead - base - self.away_from) < SECOND:
            self.away_since -= lead

    # ---- the durable form ----

    def image(self) -> RecordImage:
        """Return a snapshot of the durable fields."""
        stream = self.stream
        return RecordImage(
            host_id=self.host_id,
            arrival_epoch=self.arrival_epoch,
            last_epoch=self.last_epoch,
            session_epoch=self.session_epoch,
            highest_epoch=self.highest_epoch,
            base=stream.base,
            base_cursor=stream.base_cursor,
            sent=stream.highest_sent if self.channel is None else UNKNOWN_POSITION,
            past=stream.past,
            moved_to=self.moved_to,
            join=self.join,
            gap=self.gap,
            tokens=self.tokens,
            ephemeral=self.ephemeral,
            away_since=self.away_since,
            shift=stream.shift,
            legacy=self.legacy,
        )

    @classmethod
    def of(cls, image: RecordImage) -> Record:
        """Rebuild the record of an absent host from its durable fields."""
        cursor = image.base_cursor
        return cls(
            HostId(*image.host_id),  # a program's own image may have a plain tuple
            image.arrival_epoch,
            StreamState(image.base, image.past, cursor, image.shift, acked_cursor=cursor, last_sent=image.sent),
            last_epoch=image.last_epoch,
            session_epoch=image.session_epoch,
            join=image.join,
            gap=image.gap,
            tokens=image.tokens,
            ephemeral=image.ephemeral,
            legacy=image.legacy,
            highest_epoch=image.highest_epoch,
            moved_to=image.moved_to,
            away_since=image.away_since,
        )
