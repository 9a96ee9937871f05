"""Log entries, their payloads, and vectors indexed by slot.

A log entry (`Row`) is a station's only record of a message. It is the unit of the FIFO broadcast, the element of the
causal order, and the source of every replay. The entries that originate at one station form its *stream* and are
numbered 1, 2, ..., so (slot, n) identifies a message throughout the group.

A vector has one counter per slot. Missing trailing counters are 0, so vectors of different lengths can be compared and
merged.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from enum import IntEnum
from itertools import zip_longest
from typing import ClassVar, NamedTuple

MessageId = tuple[int, int]
"""(slot of the origin station, number in its stream)."""

COUNTER_MAX = (1 << 40) - 1
"""The highest number in a stream. The store packs slot and number into one integer key."""

CLOCK_MAX = (1 << 63) - 1
"""The highest value of a hybrid clock, in microseconds."""

COUNT_SHIFT = 8
"""In the store and between stations, an entry's kind has `Row.count` - 1 in the bits from this one on."""
KIND_MASK = (1 << COUNT_SHIFT) - 1

Vector = tuple[int, ...]
"""One counter per slot. The counter n at index k covers the entries 1 to n of stream k."""


class HostId(NamedTuple):
    """One incarnation of a host.

    It equals and prints as the plain tuple, which programs may use in its place in frames and stored records.
    """

    number: int
    """The host number: `enrolling slot << 32 | counter`."""
    incarnation: int
    """64 random bits, or 0 before the host's first attach."""

    def __repr__(self) -> str:
        return tuple.__repr__(self)


class Kind(IntEnum):
    """The type of a log entry, which determines its audience. The values are part of the wire and store formats.

    `MAIL` is a direct message from one host to another. It is unrelated to station mail (`causal_unicast`), which
    never enters this log.
    """

    BROADCAST = 0  # to every host
    MAIL = 1  # a direct message to the host `addressee`
    REFUSED = 2  # to the sender: its message was refused, e.g. because the recipient is unknown, revoked or has left
    ENROL = 3  # to no host: `host` becomes a member; the payload is its first progress
    BIND = 4  # to no host: the record created by enrolment is bound to `incarnation`
    JOIN = 5  # to no host: a new `incarnation` of `host` has joined
    LEAVE = 6  # to no host: `host` has left permanently
    EXPIRE = 7  # to no host, and without effect: releases with store format 4 wrote it when a host expired
    TOPIC = 8  # to the hosts that are subscribed to topic `addressee` at this point of the order
    RETAINED = 9  # like TOPIC, and becomes the topic's retained message
    CLEAR = 10  # like TOPIC, and clears the topic's retained message
    SUB = 11  # to the sender: its subscription to topic `addressee` begins here
    UNSUB = 12  # to the sender: its subscription to topic `addressee` ends here
    NOSUB = 13  # like UNSUB, because the subscription was refused
    ONLINE = 14  # to the subscribers of the presence of `host`: it has attached with epoch `number`
    OFFLINE = 15  # like ONLINE: the host has been away since epoch `number`
    PROGRESS = 16  # to no host: the payload changes the replicated state of some hosts (`model.host_state`)
    REPORT = 17  # to the host `addressee`: the outcome of some of its direct messages (`model.reports`)


CONTROL_KINDS = frozenset({Kind.ENROL, Kind.BIND, Kind.JOIN, Kind.LEAVE, Kind.EXPIRE, Kind.PROGRESS})
TOPIC_KINDS = frozenset({Kind.TOPIC, Kind.RETAINED, Kind.CLEAR})
MESSAGE_KINDS = TOPIC_KINDS | {Kind.BROADCAST, Kind.MAIL}
"""The kinds that carry a host's message to other hosts."""
SUBSCRIPTION_KINDS = frozenset({Kind.SUB, Kind.UNSUB, Kind.NOSUB})
REFUSAL_KINDS = frozenset({Kind.REFUSED, Kind.NOSUB})
PRESENCE_KINDS = frozenset({Kind.ONLINE, Kind.OFFLINE})
VALUE_KINDS = frozenset({Kind.RETAINED}) | PRESENCE_KINDS
"""The kinds that can become a topic's retained message."""
DIRECT_KINDS = frozenset({Kind.MAIL, Kind.REFUSED, Kind.REPORT})
"""The kinds whose audience is the host `addressee`."""
STATION_KINDS = CONTROL_KINDS | PRESENCE_KINDS | {Kind.REPORT}
"""The kinds that a station creates itself. Their `number` is not a host's sequence number."""

PRESENCE_PREFIX = "$presence/"
"""The name of a host's presence topic is this, followed by the host's name."""
PRESENCE = 1 << 62
"""The presence topic of host h has the number `PRESENCE | h`. Configured topics have smaller numbers."""

WILDCARD = "*"
"""In place of a host's name: all members of a family."""
HOST_BITS = 42
"""The width of a host number."""
FAMILIES_FROM = 1 << HOST_BITS
"""The lowest number of a topic family. A family's number is a multiple of this, and is also that of its *wildcard*, the
subscription to all members. The member of host h has the number `family | h`. Presence is the family `PRESENCE`."""


def enrolling_slot(host: int) -> int:
    """Return the slot of the station that has enrolled the host with this number."""
    return host >> 32


def wildcard_of(topic: int) -> int:
    """Return the wildcard that covers `topic`, which may be that wildcard itself; 0 for an ordinary topic."""
    return topic & -FAMILIES_FROM


def owner_of(topic: int) -> int:
    """Return the host to which a member of a family belongs; 0 for a wildcard or an ordinary topic."""
    return topic % FAMILIES_FROM if topic >= FAMILIES_FROM else 0


def is_wildcard(topic: int) -> bool:
    """Return whether `topic` stands for all members of a family."""
    return topic >= FAMILIES_FROM and not topic % FAMILIES_FROM


@dataclass(frozen=True, slots=True)
class Steps:
    """The timestamps of an entry in transit, as deltas from the previous entry of its stream."""

    clock: int
    """The increase of the hybrid clock; 0 if `Row.hlc` holds the absolute value."""
    entries: tuple[tuple[int, int], ...]
    """(slot, increase) pairs of the vector timestamp, each at least 1. `Row.stamp` holds the other changes."""


@dataclass(slots=True)
class Row:
    """A log entry: one message, a pack of them, or a membership event.

    Only `position` (set once), `item` (a cache) and `lean` change after the entry is stored. An entry that arrives with
    `steps` has them converted to absolute values just before it is stored.
    """

    slot: int
    """The slot of the origin station."""
    n: int
    """The number in the origin's stream, from 1."""
    stamp: tuple[tuple[int, int], ...]
    """The vector timestamp, as the (slot, value) pairs that differ from entry n - 1 of the same stream. The origin's
    own component is always n and is omitted."""
    hlc: int
    """The origin's hybrid clock when it created the entry, in UTC microseconds."""
    kind: Kind
    host: int
    """The sender's host number, or the host that a control entry concerns; 0 for none."""
    incarnation: int
    """That host's incarnation (64 bits)."""
    number: int
    """The sender's sequence number. For JOIN, the incarnation's rank; for presence, the epoch."""
    sender_cursor: tuple[int, int]
    """(epoch, cursor) of the sender's DATA: what it had received before sending. The audit derives causality from it.
    For presence, (rank of the incarnation, 0). For JOIN, the session and its first position."""
    addressee: int
    """The host number for `DIRECT_KINDS`; the topic number for topics, subscriptions and presence; otherwise 0."""
    item: bytes | None
    """The payload: an encoded `Item`, exactly as hosts receive it. For ENROL and PROGRESS, see `pack_progress`; empty
    for other control entries. None if it is not in memory and must be loaded from the store."""
    size: int
    """The length of the payload in bytes."""
    position: int | None = None
    """The index in this station's log, from 1; None while the entry waits for its causal predecessors."""
    lean: bool = False
    """True for a header-only entry: a direct message whose payload is stored only at other stations."""
    steps: Steps | None = None
    """The delta-encoded timestamps of an entry in transit; None in the message table."""
    timestamp: int = 0
    """The timestamp that the agent set on a topic message, which is the same in every duplicate; 0 if `hlc` applies.
    For a direct message, the `Report.tag` if it asks for an arrival report, and otherwise 0. For REFUSED, the
    `custody.reuse.checksum` of the refused message."""
    expires: int = 0
    """As in `Item`."""
    count: int = 1
    """The number of messages in a pack (`model.packs`), or in the pack that it refuses. `number` is the last one's."""

    @property
    def held(self) -> int:
        """The payload bytes that this station holds, in memory or in the store."""
        return 0 if self.lean else self.size

    @property
    def asks(self) -> bool:
        """Whether this is a direct message that asks for an arrival report."""
        return self.timestamp > 0 and self.kind is Kind.MAIL

    @property
    def id(self) -> MessageId:
        """The message id, (slot, n)."""
        return (self.slot, self.n)


@dataclass(unsafe_hash=True, slots=True)  # never changed, but freezing slows its construction
class SpoolItem:
    """A message in a host's stream or spool, or a retained message. The first four fields are as in `Row`."""

    slot: int
    n: int
    item: bytes | None
    size: int
    topic: int = 0
    """The number of the topic or wildcard through which the host receives the message; 0 for none."""
    sub: MessageId = (0, 0)
    """The id of the SUB entry that subscribed the host to `topic`."""
    expires: int = field(default=0, compare=False)
    """`Row.expires` in a host's stream. It is not stored or sent, because the payload has it."""
    count: int = 1
    """As in `Row`."""
    lean: ClassVar[bool] = False
    """As in `Row`: a spool item is never header-only."""


@dataclass(unsafe_hash=True, slots=True)  # never changed, but freezing slows its construction
class Item:
    """A decoded payload (`Row.item`): one message or pack as the agent receives it in a MSG frame."""

    slot: int
    """With `n`, the message's id."""
    n: int
    sender: str
    """The sending host's name."""
    incarnation32: int
    """The low 32 bits of the sender's incarnation."""
    number: int
    """As in `Row`."""
    kind: Kind
    body: bytes
    topic: str = ""
    """The topic's name, for the kinds that have a topic."""
    hlc: int = 0
    """The message's timestamp, for the same kinds. On a topic, the largest (hlc, slot) is the newest message."""
    time: int = 0
    """The wall clock of the station that accepted a host's message, in UTC microseconds; 0 if it is unknown."""
    expires: int = 0
    """The time by that clock from which the message is no longer given to applications; 0 for never."""
    is_placeholder: bool = False
    """True if the message has expired, and the station has left out its body."""
    count: int = 1
    """As in `Row`."""

    def as_of(self, wall: int) -> Item:
        """Return the item for an agent that understands lifetimes: a placeholder if it has expired at `wall`."""
        return replace(self, body=b"", is_placeholder=True) if has_expired(self.expires, wall) else self


def numbers_of(last: int, count: int) -> range:
    """Return the sequence numbers of the messages in a frame, an entry or an item with this `number` and `count`."""
    return range(last - count + 1, last + 1)


def has_expired(expires: int, wall: int) -> bool:
    """Return whether a message with this value of `Item.expires` has expired at the UTC time `wall`."""
    return 0 < expires <= wall


def merged(a: Sequence[int], b: Sequence[int]) -> Vector:
    """Return the componentwise maximum."""
    return tuple(x if x >= y else y for x, y in zip_longest(a, b, fillvalue=0))


def raised(base: Vector, by: Vector) -> Vector:
    """Return the componentwise maximum: `by` itself if it covers `base`, so that many records can share one tuple."""
    return by if covers(by, base) else merged(base, by)


def minimum(a: Sequence[int], b: Sequence[int]) -> Vector:
    """Return the componentwise minimum."""
    return tuple(x if x <= y else y for x, y in zip_longest(a, b, fillvalue=0))


def covers(a: Sequence[int], b: Sequence[int]) -> bool:
    """Return whether `a` >= `b` in every component."""
    return all(x >= y for x, y in zip_longest(a, b, fillvalue=0))


def entry(vector: Sequence[int], slot: int) -> int:
    """Return the counter of `slot`; 0 if the vector is too short."""
    return vector[slot] if slot < len(vector) else 0
