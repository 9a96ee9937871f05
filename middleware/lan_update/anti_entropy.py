"""Who is talked to, what is owed to whom, and which packets are under way (lan-update.md C.b, PUMP and SENT).

One packet at most is under way to a peer. A stranger (no member that is known here) is answered and then forgotten.

What a node has to say to one peer, and the packet that says it (lan-update.md C.b, PUMP and SENT).
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from roamcast.middleware.lan_update.effects import SendLan
from roamcast.middleware.lan_update.replica import Replica
from roamcast.middleware.lan_update.settings import LanSettings
from roamcast.middleware.model.config_records import Entry, LanPacket, Version

VERSION_BYTES = 32
"""About what a version costs on the wire, its node's id left out."""
SIGNATURE_BYTES = 68


@dataclass(slots=True, frozen=True)
class Flight:
    """A packet that is not acknowledged yet."""

    number: int
    due: int
    """It has failed then."""
    sums: bool
    """It had the sums in it."""
    keys: tuple[str, ...]
    """Of its entries."""


@dataclass(slots=True)
class Talk:
    """One peer. Nothing of it is durable: after a start the digests find again what was lost here."""

    sync: bool = False
    """It is to be told the sums."""
    describe: dict[int, None] = field(default_factory=dict)
    """Buckets that it is to be told in full."""
    want: dict[str, Version] = field(default_factory=dict)
    """Keys that it has newer, and how new."""
    dirty: dict[str, None] = field(default_factory=dict)
    """Keys whose entries it is to be told."""
    kept: dict[str, None] = field(default_factory=dict)
    """Keys of packets that failed: dirty again once it is heard."""
    left_out: bool = False
    """More was to be remembered than may be: it is told the sums when the rest is said."""
    lapsed: bool = False
    """A packet to it has failed, and it was not heard since."""
    retry_at: int = 0
    """Lapsed: a mere sign of life counts from then on."""
    missed: bool = False
    """An entry of its was dropped because the author is not known here yet."""
    says_stale: bool = False
    equal: bool = False
    """Its sums were those of this node, once in this life."""
    clock: int | None = None
    """Its clock, ahead of the monotonic clock here."""
    flight: Flight | None = None

    def has(self, key: str) -> None:
        """It has what is here of the key, or newer: no need to tell."""
        self.dirty.pop(key, None)
        self.kept.pop(key, None)

    def unsent(self) -> int:
        """How many keys it is still to be told."""
        return len({**self.dirty, **self.kept})

    def is_silent(self) -> bool:
        """There is nothing to say."""
        return not (self.sync or self.describe or self.want or self.dirty or self.left_out)


def make_packet(talk: Talk, replica: Replica, settings: LanSettings, number: int, stale: bool) -> LanPacket | None:
    """All that is to be said, of what is held now, as far as it fits; None: nothing. It is no longer owed.

    The lines of versions and the wanted keys share `entries_bytes_max` (but one bucket goes whole, whatever its
    size), the entries have as much again (but one entry goes in any case).
    """
    if talk.is_silent():
        return None
    if talk.left_out and not (talk.describe or talk.want or talk.dirty):
        talk.sync, talk.left_out = True, False
    sums = tuple(replica.digest.sums) if talk.sync else ()
    talk.sync = False
    described, versions, room = _describe(talk, replica, settings.entries_bytes_max)
    want = _wanted(talk, replica, room)
    entries = tuple(_entries(talk, replica, settings))
    if not (sums or described or want or entries):
        return None
    return LanPacket(number, stale, replica.wall, sums, described, versions, want, entries)


def _describe(
    talk: Talk, replica: Replica, room: int
) -> tuple[tuple[int, ...], tuple[tuple[str, Version, frozenset[str]], ...], int]:
    """Buckets, a line for every key in them, and the bytes left."""
    described: list[int] = []
    lines: list[tuple[str, Version, frozenset[str]]] = []
    for bucket in sorted(talk.describe):
        held = [replica.entries[key] for key in replica.digest.keys[bucket]]
        size = sum(map(_line_bytes, held))
        if described and size > room:
            break
        room -= size
        described.append(bucket)
        lines += [(entry.key, entry.version, entry.holders) for entry in held]
        del talk.describe[bucket]
    return tuple(described), tuple(lines), room


def _wanted(talk: Talk, replica: Replica, room: int) -> tuple[str, ...]:
    wanted = []
    for key, version in list(talk.want.items()):
        held = replica.entries.get(key)
        if held is None or held.version < version:
            room -= len(key.encode()) + 3
            if room < 0:
                break
            wanted.append(key)
        del talk.want[key]
    return tuple(wanted)


def _entries(talk: Talk, replica: Replica, settings: LanSettings) -> Iterator[Entry]:
    """Membership entries first: the receiver verifies the others by them."""
    first = [member.key for member in replica.members.values() if member.key in talk.dirty]
    room, left = settings.entries_bytes_max, settings.entries_max
    for key in list(dict.fromkeys((*first, *talk.dirty))):
        entry = replica.entries.get(key)
        if entry is not None:
            size = entry_bytes(entry)
            if left == 0 or (size > room and left < settings.entries_max):
                return
            room, left = room - size, left - 1
            yield entry
        del talk.dirty[key]


def entry_bytes(entry: Entry) -> int:
    """About the size of an entry on the wire."""
    return _line_bytes(entry) + VERSION_BYTES + SIGNATURE_BYTES + len(entry.value or b"")


def _line_bytes(entry: Entry) -> int:
    names = len(entry.key.encode()) + len(entry.version.node) + 3
    return VERSION_BYTES + names + sum(len(holder) + 2 for holder in entry.holders)


class Talks:
    """The talks of one node with its peers."""

    def __init__(self, replica: Replica, settings: LanSettings, boot: int) -> None:
        self.talks: dict[str, Talk] = {peer: Talk() for peer in replica.peers}
        self._members = replica.peers
        self._replica = replica
        self._settings = settings
        self._number = boot >> 2
        """Begins anywhere, so that a LanAck for the process before fits nothing here."""

    def of(self, peer: str) -> Talk:
        """The talk with a peer, a new one if there is none."""
        return self.talks.setdefault(peer, Talk())

    def members(self) -> list[Talk]:
        """The talks with all active members."""
        return [self.talks[peer] for peer in self._replica.peers]

    # ---- what is owed ----

    def owe(self, talk: Talk, key: str) -> None:
        """The peer is to be told the entry of the key."""
        if self._has_room(talk, key, talk.dirty):
            talk.dirty[key] = None

    def ask(self, talk: Talk, key: str, version: Version) -> None:
        """The peer has this version of the key, which is newer than what is here."""
        if self._has_room(talk, key, talk.want):
            talk.want[key] = version

    def _has_room(self, talk: Talk, key: str, keys: Mapping[str, Any]) -> bool:
        """Whether one more key may be remembered; if not, the digests will find it. Membership entries are few."""
        room = len(keys) < self._settings.kept_max or key in keys or self._replica.role(key, None) is not None
        talk.left_out = talk.left_out or not room
        return room

    def owe_all(self, key: str, but: Talk | None = None) -> None:
        """All members are, `but` one."""
        for talk in self.members():
            if talk is not but:
                self.owe(talk, key)

    def sync_all(self) -> None:
        """All members are told the sums."""
        for talk in self.members():
            talk.sync = True

    def follow_members(self) -> None:
        """A membership entry was stored: new members are told the sums, and who had sent what could not be verified.

        Who is no member any more is told so, unless it said so itself.
        """
        replica = self._replica
        for peer in self._members:
            if peer not in replica.peers:
                entry = replica.entries[replica.members[peer].key]
                dirty = {} if entry.version.node == peer else {entry.key: None}
                self.talks[peer] = Talk(dirty=dirty, flight=self.talks[peer].flight)
        for peer in replica.peers:
            if peer not in self._members:
                self.of(peer).sync = True
        self._members = replica.peers
        for talk in self.members():
            talk.sync, talk.missed = talk.sync or talk.missed, False

    def repeat(self, everybody: bool) -> None:
        """Peers that lapsed, or had sent what could not be verified, are told the sums; or all are."""
        for talk in self.members():
            if self._replica.removed:
                self._wake(talk)
            elif talk.lapsed or talk.missed or everybody:
                talk.sync, talk.missed = True, False

    def ask_clocks(self) -> None:
        """Ask all members for what they have anyway: any packet brings its sender's clock."""
        member = self._replica.members.get(self._replica.own)
        if member is None:
            return
        version = self._replica.entries[member.key].version
        for talk in self.members():
            talk.want[member.key] = version._replace(count=version.count + 1)

    # ---- removed nodes ----

    def fall_silent(self) -> None:
        """This node was removed. If it said so itself, the others must hear it; nothing else is said any more."""
        replica = self._replica
        self.talks = {peer: Talk() for peer in replica.peers}
        key = replica.members[replica.own].key
        if replica.entries[key].version.node == replica.own:
            self.owe_all(key)

    def answer_with_membership(self, peer: str, node: str, packet: LanPacket) -> bool:
        """A packet from, or at, the removed `node`: only its membership entry is said. Returns if it is known there."""
        replica = self._replica
        held = replica.entries[replica.members[node].key]
        told = any(entry.key == held.key and entry.version >= held.version for entry in packet.entries)
        flight = self.of(peer).flight
        self.talks[peer] = Talk() if told else Talk(dirty={held.key: None}, flight=flight)
        return told

    # ---- what is under way ----

    def pump(self, stale: bool) -> None:
        """A packet to every peer that has none under way and is to be told something."""
        replica = self._replica
        for peer, talk in list(self.talks.items()):
            if talk.flight is not None:
                continue
            packet = make_packet(talk, replica, self._settings, self._number + 1, stale)
            if packet is not None:
                self._number += 1
                keys = tuple(entry.key for entry in packet.entries)
                due = replica.now + self._settings.packet_timeout
                talk.flight = Flight(packet.number, due, bool(packet.sums), keys)
                replica.out.append(SendLan(peer, packet))
            elif peer not in replica.peers:
                del self.talks[peer]

    def acked(self, peer: str, number: int) -> None:
        """The peer has taken packet `number`. One that was given up counts as a sign of life."""
        talk = self.talks.get(peer)
        if talk is None or talk.flight is None or talk.flight.number != number:
            self.heard(peer)
            return
        flight, talk.flight = talk.flight, None
        self.spoke(talk, flight.sums)

    def failed(self, peer: str, number: int) -> None:
        """Packet `number` has not arrived, as far as is known."""
        talk = self.talks.get(peer)
        if talk is None or talk.flight is None or talk.flight.number != number:
            return
        flight, talk.flight = talk.flight, None
        if peer not in self._replica.peers:
            del self.talks[peer]
            return
        talk.lapsed = True
        talk.retry_at = self._replica.now + self._settings.packet_timeout
        for key in flight.keys:
            if self._has_room(talk, key, talk.kept):
                talk.kept[key] = None

    def postpone(self, peer: str) -> None:
        """Restart the timeout of the packet to `peer`, if it has run out."""
        talk = self.talks.get(peer)
        now = self._replica.now
        if talk is not None and talk.flight is not None and talk.flight.due <= now:
            talk.flight = replace(talk.flight, due=now + self._settings.packet_timeout)

    def heard(self, peer: str) -> None:
        """A sign of life of a peer, no packet: a lapsed one is told the sums, at most once in a packet's time-out."""
        talk = self.talks.get(peer)
        if talk is not None and self._replica.now >= talk.retry_at:
            self.spoke(talk, False)

    def spoke(self, talk: Talk, sums: bool) -> None:
        """The peer was heard; if it had lapsed, what failed is said again. sums: they need not be told anew."""
        if talk.lapsed:
            talk.sync = talk.sync or not sums
            self._wake(talk)

    def _wake(self, talk: Talk) -> None:
        """What failed is said again."""
        talk.lapsed = False
        keys, talk.kept = tuple(talk.kept), {}
        for key in keys:
            self.owe(talk, key)

    def expire(self) -> None:
        """Packets that are not acknowledged in time have failed."""
        for peer, talk in list(self.talks.items()):
            if talk.flight is not None and talk.flight.due <= self._replica.now:
                self.failed(peer, talk.flight.number)

    def next_deadline(self) -> int | None:
        """When the next packet will have failed."""
        return min((talk.flight.due for talk in self.talks.values() if talk.flight is not None), default=None)
