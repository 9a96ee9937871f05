"""Presence: stations publish, as log entries, whether each host is attached.

A host is online from the confirmation of a session, before any of its messages in that session. The station that has
published it as online publishes it as offline after `presence-grace` without a session. If that station is removed, is
silent or stands aside, another one *stands in* for it. Values are compared by attach epoch, with offline after online,
so a late entry about an old session changes nothing.

A host that leaves a message unanswered is offline too (`station.absence_watch`).

A host that is wrongly published as offline must attach again to be online. A station therefore stands in only if the
stations that it hears confirm the silence, which they do not if merely a link has failed.
"""

from __future__ import annotations

import heapq

from roamcast.middleware.delivery.subscriptions import Subscriptions
from roamcast.middleware.model.fitness import FIT
from roamcast.middleware.model.rows import PRESENCE, Kind, Row
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.model.topics import PRESENCE_PREFIX
from roamcast.middleware.state.session import HostSession
from roamcast.middleware.state.station import StationState

RETRY = SECOND
"""The interval between attempts to publish, in microseconds."""
CHECKS_PER_TICK = 200


class Presence:
    """The publisher of presence at one station. It is idle unless presence is enabled."""

    def __init__(self, station: StationState, subscriptions: Subscriptions) -> None:
        self.station = station
        self._subscribers = subscriptions.subscribers
        self._due: dict[int, int] = {}
        """The time of the next check, by host number."""
        self._heap: list[tuple[int, int]] = []
        """(due time, host number). An item that differs from `_due` is obsolete."""
        self._online_at: dict[int, dict[int, None]] = {}
        """The hosts that each station has published as online, by slot. Some may have changed since."""
        for topic in station.retained.topics():
            value = station.retained.get(topic)
            if value is not None and topic >= PRESENCE and not value.is_offline:
                self._online_at.setdefault(value.slot, {})[topic & ~PRESENCE] = None
        self._down: set[int] = set()
        """The silent stations whose hosts have been scheduled."""
        self._aside: list[int] = []
        """The stations that have given up publishing, whose hosts have been scheduled too."""
        self._was_enabled = False

    def configured(self) -> None:
        """Apply the presence setting, also after a start: check the hosts that are attached or were left online."""
        station = self.station
        was_enabled, self._was_enabled = self._was_enabled, station.topics.presence
        if was_enabled or not station.topics.presence:
            return
        for session in station.channels.values():
            session.published_online = False  # the retained values were deleted when presence was disabled
            self._schedule(session.host_id.number, station.now)
        self._schedule_hosts_of(station.own, station.settings.presence_grace)
        for slot in station.view.final:
            self.ended(slot)

    def ended(self, slot: int) -> None:
        """Schedule the hosts of the removed station `slot`. The stations take turns, so usually only one publishes."""
        self._schedule_hosts_of(slot, (1 + self._rank()) * RETRY)

    def _rank(self) -> int:
        return sum(peer < self.station.own for peer in self.station.fifo.peers)

    def _schedule_hosts_of(self, slot: int, delay: int) -> None:
        for host in self._online_at.get(slot, ()):
            self._schedule(host, self.station.now + delay)

    def _schedule(self, host: int, due: int) -> None:
        self._due[host] = due
        heapq.heappush(self._heap, (due, host))

    def placed(self, row: Row) -> None:
        """Note a delivered presence entry, and schedule a check if it may be outdated already."""
        station = self.station
        hosts = self._online_at.setdefault(row.slot, {})
        if row.kind is Kind.OFFLINE:
            value = station.retained.get(PRESENCE | row.host)
            if value is None or value.is_offline:  # an entry about an older session leaves the host online
                hosts.pop(row.host, None)
            return
        hosts[row.host] = None
        is_own = row.slot == station.own
        if row.host not in self._due and (not self._is_attached(row.host) if is_own else self._stands_in_for(row.slot)):
            self._schedule(row.host, station.now + station.settings.presence_grace)
        self.erased(row.host)

    def erased(self, host: int) -> None:
        """Schedule a check if the host is erased, because any station then publishes it as offline."""
        # An erasure deletes the offline value. Suppose that A's entry about an old session arrives here after that, and
        # that it has lost to that value at A. Then A has nothing to correct, but the host would stay online here.
        station = self.station
        if host in station.erased and host not in self._due:
            delay = 2 * station.settings.presence_grace + (1 + self._rank()) * RETRY  # the host's station goes first
            self._schedule(host, station.now + delay)

    def forget(self, host: int) -> None:
        """Stop checking a forgotten host."""
        self._due.pop(host, None)
        for hosts in self._online_at.values():
            hosts.pop(host, None)

    def bound_again(self, session: HostSession, order: int) -> None:
        """Follow a second entry that binds the session's incarnation, so that the session outranks the earlier ones."""
        if session.order < order:
            session.order = order
            session.published_online = False
            self._schedule(session.host_id.number, self.station.now)

    def is_contradicted(self, session: HostSession) -> bool:
        """Return whether the session has been published as offline. The host must then attach again."""
        value = self.station.retained.get(PRESENCE | session.host_id.number)
        return value is not None and value.order == (session.order, session.epoch, 1)

    # ---- timers ----

    def next_deadline(self) -> int | None:
        """Return the monotonic time at which `run_timers` must run, or None."""
        if self.station.detached and self.station.topics.presence:
            return self.station.now
        return self._heap[0][0] if self._heap else None

    def run_timers(self) -> None:
        """Run some of the checks that are due."""
        station = self.station
        left, station.detached = station.detached, []
        if not station.topics.presence:
            self._heap.clear()
            self._due.clear()
            self._down.clear()
            self._aside.clear()
            return
        for host in left:
            self._schedule(host, station.now + station.settings.presence_grace)
        down = self._silent_peers()
        aside = list(filter(self._has_given_up, station.fifo.peers))
        for slot in sorted((down - self._down) | set(aside).difference(self._aside)):
            self._schedule_hosts_of(slot, station.settings.presence_grace + self._rank() * RETRY)
        self._down, self._aside = down, aside
        for _ in range(CHECKS_PER_TICK):
            if not self._heap or self._heap[0][0] > station.now:
                break
            due, host = heapq.heappop(self._heap)
            if self._due.get(host) == due:
                del self._due[host]
                self._check(host)

    def _has_given_up(self, peer: int) -> bool:
        """Return whether a peer stands aside, and its own entries may not get through."""
        fifo = self.station.fifo
        return fifo.is_aside(peer, self.station.now) and fifo.reports.get(peer, (0, FIT))[1].ailment.stops_replication

    def _stands_in_for(self, slot: int) -> bool:
        """Return whether this station publishes for the hosts of station `slot`, which is removed or silent."""
        return slot in self.station.view.final or slot in self._down

    def _silent_peers(self) -> set[int]:
        """Return the peers that are silent, as far as the peers that this station hears confirm it.

        If one of those hears a station that this one does not, it knows more, and the decision is left to it. So is
        the decision about a far station, while a station of its cluster is heard.
        """
        now, fifo = self.station.now, self.station.fifo
        silent = [peer for peer in fifo.peers if fifo.is_silent(peer, now) and not fifo.is_live(peer, now)]
        if not silent:
            return set()
        heard = [peer for peer in fifo.peers if fifo.is_heard(peer, now)]
        if not heard and fifo.copies > 1:
            return set()  # the entries would be delivered only when they are no longer true
        found = set()
        for slot in silent:
            # Suppose that only the link between stations A and C fails, while B hears both. If A and C did not ask what
            # B hears, each would publish the other's hosts as offline, and all those hosts would have to attach again.
            witnesses = fifo.place.shape.near(slot, heard)
            if slot not in fifo.place.far and any(slot not in fifo.silent_at.get(peer, ()) for peer in witnesses):
                return set()
            if slot not in fifo.place.far or not witnesses:
                found.add(slot)
        return found

    def _may_wait(self, host: int) -> bool:
        """Return whether this station is probably the one that is cut off, and no host here watches `host`.

        Its entry would then only make the host attach again when the partition ends.
        """
        fifo = self.station.fifo
        is_minority = 2 * len(self._down) > 1 + len(fifo.peers)
        return is_minority and not self._subscribers(PRESENCE | host) and not self._subscribers(PRESENCE)

    def _is_attached(self, host: int) -> bool:
        return any(record.channel is not None and record.session_confirmed for record in self.station.records_of(host))

    def _check(self, host: int) -> None:
        """Publish the host as online or offline if that is this station's task and has not been done."""
        station = self.station
        if not station.may_write or host not in station.names:
            self._schedule(host, station.now + RETRY)
            return
        if self._is_attached(host):
            for record in station.records_of(host):
                if (session := station.session_of(record)) is not None and record.session_confirmed:
                    self.confirmed(session)
            return
        value = station.retained.get(PRESENCE | host)
        if value is None or value.is_offline:
            return
        is_responsible = value.slot == station.own or value.slot in self._aside or self._stands_in_for(value.slot)
        if not (is_responsible or host in station.erased):
            return
        if value.slot in self._down and self._may_wait(host):
            self._schedule(host, station.now + max(RETRY, station.settings.presence_grace))
            return
        order, epoch, _ = value.order
        self._write(Kind.OFFLINE, host, self._incarnation_of(host, order), order, epoch)

    def _incarnation_of(self, host: int, order: int) -> int:
        """Return the incarnation for presence with this join order. Agents compare epochs within one incarnation."""
        entry = self.station.hosts.get(host)
        if entry is None:
            return 0
        return entry.replaced[-1] if entry.replaced and order < entry.join_order else entry.incarnation

    def confirmed(self, session: HostSession) -> None:
        """Publish an attached host as online, once per session."""
        station = self.station
        host = session.host_id.number
        if not station.topics.presence or session.published_online:
            return
        if not station.may_write:
            self._schedule(host, station.now + RETRY)
            return
        session.published_online = True
        self._write(Kind.ONLINE, *session.host_id, session.order, session.epoch)

    def has_vanished(self, session: HostSession) -> None:
        """Publish a host as offline that no longer answers in its session. Delivering that entry ends the session."""
        if session.published_online and self.station.may_write:
            self._write(Kind.OFFLINE, *session.host_id, session.order, session.epoch)

    def _write(self, kind: Kind, host: int, incarnation: int, order: int, epoch: int) -> None:
        name = f"{PRESENCE_PREFIX}{self.station.names[host]}"
        self.station.write_row(
            kind, host, incarnation, number=epoch, sender_cursor=(order, 0), addressee=PRESENCE | host, topic=name
        )
