"""The state of one node: its entries, digest, members and history. All durable changes go through this module.

The protocol rules are in the modules that share this state: `merging`, `freshness` and `anti_entropy`.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import NamedTuple

from roamcast.middleware.lan_update.digest import Digest
from roamcast.middleware.lan_update.effects import Changed, Dropped, LanEffect, LanPersist
from roamcast.middleware.model.config_records import (
    DropEntry,
    DropHistory,
    Entry,
    LanImage,
    LanWrite,
    PutAlive,
    PutEntry,
    PutFound,
    PutHistory,
    PutIncomplete,
    Version,
    has_seen,
)
from roamcast.middleware.model.effects import Notice

Role = Callable[[str, bytes | None], tuple[str, bool] | None]
"""Maps the (key, value) of a membership entry to (node id, whether it is active), and any other to None."""


class Member(NamedTuple):
    """The key of a node's membership entry, and whether the node is an active member."""

    key: str
    active: bool


class Replica:
    """The shared state of one node, and the effects of the current tick."""

    def __init__(self, own: str, image: LanImage, role: Role) -> None:
        self.own = own
        self.image = image
        self.entries = image.entries
        self.digest = Digest()
        self.tombstones: dict[str, None] = {}
        """The keys whose entry is a tombstone."""
        self.unmentioned: set[str] = set()
        """The purged keys that no peer has sent or listed since `LanNode.search_purged`."""
        self.members: dict[str, Member] = {}
        """All current and removed members, by id."""
        self.peers: tuple[str, ...] = ()
        """The sorted ids of the other active members."""
        self.now = 0
        """The monotonic time of the current tick, in microseconds."""
        self.wall = 0
        """The UTC time of the current tick, in microseconds."""
        self.changes = 0
        """The number of entries that this process has stored or dropped."""
        self.out: list[LanEffect] = []
        self.role = role
        self._everyone = frozenset({own})
        self._writes: list[LanWrite] = []
        self._notifications: list[LanEffect] = []
        for entry in image.entries.values():
            self._index(entry)
        for key in list(image.history):
            image.forget(key)

    # ---- queries ----

    @property
    def removed(self) -> bool:
        """True if this node knows that it has been removed."""
        return self.is_removed(self.own)

    def is_removed(self, node: str) -> bool:
        """Return whether `node` has been removed from the group."""
        member = self.members.get(node)
        return member is not None and not member.active

    def has(self, entry: Entry) -> bool:
        """Return whether the current entry of the key has the version of `entry`."""
        held = self.entries.get(entry.key)
        return held is not None and held.version == entry.version

    def is_settled(self, entry: Entry) -> bool:
        """Return whether `entry` is a tombstone that every member has stored, other than a membership entry."""
        return entry.value is None and self._everyone <= entry.holders and self.role(entry.key, None) is None

    # ---- changes ----

    def store(self, entry: Entry) -> None:
        """Replace a key's entry by a newer one. If they are concurrent, record the old one as the loser."""
        before = self.entries.get(entry.key)
        if before is not None and not has_seen(entry, before.version):
            self._write_history(before, entry.version)
        self._write(PutEntry(entry))
        self._write_history(entry, None)
        self.image.forget(entry.key)
        self._index(entry)
        self._notifications.append(Changed(entry))

    def note_loser(self, entry: Entry) -> None:
        """Record a received older entry in the history, if it is concurrent with the current one."""
        current = self.entries[entry.key]
        if not has_seen(current, entry.version) and entry.version not in self.image.lines(entry.key):
            self._write_history(entry, current.version)

    def add_holders(self, entry: Entry, holders: frozenset[str]) -> None:
        """Store the tombstone `entry` with the new set of `holders`."""
        entry = replace(entry, holders=holders)
        self._write(PutEntry(entry))
        self._index(entry)

    def drop(self, key: str) -> None:
        """Delete the entry of `key` without leaving a tombstone."""
        self._write(DropEntry(key))
        self.image.forget(key)
        self.digest.drop(key)
        self.tombstones.pop(key, None)
        self._notifications.append(Dropped(key))

    def drop_history(self, key: str) -> None:
        """Delete the history of a key that has no entry."""
        self._write(DropHistory(key))

    def set_aside(self, entry: Entry) -> None:
        """Move an entry to lost+found."""
        self._write(PutFound(entry, self.wall))
        self.drop(entry.key)

    def settled_since(self, entry: Entry) -> int:
        """Return the UTC time at which all members were first known to have the tombstone, recording it if new.

        The time is stored as the `wall` of the tombstone's history line, once that line lists all members as holders.
        """
        line = self.image.lines(entry.key).get(entry.version)
        if line is None or not self._everyone <= line.entry.holders or line.wall > self.wall:
            line = PutHistory(entry, self.wall, line.lost_to if line else None)
            self._write(line)
            self.image.forget(entry.key)
        return line.wall

    def note_alive(self) -> None:
        """Store the current time as the last at which this node was fresh."""
        self._write(PutAlive(self.wall))

    def note_incomplete(self, sources: frozenset[str]) -> None:
        """Store the sources of this node's partial transfers."""
        self._write(PutIncomplete(sources))

    def notice(self, level: str, event: str, **fields: object) -> None:
        """Emit a `Notice` for the operator."""
        self.out.append(Notice(level, event, fields))

    def commit(self) -> None:
        """Emit the pending writes as one `LanPersist`, followed by the notifications that depend on it."""
        if self._writes:
            self.out.append(LanPersist(tuple(self._writes)))
            self.out += self._notifications
            self._writes = []
            self._notifications = []

    # ---- writes and indexes ----

    def _write_history(self, entry: Entry, lost_to: Version | None) -> None:
        line = self.image.lines(entry.key).get(entry.version)
        if line is not None and lost_to is None and self.is_settled(entry) and not self.is_settled(line.entry):
            line = None  # a purged tombstone has returned with a new member, so `settled_since` starts again
        self._write(PutHistory(entry, self.wall if line is None else line.wall, lost_to))

    def _write(self, write: LanWrite) -> None:
        self.image.apply(write)
        self._writes.append(write)
        self.changes += isinstance(write, PutEntry | DropEntry)

    def _index(self, entry: Entry) -> None:
        self.digest.put(entry)
        self.unmentioned.discard(entry.key)
        if entry.value is None:
            self.tombstones[entry.key] = None
        else:
            self.tombstones.pop(entry.key, None)
        role = self.role(entry.key, entry.value)
        if role is not None:
            self.members[role[0]] = Member(entry.key, role[1])
            active = (node for node, member in self.members.items() if member.active and node != self.own)
            self.peers = tuple(sorted(active))
            self._everyone = frozenset({self.own, *self.peers})
