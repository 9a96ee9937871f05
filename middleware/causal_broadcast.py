"""Causal ordering of log entries at one station (Ohori et al., section 3).

The FIFO broadcast stores each stream in order. This module merges the streams into one log in which every entry follows
its causal predecessors. It uses two vectors indexed by slot:

- DELIV, kept by the message table, counts the entries delivered from each stream.
- SENT is the causal past of this station's next entry: DELIV and the station's own entries. A host is admitted only
  once DELIV covers its past, so its arrival never raises SENT.

A new entry gets SENT as its vector timestamp. The first undelivered entry of a stream, its *head*, is delivered once
DELIV covers its timestamp. An entry carries only the components that differ from the previous entry of its stream. That
one is already delivered, so the other components are satisfied. A blocked head waits for exactly one (slot, n), and a
delivery wakes exactly the heads that wait for it.

See docs/internals/causal-broadcast.md.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator

from roamcast.middleware.model.message_table import MessageTable
from roamcast.middleware.model.rows import Row
from roamcast.middleware.model.view import View

Stamp = tuple[tuple[int, int], ...]
"""The changed components of a vector timestamp, as (slot, value) pairs."""


class CausalDelivery:
    """The SENT vector of one station, and the stream heads that wait for a predecessor.

    Args:
        own: this station's slot.
        view: its view of the group.
        table: its message table.
    """

    def __init__(self, own: int, view: View, table: MessageTable) -> None:
        self.own = own
        self.view = view
        self.table = table
        self.sent = table.vector("delivered")
        # An own entry from store format 4 may still wait for its host's past, which DELIV does not cover yet. The next
        # entry follows that one, so its timestamp must cover the same past.
        for row in table.origins[own].rows:
            for slot, value in row.stamp:
                self.sent[slot] = max(self.sent[slot], value)
        self.sent[own] = table.origins[own].stored
        self._stamped = [0] * table.width
        """The full vector timestamp of this station's previous entry."""
        self.past: defaultdict[int, dict[int, int]] = defaultdict(dict)
        """By origin, the timestamp of its last entry that was ready, as far as the changes since this start show it."""
        self._waiting: dict[tuple[int, int], list[int]] = {}
        """The origins whose heads wait for each (slot, n)."""
        self._skip_past()

    def _skip_past(self) -> None:
        """Omit from future timestamps the streams that have ended and that all stations have delivered."""
        for slot, ending in self.view.final.items():
            if self.view.is_past(slot, self.table.origins[slot].settled):
                self._stamped[slot] = ending.cut

    def follow(self, view: View) -> list[int]:
        """Apply a new view. Return the origins whose heads may have become deliverable."""
        self.view = view
        for vector in (self.sent, self._stamped):
            vector += [0] * (self.table.width - len(vector))
        self._skip_past()
        freed = [key for key in self._waiting if key[1] > view.cut_of(*key)]
        return [origin for key in freed for origin in self._waiting.pop(key)]

    def stamp(self) -> Stamp:
        """Count a new entry of this station in SENT, and return the changed components of its timestamp.

        The first timestamp after a start has all nonzero components.
        """
        self.sent[self.own] += 1
        changed = []
        for slot, value in enumerate(self.view.void(self.sent)):
            if value != self._stamped[slot] and slot != self.own:
                changed.append((slot, value))
                self._stamped[slot] = value
        return tuple(changed)

    def deliver(
        self,
        origin: int,
        copied: int,
        before: Callable[[Row], None] = lambda row: None,
        is_hidden: Callable[[Row], bool | None] = lambda row: False,
    ) -> Iterator[Row]:
        """Give a position to every deliverable entry, and yield the entries in log order.

        Args:
            origin: the stream whose head is examined first.
            copied: the highest of this station's own entries that has enough copies (`Settings.copies`). Later ones
                wait.
            before: called just before an entry gets its position.
            is_hidden: returns whether the entry that is about to get its position has no audience. If that is
                not known yet, it returns None, and the stream waits for another call with it as `origin`.
        """
        ready = [origin]
        while ready:
            slot = ready.pop()
            stream = self.table.origins[slot]
            # An own entry waits for its second copy. Suppose that a host received it earlier, and this station then
            # failed. The host's resume token would cover an entry that no other station has, so none of them could
            # admit the host.
            while (row := stream.get(stream.delivered + 1)) is not None and (slot != self.own or row.n <= copied):
                if (blocker := self._blocker(row)) is not None:
                    waiting = self._waiting.setdefault(blocker, [])
                    if slot not in waiting:
                        waiting.append(slot)
                    break
                for predecessor, n in row.stamp:
                    self.past[slot][predecessor] = n
                if (hidden := is_hidden(row)) is None:
                    break
                before(row)
                self.table.place(row, hidden=hidden)
                self.sent[slot] = max(self.sent[slot], row.n)
                ready.extend(self._waiting.pop((slot, row.n), ()))
                yield row

    def _blocker(self, row: Row) -> tuple[int, int] | None:
        """Return the first missing predecessor of `row`, ignoring those beyond the cut of a removed station."""
        for slot, n in row.stamp:
            delivered = self.table.origins[slot].delivered
            # Suppose that m1 from station A has reached only B, that m2 from B follows m1, and that both stations are
            # lost. m2 has arrived here, but no station has m1. Without the cut, m2 and all its successors would wait
            # for ever.
            if delivered < n and delivered < (needed := self.view.cut_of(slot, n)):
                return slot, needed
        return None

    def blocked(self) -> dict[int, tuple[int, int]]:
        """Return the (slot, n) that each blocked stream waits for, by origin."""
        return {origin: awaited for awaited, origins in sorted(self._waiting.items()) for origin in origins}
