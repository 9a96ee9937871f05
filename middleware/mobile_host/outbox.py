"""Outgoing messages that no station has acknowledged yet, by sequence number.

An entry is removed when a UACK or WELCOME covers its number. It must also be removed when it, or a later message,
appears in the host's own stream: stations accept numbers in order, so it is stored even if the UACK was lost. Entries
that were never sent survive a new incarnation under new numbers; the outcome of the others is unknown.
An entry whose lifetime ends before it is sent becomes a *placeholder*, because stations accept no gap in the numbers.

A stored message stays *unreplicated* until a station reports that all stations have it. Until then it can be lost with
its station, even if it has appeared in the host's stream. A new process assumes that of all recent messages.

Messages are *cut* into packs (`model.packs`) when they are first sent, and every resend repeats those packs. Two
entries of this host in the stations' log therefore have the same numbers, or none in common.

The outbox also knows how far it has sent to each station. An entry beyond that comes from another copy of the state,
and must not confirm the message that has its number here (`custody.reuse`).
"""

from __future__ import annotations

from collections.abc import Container, Iterator, Sequence
from dataclasses import dataclass
from itertools import islice

from roamcast.middleware.mobile_host.errors import BadAddressee, MessageTooLarge, OutboxFull
from roamcast.middleware.mobile_host.lifetimes import NO_INSTANT, Instant, Lifetime
from roamcast.middleware.mobile_host.settings import AgentSettings
from roamcast.middleware.mobile_host.state import CHANGE_KINDS, AgentImage, leading, shorten_packs
from roamcast.middleware.model.host_frames import EXPIRED, STORED_MAX
from roamcast.middleware.model.payloads import MARKER, counted_size, has_properties, split
from roamcast.middleware.model.reports import ASKING_HEADER
from roamcast.middleware.model.rows import Kind, Vector, merged
from roamcast.middleware.model.settings import MS

_MAIL = Kind.MAIL  # reading a member of an enum is slow
_WITHOUT_TOPIC = (Kind.BROADCAST, Kind.MAIL)
_PACKED_KINDS = (0, Kind.TOPIC)
LIFETIME_SLACK = 5 * MS
LIFETIME_SHARE = 2_000
"""The lifetimes in a pack may end this long, and one part in this many, before or after that of its first message."""
_ASKING = ASKING_HEADER.encode()


@dataclass(slots=True)
class OutEntry:
    """One queued message."""

    to: str | None
    """The recipient or topic; None for every host."""
    body: bytes
    cursor: int
    """The last position delivered when it was queued, or the starting position of a later session."""
    kind: int = 0
    """As in TopicData; 0 for a broadcast or a direct message."""
    timestamp: int = 0
    """As in TopicData."""

    @property
    def is_placeholder(self) -> bool:
        """Whether it stands for a message that has expired. A message of the application has another recipient."""
        return self.to == EXPIRED and not self.kind


class Outbox:
    """The queued messages, in the order of their numbers."""

    def __init__(self, image: AgentImage, settings: AgentSettings, opened: Instant = NO_INSTANT) -> None:
        self.highest = image.highest
        """The highest number assigned in this incarnation."""
        self.highest_sent = image.highest_sent
        """Messages up to this number may have been sent."""
        self._station = image.last
        """The slot of the last session's station, which may have every message up to `highest_sent`."""
        self._saved_sent_to = image.sent_to
        self._sent_earlier = image.sent_to or (image.highest_sent,)
        """`sent_to` for the sessions before that one."""
        self._inherited = image.highest
        """Messages up to this number come from the state, of which another copy may have run."""
        self.last_change = image.last_change
        """No message after this number is a SUB or UNSUB."""
        self.message_bytes_max = settings.message_bytes_max
        self._settings = settings
        self.entries = {
            number: OutEntry(to, body, 0, kind, image.timestamps.get(number, 0))
            for number, (to, body, kind) in image.outbox.items()
        }
        self._size = sum(len(entry.body) for entry in self.entries.values())
        self.packs = dict(image.packs)
        """The last sequence number of each pack, by its first."""
        self.lifetimes = {number: lifetime.continued(opened) for number, lifetime in image.lifetimes.items()}
        """The lifetimes of the entries that have one, by number."""
        self.next_expiry = min((lifetime.end for lifetime in self.lifetimes.values()), default=None)
        """A monotonic time before which `expire` has no work; None if it has none."""
        recent = range(max(1, self.first_unacked - STORED_MAX), self.first_unacked)
        incarnation32 = image.incarnation & 0xFFFFFFFF
        self.unreplicated = dict.fromkeys(number for number in recent if (incarnation32, number) not in image.failed)
        """Stored numbers that may exist at only one station: the newest STORED_MAX, ascending."""

    def __len__(self) -> int:
        return len(self.entries)

    @property
    def first_unacked(self) -> int:
        """The lowest number that no station has acknowledged."""
        return next(iter(self.entries), self.highest + 1)

    @property
    def sent_to(self) -> Vector:
        """The value of `Hello.sent_to`."""
        first, last_session = self.first_unacked, (0,) * self._station + (self.highest_sent,)
        numbers = [number if number >= first else 0 for number in merged(self._sent_earlier, last_session)]
        while len(numbers) > 1 and not numbers[-1]:
            numbers.pop()
        return tuple(numbers)

    def turn_to(self, station: int) -> Vector:
        """Begin a session at the slot `station`. Return the vector of a `SentTo` fact, unless that is saved already."""
        saved = self._saved_sent_to
        self._saved_sent_to = self._sent_earlier = self.sent_to
        self._station = station
        return () if saved == self._sent_earlier else self._sent_earlier

    def pending(self) -> list[int]:
        """Return the numbers of the entries that are not placeholders."""
        return [number for number, entry in self.entries.items() if not entry.is_placeholder]

    def extend(
        self, to: str | None, bodies: Sequence[bytes], cursor: int, kind: int, lifetime: Lifetime | None = None
    ) -> range:
        """Queue all messages or none, and return their numbers.

        Raises:
            OutboxFull, MessageTooLarge, BadAddressee, TypeError: no number was used.
        """
        count, size, limit = len(bodies), sum(map(len, bodies)), self.message_bytes_max
        largest = max(bodies, key=counted_size) if size > limit else b""  # otherwise none can be too large
        if count > 1 and counted_size(largest) > limit:
            message = f"bodies[{bodies.index(largest)}] is {_size_of(largest)}; the limit is {limit}"
            raise MessageTooLarge(message, size=counted_size(largest), limit=limit)
        self.check(to, largest, kind, limit)
        if count:
            self._require_room(count, size)
        numbers = range(self.highest + 1, self.highest + 1 + count)
        kind = 0 if kind == _MAIL else kind
        for number, body in enumerate(bodies, numbers.start):
            self.entries[number] = OutEntry(to, body, cursor, kind)
        if lifetime is not None:
            self.lifetimes.update(dict.fromkeys(numbers, lifetime))
            self.next_expiry = lifetime.end if self.next_expiry is None else min(self.next_expiry, lifetime.end)
        self.highest += count
        if kind in CHANGE_KINDS:
            self.last_change = self.highest
        self._size += size
        return numbers

    def cut(self, first: int, messages_max: int, bytes_max: int) -> list[tuple[int, int]]:
        """Form packs of the messages from number `first` on, which have not left the host. Return the new `packs`."""
        entries, lifetimes, cut = self.entries, self.lifetimes, []
        while first < self.highest:
            head, last = entries[first], first
            properties, size, lifetime = split(head.body)[0], len(head.body), lifetimes.get(first)
            is_alone = head.kind not in _PACKED_KINDS or head.is_placeholder or _ASKING in properties
            if not is_alone and size <= self.message_bytes_max:
                for number in range(first + 1, min(first + messages_max, self.highest + 1)):
                    entry = entries[number]
                    body = entry.body
                    size += len(body)
                    if (
                        size > bytes_max
                        or len(body) > self.message_bytes_max  # its refusal would be that of the whole pack
                        or entry.to != head.to
                        or entry.kind != head.kind
                        or (lifetimes and not _end_together(lifetime, lifetimes.get(number)))
                        or ((properties or body.startswith(MARKER)) and split(body)[0] != properties)
                    ):
                        break
                    last = number
            if last > self.packs.get(first, first):
                self.packs[first] = last
                cut.append((first, last))
            first = last + 1
        return cut

    def frames(self, first: int) -> Iterator[tuple[int, int]]:
        """Yield the first and the last number of each message or pack, from the one that begins at `first` on."""
        while first <= self.highest:
            last = self.packs.get(first, first)
            yield first, last
            first = last + 1

    def first_in_pack(self, last: int) -> int:
        """Return the first number of the pack that ends with the number `last`, or else that number."""
        return next((first for first, end in self.packs.items() if end == last), last)

    def splits_pack(self, last_number: int) -> bool:
        """Return whether a station's last number lies within a pack, so that another copy of the state has sent it."""
        for first, last in self.packs.items():
            if last > last_number:
                return first <= last_number
        return False

    def _require_room(self, count: int, size: int) -> None:
        entries_max, bytes_max = self._settings.outbox_entries, self._settings.outbox_bytes
        if count > entries_max or size > bytes_max:
            raise OutboxFull(
                f"{count} message(s) of {size} bytes can never fit the outbox, which holds {entries_max} messages and "
                f"{bytes_max} bytes; send less at once, or raise outbox_entries and outbox_bytes in AgentSettings"
            )
        if len(self.entries) + count > entries_max or self._size + size > bytes_max:
            raise OutboxFull(
                f"the outbox is full: {len(self.entries)} messages of {self._size} bytes are waiting for a station; "
                "wait with flush(), or raise outbox_entries and outbox_bytes in AgentSettings"
            )

    def expire(self, now: int) -> list[int]:
        """Replace the messages that have expired, and were never sent, by placeholders. Return their numbers."""
        if self.next_expiry is None or now < self.next_expiry:
            return []
        # A message that has been sent may be stored although its UACK was lost. The receipt `expired` would then claim
        # that nobody receives a message that others already have.
        ends = {number: lifetime.end for number, lifetime in self.lifetimes.items() if number > self.highest_sent}
        expired = [number for number, end in ends.items() if end <= now]
        for number in expired:
            entry = self.entries[number]
            self._size -= len(entry.body)
            self.entries[number] = OutEntry(EXPIRED, b"", entry.cursor)
            del self.lifetimes[number]
        self.next_expiry = min((end for end in ends.values() if end > now), default=None)
        return expired

    def withdraw(self, first: int) -> None:
        """Remove the messages from number `first` on, and free their numbers. They must not have been sent."""
        for number in range(first, self.highest + 1):
            self._size -= len(self.entries.pop(number).body)
            self.lifetimes.pop(number, None)
        self.highest = first - 1
        shorten_packs(self.packs, self.highest)
        self.highest_sent = min(self.highest_sent, self.highest)

    def check(self, to: str | None, body: bytes, kind: int, body_bytes_max: int) -> None:
        """Validate a message. Raises MessageTooLarge, BadAddressee, TypeError."""
        is_topic = kind not in _WITHOUT_TOPIC
        if to is not None and not isinstance(to, str):
            raise TypeError(f"the name of a {'topic' if is_topic else 'host'} must be a str, not {type(to).__name__}")
        if to is None and kind == Kind.RETAINED:
            raise BadAddressee("retain=True requires a topic")
        if is_topic:
            self._check_topic(to)
        elif to is None and kind == Kind.MAIL:
            raise BadAddressee("a direct message requires a recipient; use broadcast() to send to every host")
        elif to == EXPIRED:
            raise BadAddressee(f"no host can have the name {to!r}")
        elif to is not None and not 1 <= len(to.encode()) <= self._settings.name_bytes_max:
            raise BadAddressee(f"a host's name must have 1 to {self._settings.name_bytes_max} bytes")
        if (size := counted_size(body)) > body_bytes_max:
            message = f"message body is {_size_of(body)}; the limit is {body_bytes_max}"
            raise MessageTooLarge(message, size=size, limit=body_bytes_max)

    def _check_topic(self, name: str | None) -> None:
        limit = self._settings.topic_bytes_max
        if not name or not name.isprintable() or len(name.encode()) > limit:
            raise BadAddressee(f"a topic's name must have 1 to {limit} bytes of printable characters, not {name!r}")

    def is_rolled_back(self, last_number: int) -> bool:
        """Return whether the stations' highest number from this host is one that this state never sent."""
        return last_number > self.highest_sent or self.splits_pack(last_number)

    def stored(self, upto: int, absent: Container[int] = ()) -> list[int]:
        """Remove the entries up to `upto`, which are stored unless they are in `absent`.

        Returns:
            Their numbers, except those of placeholders.
        """
        removed = leading(self.entries, upto)
        entries = list(map(self.entries.pop, removed))
        sizes = [len(entry.body) for entry in entries]
        self._size -= sum(sizes)
        if not all(sizes):
            removed = [number for number, entry in zip(removed, entries, strict=True) if not entry.is_placeholder]
        for number in removed if self.lifetimes else ():
            self.lifetimes.pop(number, None)
        self.unreplicated |= dict.fromkeys(
            [number for number in removed if number not in absent] if absent else removed
        )
        for first in leading(self.packs, upto) if self.packs else ():
            del self.packs[first]
        if (excess := len(self.unreplicated) - STORED_MAX) > 0:
            for number in list(islice(self.unreplicated, excess)):
                del self.unreplicated[number]
        return removed

    def replicated(self, upto: int) -> None:
        """Record that every station has the numbers up to `upto`."""
        for number in leading(self.unreplicated, upto):
            del self.unreplicated[number]

    def renumber(self, last_number: int) -> tuple[list[int], list[tuple[int, int]]]:
        """Start a new incarnation. Return the removed numbers of unknown outcome, and (old, new) of the others.

        The stations have the numbers up to `last_number`. If the state was restored from a backup, those may be the
        very messages that it holds as unsent or expired. A message that this process has queued cannot be among them.
        """
        # A backup is made while message 1 is queued. The device sends that message, and is later restored from the
        # backup. If the restored state renumbered message 1 and sent it, its recipients would get it twice.
        doubtful = max(self.highest_sent, min(last_number, self._inherited))
        entries = self.entries.items()
        unknown = [n for n, entry in entries if n <= doubtful and (n > self.highest_sent or not entry.is_placeholder)]
        self.stored(doubtful)
        self._inherited = 0
        self.unreplicated = {}
        moved = [(old, new) for new, old in enumerate(self.pending(), start=1)]
        self.entries = {new: self.entries[old] for old, new in moved}
        self.lifetimes = {new: self.lifetimes[old] for old, new in moved if old in self.lifetimes}
        self.highest = len(moved)
        self.highest_sent = 0
        self._saved_sent_to = self._sent_earlier = ()
        self.last_change = max((n for n, entry in self.entries.items() if entry.kind in CHANGE_KINDS), default=0)
        return unknown, moved


def _end_together(first: Lifetime | None, other: Lifetime | None) -> bool:
    """Return whether two messages may share a pack, which expires with the earliest of its messages."""
    if first is None or other is None:
        return first is other
    return abs(first.end - other.end) <= min(LIFETIME_SLACK, min(first.ttl, other.ttl) // LIFETIME_SHARE)


def _size_of(payload: bytes) -> str:
    return f"{counted_size(payload)} bytes{' with its headers' if has_properties(payload) else ''}"
