"""Lookup of the place at which a message was first delivered to a host."""

from __future__ import annotations

import numpy as np

from roamcast.analytics.checks.derived.receivers import Journals
from roamcast.analytics.checks.derived.streams import Sessions
from roamcast.analytics.checks.derived.subscriptions import Subscriptions
from roamcast.analytics.model.columns import found, laid_out, starts_of
from roamcast.analytics.model.history import NEVER, TO_ALL, TO_SUBSCRIBERS, History
from roamcast.analytics.model.tables import PLACE_SHIFT, PLACE_ZERO, Flags, Ints


class Places:
    """At which place a client was first given a message: by its journal where there is one, else by its sessions."""

    def __init__(self, history: History, sessions: Sessions, journals: Journals, subscriptions: Subscriptions) -> None:
        self._history = history
        self._sessions = sessions
        self._subscriptions = subscriptions
        spooled = (sessions.spool_position <= sessions.given[sessions.spool_session]) & ~sessions.dropped
        session = sessions.spool_session[spooled]
        key = self._key(sessions.client[session], sessions.spool_message[spooled])
        place = (sessions.e[session] << PLACE_SHIFT) | (sessions.spool_position[spooled] + PLACE_ZERO)
        by = np.lexsort((place, key))
        first = by[starts_of(key[by])]
        self._spool_key, self._spool_place = key[first], place[first]
        key = self._key(journals.client, journals.message)
        by = np.lexsort((journals.row, key))
        first = by[starts_of(key[by])]
        self._given_key, self._given_place = key[first], journals.place[first]
        self.journaled: Flags = np.zeros(len(sessions.host_of_client), bool)
        self.journaled[journals.clients] = True

    def _key(self, client: Ints, message: Ints) -> Ints:
        return (client << 40) | (message + 1)

    def first(self, client: Ints, message: Ints) -> Ints:
        """The place of each pair; NEVER if the client was not given that message."""
        key = self._key(client, message)
        best = np.full(len(client), NEVER)
        journaled = self.journaled[client]
        at = found(self._given_key, key)
        hit = journaled & (at >= 0)
        best[hit] = self._given_place[at[hit]]
        at = found(self._spool_key, key)
        hit = ~journaled & (at >= 0)
        best[hit] = self._spool_place[at[hit]]
        asked = np.flatnonzero(~journaled)
        for part in np.array_split(asked, max(1, len(asked) // 200_000)):
            best[part] = np.minimum(best[part], self._in_sessions(client[part], message[part]))
        best[self._history.is_resent(message)] = NEVER
        return best

    def _in_sessions(self, client: Ints, message: Ints) -> Ints:
        """The same from the stations' orders alone."""
        history, sessions = self._history, self._sessions
        owner, session = laid_out(sessions.range_of[client], sessions.range_of[client + 1] - sessions.range_of[client])
        what = message[owner]
        to = history.audience[what]
        fits = (to == TO_ALL) | (to == sessions.host_of_client[client[owner]]) | (to == TO_SUBSCRIBERS)
        fits &= history.n[what] > sessions.base[session, history.column[what]]
        owner, session, what = owner[fits], session[fits], what[fits]
        best = np.full(len(client), NEVER)
        for station in np.unique(sessions.station[session]).tolist():
            mine = sessions.station[session] == station
            position = history.position_at(station, what[mine])
            given = (position > 0) & (position <= sessions.given[session[mine]])
            given[given] = self._subscriptions.were_given(session[mine][given], what[mine][given], position[given])
            place = (sessions.e[session[mine]] << PLACE_SHIFT) | (position + PLACE_ZERO)
            np.minimum.at(best, owner[mine][given], place[given])
        return best
