"""Reconstruction of the subscriptions that are in force at each position of a session.

See docs/reference/delivery-log.md. Subscriptions evolve along a host's stream: what counts for a message is the last
change on its topic, in the order of the host's own numbers, that the base of the session covers or that stands before
the message in the order of the session's station. If that is a SUB, the host is owed the message, unless others have
ended the SUB before. Size: one row per change and station.

`Ends` holds the subscriptions that a station cancelled: on a revoked permission, on expired custody, or after the loss
of a station. A cancellation counts if the host took part in the session that reported it. In a session that the host
never saw, it counts only if that station had custody, and then applies before the next session that the host saw.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

import numpy as np
import pyarrow as pa  # type: ignore[import-untyped]

from roamcast.analytics.checks.derived.streams import Deliveries, Sessions
from roamcast.analytics.ingest.sessions import session_keys
from roamcast.analytics.model import tables
from roamcast.analytics.model.columns import found, laid_out, message_key, running_max, starts_of
from roamcast.analytics.model.history import NEVER, TO_ITSELF, TO_SUBSCRIBERS, History
from roamcast.analytics.model.tables import PLACE_SHIFT, PLACE_ZERO, Flags, Ints, Tables

BEFORE = 1 - PLACE_ZERO
"""As in middleware/model/delivery_log.py; a test compares them."""


@dataclass(slots=True)
class Force:
    """What is in force in some places; a row for each place."""

    change: Ints
    """Index in `Subscriptions` of the last change before it; -1: there is none."""
    sure: Flags
    """Subscribed: the host is owed what is said there."""
    maybe: Flags
    """The same, or the SUB was ended while things were under way, and nobody knows how far they came."""


class Subscriptions:
    """All changes of subscriptions: SUBs and their ends, sorted by (client, topic, number)."""

    def __init__(self, history: History, sessions: Sessions, made: Tables, floor: Mapping[int, int]) -> None:
        """floor: slot -> n; what is below was settled by earlier nights: it stands before all that is not."""
        self._history, self._sessions = history, sessions
        lost = [row["slot"] for row in made["closed"].to_pylist() if not row["heir"]]
        self._reached = {
            column: running_max(np.where(sessions.seen, sessions.base[:, column], 0), sessions.client)
            for column in np.unique(history.column_of_slot[lost]).tolist()
        }
        """Column of a lost station -> the greatest number that each session or one before it counts as had."""
        limit = np.array([floor.get(each, 0) for each in history.slots.tolist()], np.int64)
        self._lay_out(made["changes"], limit)
        void = self.old(limit) & ~self._told
        if void.any():  # what of them still stands, the earlier night has told
            self._lay_out(made["changes"].filter(pa.array(~void[self._of])), limit)
        self.ends = Ends(self, history, sessions, made)
        self._mark_dropped()
        self._count_rows()

    def _lay_out(self, changes: pa.Table, limit: Ints) -> None:
        history, sessions = self._history, self._sessions
        client, topic, number, sub, slot, n, place, station, position = (
            tables.column(changes, name) for name in tables.CHANGES.names
        )
        first = starts_of(client, topic, number, slot, n)
        self.client, self.number, self.slot, self.n, self.place = (
            values[first] for values in (client, number, slot, n, place)
        )
        self.sub: Flags = sub[first] != 0
        self.topic = np.searchsorted(history.topics, topic[first])
        """Index in `History.topics`."""
        self.column = history.column_of_slot[self.slot] if len(first) else first
        self.message = history.find(self.slot, self.n)
        """-1: settled by an earlier night."""
        of = self._of = np.repeat(np.arange(len(first)), np.diff(np.append(first, len(client))))
        self._told: Flags = np.zeros(len(first), bool)
        self._told[of[station == 0]] = True
        ordered = np.flatnonzero(station > 0)
        key = self._place_key(of[ordered], history.column_of_slot[station[ordered]])
        by = np.argsort(key, kind="stable")
        self._placed: Ints = key[by]
        self._position: Ints = position[ordered][by]
        self.settled: Flags = self.n < limit[self.column] if len(first) else np.zeros(0, bool)
        pair = self._pair(self.client, self.topic)
        self.pair_begins: Ints = starts_of(pair)
        self._pairs: Ints = pair[self.pair_begins]
        """(client, topic) of each group of changes; those of group i: pair_begins[i] to pair_begins[i + 1]."""
        self.pair_begins = np.append(self.pair_begins, len(pair))
        self.pair_topic = self.topic[self.pair_begins[:-1]]
        clients = np.arange(len(sessions.host_of_client) + 1)
        self.pairs_of = np.searchsorted(self.client[self.pair_begins[:-1]], clients)
        """Groups of client i: pairs_of[i] to pairs_of[i + 1]."""
        self.of = np.searchsorted(self.client, clients)
        """Changes of client i: of[i] to of[i + 1]."""

    def __len__(self) -> int:
        return len(self.client)

    def _pair(self, client: Ints, topic: Ints) -> Ints:
        key: Ints = client * np.int64(len(self._history.topics) + 1) + topic
        return key

    def _place_key(self, change: Ints, column: Ints) -> Ints:
        key: Ints = change * np.int64(len(self._history.slots) + 1) + column
        return key

    def old(self, limit: Ints) -> Flags:
        """Which changes are settled and stand before everything that is not, at every station. limit: n per slot."""
        history = self._history
        made: Flags = self.n < limit[self.column] if len(self) else np.zeros(0, bool)
        every = np.arange(len(self))
        for station, order in history.orders.items() if made.any() else ():
            fresh = history.n[order.message] >= limit[history.column[order.message]]
            first = int(order.position[fresh].min(initial=NEVER))
            position = self.position_at(every, np.full(len(self), station, np.int64))
            made &= (position < first) | (position == NEVER)
        return made

    def position_at(self, change: Ints, station: Ints) -> Ints:
        """Position of each change in the order of a station; 0: before all that is told of it; NEVER: not in it."""
        at = found(self._placed, self._place_key(change, self._history.column_of_slot[station]))
        made: Ints = np.where(self.settled[change], 0, NEVER)
        made[at >= 0] = self._position[at[at >= 0]]
        return made

    def covered(self, change: Ints, session: Ints) -> Flags:
        """Whether the bases of sessions cover changes, or did so before what a lost station alone had was taken out."""
        column = self.column[change]
        made: Flags = self.n[change] <= self._sessions.base[session, column]
        for lost, reached in self._reached.items():
            made |= (column == lost) & (self.n[change] <= reached[session])
        return made

    def passed(self, change: Ints, session: Ints, station: Ints, position: Ints) -> Flags:
        """Whether the host of a session has passed each change before a position in the order of a station.

        An heir that had come late does not have what the session's own station has ordered before.
        """
        sessions = self._sessions
        made = self.covered(change, session)
        left = np.flatnonzero(~made)
        where = self.position_at(change[left], station[left])
        made[left] = where < position[left]
        late = left[(where == NEVER) & (station[left] != sessions.station[session[left]])]
        made[late] = self.position_at(change[late], sessions.station[session[late]]) < NEVER
        return made

    def in_force(self, session: Ints, topic: Ints, position: Ints, station: Ints | None = None) -> Force:
        """What is in force on topics (indices) at positions of sessions.

        station: in whose order the positions are; None: in those of the sessions' own stations.
        """
        sessions = self._sessions
        at = found(self._pairs, self._pair(sessions.client[session], topic))
        begin = self.pair_begins[np.maximum(at, 0)]
        count = np.where(at >= 0, self.pair_begins[np.maximum(at, 0) + 1] - begin, 0) if len(self) else 0 * session
        owner, change = laid_out(begin, count)
        whose = sessions.station[session] if station is None else station
        before = np.flatnonzero(self.passed(change, session[owner], whose[owner], position[owner]))
        last = np.full(len(session), -1, np.int64)
        last[owner[before]] = change[before]  # the last one of each counts
        known = np.flatnonzero(last >= 0)
        known = known[self.sub[last[known]]]
        sure, maybe = np.zeros(len(session), bool), np.zeros(len(session), bool)
        own = np.ones(len(known), bool) if station is None else station[known] == sessions.station[session[known]]
        sure[known], maybe[known] = self.ends.stand(last[known], session[known], position[known], own)
        return Force(last, sure, maybe)

    def were_given(self, session: Ints, message: Ints, position: Ints) -> Flags:
        """Whether the audience of these messages, which sessions have come to at positions, allows to say: given.

        Only of messages on topics it is a question; a subscription or its end counts as not given.
        """
        made: Flags = np.ones(len(session), bool)
        asked = np.flatnonzero(self._history.topic[message] >= 0)
        if len(asked):
            force = self.in_force(session[asked], self._history.topic[message[asked]], position[asked])
            made[asked] = force.sure & (self._history.audience[message[asked]] == TO_SUBSCRIBERS)
        return made

    # ---- deliveries ----

    def expand(self, begin: int, end: int) -> list[Deliveries]:
        """What sessions of clients begin to end - 1 gave of topics, of subscriptions and of their ends."""
        if self.of[begin] == self.of[end]:
            return []
        a, b = (int(i) for i in self._sessions.range_of[[begin, end]])
        return [self._on_topics(a, b), self._own_changes(a, b)]

    def _topic_ranges(self, a: int, b: int) -> tuple[Ints, Ints, Ints, Ints]:
        """For sessions a to b - 1 and each topic that their clients were ever subscribed to: (session, topic, begin and
        end in `History.topic_rows` of what they can have given)."""
        history, sessions = self._history, self._sessions
        groups = self.pairs_of[sessions.client[a:b]]
        session, group = laid_out(groups, self.pairs_of[sessions.client[a:b] + 1] - groups)
        session += a
        topic = self.pair_topic[group]
        low, high = (
            np.searchsorted(history.topic_rows, history.topic_key(topic, rows[session]))
            for rows in (sessions.low, sessions.high)
        )
        return session, topic, low, high

    def _count_rows(self) -> None:
        """Tell the sessions how many rows on topics each of them has to look at."""
        if not len(self):
            return
        for a in range(0, len(self._sessions.e), 100_000):
            b = min(a + 100_000, len(self._sessions.e))
            session, _, low, high = self._topic_ranges(a, b)
            self._sessions.topic_rows[a:b] = np.bincount(session - a, high - low, minlength=b - a)

    def _on_topics(self, a: int, b: int) -> Deliveries:
        history, sessions = self._history, self._sessions
        session, topic, low, high = self._topic_ranges(a, b)
        owner, at = laid_out(low, high - low)
        session, topic = session[owner], topic[owner]
        row = history.topic_rows[at] - history.topic_key(topic, np.zeros(len(at), np.int64))
        message = history.all_orders.message[row]
        fresh = history.n[message] > sessions.base[session, history.column[message]]
        session, topic, row, message = (values[fresh] for values in (session, topic, row, message))
        position = history.all_orders.position[row]
        sure = self.in_force(session, topic, position).sure
        return self._columns(session[sure], position[sure], message[sure])

    def _own_changes(self, a: int, b: int) -> Deliveries:
        sessions = self._sessions
        client = sessions.client[a:b]
        session, change = laid_out(self.of[client], self.of[client + 1] - self.of[client])
        session += a
        position = self.position_at(change, sessions.station[session])
        given = (self.message[change] >= 0) & (position > 0) & (position <= sessions.given[session])
        given &= self.n[change] > sessions.base[session, self.column[change]]
        session, change, position = (values[given] for values in (session, change, position))
        sure = ~self.sub[change]
        subs = np.flatnonzero(~sure)
        own = np.ones(len(subs), bool)
        sure[subs] = self.ends.stand(change[subs], session[subs], position[subs], own)[0]
        return self._columns(session[sure], position[sure], self.message[change][sure])

    def _columns(self, session: Ints, position: Ints, message: Ints) -> Deliveries:
        history = self._history
        return {
            "session": session, "position": position, "message": message, "slot": history.slot[message],
            "n": history.n[message],
        }  # fmt: skip

    def _mark_dropped(self) -> None:
        """Spool entries that went in the middle of their session, since the SUB that they were owed under had ended."""
        sessions, history, ends = self._sessions, self._history, self.ends
        if not len(ends.in_session):
            return
        known = np.flatnonzero(sessions.spool_message >= 0)
        message = sessions.spool_message[known]
        known = known[(history.topic[message] >= 0) & ~self._is_end(message)]
        session, message = sessions.spool_session[known], sessions.spool_message[known]
        at = found(ends.in_session, ends.session_key(session, history.topic[message]))
        late = (at >= 0) & (sessions.spool_position[known] > ends.in_session_c[np.maximum(at, 0)])
        sessions.dropped[known[late]] = True

    def _is_end(self, message: Ints) -> Flags:
        """Whether messages are ends of subscriptions."""
        made: Flags = self._history.kind[message] > tables.FIRST_CHANGE
        made &= self._history.audience[message] == TO_ITSELF
        return made

    def keys(self) -> Ints:
        """`message_key` of each change."""
        return message_key(self.slot, self.n)


def heirs_of(made: Tables) -> dict[int, tuple[int, ...]]:
    """Slot of a retired station -> its heir, the heir of that, ..."""
    heir = {row["slot"]: row["heir"] for row in made["closed"].to_pylist() if row["heir"]}
    chains: dict[int, tuple[int, ...]] = {}
    for slot in heir:
        chain = [slot]
        while chain[-1] in heir and heir[chain[-1]] not in chain:
            chain.append(heir[chain[-1]])
        chains[slot] = tuple(chain[1:])
    return chains


class Ends:
    """For each change in `Subscriptions`: where it was ended, if it is a SUB that others than the host have ended."""

    def __init__(self, changes: Subscriptions, history: History, sessions: Sessions, made: Tables) -> None:
        self._sessions = sessions
        self._keys = session_keys(sessions.client, sessions.e)
        count = len(changes)
        self.e = np.full(count, NEVER)
        """The session; NEVER: it was not ended."""
        self.c = np.full(count, NEVER)
        """The position acknowledged in that session by then; BEFORE if the subscription ended before the session."""
        self.last = np.full(count, NEVER)
        """In that session nothing behind this position is given."""
        self.doubtful: Flags = np.zeros(count, bool)
        """It may have survived: it was under way when its station ended all that it knew."""
        self.by_every: Flags = np.zeros(count, bool)
        """Its end is one of all SUBs, before the session."""
        self.stale: Flags = np.zeros(len(made["ended"]), bool)
        """Rows of `ended` about custody that had been given away."""
        self._width = np.int64(len(history.topics) + 1)
        self.in_session = self.in_session_c = np.zeros(0, np.int64)
        """Topics of SUBs that ended in the middle of sessions, as `session_key`, sorted; and the first `c` of each."""
        if count:
            self._set(changes, made)

    def _set(self, changes: Subscriptions, made: Tables) -> None:
        client, slot, n, e, c, last, station, wall = (
            tables.column(made["ended"], name) for name in ("client", "slot", "n", "e", "c", "last", "station", "wall")
        )
        valid, unseen = self._counts(made, client, e, c, station, wall)
        every = np.flatnonzero(valid & ~unseen & (slot == 0) & (c == BEFORE))
        c, last = np.where(unseen, BEFORE, c), np.where(unseen, BEFORE, last)
        self._before_sessions(changes, found(self._keys, session_keys(client[every], e[every])))
        one = np.flatnonzero(valid & (slot > 0))
        key = message_key(slot[one], n[one])
        by_key = np.argsort(changes.keys(), kind="stable")
        at = found(changes.keys()[by_key], key)
        one, change = one[at >= 0], by_key[at[at >= 0]]
        mine = changes.client[change] == client[one]
        one, change = one[mine], change[mine]
        # The end of a SUB also ends the host's earlier SUBs on that topic.
        first = changes.pair_begins[np.searchsorted(changes.pair_begins, change, side="right") - 1]
        owner, change = laid_out(first, change + 1 - first)
        one, change = one[owner][changes.sub[change]], change[changes.sub[change]]
        self._end(change, e[one], c[one], last[one])
        self._set_in_sessions(changes)

    def _counts(self, made: Tables, client: Ints, e: Ints, c: Ints, station: Ints, wall: Ints) -> tuple[Flags, Flags]:
        """Which ends count, and which of all were told in sessions that their hosts did not see."""
        good = self._seen(client, e)
        unseen = ~good
        good[unseen] = self._in_custody(made, client[unseen], e[unseen], station[unseen])
        self._find_stale(made, np.flatnonzero(good & (c > BEFORE)), (client, e, station, wall))
        return good & ~self.stale, unseen

    def _find_stale(self, made: Tables, rows: Ints, of: tuple[Ints, Ints, Ints, Ints]) -> None:
        """Ends at stations that had given custody away before, to one where the host took part in a session."""
        client, e, station, wall = (values[rows] for values in of)
        whose, owner, to, when = (tables.column(made["handoffs"], n) for n in ("client", "station", "e", "wall"))
        begin, end = np.searchsorted(whose, client), np.searchsorted(whose, client + 1)
        row, at = laid_out(begin, end - begin)
        gone = (owner[at] == station[row]) & (to[at] > e[row]) & (when[at] < wall[row])  # not in the same tick
        row, at = row[gone], at[gone]
        known = found(self._keys, session_keys(whose[at], to[at])) >= 0
        self.stale[rows[row[known & self._seen(whose[at], to[at])]]] = True

    def _in_custody(self, made: Tables, client: Ints, e: Ints, station: Ints) -> Flags:
        """Whether stations had the custody of clients in sessions that these did not see: as in the last seen one."""
        sessions = self._sessions
        seen = np.flatnonzero(sessions.seen)
        if not len(seen):
            return np.zeros(len(client), bool)
        at = np.searchsorted(self._keys[seen], session_keys(client, e)) - 1
        before = seen[np.maximum(at, 0)]
        known = (at >= 0) & (sessions.client[before] == client)
        holder = sessions.station[before]
        good: Flags = known & (holder == station)
        heirs = heirs_of(made)
        for i in np.flatnonzero(known & ~good & np.isin(holder, list(heirs))).tolist():
            good[i] = int(station[i]) in heirs[int(holder[i])]
        return good

    def _seen(self, client: Ints, e: Ints) -> Flags:
        """Whether the host took part in sessions; of those that are settled it is known."""
        at = found(self._keys, session_keys(client, e))
        seen: Flags = np.ones(len(at), bool)
        seen[at >= 0] = self._sessions.seen[at[at >= 0]]
        return seen

    def _before_sessions(self, changes: Subscriptions, told: Ints) -> None:
        """All SUBs that their station knew of end before these sessions, and before those that tell of a gap."""
        sessions = self._sessions
        session = np.union1d(told[told >= 0], np.flatnonzero(sessions.gap & sessions.seen))
        client = sessions.client[session]
        owner, change = laid_out(changes.of[client], changes.of[client + 1] - changes.of[client])
        session, change = session[owner][changes.sub[change]], change[changes.sub[change]]
        had = sessions.in_spool(session, changes.keys()[change]) == 0
        covered = changes.covered(change, session)
        under_way = ~covered & (changes.place[change] >> PLACE_SHIFT < sessions.e[session])
        for which, doubtful in ((covered & had, False), (under_way, True)):
            before = np.full(which.sum(), BEFORE)
            self._end(change[which], sessions.e[session[which]], before, before, doubtful, by_every=True)

    def _end(self, change: Ints, e: Ints, c: Ints, last: Ints, doubtful: bool = False, by_every: bool = False) -> None:
        """The first end of each counts."""
        by = np.lexsort((c, e, change))
        first = by[starts_of(change[by])]
        change, e, c, last = change[first], e[first], c[first], last[first]
        earlier = (e < self.e[change]) | ((e == self.e[change]) & (c < self.c[change]))
        change = change[earlier]
        self.e[change], self.c[change], self.last[change] = e[earlier], c[earlier], last[earlier]
        self.doubtful[change], self.by_every[change] = doubtful, by_every

    def session_key(self, session: Ints, topic: Ints) -> Ints:
        """One number for a session (index) and a topic (index)."""
        key: Ints = session * self._width + topic
        return key

    def _set_in_sessions(self, changes: Subscriptions) -> None:
        ended = np.flatnonzero((self.e < NEVER) & (self.c > BEFORE))
        session = found(self._keys, session_keys(changes.client[ended], self.e[ended]))
        ended, session = ended[session >= 0], session[session >= 0]
        key = self.session_key(session, changes.topic[ended])
        by = np.lexsort((self.c[ended], key))
        first = by[starts_of(key[by])]
        self.in_session, self.in_session_c = key[first], self.c[ended][first]

    def stand(self, change: Ints, session: Ints, position: Ints, own: Flags) -> tuple[Flags, Flags]:
        """Whether SUBs still stand at positions of sessions: (surely, perhaps). own: in the order of their station."""
        e, begins = self._sessions.e[session], self.e[change]
        sure: Flags = (e < begins) | ((e == begins) & own & (position <= self.c[change]))
        maybe: Flags = sure | ((e == begins) & ((position <= self.last[change]) | (~own & (self.c[change] > BEFORE))))
        return sure & ~(self.doubtful[change] & (e >= begins)), maybe | self.doubtful[change]
