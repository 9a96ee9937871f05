"""Delta encoding of the vector timestamp and hybrid clock of log entries in transit.

The message table holds absolute values. A first transmission carries deltas (`Steps`) from the previous entry of the
same stream, most of which fit in one byte. That is safe because entries are accepted in order: the receiver of entry n
has entry n - 1, so both ends agree on the last value of each component that they know.

The sender uses an absolute value for any component that it has not sent since it started, or since a peer restarted. A
receiver that lacks the base of a delta treats the entry as lost and requests it. Retransmissions are always absolute.
docs/internals/fifo-broadcast.md gives the resulting sizes under "Causal header".
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import replace
from operator import itemgetter

from roamcast.middleware.model.message_table import MessageTable
from roamcast.middleware.model.rows import CLOCK_MAX, COUNTER_MAX, Row, Steps

UNKNOWN_BASE = "the base of a timestamp delta is unknown"
DELTA_OVERFLOW = "a timestamp delta exceeds the range of its counter"


class DeltaReference:
    """The last known value of each timestamp component, and of the hybrid clock, in one stream."""

    __slots__ = ("_clock", "_n", "_values")

    def __init__(self, rows: Iterable[Row] = ()) -> None:
        self._n = self._clock = 0
        self._values: dict[int, int] = {}
        for row in rows:
            self.add(row)

    def add(self, row: Row) -> None:
        """Record an entry with absolute values. If it does not follow the previous one, discard the earlier values."""
        if row.n != self._n + 1:
            self.forget()
        self._n = row.n
        self._clock = row.hlc
        self._values.update(row.stamp)

    def forget(self) -> None:
        """Discard all values, so that no delta refers to them."""
        self._clock = 0
        self._values.clear()

    def shorten(self, row: Row) -> Row:
        """Return the next entry in delta-encoded form, without modifying `row`."""
        if row.n != self._n + 1:
            self.forget()
        known = self._values
        steps = tuple([(slot, value - known[slot]) for slot, value in row.stamp if known.get(slot, value) < value])
        values = tuple([(slot, value) for slot, value in row.stamp if known.get(slot, value) >= value])
        clock = max(0, row.hlc - self._clock) if self._clock else 0
        self.add(row)
        return replace(row, stamp=values, steps=Steps(clock, steps)) if clock or steps else row

    def resolve(self, row: Row) -> str | None:
        """Convert the next entry's deltas to absolute values, in place. Return the reason on failure, else None."""
        steps = row.steps
        if steps is None:
            return None
        known = self._values
        try:
            risen = [(slot, known[slot] + step) for slot, step in steps.entries]
        except KeyError:
            return UNKNOWN_BASE
        if steps.clock and not self._clock:
            return UNKNOWN_BASE
        hlc = self._clock + steps.clock if steps.clock else row.hlc
        if hlc > CLOCK_MAX or max(risen, key=itemgetter(1), default=(0, 0))[1] > COUNTER_MAX:
            return DELTA_OVERFLOW
        row.stamp = tuple(sorted([*row.stamp, *risen]) if row.stamp else risen)
        row.hlc = hlc
        row.steps = None
        return None


class Stamps:
    """The delta bases of one station: one per received stream, and one per sent stream and set of receivers."""

    def __init__(self, own: int, table: MessageTable) -> None:
        """Rebuild the bases of the received streams from the entries that are still in `table`."""
        self._stored: defaultdict[int, DeltaReference] = defaultdict(DeltaReference)
        self._sent: defaultdict[tuple[int, tuple[int, ...]], DeltaReference] = defaultdict(DeltaReference)
        """The bases by (origin, receivers), because a gateway's progress differs between its clusters."""
        for slot, origin in enumerate(table.origins):
            if slot != own:
                self._stored[slot] = DeltaReference(origin.rows)

    def resolve(self, row: Row) -> str | None:
        """Convert the deltas of the next entry of a stream; see `DeltaReference.resolve`."""
        return self._stored[row.slot].resolve(row)

    def stored(self, row: Row) -> None:
        """Record that `row` was stored as the next entry of its stream."""
        self._stored[row.slot].add(row)

    def shorten(self, rows: Sequence[Row], to: tuple[int, ...]) -> list[Row]:
        """Delta-encode consecutive entries of one stream for their first transmission to the stations `to`."""
        return [self._sent[row.slot, to].shorten(row) for row in rows]

    def reset_sent(self) -> None:
        """Send absolute values next, because a peer has restarted and may have lost its bases."""
        self._sent.clear()


def is_valid_stamp(row: Row, known: Iterable[int]) -> bool:
    """Return whether a received timestamp is valid: positive values of ascending, distinct, `known`, other slots."""
    before = -1
    for slot, value in row.stamp:
        if slot <= before or slot == row.slot or slot not in known or value < 1:
            return False
        before = slot
    if row.steps is None:
        return True
    before = -1
    named = {slot for slot, _ in row.stamp}
    for slot, step in row.steps.entries:
        if slot <= before or slot == row.slot or slot not in known or step < 1 or slot in named:
            return False
        before = slot
    return row.steps.clock >= 0
