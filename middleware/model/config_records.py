"""Data types of the replicated configuration: versioned entries, packets, and durable writes.

`lan_update.node` explains the protocol. A *node* is a station in its role as a replica.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import NamedTuple


class Version(NamedTuple):
    """The version of one key's entry. Versions compare as tuples, so all nodes agree on which of two is newer."""

    time: int
    """The key's hybrid clock: the author's UTC microseconds, or the previous version's time if that is later."""
    count: int  # type: ignore[assignment]
    """A counter that exceeds the previous version's if the times are equal."""
    node: str
    """The author's station id."""
    boot: int
    """64 random bits of the author's process, so that a rolled-back store never issues a version twice."""

    @property
    def written_at(self) -> int:
        """The time of the write. A *low-priority* version keeps it in `count`, and has the `time` 0 to rank lowest."""
        return self.time or self.count


@dataclass(slots=True, frozen=True)
class Entry:
    """One version of a key. All fields but `holders` are immutable and signed by the author."""

    key: str
    version: Version
    value: bytes | None
    """The encoded value; None for a tombstone, which marks the key as deleted."""
    after: Version | None = None
    """The version of this key that the author had when it wrote; None if it had none."""
    signature: bytes = b""
    """The author's Ed25519 signature, 64 bytes."""
    holders: frozenset[str] = frozenset()
    """For a tombstone, the nodes known to have stored it; otherwise empty. It only grows within a version."""


def has_seen(entry: Entry, version: Version) -> bool:
    """Return whether the author of `entry` had `version` of the key, or a newer one, when it wrote."""
    return entry.after is not None and entry.after >= version


@dataclass(slots=True, frozen=True)
class LanProgress:
    """The report from which the receiver of a packet learns whether it has caught up (`lan_update.end_marks`)."""

    sequence: int
    """One more than in the previous packet to this receiver, unless the sender has left an update out since."""
    ask: int = 0
    """The number of an end mark that the sender asks for, or 0."""
    compares: bool = False
    """True if that mark is to follow the versions that this packet's digest calls for; otherwise the queued entries."""
    answering: int = 0
    """The receiver's last `ask`."""
    since: int = 0
    """The `sequence` with which the answer to that ask began."""
    is_end: bool = False
    """The end mark: true once that answer is complete."""
    queued: int = 0
    """The number of entries that the sender has yet to send to the receiver."""
    has_urgent: bool = False
    """True if entries of an inquiry did not fit into this packet."""
    declines: bool = False
    """True if the sender is stale, and so answers neither requests nor asks."""
    entries: int = 0
    """The number of the sender's entries."""
    incomplete: frozenset[str] = frozenset()
    """The sender's `LanImage.incomplete`."""
    has_provisional: bool = False
    """True if an entry of this packet, or of the batch that it begins, belongs to one of those partial transfers."""


@dataclass(slots=True, frozen=True)
class LanStep:
    """The part of a report that serves batches (`lan_update.batches`) and inquiries (`lan_update.inquiries`)."""

    is_in_step: bool = False
    """True if the sender has missed none of the receiver's packets since their last round, and so takes batches."""
    part: int = 0
    """The position of this packet in a batch, from 1; otherwise 0."""
    has_more: bool = False
    """True if another part of that batch follows."""
    intents: tuple[str, ...] = ()
    """The keys that the sender is creating."""
    rivals: tuple[tuple[str, frozenset[str]], ...] = ()
    """For each contested intent of the receiver, the key and the other nodes that have had the same intent."""
    unheard: frozenset[str] = frozenset()
    """If the receiver has intents, the nodes whose intents the sender has not learned since its start."""


@dataclass(slots=True, frozen=True)
class LanPacket:
    """One step of an anti-entropy session. Any part can be empty. At most one packet is in flight to each peer."""

    number: int
    """The packet's id, which `LanAck` echoes. It is unique within the sender's process."""
    stale: bool
    """True if the sender may have been down for longer than tombstones are kept. Its entries may then have been deleted
    since, and a key that it lacks may still exist."""
    wall: int
    """The sender's clock, in UTC microseconds."""
    sums: tuple[int, ...] = ()
    """The sender's digest: for each of the `BUCKETS` buckets, the sum of its entries' hashes modulo 2^64. Or empty."""
    described: tuple[int, ...] = ()
    """The buckets for which `versions` lists every key that the sender has."""
    versions: tuple[tuple[str, Version, frozenset[str]], ...] = ()
    """(key, version, holders) of each entry in those buckets."""
    want: tuple[str, ...] = ()
    """The keys whose entries the sender requests."""
    entries: tuple[Entry, ...] = ()
    """Entries for the receiver to merge."""
    progress: LanProgress | None = None
    """The sender's report. It sends none to a node that it does not know as a member."""
    step: LanStep | None = None
    """The rest of the report."""


@dataclass(slots=True, frozen=True)
class LanAck:
    """The answer to the packet `number`, sent once all changes that it caused are durable.

    The entries of a batch are stored with its last part, so the answers to the earlier parts confirm none.
    """

    number: int


LanFrame = LanPacket | LanAck

BUCKETS = 256
"""The number of hash buckets in a digest."""


@dataclass(slots=True, frozen=True)
class PutEntry:
    """Insert or replace the entry of a key."""

    entry: Entry


@dataclass(slots=True, frozen=True)
class DropEntry:
    """Delete a key's entry: a tombstone that all members have, or a stale entry that moves to lost+found."""

    key: str


@dataclass(slots=True, frozen=True)
class PutAlive:
    """Store the last time at which this node was known to be fresh, in UTC microseconds of its own clock."""

    wall: int


@dataclass(slots=True, frozen=True)
class PutIncomplete:
    """Store the nodes from which this node has only a part of a transfer (`lan_update.completeness`)."""

    sources: frozenset[str]


@dataclass(slots=True, frozen=True)
class PutFound:
    """Add an entry to lost+found: a fresh peer lacks its key, which may have been deleted while this node was down."""

    entry: Entry
    wall: int
    """The time at which the entry was set aside, in UTC microseconds."""


@dataclass(slots=True, frozen=True)
class PutHistory:
    """Insert or replace the history line of one version of a key, whether that version won or lost."""

    entry: Entry
    wall: int
    """The time at which this node learned of the version, in UTC microseconds."""
    lost_to: Version | None = None
    """The newer, concurrent version that overwrote this one without having seen it; otherwise None."""


@dataclass(slots=True, frozen=True)
class DropHistory:
    """Delete all history lines of a key whose tombstone every member has purged."""

    key: str


LanWrite = PutEntry | DropEntry | PutAlive | PutIncomplete | PutFound | PutHistory | DropHistory

HISTORY_MAX = 50
"""The history lines kept per key. The oldest versions are deleted first."""
FOUND_MAX = 10_000
"""The entries kept in lost+found. The oldest are deleted first."""


@dataclass(slots=True)
class LanImage:
    """The in-memory form (*image*) of one node's stored configuration. `apply` defines the meaning of every write."""

    entries: dict[str, Entry] = field(default_factory=dict)
    """The current entry of each key."""
    alive: int = 0
    """The time stored by `PutAlive`."""
    found: list[PutFound] = field(default_factory=list)
    """lost+found, oldest first."""
    history: dict[str, dict[Version, PutHistory]] = field(default_factory=dict)
    """The history lines, by key and version, except those in `learned`."""
    learned: dict[str, int] = field(default_factory=dict)
    """The `wall` of each key whose only line repeats its entry. `forget` reduces that usual history to this."""
    incomplete: frozenset[str] = frozenset()
    """The nodes stored by `PutIncomplete`. A node that has never caught up lists itself."""

    def lines(self, key: str) -> dict[Version, PutHistory]:
        """Return the history lines of `key`, by version."""
        if key not in self.learned:
            return self.history.get(key, {})
        entry = self.entries[key]
        return {entry.version: PutHistory(entry, self.learned[key])}

    def purged(self) -> list[str]:
        """Return the deleted keys of which only history lines remain."""
        absent = ((key, lines) for key, lines in self.history.items() if key not in self.entries)
        return [key for key, lines in absent if lines[max(lines)].entry.value is None]

    def _expand(self, key: str) -> None:
        if key in self.learned:
            self.history[key] = self.lines(key)
            del self.learned[key]

    def apply(self, write: LanWrite) -> None:
        """Apply one write."""
        match write:
            case PutEntry(entry):
                self._expand(entry.key)
                self.entries[entry.key] = entry
            case DropEntry(key):
                self._expand(key)
                self.entries.pop(key, None)
            case PutAlive(wall):
                self.alive = wall
            case PutIncomplete(sources):
                self.incomplete = sources
            case PutFound():
                self.found = [*self.found, write][-FOUND_MAX:]
            case PutHistory(entry):
                self._expand(entry.key)
                lines = self.history.setdefault(entry.key, {})
                lines[entry.version] = write
                for version in sorted(lines)[: max(0, len(lines) - HISTORY_MAX)]:
                    del lines[version]
            case DropHistory(key):
                self._expand(key)
                self.history.pop(key, None)

    def forget(self, key: str) -> None:
        """Drop the history lines of `key` that the protocol does not need. Operators read the rest from the store.

        The protocol needs the versions that the author of the current entry had not seen, or the newest version if the
        key has no entry.
        """
        lines = self.history.pop(key, {})
        entry = self.entries.get(key)
        kept = {version: line for version, line in lines.items() if entry is not None and not has_seen(entry, version)}
        if lines and entry is None:
            newest = max(lines)
            kept = {newest: lines[newest]}
        only = next(iter(kept.values())) if len(kept) == 1 else None
        if only is not None and only.entry == entry and only.lost_to is None:
            self.learned[key] = only.wall
        elif kept:
            self.history[key] = kept
