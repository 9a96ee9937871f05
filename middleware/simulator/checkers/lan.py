"""The checker of configuration replication. It sees commits, stores and packets, but not the protocol's rules.

It checks that:

- the version of a key never decreases at a node, and one version has one value;
- every update arrives within the bound of theorem 1 of Saitoh et al.;
- all stores are equal at quiescence;
- a key that all members have deleted does not reappear;
- the set of holders of a tombstone only grows;
- a stale node sends no entry that the receiver lacks (the only check that queries a core);
- a node accepts nothing from a node that it knows to be removed.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from roamcast.middleware.model.config_records import (
    DropEntry,
    DropHistory,
    Entry,
    LanImage,
    LanPacket,
    LanWrite,
    PutAlive,
    PutEntry,
    PutFound,
    PutHistory,
    PutIncomplete,
    Version,
)
from roamcast.middleware.simulator.engine.lan_schedule import Runs, earliest_paths
from roamcast.middleware.simulator.engine.result import Violation
from roamcast.middleware.simulator.nodes.lan import LanDriver, role


@dataclass(slots=True)
class Update:
    """A local update, with the time and node of its first commit."""

    time: int
    node: int
    entry: Entry


@dataclass(slots=True)
class _Store:
    """The durable entries of one node, and the history of their versions."""

    held: dict[str, Entry] = field(default_factory=dict)
    times: dict[str, list[int]] = field(default_factory=dict)
    versions: dict[str, list[Version | None]] = field(default_factory=dict)

    def change(self, time: int, key: str, entry: Entry | None) -> None:
        """Record that `key` has `entry` from `time` on; None means that the key is absent."""
        if entry is None:
            self.held.pop(key, None)
        else:
            self.held[key] = entry
        self.times.setdefault(key, []).append(time)
        self.versions.setdefault(key, []).append(entry.version if entry else None)

    def had(self, time: int, key: str) -> Version | None:
        """Return the version of `key` that was durable at the end of `time`."""
        at = bisect_right(self.times.get(key, []), time)
        return self.versions[key][at - 1] if at else None


class LanChecker:
    """Receives all commits, packets and operator actions, and raises Violation at the first incorrect one."""

    def __init__(self) -> None:
        self.updates: dict[tuple[str, Version], Update] = {}
        self.complete: dict[str, tuple[Version, int]] = {}
        """Key -> (the newest tombstone that all members have held at the same time, the time from which they did)."""
        self.checks = 0
        """Number of times that theorem 1 required a node to have an update."""
        self.purged: dict[tuple[str, Version], int] = {}
        """Purged tombstone -> number of nodes that have purged it."""
        self.commits = 0
        self.members: dict[int, str] = {}
        """The active members, as the operator sees them: number -> name."""
        self.rolled_back: dict[int, None] = {}
        """Nodes that were restored from a backup. They may hold deleted entries until quiescence."""
        self._stores: dict[int, _Store] = {}

    def has(self, node: int) -> dict[str, Entry]:
        """Return the durable entries of a node."""
        return self._stores.setdefault(node, _Store()).held

    # ---- operator actions ----

    def replaced(self, time: int, node: int, image: LanImage) -> None:
        """Record that the disk of a node has been replaced by `image`."""
        store = self._stores.setdefault(node, _Store())
        for key in {**store.held, **image.entries}:
            store.change(time, key, image.entries.get(key))
        for entry in image.entries.values():
            self.updates.setdefault((entry.key, entry.version), Update(time, node, entry))

    def removed(self, time: int, node: int) -> None:
        """Record the removal of a member.

        A key that all remaining members have deleted counts as deleted everywhere.
        """
        del self.members[node]
        for other in self.members:
            for entry in self.has(other).values():
                if entry.value is None:
                    self._see_complete(time, entry)

    # ---- node events ----

    def committed(self, time: int, node: int, name: str, writes: tuple[LanWrite, ...]) -> None:
        """Check writes that have become durable."""
        store = self._stores.setdefault(node, _Store())
        self.commits += 1
        for write in writes:
            match write:
                case PutEntry(entry):
                    self._put(time, node, name, store.held.get(entry.key), entry)
                    store.change(time, entry.key, entry)
                    if entry.value is None:
                        self._see_complete(time, entry)
                case DropEntry(key):
                    tombstone = (key, store.held[key].version)
                    if store.held[key].value is None:
                        self.purged[tombstone] = self.purged.get(tombstone, 0) + 1
                    store.change(time, key, None)

    def _put(self, time: int, node: int, name: str, before: Entry | None, entry: Entry) -> None:
        update = self.updates.get((entry.key, entry.version))
        if update is None:
            if entry.version.node != name:
                raise Violation(
                    "version conflict", [f"{name} has {_brief(entry)}, which {entry.version.node} never made durable"]
                )
            update = self.updates[entry.key, entry.version] = Update(time, node, entry)
        if (update.entry.value, update.entry.after) != (entry.value, entry.after):
            raise Violation(
                "version conflict", [f"{_brief(update.entry)} at n{update.node}, {_brief(entry)} at {name}"]
            )
        if before is not None and entry.version < before.version:
            raise Violation(
                "version regressed", [f"{name} had {_brief(before)} and stored {_brief(entry)} at {time} us"]
            )
        if before is not None and entry.version == before.version and not before.holders <= entry.holders:
            raise Violation(
                "holders shrank", [f"{name}: {_brief(before)} lost holders {sorted(before.holders - entry.holders)}"]
            )
        if node not in self.rolled_back:
            self._check_deleted(name, entry, update.time)

    def _check_deleted(self, name: str, entry: Entry, made: int) -> None:
        if entry.value is not None and entry.key in self.complete:
            version, since = self.complete[entry.key]
            if entry.version < version and made < since:
                raise Violation(
                    "deleted key resurrected", [f"{name} has {_brief(entry)}; all had deleted the key by {since} us"]
                )

    def _see_complete(self, time: int, entry: Entry) -> None:
        for node in self.members:
            held = self.has(node).get(entry.key)
            if held is None or held.version != entry.version:
                return
        before = self.complete.get(entry.key)
        if before is None or before[0] < entry.version:
            self.complete[entry.key] = entry.version, time

    def sent(self, node: LanDriver, target: int, packet: LanPacket) -> None:
        """Check an outgoing packet."""
        if node.core is None or not node.core.status()["stale"]:
            return
        for entry in packet.entries:
            if role(entry.key, entry.value) is None and entry.key not in self.has(target):
                raise Violation(
                    "stale entry sent", [f"{node.name} is stale and sends {_brief(entry)} to n{target}, which lacks it"]
                )

    def received(self, source: int, target: int, before: dict[str, Entry], knew: bool) -> None:
        """Check a processed packet. `knew` means that the target had durably stored the removal of the source."""
        if knew and before != self.has(target):
            raise Violation(
                "removed node accepted", [f"n{target} knew that n{source} was removed, but accepted its packet"]
            )

    # ---- end of the run ----

    def check_theorem_1(self, runs: Sequence[Runs], window: int, end: int) -> None:
        """Check that every update reached every node by the end of the earliest path of windows."""
        for update in self.updates.values():
            key = update.entry.key
            version = update.entry.version
            if role(key, None) is not None:
                continue
            for node, by in enumerate(earliest_paths(runs, {update.node: update.time}, window)):
                if by is None or by > end:
                    continue
                self.checks += node != update.node
                had = self._stores[node].had(by, key)
                deleted = self.complete.get(key)
                if (had is None or had < version) and not (had is None and deleted and deleted[0] >= version):
                    words = f"{_brief(update.entry)} was durable at n{update.node} at {update.time} us"
                    raise Violation("update late", [words, f"n{node} has {had} at {by} us"])

    def unequal(self) -> list[str]:
        """Describe the first difference between the members' stores, ignoring tombstones that some have purged."""
        first, *others = [self._without_purged(node) for node in self.members]
        for node, other in zip(list(self.members)[1:], others, strict=True):
            for key in sorted({**first, **other}):
                if first.get(key) != other.get(key):
                    one = next(iter(self.members))
                    return [f"n{one} has {_brief(first.get(key))}", f"n{node} has {_brief(other.get(key))}"]
        return []

    def _without_purged(self, node: int) -> dict[str, Entry]:
        held = self.has(node)
        return {key: entry for key, entry in held.items() if (key, entry.version) not in self.purged}

    def tombstones(self) -> list[str]:
        """Describe the tombstones that members still hold."""
        return [
            f"n{node} has {_brief(entry)}"
            for node in self.members
            for key, entry in self.has(node).items()
            if entry.value is None and role(key, None) is None
        ]

    def check_newest(self, lost: Iterable[tuple[str, Version]] = ()) -> None:
        """Check at quiescence that every update, except those in `lost`, is stored or superseded."""
        gone = frozenset(lost)
        held = self.has(next(iter(self.members)))
        for (key, version), update in self.updates.items():
            entry = held.get(key)
            deleted = self.complete.get(key)
            is_held = entry is not None and entry.version >= version
            if not (is_held or (deleted and deleted[0] >= version) or (key, version) in gone):
                raise Violation("not converged", [f"{_brief(update.entry)} of n{update.node} is lost"])
        for key, entry in held.items():
            self._check_deleted(f"n{next(iter(self.members))}", entry, self.updates[key, entry.version].time)


def _brief(entry: Entry | None) -> str:
    if entry is None:
        return "nothing"
    version = entry.version
    value = "deleted" if entry.value is None else repr(entry.value)
    return f"{entry.key} {version.time}.{version.count}.{version.node}.{version.boot & 0xFFFF:x} {value}"


def line_of(write: LanWrite) -> str:
    """Describe a write for the trace."""
    match write:
        case PutEntry(entry):
            return " ".join((f"put {_brief(entry)}", *sorted(entry.holders)))
        case PutHistory(entry, _, lost_to):
            return f"history {_brief(entry)}" + (f" lost to {lost_to.node}" if lost_to else "")
        case PutFound(entry):
            return f"found {_brief(entry)}"
        case DropEntry(key):
            return f"drop {key}"
        case DropHistory(key):
            return f"drop history {key}"
        case PutIncomplete(sources):
            return " ".join(("incomplete", *sorted(sources)))
        case PutAlive(wall):
            return f"alive {wall}"
