"""The replicated state of a host, and the PROGRESS entries that change it (docs/internals/custody.md).

Every station derives a `HostState` from the log entries that it has delivered, so any station can serve the host and
decide which messages to keep for it. `state.host_rules` has the rules.

Both are encoded as JSON arrays in the order of their fields, which is part of the store and station link formats.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import IntEnum
from typing import Any, NamedTuple

from roamcast.middleware.model.rows import MessageId, Vector, entry

_OWNS_ALL: Vector = ()
"""The encoding of an `own_floor` that equals `floor`. This usual case is empty, so that the field can be omitted."""
_OWNS_NOTHING: Vector = (0,)
"""The encoding of an empty `own_floor` beside a `floor` that is not empty."""
NO_TOPICS: Mapping[int, Any] = {}
"""The empty `subs` or `ended`. Most states share it, like the two tuples below."""
_NO_GAP: MessageId = (0, 0)
_NONE_LOST = (0, 1, 0)


class Stage(IntEnum):
    """The part of a host's backlog and subscriptions that is replicated. It never decreases within an incarnation."""

    PROVISIONAL = 0  # migrated from store format 4: only a custody record has the host's position and subscriptions
    SPOOLED = 1  # everything but a spool from format 4, which one station holds
    COMPLETE = 2


class Sub(NamedTuple):
    """A subscription in force."""

    slot: int
    n: int
    """With `slot`, the id of the SUB entry."""
    number: int
    """The host's sequence number of the SUB; 0 if it was migrated from store format 4, or inherited."""


class Change(NamedTuple):
    """A SUB, UNSUB or NOSUB entry that the host's floor does not cover yet."""

    position: int
    slot: int
    n: int
    number: int
    """The host's sequence number. It is 0 for an inherited SUB, which takes effect without being sent to the host."""
    size: int
    topic: int
    subscribes: bool


class EndedSub(NamedTuple):
    """The end, by a station's decision, of a host's subscriptions to `topic` up to the sequence number `number`."""

    topic: int
    number: int
    slot: int
    n: int
    """With `slot`, the id of the last of these SUBs, by which the agent identifies the end."""
    name: str
    """The topic's name."""
    reported: bool = False
    """True if the host has confirmed the notification, so that stations can forget the end."""


class LastNumber(NamedTuple):
    """The highest delivered sequence number of one incarnation."""

    incarnation: int
    number: int
    slot: int = 0
    """The station that has accepted that message; 0 if it is unknown."""


class Reused(NamedTuple):
    """The lowest and the highest sequence number that one incarnation has given to two messages."""

    incarnation: int
    first: int
    last: int


class Contender(NamedTuple):
    """A binding whose device may be the newest of its name (`state.contenders`)."""

    order: int
    slot: int
    n: int
    """With `slot`, the id of the BIND or JOIN entry."""
    incarnation: int
    is_guessed: bool
    """True if the order is not the one that the enrolling station has assigned."""


class Link(IntEnum):
    """The state of a host's session. The values are part of the store and station link formats."""

    UNKNOWN = 0
    ATTACHED = 1
    DETACHED = 2
    INTERRUPTED = 3  # the station stopped during the session, so the host may have been heard after `heard_at`


class Contact(NamedTuple):
    """The state of a session, as its station knew it at `noted_at`. Times are UTC microseconds."""

    epoch: int = 0
    link: int = Link.UNKNOWN
    noted_at: int = 0
    heard_at: int = 0
    """The time of the host's last frame; 0 if it is unknown."""
    sent: Vector = ()
    """Entries that have been sent to the host, if they were meant for it. Those below its floor may be left out."""

    def pack(self) -> tuple[int, ...]:
        """Return the fields as one list of integers, which is empty if nothing is known."""
        return (*self[:4], *self.sent) if self != NO_CONTACT else ()

    @classmethod
    def unpack(cls, integers: Sequence[int]) -> Contact:
        """Decode the result of `pack`. Raises ValueError if it is too short."""
        if not integers:
            return NO_CONTACT
        epoch, link, noted_at, heard_at, *sent = integers
        return cls(epoch, link, noted_at, heard_at, tuple(sent))


NO_CONTACT = Contact()


@dataclass(slots=True)  # never changed, but freezing slows its construction
class HostState:
    """The state of one host name. The session and the sequence numbers of changes are its newest incarnation's."""

    number: int
    """The host number."""
    floor: Vector = ()
    """The entries that the host has acknowledged or does not need. No station keeps them for it."""
    stage: Stage = Stage.COMPLETE
    life: int = 0
    """The number of expiries and returns. While it is odd, the host has expired and nothing is kept for it."""
    gap_entry: MessageId = _NO_GAP
    """The id of the last expiry's entry. A host whose cursor does not cover it must be notified of a gap."""
    epoch: int = 0
    """The newest session that the host is known to have confirmed."""
    cursor: int = 0
    """A position that the host has acknowledged in that session."""
    home: int = 0
    """The slot of that session's station, or of the one at which the host was enrolled or has returned since."""
    ephemeral: bool = False
    """True if the agent keeps no state."""
    since: int = 0
    """The UTC time of the last PROGRESS entry for the host, in microseconds."""
    subs: Mapping[int, Sub] = field(default_factory=lambda: NO_TOPICS)
    """The subscriptions as of `floor`, by topic number."""
    changes: tuple[Change, ...] = ()
    """The later changes, in log order."""
    ended: Mapping[int, EndedSub] = field(default_factory=lambda: NO_TOPICS)
    """The ends that the host has not confirmed, by topic number."""
    all_ended_in: int = 0
    """The epoch of the last attempt for which a station ended all subscriptions; 0 if there is none."""
    refused: tuple[int, ...] = ()
    """The sequence numbers of the last few refused SUBs."""
    numbers: tuple[LastNumber, ...] = ()
    """Those of the last few incarnations. Entries that are still in the message table may have higher numbers."""
    lost: tuple[int, int, int] = _NONE_LOST
    """(incarnation, first, last): the last sequence numbers that disappeared with a lost station."""
    lossy: tuple[int, ...] = ()
    """The stations of `View.lossy` for which the host has been notified of a gap, or which predate its enrolment.
    The superseded numbers of its name, which are larger than any slot, and each `clash` are listed likewise."""
    joined_at: Vector = ()
    """The entries that the newest incarnation's station had delivered at the join; empty if that is not known.
    The acknowledgements of earlier incarnations count only up to here."""
    contenders: tuple[Contender, ...] = ()
    """The bindings that no other is known to follow. It is empty until a join order has been guessed."""
    own_floor: Vector = ()
    """The part of `floor` that the newest incarnation has reached itself. Without `joined_at`, that is all of it."""
    discarded_refusals: tuple[int, ...] = ()
    """The sequence numbers whose refusals this station has deleted after an expiry (`state.refusals`)."""
    was_closed: bool = False
    """True if this state came with a snapshot while the host was about to be forgotten (`station.forgetting`)."""
    stuck_since: int = 0
    """`read_at`, if the last PROGRESS entry has not raised the floor; otherwise 0."""
    contact: Contact = NO_CONTACT
    """When the newest incarnation was last heard, and what it has been sent (`state.contact`)."""
    reported: Vector = ()
    """The messages to this host that have their arrival reports in the log, if they ask (`state.unreported`)."""
    reused: tuple[Reused, ...] = ()
    """The last few incarnations that have given one number to two messages (`custody.reuse`)."""
    clash: int = 0
    """The cause of a gap for two messages to this host that have one key; 0 for none (`custody.reuse`)."""
    minor_version: int = 0
    """The agent's minor version of the host link in the session `epoch`, or the last known one; 0 if there is none."""

    def __post_init__(self) -> None:
        if not self.joined_at:
            self.own_floor = self.floor

    @property
    def has_expired(self) -> bool:
        """Whether the host has expired and not returned since."""
        return self.life % 2 == 1

    def reused_by(self, incarnation: int) -> range:
        """Return the sequence numbers that the incarnation may have given to two messages each."""
        return next((range(one.first, one.last + 1) for one in self.reused if one.incarnation == incarnation), range(0))

    @property
    def read_at(self) -> int:
        """The UTC time at which the floor has last risen; 0 if the host has never attached."""
        return self.stuck_since or self.since

    @property
    def may_lack_gap(self) -> bool:
        """Whether the host has expired, and its floor does not show that it has been notified."""
        slot, n = self.gap_entry
        return self.has_expired or n > entry(self.floor, slot)


class HostProgress(NamedTuple):
    """One host's part of a PROGRESS entry. A field with its default value changes nothing."""

    host: int
    incarnation: int
    floor: Vector = ()
    """Raises `HostState.floor`. In a JOIN entry: sets `HostState.joined_at`."""
    epoch: int = 0
    cursor: int = 0
    ephemeral: bool = False
    """With `epoch` and `cursor`, a confirmed session at the entry's origin. A JOIN entry needs neither."""
    stage: int = 0
    """Raises `HostState.stage`."""
    ended: tuple[EndedSub, ...] = ()
    life: int = 0
    """Raises `HostState.life`: an odd value is an expiry, an even one a return."""
    all_ended: tuple[int, ...] = ()
    """(attempt epoch, sequence number): ends all subscriptions up to that number."""
    lost: tuple[int, ...] = ()
    """(first, last) sequence numbers that disappeared with a lost station. They count as delivered."""
    migrated: tuple[int, ...] = ()
    """From a record of store format 4: its last sequence number, then (topic, slot, n) of each subscription as of
    `floor`."""
    unused: int = 0
    """Ignored. Entries of releases up to 0.6.0 have a number here."""
    inherited: tuple[int, ...] = ()
    """In a JOIN entry: (topic, slot, n) of each subscription that the incarnation starts with."""
    lossy: tuple[int, ...] = ()
    """Extends `HostState.lossy`."""
    welcomed_at: Vector = ()
    """The entries that the station had delivered when it sent a WELCOME which the incarnation has confirmed."""
    is_guessed: bool = False
    """In a JOIN entry: as in `Contender`."""
    contact: tuple[int, ...] = ()
    """A packed `Contact`. Without one, an `epoch` implies that the host is attached."""
    reported: Vector = ()
    """Raises `HostState.reported`. Such an update has no other fields."""
    minor_version: int = 0
    """With a new `epoch`, and in a JOIN entry: sets `HostState.minor_version`."""


def pack_progress(updates: Sequence[HostProgress]) -> bytes:
    """Encode the payload of a PROGRESS, ENROL, BIND or JOIN entry. Trailing fields with default values are omitted."""
    packed = []
    for update in updates:
        length = len(update)
        while length > 2 and not update[length - 1]:
            length -= 1
        packed.append(update[:length])
    return _dump(packed)


def unpack_progress(payload: bytes) -> list[HostProgress]:
    """Decode the result of `pack_progress`.

    Raises:
        ValueError: `payload` is malformed.
    """
    try:
        return [_progress(HostProgress(*fields)) for fields in json.loads(payload)]
    except (TypeError, ValueError, RecursionError) as error:
        raise ValueError(f"malformed PROGRESS entry: {error}") from error


def _progress(plain: Any) -> HostProgress:
    floor, all_ended, lost, migrated = map(_integers, (plain.floor, plain.all_ended, plain.lost, plain.migrated))
    _integers((plain.host, plain.incarnation, plain.epoch, plain.cursor, plain.life, plain.minor_version))
    inherited = _integers(plain.inherited)
    if (
        len(all_ended) not in (0, 2)
        or len(lost) not in (0, 2)
        or (migrated and len(migrated) % 3 != 1)
        or len(inherited) % 3
    ):
        raise ValueError("a field has the wrong length")
    return HostProgress(
        host=plain.host,
        incarnation=plain.incarnation,
        floor=floor,
        epoch=plain.epoch,
        cursor=plain.cursor,
        ephemeral=bool(plain.ephemeral),
        stage=Stage(plain.stage),
        ended=tuple(map(_ended, plain.ended)),
        life=plain.life,
        all_ended=all_ended,
        lost=lost,
        migrated=migrated,
        inherited=inherited,
        lossy=_integers(plain.lossy),
        welcomed_at=_integers(plain.welcomed_at),
        is_guessed=bool(plain.is_guessed),
        contact=Contact.unpack(_integers(plain.contact)).pack() if plain.contact else (),
        reported=_integers(plain.reported),
        minor_version=plain.minor_version,
    )


def pack_state(state: HostState) -> bytes:
    """Encode a host's state for the store or a snapshot. Unused trailing fields are omitted.

    The first of those fields has no meaning. Releases up to 0.6.0 stored a number there.
    """
    added = [0, state.lossy, state.joined_at, state.contenders, _pack_own_floor(state)]
    added += [state.discarded_refusals, state.was_closed, state.stuck_since, state.contact.pack(), state.reported]
    added += [state.reused, state.clash, state.minor_version]
    while added and not added[-1]:
        added.pop()
    return _dump(
        [
            state.number,
            state.floor,
            state.stage,
            state.life,
            state.gap_entry,
            state.epoch,
            state.cursor,
            state.home,
            state.ephemeral,
            state.since,
            [(topic, *sub) for topic, sub in state.subs.items()],
            state.changes,
            list(state.ended.values()),
            state.all_ended_in,
            state.refused,
            state.numbers,
            state.lost,
            *added,
        ]
    )


def unpack_state(data: bytes) -> HostState:
    """Decode the result of `pack_state`.

    Raises:
        ValueError: `data` is malformed.
    """
    try:
        number, floor, stage, life, gap_entry, epoch, cursor, home, ephemeral, since, *rest = json.loads(data.decode())
        subs, changes, ended, all_ended_in, refused, numbers, lost, *added = rest
        omitted: list[Any] = [0, (), (), (), (), (), False, 0, (), (), (), 0, 0]
        added += omitted[len(added) :]
        _, lossy, joined_at, contenders, own_floor, discarded, was_closed, stuck, *added = added
        contact, reported, reused, clash, minor_version = added
        counters = (number, life, epoch, cursor, home, since, all_ended_in, stuck, clash, minor_version)
        _integers((*counters, *floor, *gap_entry, *lost, *refused, *lossy, *joined_at, *own_floor, *discarded))
        floor, gap_entry, lost = tuple(floor), tuple(gap_entry), tuple(lost)
        if len(gap_entry) != len(_NO_GAP) or len(lost) != len(_NONE_LOST):
            raise ValueError("a field has the wrong length")
        return HostState(  # positional arguments, because a start runs this for every host
            number,
            floor,
            Stage(stage),
            life,
            _NO_GAP if gap_entry == _NO_GAP else gap_entry,
            epoch,
            cursor,
            home,
            bool(ephemeral),
            since,
            {topic: Sub(*sub) for topic, *sub in map(_integers, subs)} or NO_TOPICS,
            tuple(map(_change, changes)),
            {end.topic: end for end in map(_ended, ended)} or NO_TOPICS,
            all_ended_in,
            tuple(refused),
            tuple(LastNumber(*_integers(one)) for one in numbers),
            _NONE_LOST if lost == _NONE_LOST else lost,
            tuple(lossy),
            tuple(joined_at),
            tuple(map(_contender, contenders)),
            _unpack_own_floor(tuple(own_floor), floor),
            tuple(discarded),
            bool(was_closed),
            stuck,
            Contact.unpack(_integers(contact)) if contact else NO_CONTACT,
            _integers(reported) if reported else (),
            tuple(Reused(*_integers(one)) for one in reused) if reused else (),
            clash,
            minor_version,
        )
    except (TypeError, ValueError, KeyError, RecursionError) as error:
        raise ValueError(f"malformed host state: {error}") from error


def _pack_own_floor(state: HostState) -> Vector:
    if state.own_floor == state.floor:
        return _OWNS_ALL
    return state.own_floor or _OWNS_NOTHING


def _unpack_own_floor(stored: Vector, floor: Vector) -> Vector:
    if stored == _OWNS_ALL:
        return floor
    return () if stored == _OWNS_NOTHING else stored


def _dump(plain: object) -> bytes:
    return json.dumps(plain, separators=(",", ":")).encode()


def _integers(values: Any) -> tuple[int, ...]:
    integers = tuple(values)
    if not set(map(type, integers)) <= {int}:
        raise ValueError("a counter is not an integer")
    return integers


def _change(plain: Any) -> Change:
    return Change._make((*_integers(plain[:6]), *map(bool, plain[6:])))


def _contender(plain: Any) -> Contender:
    return Contender._make((*_integers(plain[:4]), *map(bool, plain[4:])))


def _ended(plain: Any) -> EndedSub:
    topic, number, slot, n, name, reported = plain
    _integers((topic, number, slot, n))
    return EndedSub(topic, number, slot, n, str(name), bool(reported))
