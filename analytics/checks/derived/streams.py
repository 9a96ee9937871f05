"""Reconstruction of each host's deliveries from its sessions and the stations' orders.

See docs/reference/delivery-log.md. All sessions of a bucket are expanded at once; there is no loop per delivery or per
session.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import pairwise

import numpy as np
import pyarrow as pa  # type: ignore[import-untyped]

from roamcast.analytics.ingest.sessions import session_keys
from roamcast.analytics.model import tables
from roamcast.analytics.model.columns import found, laid_out, matrix, message_key, starts_of
from roamcast.analytics.model.history import NEVER, TO_ALL, History
from roamcast.analytics.model.tables import PLACE_SHIFT, PLACE_ZERO, Flags, Ints, Tables

Deliveries = dict[str, Ints]
"""Columns of `tables.DELIVERIES`, sorted by (client, place); and `slot`, `n` of the message."""


class Sessions:
    """The sessions table as arrays, with the range of positions that each one can have given anything in."""

    def __init__(self, history: History, made: Tables) -> None:
        sessions, clients = made["sessions"], made["clients"]
        self.client, self.station, self.e, self.at, self.le, self.acked, self.given, self.wall, gap = (
            tables.column(sessions, name)
            for name in ("client", "station", "e", "at", "le", "acked", "given", "wall", "gap")
        )
        self.gap: Flags = gap != 0
        self.base = matrix(*ragged(sessions, "base"), int(history.slots.max(initial=0)) + 1)[:, history.slots]
        """n per slot, columns as in `History.slots`."""
        self.seen = self._seen(history, made["acks"])
        """Whether the host took part. If not, its WELCOME never came, and what the base says is no claim."""
        self.host_of_client: Ints = np.searchsorted(history.hosts, tables.column(clients, "host"))
        self.reported = self.acked
        """The position up to which the host has acknowledged each session by its cursor. `acked` can be higher."""
        self.final_base = self.base
        """The part of each base that no later session delivers again; see `_follow_tokens`."""
        self._left_at = np.zeros(len(self.e), np.int64)
        """The time at which a session with a token continued each session, or 0."""
        if len(made["resumed"]):
            self._follow_tokens(history, made["resumed"])
        self.first = _first_uncovered(history, self.station, self.base)
        """The first position of each session's station that its base does not cover."""
        self.low, self.high = self._ranges(history)
        """The rows of `History.all_orders` in which each session can have given anything."""
        self._low, self._high = self.low, self.high
        if history.plain is not None:
            self._low, self._high = np.searchsorted(history.plain, self.low), np.searchsorted(history.plain, self.high)
        self._spool(history, sessions)
        self.dropped: Flags = np.zeros(len(self.spool_session), bool)
        """Spool entries that went before it was known that they were given, since the SUB that they were owed under had
        ended; `Subscriptions` fills this in, and the next."""
        self.topic_rows = np.zeros(len(self.e), np.int64)
        """How many rows on topics each session has to look at."""
        self.range_of = np.searchsorted(self.client, np.arange(len(self.host_of_client) + 1))
        """Sessions of client i: range_of[i] to range_of[i + 1]."""

    def _seen(self, history: History, acks: pa.Table) -> Flags:
        sends = history.all_sends
        known = np.concatenate((
            session_keys(tables.column(acks, "client"), tables.column(acks, "e")),
            session_keys(history.client[sends], history.place[sends] >> PLACE_SHIFT),
        ))  # fmt: skip
        seen: Flags = np.isin(session_keys(self.client, self.e), known)
        return seen

    def index(self, client: Ints, e: Ints) -> Ints:
        """Return the index of each session (client, e), or -1 if it is in no log."""
        return found(session_keys(self.client, self.e), session_keys(client, e))

    def _follow_tokens(self, history: History, resumed: pa.Table) -> None:
        """Extend `given` and `acked` of the sessions that a session with a resume token continues.

        Such a session starts after the last message that the application has received, acknowledged or not, so its base
        shows how far the previous session came. An agent that restarts goes back to its last acknowledgement. A
        delivery therefore counts as acknowledged unless a later base goes back before it.
        """
        session = self.index(tables.column(resumed, "client"), tables.column(resumed, "e"))
        acked = matrix(*ragged(resumed, "acked"), int(history.slots.max(initial=0)) + 1)[:, history.slots]
        session, rows = np.unique(session, return_index=True)
        session, acked = session[session >= 0], acked[rows[session >= 0]]
        received = np.where(self.gap[session, None], acked, self.base[session])  # a gap raises the base further
        final = received.copy()
        for a, b in pairwise([*starts_of(self.client[session]).tolist(), len(session)]):
            restarts = np.where(self.seen[session[a:b], None], self.base[session[a:b]], NEVER)
            final[a:b] = np.minimum(final[a:b], np.minimum.accumulate(restarts[::-1], axis=0)[::-1])
        final = np.maximum(final, np.minimum(acked, received))
        self.final_base = self.base.copy()
        self.final_base[session] = np.where(self.gap[session, None], self.base[session], final)

        previous = self.index(self.client[session], self.le[session])
        known = previous >= 0
        session, previous = session[known], previous[known]
        final = np.where(self.seen[session, None], final[known], acked[known])
        self.acked, self.given = self.acked.copy(), self.given.copy()
        np.maximum.at(self.acked, previous, _last_covered(history, self.station[previous], final))
        np.maximum.at(self.given, previous, _last_covered(history, self.station[previous], received[known]))
        self.given = np.maximum(self.given, self.acked)
        np.maximum.at(self._left_at, previous, self.wall[session])

    def add_resume_walls(self, deliveries: Deliveries) -> None:
        """Give the deliveries that only a later base shows as acknowledged the time of that session."""
        if self._left_at.any():
            rows = np.flatnonzero((deliveries["wall"] == 0) & (deliveries["acked"] != 0))
            deliveries["wall"][rows] = self._left_at[self.index(deliveries["client"][rows], deliveries["e"][rows])]

    def unreported(self, deliveries: Deliveries) -> Flags:
        """Return which deliveries only a later base shows as acknowledged. The application may still hold them."""
        reported = self.reported[self.index(deliveries["client"], deliveries["e"])]
        flags: Flags = (deliveries["acked"] != 0) & (deliveries["position"] > reported)
        return flags

    def _ranges(self, history: History) -> tuple[Ints, Ints]:
        low, high = np.zeros(len(self.e), np.int64), np.zeros(len(self.e), np.int64)
        for station, order in history.orders.items():
            mine = np.flatnonzero(self.station == station)
            begin = history.range_of_order[station][0]
            low[mine] = begin + np.searchsorted(order.position, np.maximum(self.first[mine], 1))
            high[mine] = begin + np.searchsorted(order.position, self.given[mine], side="right")
        return low, np.maximum(low, high)

    def _spool(self, history: History, sessions: pa.Table) -> None:
        """Spool entries of all sessions as columns: session, position, slot, n, message."""
        offsets, values = ragged(sessions, "spool")
        length = np.diff(offsets) // 2
        owner, element = laid_out(np.zeros(len(length), np.int64), length)
        self.spool_session = owner
        self.spool_position = element - length[owner]
        self.spool_slot = values[offsets[:-1][owner] + 2 * element]
        self.spool_n = values[offsets[:-1][owner] + 2 * element + 1]
        self.spool_message = history.find(self.spool_slot, self.spool_n)

    def in_spool(self, session: Ints, key: Ints) -> Ints:
        """The position of messages (as `message_key`) in the spools of sessions; 0: not in it."""
        made = np.zeros(len(session), np.int64)
        asked = np.flatnonzero(np.isin(session, self.spool_session))
        keys = message_key(self.spool_slot, self.spool_n)
        begin, end = np.searchsorted(self.spool_session, (session[asked], session[asked] + 1))
        owner, at = laid_out(begin, end - begin)
        hit = np.flatnonzero(keys[at] == key[asked][owner])
        made[asked[owner[hit]]] = self.spool_position[at[hit]]
        return made

    def rows(self) -> Ints:
        """How many positions each session has at most to look at: about its deliveries, for a broadcast group."""
        return self._high - self._low + self.topic_rows

    def expand(self, history: History, begin: int, end: int, more: Iterable[Deliveries] = ()) -> Deliveries:
        """Lay out what the sessions of clients begin to end - 1 gave, sorted by (client, place).

        more: what they gave for the sake of subscriptions, as `Subscriptions.expand` makes it.
        """
        a, b = int(self.range_of[begin]), int(self.range_of[end])
        made, spooled = self._from_orders(history, a, b), self._from_spools(a, b)
        others = [part for part in more if len(part["session"])]
        if len(spooled["session"]) or others:  # a session's spool has positions below 0
            parts = [spooled, made, *others]
            made = {name: np.concatenate([part[name] for part in parts]) for name in made}
            by = (
                np.lexsort((made["position"], made["session"]))
                if others
                else np.argsort(made["session"], kind="stable")
            )
            made = {name: values[by] for name, values in made.items()}
        session = made.pop("session") - a
        count = np.bincount(session, minlength=b - a)
        for name, values in (("client", self.client), ("e", self.e), ("station", self.station)):
            made[name] = np.repeat(values[a:b], count)
        made["place"] = (made["e"] << PLACE_SHIFT) | (made["position"] + PLACE_ZERO)
        made["acked"] = (made["position"] <= np.repeat(self.acked[a:b], count)).astype(np.int64)
        return made

    def _from_spools(self, a: int, b: int) -> dict[str, Ints]:
        i, j = np.searchsorted(self.spool_session, (a, b))
        session, position = self.spool_session[i:j], self.spool_position[i:j]
        taken = (position <= self.given[session]) & ~self.dropped[i:j]
        return {
            "session": session[taken],
            "position": position[taken],
            "message": self.spool_message[i:j][taken],
            "slot": self.spool_slot[i:j][taken],
            "n": self.spool_n[i:j][taken],
        }

    def _from_orders(self, history: History, a: int, b: int) -> dict[str, Ints]:
        session, row = laid_out(self._low[a:b], self._high[a:b] - self._low[a:b])
        session += a
        row = row if history.plain is None else history.plain[row]
        what = history.all_orders.message[row]
        n = history.n[what]
        width = self.base.shape[1]
        meant = n > self.base.reshape(-1)[session * width + history.column[what]]
        to = history.audience[what]
        mail = np.flatnonzero(to != TO_ALL)
        meant[mail] &= to[mail] == self.host_of_client[self.client[session[mail]]]
        if not meant.all():
            session, row, what, n = session[meant], row[meant], what[meant], n[meant]
        return {
            "session": session, "position": history.all_orders.position[row], "message": what,
            "slot": history.slot[what], "n": n,
        }  # fmt: skip


def _first_uncovered(history: History, stations: Ints, vectors: Ints) -> Ints:
    """Return the first position in each station's order that the vector does not cover; NEVER if there is none.

    No order of a station is trusted to be in the order of n: the smallest position of what is uncovered counts.
    """
    first = np.full(len(stations), NEVER)
    for station, order in history.orders.items():
        mine = np.flatnonzero(stations == station)
        if not len(mine):
            continue
        position = np.full(history.count + 1, NEVER)
        position[order.message[::-1]] = order.position[::-1]  # what no station tells of goes behind the others
        for k, (a, b) in enumerate(pairwise(history.begins.tolist())):
            if a == b:
                continue
            lowest = np.append(np.minimum.accumulate(position[a:b][::-1])[::-1], NEVER)
            begin = lowest[np.searchsorted(history.n[a:b], vectors[mine, k], side="right")]
            first[mine] = np.minimum(first[mine], begin)
    return first


def _last_covered(history: History, stations: Ints, vectors: Ints) -> Ints:
    """Return the position up to which each vector covers its station's order, as far as that order is known."""
    end = np.zeros(len(stations), np.int64)
    for station, order in history.orders.items():
        end[stations == station] = order.position[-1]
    last: Ints = np.minimum(_first_uncovered(history, stations, vectors) - 1, end)
    return last


def ragged(source: pa.Table, name: str) -> tuple[Ints, Ints]:
    """A list column: (offsets, values)."""
    values = source.column(name).combine_chunks()
    if isinstance(values, pa.ChunkedArray):
        values = pa.concat_arrays(values.chunks) if values.num_chunks else pa.array([], pa.list_(pa.int64()))
    offsets = np.asarray(values.offsets).astype(np.int64)
    flat = np.asarray(values.values).astype(np.int64)
    return offsets - offsets[:1].sum(), flat[offsets[:1].sum() :]


def add_walls(deliveries: Deliveries, acks: pa.Table) -> None:
    """Add `wall`: of the first acknowledgement that covers the delivery; 0 where none does.

    deliveries: of clients whose acknowledgements are in `acks` (which may have more). Both are sorted by (client, e).
    """
    walls = np.zeros(len(deliveries["place"]), np.int64)
    key = session_keys(deliveries["client"], deliveries["e"])
    wanted = session_keys(tables.column(acks, "client"), tables.column(acks, "e"))
    c, wall = tables.column(acks, "c"), tables.column(acks, "wall")
    first = starts_of(key)
    last = np.append(first[1:], len(key))
    session = found(key[first], wanted)
    known = session >= 0
    session, c, wall = session[known], c[known], wall[known]
    # Position counts within a session: rank everything by (session, position) in one number.
    span = np.int64(1) << 40
    rank = np.repeat(np.arange(len(first)), last - first) * span + np.minimum(
        deliveries["position"] + (1 << 33), span - 1
    )
    upto = np.searchsorted(rank, session * span + np.minimum(c + (1 << 33), span - 1), side="right")
    lower = first[session]
    previous = np.concatenate(([0], upto[:-1]))
    same = np.concatenate(([False], session[1:] == session[:-1])) if len(session) else np.zeros(0, bool)
    begin = np.where(same, np.maximum(previous, lower), lower)
    owner, element = laid_out(begin, upto - begin)
    walls[element] = wall[owner]
    deliveries["wall"] = walls
