"""The facts of the agent's state that have no tag of their own.

Such an optional fact is stored as `Acked` of the session `SESSION`, with its index in `OPTIONAL_FACTS` as the cursor
and its values in the list `forget`. An unknown index is skipped, and a stored state may lack any of these facts, so
each must have a safe meaning when it is missing.

    fact         durable before
    Proof        the facts that it supports: it is saved with the next fact
    Lost         the Welcomed of the session that reported it (the same Save)
    LastChange   nothing; only a compacted state has it
    Remembered   the Token that covers its messages (the same Save)
    Received     nothing; only stored states have it
    Stable       nothing; if it is lost, some messages are remembered for longer
    Present      the Acked, LateAck or Token that covers its events (the same Save)
    Excluded     nothing; if it is lost, a station reports the end again
    Marking      nothing; it is saved with the Given that records any doubt
    Expiring     the application's call returns (the same Save as its Queued facts, after them)
    Dated        the Acked, LateAck or Told that covers its event (the same Save as its Parked)
    Keyed        the application's call returns (the same Save as its Queued facts)
    KeysTrimmed  the next Keyed; if it is lost, some keys are remembered for longer
    SentTo       the Welcomed that replaces the last session (the same Save)
    Packed       the DATA of its pack (the same Save as the Queued or Sent that marks its messages as sent)
    PackAcked    `ack` returns; with the count 0, the Acked, LateAck or Token that covers its pack (the same Save)
    Unread       nothing; it follows its Given in the same Save
"""

from __future__ import annotations

from dataclasses import dataclass
from itertools import islice
from typing import Any, Final

from roamcast.middleware.mobile_host.fingerprints import split_rows
from roamcast.middleware.mobile_host.lifetimes import Instant, Lifetime
from roamcast.middleware.model.rows import Vector

SESSION: Final = -1
PRESENCES_MAX: Final = 10_000
"""The number of hosts whose presence the state keeps. The one that has been unchanged for longest is dropped first."""

OPEN_PACKS_MAX: Final = 1_000
"""The number of partly acknowledged packs that the state keeps. Only those that never come again accumulate."""

PresenceValue = tuple[str, int, int, bool]
"""A host, the low 32 bits of its incarnation, its epoch, and whether it is offline."""
Presences = dict[tuple[str, int], tuple[int, bool]]
"""The two halves of each `PresenceValue`, oldest first."""


@dataclass(frozen=True, slots=True)
class Proof:
    """The newest proof from a station, for the next HELLO."""

    proof: bytes


@dataclass(frozen=True, slots=True)
class Lost:
    """The messages `first` to `last` were stored, and no remaining station has them. A `Failed` fact overrides it."""

    incarnation32: int
    first: int
    last: int


@dataclass(frozen=True, slots=True)
class LastChange:
    """No message after this sequence number is a SUB or UNSUB."""

    number: int


@dataclass(unsafe_hash=True, slots=True)  # never changed, but freezing slows its construction
class Remembered:
    """The application has acknowledged these messages, which may exist at only one station; see repeats.py."""

    rows: tuple[bytes, ...]
    """As in fingerprints.py."""


@dataclass(frozen=True, slots=True)
class Received:
    """The form of `Remembered` in the states of releases up to 0.6.0."""

    messages: tuple[tuple[str, int, int, int, int, int], ...]
    """The arguments of `fingerprints.row_from` for each message."""


@dataclass(frozen=True, slots=True)
class Stable:
    """Every station has these entries, so the `Remembered` messages among them cannot come again."""

    vector: Vector


@dataclass(frozen=True, slots=True)
class Present:
    """The application has acknowledged these Presence events; see presence_order.py."""

    values: tuple[PresenceValue, ...]


@dataclass(frozen=True, slots=True)
class Marking:
    """Every run since this fact was saved has recorded its deliveries in `Given` facts; see redelivery.py.

    A state from release 0.1.0 has neither fact, and may hide deliveries.
    """


@dataclass(frozen=True, slots=True)
class Excluded:
    """The stations will never accept this incarnation again. A run with another public `key` must ask them anew."""

    code: str
    text: str
    key: str


@dataclass(frozen=True, slots=True)
class Expiring:
    """The queued messages `first` to `last` have this lifetime."""

    first: int
    last: int
    lifetime: Lifetime


@dataclass(frozen=True, slots=True)
class Dated:
    """The parked message `key` has these values of `Item.time` and `Item.expires`."""

    key: int
    time: int
    expires: int


@dataclass(frozen=True, slots=True)
class Keyed:
    """Messages were queued under idempotency keys, or such messages have new numbers; see key_table.py."""

    rows: bytes


@dataclass(frozen=True, slots=True)
class KeysTrimmed:
    """Only the newest `keep` idempotency keys are remembered."""

    keep: int


@dataclass(frozen=True, slots=True)
class SentTo:
    """`Hello.sent_to` for the sessions before the last one. Without this fact, any station may have any message."""

    vector: Vector


@dataclass(frozen=True, slots=True)
class Packed:
    """The queued messages `first` to `last` are one pack. This replaces a shorter pack that has not left the host."""

    first: int
    last: int


@dataclass(unsafe_hash=True, slots=True)  # never changed, but freezing slows its construction
class PackAcked:
    """The application has acknowledged the first `count` messages of a pack; see open_packs.py. 0 forgets the pack."""

    fingerprint: bytes
    count: int


@dataclass(frozen=True, slots=True)
class Unread:
    """By slot, how many messages at the end of the pack that the last `Given` names have not been given."""

    counts: Vector


OptionalFact = (
    Proof
    | Lost
    | LastChange
    | Received
    | Stable
    | Present
    | Marking
    | Excluded
    | Expiring
    | Dated
    | Keyed
    | KeysTrimmed
    | Remembered
    | SentTo
    | Packed
    | PackAcked
    | Unread
)
OPTIONAL_FACTS: Final[tuple[type[Any], ...]] = (
    Proof,
    Lost,
    LastChange,
    Received,
    Stable,
    Present,
    Marking,
    Excluded,
    Expiring,
    Dated,
    Keyed,
    KeysTrimmed,
    Remembered,
    SentTo,
    Packed,
    PackAcked,
    Unread,
)
"""Append only. An unknown index is skipped."""


def expiring(lifetimes: dict[int, Lifetime]) -> list[Expiring]:
    """Return the facts that list `lifetimes`, which are by sequence number."""
    return [Expiring(number, number, lifetime) for number, lifetime in lifetimes.items()]


def update_presences(presences: Presences, fact: Present) -> None:
    """Apply `fact` to `presences`."""
    for value in fact.values:
        presences.pop(value[:2], None)
        presences[value[:2]] = value[2:]
    for oldest in list(islice(presences, max(0, len(presences) - PRESENCES_MAX))):
        del presences[oldest]


def update_open_packs(counts: dict[bytes, int], fact: PackAcked) -> list[bytes]:
    """Apply `fact` to the acknowledged `counts`, by fingerprint. Return the packs that have made room for it."""
    counts.pop(fact.fingerprint, None)
    if fact.count:
        counts[fact.fingerprint] = fact.count
    dropped = [next(iter(counts))] if len(counts) > OPEN_PACKS_MAX else []
    for fingerprint in dropped:
        del counts[fingerprint]
    return dropped


def pack(fact: OptionalFact) -> list[Any]:
    """Return the field values of the `Acked` fact that stands for `fact`."""
    values: list[Any]
    match fact:
        case Remembered():
            values = [b"".join(fact.rows)]
        case PackAcked():
            values = [fact.fingerprint, fact.count]
        case Packed():
            values = [fact.first, fact.last]
        case Received(rows) | Present(rows):
            values = [value for row in rows for value in row]
        case Proof(data) | Keyed(data):
            values = [data]
        case Stable(vector) | SentTo(vector) | Unread(vector):
            values = list(vector)
        case Lost(incarnation32, first, last):
            values = [incarnation32, first, last]
        case LastChange(number) | KeysTrimmed(number):
            values = [number]
        case Excluded(code, text, key):
            values = [code, text, key]
        case Marking():
            values = []
        case Expiring(first, last, lifetime):
            values = [first, last, lifetime.ttl, *lifetime.start]
        case Dated(key, time, expires):
            values = [key, time, expires]
    return [SESSION, OPTIONAL_FACTS.index(type(fact)), [[SESSION, value] for value in values], []]


def unpack(index: int, pairs: Any) -> OptionalFact | None:
    """Reverse `pack`, given the cursor and the list `forget`. Return None for a fact of a later release."""
    if index >= len(OPTIONAL_FACTS):
        return None
    kind, values = OPTIONAL_FACTS[index], [value for _, value in pairs]
    if kind is Remembered:
        return Remembered(split_rows(*values))
    if kind is Received:
        return Received(_rows(values, 6))
    if kind is Present:
        return Present(_rows(values, 4))
    if kind is Expiring:
        first, last, ttl, *start = values
        return Expiring(first, last, Lifetime(ttl, Instant(*start)))
    fact: OptionalFact = kind(tuple(values)) if kind in (Stable, SentTo, Unread) else kind(*values)
    return fact


def _rows(values: list[Any], width: int) -> tuple[Any, ...]:
    return tuple(zip(*(values[start::width] for start in range(width)), strict=True))
