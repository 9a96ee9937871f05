"""The causal order of live messages within one part of the day, computed in a task (see live.sql).

The past of a live message is a vector with the highest stamp of each station. It is closed over the messages' own tags,
the program order of stations, and that of hosts with journals.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

import numpy as np
import pyarrow as pa

from roamcast.analytics.derived.constants import ACCEPTED, HANDED, HEARD
from roamcast.analytics.model.ids import SLOT_BITS
from roamcast.analytics.model.tables import Ints, column
from roamcast.middleware.model.delivery_log import PLACE_SHIFT

ROUNDS_MAX = 64
"""The number of stations and hosts through which a chain of messages is followed."""

INVERSIONS_MAX = 100
"""The number of inversions that are reported per receiver and part."""

SCHEMA = pa.schema(
    (name, pa.int64())
    for name in ("event", "owner", "slot", "n", "other_slot", "other_n", "place", "other_place", "wall")
)


def inversions(rows: pa.Table) -> pa.Table:
    """Return the deliveries that follow the delivery of one of their effects, if that effect belongs to this part."""
    return pa.Table.from_pylist(list(_Part(rows).inversions()), SCHEMA)


@dataclass(frozen=True, slots=True)
class _ProgramOrder:
    """Each of the rows `sent` follows as many of the rows `received` as `counts` says."""

    sent: Ints
    received: Ints
    counts: Ints


class _Part:
    """The events of one part. Rows are sorted by (event, owner, log), so the acceptances come first."""

    def __init__(self, rows: pa.Table) -> None:
        rows = rows.sort_by([(name, "ascending") for name in ("event", "owner", "log")])
        self._columns = {name: column(rows, name) for name in rows.column_names if name != "past"}
        self._event, self._owner, self._slot, self._stamp = (
            self._columns[name] for name in ("event", "owner", "slot", "stamp")
        )
        self._accepted = int((self._event == ACCEPTED).sum())
        keys = _key(self._slot, self._stamp)[: self._accepted]
        self._by_key = np.argsort(keys)
        self._keys = keys[self._by_key]
        self._acceptance = self._find(self._slot, self._stamp)

        tags = rows.column("past").slice(0, self._accepted).combine_chunks()
        pairs = tags.flatten().to_numpy()
        self._slots = np.union1d(self._slot, pairs[::2])
        self._column = np.searchsorted(self._slots, self._slot)
        # The extra row is the empty past of a message whose acceptance is in no log.
        self._pasts = np.zeros((self._accepted + 1, len(self._slots)), np.int64)
        tagged = np.repeat(np.arange(self._accepted), tags.value_lengths().to_numpy() // 2)
        np.maximum.at(self._pasts, (tagged, np.searchsorted(self._slots, pairs[::2])), pairs[1::2])
        self._close()

    def inversions(self) -> Iterator[dict[str, int]]:
        """Yield the rows of the result."""
        place, wall, first_stamp = self._columns["place"], self._columns["wall"], self._columns["part"][0]
        for event in (HANDED, HEARD):
            for owner in np.unique(self._owner[self._event == event]).tolist():
                rows = self._rows(event, owner)
                pairs = [(late, early) for late, early in self._inverted(rows) if self._stamp[early] >= first_stamp]
                for late, early in pairs[:INVERSIONS_MAX]:
                    messages = (self._slot[late], self._stamp[late], self._slot[early], self._stamp[early])
                    values = (event, owner, *messages, place[late], place[early], wall[late])
                    yield dict(zip(SCHEMA.names, map(int, values), strict=True))

    def _inverted(self, rows: Ints) -> Iterator[tuple[int, int]]:
        """Yield each of `rows` that is in the past of an earlier one, with the first such row."""
        known = np.maximum.accumulate(self._vectors(rows, own_offset=-1), axis=0)
        columns, stamps = self._column[rows], self._stamp[rows]
        for index in np.flatnonzero(known[np.arange(len(rows) - 1), columns[1:]] >= stamps[1:]) + 1:
            yield int(rows[index]), int(rows[np.searchsorted(known[:, columns[index]], stamps[index])])

    def _close(self) -> None:
        """Make the pasts transitive. Whatever is more than two deltas older than a message is left out."""
        pasts = self._pasts[:-1]
        oldest = (self._stamp - 2 * self._columns["delta"])[: self._accepted, None]
        orders = list(self._program_orders())
        for _ in range(ROUNDS_MAX):
            before = pasts.copy()
            pasts[pasts < oldest] = 0
            for index, slot in enumerate(self._slots):
                np.maximum(pasts, self._pasts[self._find(slot, pasts[:, index])], out=pasts)
            for order in orders:
                known = np.maximum.accumulate(self._vectors(order.received), axis=0)
                sent = order.sent[order.counts > 0]
                pasts[sent] = np.maximum(pasts[sent], known[order.counts[order.counts > 0] - 1])
            pasts[pasts < oldest] = 0
            if (pasts == before).all():
                return

    def _program_orders(self) -> Iterator[_ProgramOrder]:
        """Yield what each station had delivered or accepted before an acceptance, and what each host had heard."""
        log, client, epoch, number, place = (
            self._columns[name] for name in ("log", "client", "epoch", "number", "place")
        )
        for station in np.unique(self._owner[: self._accepted]).tolist():
            sent, handed = self._rows(ACCEPTED, station), self._rows(HANDED, station)
            yield _ProgramOrder(sent, handed, np.searchsorted(log[handed], log[sent]))
            yield _ProgramOrder(sent, sent, np.arange(len(sent)))
        for owner in np.unique(self._owner[self._event == HEARD]).tolist():
            sent, heard = np.flatnonzero(client[: self._accepted] == owner), self._rows(HEARD, owner)
            in_earlier_sessions = np.searchsorted(place[heard], epoch[sent] << PLACE_SHIFT)
            before_own_messages = np.searchsorted(number[heard], number[sent])
            yield _ProgramOrder(sent, heard, np.maximum(in_earlier_sessions, before_own_messages))

    def _vectors(self, rows: Ints, own_offset: int = 0) -> Ints:
        """Return the past of each row's message, raised to its own stamp plus `own_offset`."""
        vectors: Ints = self._pasts[self._acceptance[rows]]
        own = (np.arange(len(rows)), self._column[rows])
        vectors[own] = np.maximum(vectors[own], self._stamp[rows] + own_offset)
        return vectors

    def _rows(self, event: int, owner: int) -> Ints:
        low, high = np.searchsorted(self._event, (event, event + 1))
        return np.arange(*(low + np.searchsorted(self._owner[low:high], (owner, owner + 1))))

    def _find(self, slot: Ints, stamp: Ints) -> Ints:
        """Return the row of each message's acceptance, or -1."""
        wanted = _key(slot, stamp)
        at = np.searchsorted(self._keys, wanted)
        rows: Ints = np.where(np.append(self._keys, -1)[at] == wanted, np.append(self._by_key, -1)[at], -1)
        return rows


def _key(slot: Ints, stamp: Ints) -> Ints:
    return (stamp << SLOT_BITS) | slot
