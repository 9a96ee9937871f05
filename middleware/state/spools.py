"""Spools: the messages that a host without a resume token must receive first, in this order and under these ids.

A spool holds the messages that were in flight when the host moved or its station retired, or a backlog that was
migrated from store format 4. All other pending messages come from the log and the backlog. Spools serve the stored
hosts that have never been granted a token, until their token is valid.

A spool is a list of references to *items*, the encoded payloads. Each item is stored once and is reference-counted
across all spools and retained messages.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from roamcast.middleware.model.rows import MessageId, Row, SpoolItem
from roamcast.middleware.model.writes import (
    DropSpoolItems,
    DurableState,
    SpoolAdd,
    SpoolDrop,
    SpoolRenumber,
    SpoolTrim,
    Write,
)
from roamcast.middleware.state.record import Record, SpoolEntry


def _append(record: Record, entry: SpoolEntry) -> None:
    """Extend a spool. Most records never have one, so the list is created with the first entry."""
    if not isinstance(record.spool, list):
        record.spool = list(record.spool)
    record.spool.append(entry)


class Spools:
    """The spools of all records at one station. Methods that change a spool return the writes to persist."""

    def __init__(self) -> None:
        self._uses: dict[MessageId, int] = {}
        """The reference count of each item."""

    def __len__(self) -> int:
        return len(self._uses)

    def unused(self, image: DurableState) -> list[Write]:
        """Return the write that deletes the stored items without a reference, as after a migration or a snapshot."""
        unused = tuple(sorted(image.items.keys() - self._uses.keys()))
        return [DropSpoolItems(unused)] if unused else []

    def load(self, record: Record, image: DurableState) -> None:
        """Load the spool of `record` from the store's contents."""
        for position, slot, n, topic, sub in image.spools.get(record.key, ()):
            item = image.items[slot, n]
            _append(record, SpoolEntry(position, SpoolItem(slot, n, None, item.size, topic, sub, count=item.count)))
            record.spool_bytes += item.size
            self.use(slot, n)

    def use(self, slot: int, n: int) -> bool:
        """Add a reference to an item. Return True if it is the first, in which case the caller must store the item."""
        uses = self._uses.get((slot, n), 0)
        self._uses[slot, n] = uses + 1
        return not uses

    def free(self, slot: int, n: int) -> list[Write]:
        """Remove a reference to an item, and delete the item if it was the last."""
        self._uses[slot, n] -= 1
        if self._uses[slot, n]:
            return []
        del self._uses[slot, n]
        return [DropSpoolItems(((slot, n),))]

    def add(self, record: Record, entries: Sequence[tuple[int, Row | SpoolItem]]) -> list[Write]:
        """Append (position, message) pairs to the spool of `record`."""
        if not entries:
            return []
        fresh = []
        references = []
        for position, holder in entries:
            slot, n, size, count = holder.slot, holder.n, holder.size, holder.count
            if self.use(slot, n):
                fresh.append(SpoolItem(slot, n, holder.item, size, count=count))
            topic, sub = (holder.topic, holder.sub) if isinstance(holder, SpoolItem) else (0, (0, 0))
            _append(record, SpoolEntry(position, SpoolItem(slot, n, None, size, topic, sub, count=count)))
            record.spool_bytes += size
            references.append((position, slot, n, topic, sub))
        return [SpoolAdd(record.key, tuple(references), tuple(fresh))]

    def renumber(self, record: Record) -> list[Write]:
        """Renumber the spool for a new session, so that its positions end at -1."""
        for i, entry in enumerate(record.spool):
            entry.position = i - len(record.spool)
        return [SpoolRenumber(record.key)] if record.spool else []

    def trim(self, record: Record, upto: int) -> list[Write]:
        """Remove the entries with positions up to and including `upto`."""
        acknowledged = [entry for entry in record.spool if entry.position <= upto]
        if not acknowledged:
            return []
        record.spool = record.spool[len(acknowledged) :]
        return [SpoolTrim(record.key, upto), *self._released(record, acknowledged)]

    def drop(self, record: Record, unwanted: Callable[[SpoolItem], bool]) -> list[Write]:
        """Remove the entries for which `unwanted` returns True."""
        dropped = [entry for entry in record.spool if unwanted(entry.item)]
        if not dropped:
            return []
        record.spool = [entry for entry in record.spool if not unwanted(entry.item)]
        return [SpoolDrop(record.key, tuple(entry.position for entry in dropped)), *self._released(record, dropped)]

    def clear(self, record: Record) -> list[Write]:
        """Release all items of a record that is being deleted."""
        dropped, record.spool = record.spool, ()
        return self._released(record, dropped)

    def _released(self, record: Record, entries: Sequence[SpoolEntry]) -> list[Write]:
        """Remove the references of `entries`, and delete the items that are then unused."""
        freed: list[MessageId] = []
        for entry in entries:
            ident = (entry.item.slot, entry.item.n)
            self._uses[ident] -= 1
            record.spool_bytes -= entry.item.size
            if not self._uses[ident]:
                del self._uses[ident]
                freed.append(ident)
        return [DropSpoolItems(tuple(freed))] if freed else []
