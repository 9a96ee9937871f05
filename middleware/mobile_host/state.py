"""The agent's durable state: the facts in a `Save`, and the image that results from applying them.

`AgentImage.apply` defines the meaning of every fact. The simulator uses the image as its disk, and the state file holds
the facts as records. A fact is stored as its index in `_FACTS` and its field values in order, so neither may be
reordered.

    fact                durable before
    NewIncarnation      its first HELLO
    Epoch               its HELLO; otherwise a delayed HELLO from before a crash could pass for a newer one
    Queued, QueuedMany  their DATA, and before the application's call returns
    Sent                the DATA of every number that it covers
    Welcomed            the first ACK of the session
    Acked               the ACK, PING, HELLO or SEEN that reports it, and before `ack` returns
    LateAck, Unparked   `ack` returns
    OutboxTrimmed       the Acked that covers one of its messages (the same Save at the latest)
    Parked              the Acked, LateAck or Told that covers its event (the same Save)
    SubsEnded.ended     the first ACK of the session whose WELCOME reported it, after which it is not repeated
    SubsEnded.told      nothing; if it is lost, the notice is delivered again
    Told                nothing; if it is lost, the notice is delivered again
    Token               an entry that it covers is delivered (see resume_token.py), a frame reports it, or `ack` returns
    Stamped             the DATA of its messages
    Failed              the OutboxTrimmed, Welcomed or Acked that covers its message (the same Save)
    Given               a session's first message is delivered; later ones are only written (see redelivery.py)
    Unfinished          the Acked, LateAck or Token that covers its SUB (the same Save)
    Stations            nothing; if it is lost, the previous list is used

optional_facts.py has the facts without a tag of their own.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, fields
from itertools import accumulate, groupby, pairwise, repeat, starmap, takewhile, zip_longest
from operator import itemgetter
from typing import Any, Final, cast

from roamcast.middleware.mobile_host import optional_facts
from roamcast.middleware.mobile_host.fingerprints import Unstable, forget, row_from, unstable_of
from roamcast.middleware.mobile_host.key_table import KeyTable
from roamcast.middleware.mobile_host.lifetimes import Lifetime
from roamcast.middleware.mobile_host.optional_facts import (
    Dated,
    Excluded,
    Expiring,
    Keyed,
    KeysTrimmed,
    LastChange,
    Lost,
    Marking,
    OptionalFact,
    PackAcked,
    Packed,
    Presences,
    Present,
    Proof,
    Received,
    Remembered,
    SentTo,
    Stable,
    Unread,
)
from roamcast.middleware.model import payloads
from roamcast.middleware.model.rows import Kind, MessageId, Vector

Station = tuple[str, int, str, bytes]
"""(id, slot, endpoint, CURVE public key Z85), as in WELCOME."""


SENT_KINDS: Final = (0, Kind.TOPIC, Kind.RETAINED, Kind.SUB, Kind.UNSUB)
"""The valid values of `Queued.kind`."""
FAILED_MAX: Final = 1_000
"""The number of `Failed` facts that the state keeps, and of `Lost` facts."""
CHANGE_KINDS: Final = (Kind.SUB, Kind.UNSUB)


@dataclass(frozen=True, slots=True)
class Checkpoint:
    """The first fact of a compacted state. It sets the scalar fields of `AgentImage` and clears the rest."""

    incarnation: int
    epoch: int
    last: int
    last_epoch: int
    cursor: int
    highest: int
    gap: bool
    lost: bool
    highest_sent: int = -1
    """-1 in records of releases that lacked the field: every message may have been sent."""


@dataclass(frozen=True, slots=True)
class NewIncarnation:
    """The host has a new incarnation: sequence numbers restart at 1, and the outbox is empty."""

    incarnation: int
    last: int
    """The slot of the station that enrolled the host."""
    lost: bool
    """Whether StateLost must be delivered."""


@dataclass(frozen=True, slots=True)
class Epoch:
    """Epochs up to this one have been used."""

    epoch: int


@dataclass(unsafe_hash=True, slots=True)  # never changed, but freezing slows its construction
class Queued:
    """A message has received its sequence number and is in the outbox, or a placeholder has replaced it there."""

    number: int
    to: str | None
    """The recipient or topic; None for every host."""
    body: bytes
    sent: bool = True
    """Whether it may be sent at once. Otherwise a `Sent` fact precedes its DATA."""
    kind: int = 0
    """As in TopicData; 0 for a broadcast or a direct message."""


@dataclass(frozen=True, slots=True)
class QueuedMany:
    """The `Queued` facts of several messages of one call, with consecutive numbers from `number` on."""

    number: int
    to: str | None
    bodies: Sequence[bytes]
    sent: bool
    kind: int


@dataclass(frozen=True, slots=True)
class Sent:
    """Messages up to this sequence number may have been sent."""

    upto: int


@dataclass(frozen=True, slots=True)
class OutboxTrimmed:
    """Messages up to this sequence number are stored at a station."""

    upto: int


@dataclass(frozen=True, slots=True)
class Welcomed:
    """Session `last_epoch` has opened at station `last`. Its positions begin after `cursor`."""

    last: int
    last_epoch: int
    cursor: int
    gap: bool
    """Whether a Discontinuity must be delivered."""
    last_number: int
    """Messages up to this sequence number are stored at a station."""
    lost: bool = False
    """Whether StateLost must be delivered, because the stations know an older incarnation of this host."""


@dataclass(unsafe_hash=True, slots=True)  # never changed, but freezing slows its construction
class Acked:
    """The application has acknowledged session `last_epoch` up to `cursor`."""

    last_epoch: int
    cursor: int
    forget: tuple[MessageId, ...] = ()
    """Late acknowledgements that are no longer needed."""
    seen: tuple[tuple[int, int], ...] = ()
    """The changed entries (slot, n) of `AgentImage.seen`."""


@dataclass(frozen=True, slots=True)
class LateAck:
    """The application has acknowledged message (slot, n), whose position in the next session is not known yet."""

    slot: int
    n: int


@dataclass(frozen=True, slots=True)
class Told:
    """The application has acknowledged every Discontinuity and StateLost so far."""


@dataclass(frozen=True, slots=True)
class SubsEnded:
    """A change to the record of subscriptions that stations have ended. Each is identified by its SUB."""

    ended: tuple[tuple[int, int, str], ...] = ()
    """New ends (slot, n, topic), which must be delivered."""
    told: tuple[MessageId, ...] = ()
    """Ends that the application has acknowledged. They are remembered, because stations may repeat them."""
    settled: tuple[MessageId, ...] = ()
    """Ends that no station repeats any more, and that are forgotten."""


@dataclass(frozen=True, slots=True)
class Stations:
    """The complete list of stations that serve hosts."""

    stations: tuple[Station, ...]


@dataclass(frozen=True, slots=True)
class Parked:
    """An event that the application has not finished is kept here instead of at the station; see parking.py."""

    key: int
    """Ascending in the order of delivery."""
    event: tuple[Any, ...]


@dataclass(frozen=True, slots=True)
class Unparked:
    """The application has finished a parked event."""

    key: int


@dataclass(frozen=True, slots=True)
class Token:
    """The durable part of the resume token; see `ResumeToken`. Empty vectors mean that there is none."""

    acked: Vector
    past: Vector
    acked_sub: int = 0
    """The sequence number of a SUB that is acknowledged while its retained message is not; 0 if there is none. `acked`
    does not cover that SUB yet."""


@dataclass(frozen=True, slots=True)
class Stamped:
    """Queued topic messages have received their timestamps, which every retransmission repeats."""

    timestamps: tuple[tuple[int, int], ...]
    """(sequence number, timestamp) pairs."""


@dataclass(unsafe_hash=True, slots=True)  # never changed, but freezing slows its construction
class Given:
    """The messages that the application may have been given; see redelivery.py. It replaces the previous such fact."""

    marks: tuple[tuple[int, int], ...] = ()
    """(slot, n) pairs: the messages of that slot up to n."""
    boot: str = ""
    """While a session may raise the marks without a sync, the boot of the operating system; otherwise empty."""
    doubt: bool = False
    """Whether further messages may have been given."""


@dataclass(frozen=True, slots=True)
class Failed:
    """A message has left the outbox in another state than `stored`, or has lost that state."""

    incarnation32: int
    number: int
    state: str
    """As in `effects.Receipt`: refused, expired, lost, unknown or renumbered."""
    reason: str = ""
    became: tuple[int, ...] = ()
    """For renumbered, the message's new incarnation32 and number."""


@dataclass(frozen=True, slots=True)
class Unfinished:
    """The application has acknowledged a SUB to a wildcard, but not all of its retained messages.

    This fact replaces the previous one of its type.
    """

    number: int = 0
    """The sequence number of the SUB; 0 if there is none."""
    after: int = 0
    """The owner of the last retained message that is acknowledged."""


Fact = (
    Checkpoint
    | NewIncarnation
    | Epoch
    | Queued
    | Sent
    | OutboxTrimmed
    | Welcomed
    | Acked
    | LateAck
    | Told
    | Stations
    | SubsEnded
    | Parked
    | Unparked
    | Token
    | Stamped
    | Given
    | Failed
    | Unfinished
    | QueuedMany
    | OptionalFact
)


_FACTS: Final[tuple[type[Any], ...]] = (
    Checkpoint,
    NewIncarnation,
    Epoch,
    Queued,
    OutboxTrimmed,
    Welcomed,
    Acked,
    LateAck,
    Told,
    Stations,
    Sent,
    SubsEnded,
    Parked,
    Unparked,
    Token,
    Stamped,
    Given,
    Failed,
    Unfinished,
    QueuedMany,
)
"""A fact's tag on disk is its index here: append only."""

_FIELDS: Final = {kind: (tag, [one.name for one in fields(kind)]) for tag, kind in enumerate(_FACTS)}
_QUEUED_TAG: Final = _FACTS.index(Queued)
_ACKED_TAG: Final = _FACTS.index(Acked)


def to_plain(fact: Fact) -> list[Any]:
    """Return a fact's tag and field values.

    The payload of Queued is stored as its body and, last, its properties. Those and a default `kind` are omitted if
    possible. QueuedMany has all bodies in one string and all properties in another, each after a string of their sizes.
    """
    if type(fact) is Queued:
        properties, body = payloads.split(fact.body)
        plain = [_QUEUED_TAG, fact.number, fact.to, body, fact.sent]
        return [*plain, fact.kind, properties] if properties else [*plain, fact.kind] if fact.kind else plain
    if type(fact) is QueuedMany:
        is_bare = payloads.MARKER not in b"".join(fact.bodies)
        headers, bodies = ((), fact.bodies) if is_bare else zip(*map(payloads.split, fact.bodies), strict=True)
        return [_FIELDS[QueuedMany][0], fact.number, fact.to, fact.sent, fact.kind, *_joined(bodies), *_joined(headers)]
    if (layout := _FIELDS.get(type(fact))) is None:
        return [_ACKED_TAG, *optional_facts.pack(cast(OptionalFact, fact))]
    tag, names = layout
    return [tag, *[getattr(fact, name) for name in names]]


def _joined(parts: Sequence[bytes]) -> tuple[bytes, bytes]:
    return struct.pack(f">{len(parts)}I", *map(len, parts)), b"".join(parts)


def _parts(sizes: bytes, joined: bytes) -> list[bytes]:
    ends = list(accumulate((int.from_bytes(sizes[at : at + 4]) for at in range(0, len(sizes), 4)), initial=0))
    if ends[-1] != len(joined):
        raise ValueError("the sizes of queued messages do not match their bodies")
    return [joined[start:end] for start, end in pairwise(ends)]


def leading(numbers: Iterable[int], upto: int) -> list[int]:
    """Return those of the ascending `numbers` that do not exceed `upto`."""
    return list(takewhile(upto.__ge__, numbers))


def shorten_packs(packs: dict[int, int], highest: int) -> None:
    """Take the messages after the number `highest` out of `packs`, which is as in `AgentImage`."""
    for first in [first for first, last in packs.items() if last > highest]:
        if first < highest:
            packs[first] = highest
        else:
            del packs[first]


def _ids(plain: Any) -> tuple[MessageId, ...]:
    return tuple((slot, n) for slot, n in plain)


def from_plain(plain: Any) -> Fact:
    """Reverse `to_plain`; lists may stand for tuples. Other input raises TypeError, ValueError or IndexError."""
    tag, *values = plain
    if _FACTS[tag] is Acked:
        last_epoch, cursor, forget, seen = values
        optional = optional_facts.unpack(cursor, forget) if last_epoch == optional_facts.SESSION else None
        return optional or Acked(last_epoch, cursor, _ids(forget), _ids(seen))
    if _FACTS[tag] is SubsEnded:
        ended, told, settled = values
        return SubsEnded(tuple((slot, n, topic) for slot, n, topic in ended), _ids(told), _ids(settled))
    if _FACTS[tag] is Stations:
        return Stations(tuple((id_, slot, endpoint, key) for id_, slot, endpoint, key in values[0]))
    if _FACTS[tag] is Parked:
        key, event = values
        return Parked(key, tuple(tuple(value) if isinstance(value, list) else value for value in event))
    if _FACTS[tag] is Token:
        acked, past, acked_sub = values
        return Token(tuple(acked), tuple(past), acked_sub)
    if _FACTS[tag] is Stamped:
        return Stamped(_ids(*values))
    if _FACTS[tag] is Given:
        marks, boot, doubt = values
        return Given(_ids(marks), boot, doubt)
    if _FACTS[tag] is Failed:
        incarnation32, number, state, reason, became = values
        return Failed(incarnation32, number, state, reason, tuple(became))
    if _FACTS[tag] is QueuedMany:
        number, to, sent, kind, *strings = values
        pairs = zip_longest(_parts(*strings[:2]), _parts(*strings[2:]), fillvalue=b"")
        bodies = tuple(_queued(0, to, body, sent, kind, headers).body for body, headers in pairs)
        return QueuedMany(number, to, bodies, sent, kind)
    fact: Fact = _queued(*values) if _FACTS[tag] is Queued else _FACTS[tag](*values)
    return fact


def _queued(
    number: int, to: str | None, body: bytes, sent: bool = True, kind: int = 0, properties: bytes = b""
) -> Queued:
    if kind not in SENT_KINDS or not isinstance(properties, bytes):
        raise ValueError(f"a queued message of kind {kind} needs a later release")
    return Queued(number, to, payloads.join(properties, body), sent, kind)


def add_failure(failures: dict[tuple[int, int], Failed], fact: Failed) -> None:
    """Add `fact` under its incarnation32 and number. Beyond FAILED_MAX, drop that of the earliest message."""
    failures[fact.incarnation32, fact.number] = fact
    if len(failures) > FAILED_MAX:
        oldest_incarnation = next(iter(failures))[0]
        del failures[min(message for message in failures if message[0] == oldest_incarnation)]


@dataclass(slots=True)
class AgentImage:
    """The in-memory form (*image*) of the agent's whole stored state. Incarnation 0 means that there is none yet."""

    incarnation: int = 0
    epoch: int = 0
    """The highest epoch used."""
    last: int = 0
    """The slot of the last session's station."""
    last_epoch: int = 0
    """The epoch of the last session."""
    cursor: int = 0
    """The position up to which the application has acknowledged that session."""
    highest: int = 0
    """The highest sequence number assigned."""
    highest_sent: int = 0
    """Messages up to this number may have been sent."""
    sent_to: Vector = ()
    """See `SentTo`."""
    gap: bool = False
    """Whether a Discontinuity is unacknowledged."""
    lost: bool = False
    """Whether a StateLost is unacknowledged."""
    outbox: dict[int, tuple[str | None, bytes, int]] = field(default_factory=dict)
    """Sequence number -> (to, body, kind) as in Queued, ascending."""
    late: dict[MessageId, None] = field(default_factory=dict)
    """Late acknowledgements, oldest first."""
    seen: dict[int, int] = field(default_factory=dict)
    """Slot -> n: each message of that slot up to n is acknowledged, or was not for this host."""
    ended: dict[MessageId, str | None] = field(default_factory=dict)
    """SUB -> topic of an ended subscription, or None once the application has acknowledged the end."""
    stations: tuple[Station, ...] = ()
    """The newest list from a station; empty if there is none."""
    parked: dict[int, tuple[Any, ...]] = field(default_factory=dict)
    """Key -> event, ascending; see Parked. They outlive an incarnation."""
    token: Token = Token((), ())
    unfinished: Unfinished = Unfinished()
    timestamps: dict[int, int] = field(default_factory=dict)
    """Sequence number -> timestamp, for the messages in the outbox that have one."""
    packs: dict[int, int] = field(default_factory=dict)
    """The first sequence number -> the last, for the packs in the outbox, ascending."""
    open_packs: dict[bytes, int] = field(default_factory=dict)
    """Fingerprint -> count, as in `PackAcked`. They outlive an incarnation."""
    given: Given = field(default_factory=Given)
    unread: Vector = ()
    """See `Unread`."""
    failed: dict[tuple[int, int], Failed] = field(default_factory=dict)
    """The newest failures by incarnation32 and number, oldest first. They outlive an incarnation."""
    lost_ranges: tuple[Lost, ...] = ()
    """The newest losses, oldest first. They outlive an incarnation."""
    proof: bytes = b""
    last_change: int = 0
    """See `LastChange`."""
    unstable: Unstable = field(default_factory=unstable_of)
    presences: Presences = field(default_factory=dict)
    is_marking: bool = False
    """See `Marking`."""
    excluded: Excluded | None = None
    lifetimes: dict[int, Lifetime] = field(default_factory=dict)
    """Sequence number -> lifetime, for the messages in the outbox that have one."""
    dates: dict[int, Dated] = field(default_factory=dict)
    """By key, for the parked messages that have a time."""
    keys: KeyTable = field(default_factory=KeyTable)
    """The idempotency keys. They outlive an incarnation."""

    def apply(self, fact: Fact) -> None:
        """Apply one fact."""
        match fact:
            case Queued():  # the frequent facts come first, and without sub-patterns, which are slow
                self.outbox[fact.number] = (fact.to, fact.body, fact.kind)
                if self.lifetimes:  # the number may be that of a withdrawn or expired message
                    self.lifetimes.pop(fact.number, None)
                if fact.number > self.highest:
                    self.highest = fact.number
                if fact.sent and fact.number > self.highest_sent:
                    self.highest_sent = fact.number
                if fact.kind in CHANGE_KINDS and fact.number > self.last_change:
                    self.last_change = fact.number
            case Acked():
                # A position has a meaning only in its own session, whereas the ids below have one in all sessions.
                if fact.last_epoch == self.last_epoch:
                    self.cursor = fact.cursor
                self.seen.update(fact.seen)
                for message_id in fact.forget:
                    self.late.pop(message_id, None)
            case Given():
                self.given, self.unread = fact, ()
            case PackAcked():
                optional_facts.update_open_packs(self.open_packs, fact)
            case QueuedMany(first, to, bodies, sent, kind):
                numbers = range(first, first + len(bodies))
                self.outbox.update(zip(numbers, zip(repeat(to), bodies, repeat(kind), strict=False), strict=True))
                for number in numbers if self.lifetimes else ():
                    self.lifetimes.pop(number, None)
                self.apply(Queued(numbers[-1], to, bodies[-1], sent, kind))
            case Packed():
                self.packs[fact.first] = fact.last
            case OutboxTrimmed():
                self._trim(fact.upto)
            case Token():
                self.token = fact
            case Remembered():
                self.unstable += fact.rows
            case Proof():
                self.proof = fact.proof
            case Received():
                self.unstable.extend(row_from(*message) for message in fact.messages)
            case Stable():
                forget(self.unstable, fact.vector)
            case Present():
                optional_facts.update_presences(self.presences, fact)
            case Expiring(first, last, lifetime):
                self.lifetimes.update(dict.fromkeys(range(first, last + 1), lifetime))
            case Keyed():
                self.keys.update(fact.rows)
            case KeysTrimmed():
                self.keys.trim(fact.keep)
            case Dated():
                self.dates[fact.key] = fact
            case Lost():
                self.lost_ranges = (*self.lost_ranges, fact)[-FAILED_MAX:]
            case LastChange(number):
                self.last_change = number
            case SentTo(vector):
                self.sent_to = vector
            case Unread(counts):
                self.unread = counts
            case Excluded():
                self.excluded = fact
            case Marking():
                self.is_marking = True
            case Failed():
                add_failure(self.failed, fact)
            case Unfinished():
                self.unfinished = fact
            case Stamped(timestamps):
                self.timestamps.update(timestamps)
            case Sent(upto):
                self.highest_sent = max(self.highest_sent, upto)
            case LateAck(slot, n):
                self.late[slot, n] = None
            case Welcomed(last, last_epoch, cursor, gap, last_number, lost):
                self.lost = self.lost or lost
                self.last = last
                self.last_epoch = last_epoch
                self.cursor = cursor
                self.epoch = max(self.epoch, last_epoch)
                self.gap = self.gap or gap
                # The stations may have lost the newest presence. The saved values would make the agent skip what they
                # still have as outdated.
                if gap:
                    self.presences = {}
                self._trim(last_number)
            case Epoch(epoch):
                self.epoch = max(self.epoch, epoch)
            case Told():
                self.gap = self.lost = False
            case SubsEnded():
                self._end(fact)
            case Stations(stations):
                self.stations = stations
            case Parked(key, event):
                self.parked[key] = event
                self.dates.pop(key, None)
            case Unparked(key):
                self.parked.pop(key, None)
                self.dates.pop(key, None)
            case NewIncarnation(incarnation, last, lost):
                # The late acknowledgements stay, because the new incarnation's stream may repeat old messages.
                self.incarnation = incarnation
                self.excluded = None
                self.last = last
                self.last_epoch = self.cursor = self.highest = self.highest_sent = self.last_change = 0
                self.lost = self.lost or lost
                self.outbox = {}
                self.sent_to = ()
                self.seen = {}
                self.ended = {}
                self.token = Token((), ())
                self.unfinished = Unfinished()
                self.timestamps = {}
                self.lifetimes = {}
                self.packs = {}
            case Checkpoint():
                self._restore(fact)

    def snapshot(self) -> tuple[Fact, ...]:
        """Return facts that rebuild this image from an empty one."""
        head = Checkpoint(
            incarnation=self.incarnation,
            epoch=self.epoch,
            last=self.last,
            last_epoch=self.last_epoch,
            cursor=self.cursor,
            highest=self.highest,
            gap=self.gap,
            lost=self.lost,
            highest_sent=self.highest_sent,
        )
        late = [LateAck(slot, n) for slot, n in self.late]
        known = tuple(sub for sub, topic in self.ended.items() if topic is None)
        ends = SubsEnded(tuple((*sub, topic) for sub, topic in self.ended.items() if topic is not None), known)
        acked = Acked(self.last_epoch, self.cursor, (), tuple(self.seen.items()))
        parked = [Parked(key, event) for key, event in self.parked.items()]
        stamped = Stamped(tuple(self.timestamps.items()))
        optional: list[tuple[Fact, object]] = [
            (ends, self.ended),
            (self.token, self.token.acked),
            (stamped, self.timestamps),
            (self.given, self.given != Given()),
            (Unread(self.unread), self.unread),
            (self.unfinished, self.unfinished.number),
            (Proof(self.proof), self.proof),
            (Marking(), self.is_marking),
            (LastChange(self.last_change), self.last_change != self.highest),
            (SentTo(self.sent_to), self.sent_to),
            (Remembered(tuple(self.unstable)), self.unstable),
            (Present(tuple((*host, *order) for host, order in self.presences.items())), self.presences),
            (Keyed(bytes(self.keys)), self.keys),
        ]
        used = [fact for fact, content in optional if content]
        used += [*self.failed.values(), *self.lost_ranges]
        if self.excluded is not None:
            used.append(self.excluded)
        used += [*starmap(Packed, self.packs.items()), *starmap(PackAcked, self.open_packs.items())]
        used += [*optional_facts.expiring(self.lifetimes), *self.dates.values()]
        return (head, *self._queued_facts(), *late, *parked, acked, Stations(self.stations), *used)

    def _queued_facts(self) -> Iterator[Queued | QueuedMany]:
        """Yield the outbox, with one fact for each run of messages that differ only in their payloads."""
        rows = (
            ((number - index, to, number <= self.highest_sent, kind), number, body)
            for index, (number, (to, body, kind)) in enumerate(self.outbox.items())
        )
        for (_, to, sent, kind), run in groupby(rows, itemgetter(0)):
            _, numbers, bodies = zip(*run, strict=True)
            if len(bodies) == 1:
                yield Queued(numbers[0], to, bodies[0], sent, kind)
            else:
                yield QueuedMany(numbers[0], to, bodies, sent, kind)

    def _restore(self, checkpoint: Checkpoint) -> None:
        self.incarnation = checkpoint.incarnation
        self.epoch = checkpoint.epoch
        self.last = checkpoint.last
        self.last_epoch = checkpoint.last_epoch
        self.cursor = checkpoint.cursor
        self.highest = checkpoint.highest
        self.highest_sent = checkpoint.highest if checkpoint.highest_sent < 0 else checkpoint.highest_sent
        self.gap = checkpoint.gap
        self.lost = checkpoint.lost
        self.outbox = {}
        self.sent_to = ()
        self.late = {}
        self.seen = {}
        self.ended = {}
        self.stations = ()
        self.parked = {}
        self.given, self.unread = Given(), ()
        self.packs = {}
        self.open_packs = {}
        self.failed = {}
        self.lost_ranges = ()
        self.proof = b""
        self.last_change = checkpoint.highest
        self.unstable = unstable_of()
        self.presences = {}
        self.is_marking = False
        self.excluded = None
        self.unfinished = Unfinished()
        self.token = Token((), ())
        self.timestamps = {}
        self.lifetimes = {}
        self.dates = {}
        self.keys = KeyTable()

    def _end(self, fact: SubsEnded) -> None:
        self.ended.update({(slot, n): topic for slot, n, topic in fact.ended})
        self.ended.update(dict.fromkeys(fact.told))
        for sub in fact.settled:
            self.ended.pop(sub, None)

    def _trim(self, upto: int) -> None:
        numbers = leading(self.outbox, upto)
        for number in numbers:
            del self.outbox[number]
        for number in numbers if self.timestamps or self.lifetimes else ():
            self.timestamps.pop(number, None)
            self.lifetimes.pop(number, None)
        for first in leading(self.packs, upto):
            del self.packs[first]
