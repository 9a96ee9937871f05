"""A custody record: what a station keeps of one mobile host in one stay.

Source: causal-broadcast.md (b) 'Station state', one-order.md 3.1. Durable fields are those of RecordImage; the rest is
rebuilt: after a start `acked_c` is `base_cursor`, there is no channel, and nothing is sent.

What a custody record carries of topics, packed into its extensions: it goes wherever the record goes.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final

from roamcast.middleware.model.effects import Channel
from roamcast.middleware.model.rows import HostId, MessageId, SpoolItem, Vector
from roamcast.middleware.model.writes import RecordImage, RecordKey

SUBS, DEAD, SHOWN = "subs", "dead", "shown"
"""Names of the extensions."""

Subs = dict[int, MessageId]
"""Topic -> the SUB by which it is subscribed."""
Dead = dict[MessageId, tuple[str, bool]]
"""SUB that was ended by others than the host -> (topic, whether the host is known to know); (0, 0): every SUB."""
Shown = tuple[int, bool]
"""(attempt, attached): what was last said of the host's presence."""

_SUB = struct.Struct(">QIQ")
_DEAD = struct.Struct(">IQ?B")
_SHOWN = struct.Struct(">Q?")


def pack_subs(subs: Subs) -> bytes:
    """20 bytes a subscription."""
    return b"".join(_SUB.pack(topic, slot, n) for topic, (slot, n) in sorted(subs.items()))


def pack_dead(dead: Dead) -> bytes:
    """14 bytes and the name for each."""
    parts = []
    for (slot, n), (topic, told) in sorted(dead.items()):
        name = topic.encode()[:255]
        parts += [_DEAD.pack(slot, n, told, len(name)), name]
    return b"".join(parts)


def pack_shown(shown: Shown | None) -> bytes:
    """9 bytes, or none."""
    return b"" if shown is None else _SHOWN.pack(*shown)


def unpack(extensions: Mapping[str, bytes]) -> tuple[Subs, Dead, Shown | None]:
    """What the extensions say. Raises ValueError: they are not what `pack_...` has made."""
    try:
        subs = {topic: (slot, n) for topic, slot, n in _SUB.iter_unpack(extensions.get(SUBS, b""))}
        dead = dict(_dead(extensions.get(DEAD, b"")))
        shown = _SHOWN.unpack(extensions[SHOWN]) if SHOWN in extensions else None
    except (struct.error, ValueError) as error:
        raise ValueError(f"extensions of a custody record that nobody has made: {error}") from error
    return subs, dead, shown and (shown[0], shown[1])


def _dead(data: bytes) -> Iterator[tuple[MessageId, tuple[str, bool]]]:
    at = 0
    while at < len(data):
        slot, n, told, size = _DEAD.unpack_from(data, at)
        at += _DEAD.size + size
        name = data[at - size : at]
        if len(name) < size:
            raise ValueError("a name is cut off")
        yield (slot, n), (name.decode(), told)


def replaced(extensions: Iterable[tuple[str, bytes]], name: str, value: bytes) -> tuple[tuple[str, bytes], ...]:
    """The extensions with this one; without it if it is empty."""
    others = [pair for pair in extensions if pair[0] != name]
    return tuple(sorted([*others, (name, value)] if value else others))


ORDER = "order"
"""Extension that goes with a record wherever it goes: the place of its incarnation among the joins of its name."""

LOST = 0
"""As the station that is asked for custody: it is lost for good, the host itself is asked."""

EVERYWHERE = -1
"""As the former station of a record: that one is lost for good, and any living station may still hold something."""

ANYTHING: Final = 1 << 62
"""As the last position that was sent: a former life of the station may have sent it."""


@dataclass(slots=True)
class SpoolEntry:
    """One message in a spool, at a position of the present session (negative: from before it)."""

    position: int
    item: SpoolItem


@dataclass(slots=True, eq=False)
class Record:
    """State open: serves the host. moved: promised to `moved_to`. done: waits for RELEASED. tomb: expired."""

    host_id: HostId
    arrival_epoch: int
    state: str = "open"
    prev: int | None = None
    link: bool = False
    arrival_vector: Vector = ()
    arrival_position: int = 0
    ready: bool = False
    last_epoch: int = 0
    session_epoch: int = 0
    highest_epoch: int = 0
    base: Vector = ()
    base_cursor: int = 0
    closed: bool = False
    last_number: int = 0
    last_id: MessageId = (0, 0)
    send_floor: Vector = ()
    moved_to: tuple[int, int] | None = None
    successor_spooled: bool = False
    join: int = 0
    """Order of a join that is not confirmed yet; 0 = none."""
    gap: bool = False
    expiry_acked: bool = False
    ephemeral: bool = False
    away_since: int = 0
    extensions: tuple[tuple[str, bytes], ...] = ()
    shift: int = 0
    """Positions of session `sess` were given by a retired station: less this they are positions here."""
    # what the extensions say of topics
    subs: Subs = field(init=False)
    """As of `base`."""
    dead: Dead = field(init=False)
    shown: Shown | None = field(init=False)
    # volatile
    listed: frozenset[MessageId] = frozenset()
    """Of `dead`, what the WELCOME of the session has told."""
    noted: set[int] = field(default_factory=set)
    """Stations that know that the host of a lost one is here now."""
    asked: bool = False
    """The host has been told the fate of its own messages after the last loss."""
    channel: Channel | None = None
    acked_c: int = 0
    sent: int = 0
    """Position of the last frame (while the host stands at the front, the front's position counts instead)."""
    sent_before: int = 0
    """The last position of the log that was sent in earlier sessions of this stay."""
    spool: list[SpoolEntry] = field(default_factory=list)
    spool_bytes: int = 0
    trimmed: bool = False
    """Spool entries went in memory that the store still has."""
    served_bytes: int = 0
    """Bytes sent in this session in frames of the host's own."""
    unanswered_acks: int = 0
    """ACKs since the last PING or PROGRESS."""
    extended: bool = False
    """The session uses host link 1.2."""
    ping_us: int = 0
    heard: int = 0
    told_wait: int = 0
    """When the host was last told that its messages are not taken."""
    away_from: int = 0
    """Monotonic time since which there is no channel."""
    retry_at: int = 0
    retry_delay: int = 0

    def __post_init__(self) -> None:
        """Raises ValueError: the extensions are not what a station has made."""
        self.subs, self.dead, self.shown = unpack(dict(self.extensions))

    @property
    def key(self) -> RecordKey:
        """Its key in the store."""
        return (*self.host_id, self.arrival_epoch)

    @property
    def confirmed(self) -> bool:
        """The host is known to have been welcomed in this stay (the record of an enrolment is from the start)."""
        return self.last_epoch >= self.arrival_epoch

    @property
    def live(self) -> bool:
        """Open and counted in R: not a join that nobody has confirmed."""
        return self.state == "open" and not self.join

    @property
    def order(self) -> int:
        """The place of this incarnation among the joins of its name; 0: it was the first."""
        return self.join or int.from_bytes(dict(self.extensions).get(ORDER, b"")[:8], "big")

    def set_order(self, order: int) -> None:
        """The incarnation is bound with this place. The caller saves the record."""
        self.extensions = replaced(self.extensions, ORDER, order.to_bytes(8, "big"))

    def set_subs(self, subs: Subs) -> None:
        """Its subscriptions, as of `base`. The caller saves the record; so for the next two."""
        if subs != self.subs:
            self.subs = subs
            self.extensions = replaced(self.extensions, SUBS, pack_subs(subs))

    def set_dead(self, dead: Dead) -> None:
        """SUBs that others than the host have ended."""
        self.dead = dead
        self.extensions = replaced(self.extensions, DEAD, pack_dead(dead))

    def set_shown(self, shown: Shown | None) -> None:
        """What was last said of its host's presence."""
        self.shown = shown
        self.extensions = replaced(self.extensions, SHOWN, pack_shown(shown))

    def image(self) -> RecordImage:
        """The durable part, as it is now."""
        return RecordImage(*(getattr(self, name) for name in RecordImage.__slots__))

    @classmethod
    def of(cls, image: RecordImage) -> Record:
        """The record as a start finds it."""
        record = cls(**{name: getattr(image, name) for name in RecordImage.__slots__})
        record.acked_c = image.base_cursor
        record.sent = image.base_cursor
        record.sent_before = ANYTHING
        return record
