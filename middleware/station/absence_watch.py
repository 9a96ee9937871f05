"""Find a host at the moment at which it becomes absent with waiting messages (`station.absence` has that rule).

A host is examined only after an event that can make it so:

- A message for it gets its position, and again when that message is overdue.
- Its session begins, ends or moves, here or according to the log.
- The stations on duty change, so that this one may have become responsible for it.
- A time has come that an earlier examination has named, such as the end of the silence that a session is allowed.

An idle group therefore examines nobody. There are two consequences. An absent host that still has a session is
asked for a sign of life, and is otherwise published as offline. If the driver has asked for them, the hosts for which
this station is responsible go into `found`, as candidates for a push wake-up.

Events are collected for one *round*. The recipients of a broadcast or a topic can be the whole fleet, so each round
takes only a share of them, and the audiences take turns. Times are monotonic microseconds.
"""

from __future__ import annotations

import heapq
from collections import deque
from collections.abc import Iterator
from itertools import islice
from typing import Final

from roamcast.middleware.custody.sessions import Sessions
from roamcast.middleware.model.backlog import EVERYBODY, NOBODY, audience_of
from roamcast.middleware.model.host_frames import Ask
from roamcast.middleware.model.rows import PRESENCE, wildcard_of
from roamcast.middleware.model.settings import SECOND, earliest
from roamcast.middleware.state.session import HostSession
from roamcast.middleware.station.absence import OVERDUE_AFTER, PRECISION, Absence, Absences

SHARED_PER_ROUND: Final = 250
"""The recipients of broadcasts and topics that one round examines."""
HOSTS_PER_TICK: Final = 50
"""The hosts that one tick examines. Each may cost a few reads of the backlog."""
PROBE_TIMEOUT: Final = 5 * SECOND
"""The time that a silent host has to answer ASK, besides that of this station's commits."""
STALL: Final = 2 * SECOND
"""The lateness of a round from which this station may have been the silent one."""


class AbsenceWatch:
    """The schedule of examinations at one station. It is idle without presence and without `report`."""

    def __init__(self, absences: Absences, sessions: Sessions) -> None:
        self.station = absences.station
        self._absences = absences
        self._presence = sessions.presence
        self._subscribers = sessions.subscriptions.subscribers
        self._sessions_of = sessions.downlink.sessions_of
        self.found: deque[int] = deque()
        """The absent hosts for which this station is responsible. The driver takes them out."""
        self._is_reporting = False
        self._noted = self.station.table.last_position
        """The end of the log at the end of the last tick."""
        self._addressed: dict[int, None] = {}
        """The audiences of the entries since the last round."""
        self._maturing: deque[tuple[int, dict[int, None]]] = deque()
        """Those of earlier rounds, after the time at which their entries are overdue."""
        self._due: dict[int, int] = {}
        """The time of the next examination, by host number."""
        self._heap: list[tuple[int, int]] = []
        """(due time, host number). An item that differs from `_due` is obsolete."""
        self._passes: dict[int, Iterator[int]] = {}
        """By shared audience, its hosts that have yet to be examined."""
        self._again: dict[int, None] = {}
        """The shared audiences that need a further pass."""
        self._round: dict[int, bool] = {}
        """The hosts that the current round has yet to examine, each with whether its own timer is the cause."""
        self._round_at = 0
        self._stalled_at = 0
        self._on_duty: object = None
        """What the responsibility for hosts has last depended on."""

    @property
    def _is_active(self) -> bool:
        return self._is_reporting or self.station.topics.presence

    @property
    def is_in_round(self) -> bool:
        """Whether the next tick may add to `found`."""
        return bool(self._round)

    def report(self) -> None:
        """Fill `found` from now on. All hosts are examined, as if the whole log were new."""
        self._is_reporting = True
        self._addressed[EVERYBODY] = None
        self.station.moved.clear()  # a new core has just learnt of every host

    def look_again(self, host: int, at: int) -> None:
        """Examine a host at the time `at`, unless it is due earlier."""
        if at < self._due.get(host, at + 1):
            self._due[host] = at
            heapq.heappush(self._heap, (at, host))

    def end_tick(self) -> None:
        """Collect the tick's events. A later tick may find its entries in the backlog, where nothing lists them."""
        station = self.station
        last = station.table.last_position
        if last != self._noted:
            self._absences.note_log()
            if self._is_active:
                rows = filter(None, map(station.table.row_at, range(self._noted + 1, last + 1)))
                self._addressed |= dict.fromkeys(map(audience_of, rows))
                self._addressed.pop(NOBODY, None)
            self._noted = last
        if station.moved:
            for host in station.moved if self._is_active else ():
                if self._is_reporting or self._sessions_of(host):
                    self.look_again(host, station.now)
            station.moved.clear()

    # ---- rounds ----

    def next_deadline(self) -> int | None:
        """Return when `run_timers` must run, or None."""
        if self._round:
            return self.station.now
        if self._addressed or self._passes or self._again:
            return max(self.station.now, self._round_at + PRECISION)
        return None if (due := self._first_timer()) is None else max(due, self._round_at + PRECISION)

    def _first_timer(self) -> int | None:
        return earliest(self._heap[0][0] if self._heap else None, self._maturing[0][0] if self._maturing else None)

    def run_timers(self) -> None:
        """Begin a round if one is due, and examine some of its hosts."""
        if self._is_reporting:
            self._watch_duties()
        if not self._round and (due := self.next_deadline()) is not None and due <= self.station.now:
            self._begin_round()
        for host in list(islice(self._round, HOSTS_PER_TICK)):
            self._examine(host, was_due=self._round.pop(host))

    def _watch_duties(self) -> None:
        station = self.station
        on_duty = station.view, self._absences.on_duty(station.now)
        if on_duty != self._on_duty:
            self._on_duty = on_duty
            self._again[EVERYBODY] = None

    def _begin_round(self) -> None:
        now = self._round_at = self.station.now
        if (first := self._first_timer()) is not None and now - first > STALL:
            self._stalled_at = now
        if self._addressed:
            self._maturing.append((now + OVERDUE_AFTER + PRECISION, self._addressed))
            if self._is_reporting:  # a host without a session is absent before its message is overdue
                self._add(self._addressed)
            self._addressed = {}
        while self._maturing and self._maturing[0][0] <= now:
            self._add(self._maturing.popleft()[1])
        while self._heap and self._heap[0][0] <= now:
            due, host = heapq.heappop(self._heap)
            if self._due.get(host) == due:
                del self._due[host]
                self._round[host] = True
        self._continue_passes()

    def _add(self, audiences: dict[int, None]) -> None:
        subscribers = self.station.registry.subscribers
        for audience in audiences:
            if audience < NOBODY:
                self._round[-audience] = False
            elif audience == EVERYBODY:
                self._again[audience] = None
            elif audience < PRESENCE:
                self._again |= dict.fromkeys(filter(subscribers.__contains__, (audience, wildcard_of(audience))))

    def _continue_passes(self) -> None:
        left = SHARED_PER_ROUND
        for audience in [audience for audience in self._again if audience not in self._passes]:
            del self._again[audience]
            self._passes[audience] = self._hosts_of(audience)
        while left > 0 and self._passes:
            audience = next(iter(self._passes))
            remaining = self._passes.pop(audience)
            hosts = list(islice(remaining, HOSTS_PER_TICK))
            self._round |= dict.fromkeys(hosts, False)
            left -= len(hosts)
            if len(hosts) == HOSTS_PER_TICK:
                self._passes[audience] = remaining  # behind the others

    def _hosts_of(self, audience: int) -> Iterator[int]:
        station = self.station
        if self._is_reporting:
            yield from sorted(station.registry.subscribers.get(audience, ()) if audience else station.names)
        else:  # only sessions matter for presence
            channels = self._subscribers(audience) if audience else station.channels
            yield from sorted(station.channels[channel].host_id.number for channel in channels)

    # ---- one host ----

    def _examine(self, host: int, *, was_due: bool) -> None:
        now = self.station.now
        absence = self._absences.of(host, now)
        if absence is None:
            return
        if absence.absent_from > now:
            # A busy session's stream is thus read once per `OVERDUE_AFTER`, and not for each of its messages.
            if not was_due or absence.session is None or absence.has_messages() is not False:
                self.look_again(host, absence.absent_from)
            return
        if absence.session is not None:
            self._follow_session(absence.session, absence)
        if self._is_reporting and self._absences.is_responsible(host, now):
            self.found.append(host)

    def _follow_session(self, session: HostSession, absence: Absence) -> None:
        """Keep examining a silent session with overdue messages, because its next frame is no event."""
        now, host = self.station.now, session.host_id.number
        has_messages = self._absences.as_far_as_sent(absence).has_messages()
        if has_messages is not False:
            self.look_again(host, now + OVERDUE_AFTER if has_messages else now)
        if has_messages and self.station.topics.presence:
            self._probe(session)

    def _probe(self, session: HostSession) -> None:
        """Publish the host as offline unless it answers. Silence alone may mean that an idle agent saves its radio."""
        station = self.station
        # Suppose that this station asks, and then stands still. The host's answer waits unread, so it asks again.
        if session.probed_at <= session.last_received_at or session.probed_at < self._stalled_at:
            session.probed_at = station.now
            station.send_to_host(session.channel, Ask(session.epoch))
        judged_at = max(
            session.probed_at + PROBE_TIMEOUT + 2 * station.fifo.fitness.sync,
            session.last_received_at + station.settings.presence_grace,
        )
        if station.now < judged_at:
            self.look_again(session.host_id.number, judged_at)
        else:
            self._presence.has_vanished(session)
