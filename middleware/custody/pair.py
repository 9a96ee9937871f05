"""One copy in a group of two stations, for as long as the peer cannot hold the second (docs/internals/failover.md).

With `AUTO_COPIES`, a pair keeps two copies, so that one destroyed station loses no confirmed message. It has no third
station to send hosts to, however. A station therefore goes on with one copy once its peer

- has closed its connection, and has not opened another within `Settings.failover_timeout`;
- has been silent for long, or has reported for long that it does not hear this station (`SILENCES`);
- reports that it cannot store entries;
- or is still joining, or has stopped serving in order to retire.

A station that joins or retires holds no second copy, so a group of three is a pair meanwhile.

Slowness is not in that list. Suppose that an entry takes a minute on a narrow link. If a timer gave up on its second
copy, it would be confirmed while it is only here, and a single destroyed disk would lose it.

New entries wait for their second copy again once the peer keeps up, so hosts do not wait while it fetches a backlog.
"""

from __future__ import annotations

from roamcast.middleware.state.station import StationState

SILENCES = 3
"""A connected peer is given up after this many times `Settings.isolation_timeout`. An isolated station only sends its
hosts away, whereas this decision puts messages at risk. With the defaults, it outlasts a sync of 8 s, and the gap
between two fragments on a link of 32 kbit/s."""


class Pair:
    """The decision whether this station waits for the second copy of its entries. It sets `PeerState.waives_copy`."""

    def __init__(self, station: StationState) -> None:
        self.station = station
        self.has_one_copy = False
        """True from the decision to go on with one copy until a peer has all the entries that were confirmed so."""
        self._watched = 0
        """The time for which this station has watched its peer. A long tick or a freeze adds only a little to it."""
        self._peer = 0
        """The slot of the station that is being watched, or 0."""
        self._updated_at = 0
        """The monotonic time of the last update."""
        self._heard_at = 0
        """The value of `_watched` when a frame from the peer last arrived."""
        self._connected_at = 0
        """Its value when the connection to the peer was last not known to be closed."""
        self._reported_at = 0
        """Its value when the peer last showed whether it hears this station."""
        self._unheard_for = 0
        """The time for which the peer has kept reporting that it does not."""
        self._goal = (0, 0)
        """While the second copy is waived, an own entry and the monotonic time at which it was the last."""

    def update(self) -> None:
        """Waive or require the second copy. Call this in every tick, before this station's entries are delivered."""
        station, fifo = self.station, self.station.fifo
        if not fifo.peers or fifo.copies_wanted < 2:
            self.has_one_copy = fifo.waives_copy = False
            self._peer = 0
        elif fifo.is_pair and station.view.serving:
            peer = (fifo.holders or fifo.peers)[0]
            self._watch(peer)
            # A station that has started alone may have an old copy of its store, so it waits for the peer in any case.
            obstacle = self._obstacle(peer) if station.linked else None
            self._decide(peer, obstacle)
            self._report(peer, obstacle)
        else:
            fifo.waives_copy = False
            self._peer = 0
            if self.has_one_copy or fifo.is_uncopied:
                self._report((fifo.holders or fifo.peers)[0], None)

    def _decide(self, peer: int, obstacle: str | None) -> None:
        station, fifo = self.station, self.station.fifo
        stored = station.table.origins[station.own].stored
        if obstacle is not None:
            fifo.waives_copy = True
            self._goal = (stored, station.now)
        elif fifo.waives_copy and fifo.second_copy >= self._goal[0] and fifo.is_live(peer, station.now):
            # Under a steady load the peer never has the very last entry, so it suffices that it lags only a little.
            lag_max = station.settings.failover_timeout + fifo.timing.allowance(peer)
            fifo.waives_copy = fifo.second_copy < stored and station.now - self._goal[1] > lag_max
            self._goal = (stored, station.now)

    def _watch(self, peer: int) -> None:
        station, fifo = self.station, self.station.fifo
        before, self._updated_at = self._updated_at, station.now
        if peer != self._peer:
            self._peer = peer
            self._heard_at = self._connected_at = self._reported_at = self._watched
            self._unheard_for = 0
            return
        # While this station stalls, the peer's frames wait unread, so that time is no evidence against the peer. It
        # must still count a little, or a station with a slow disk would never give up a dead peer.
        self._watched += min(station.now - before, station.settings.failover_timeout // 2)
        is_vouched_for = peer in fifo.place.far and fifo.is_live(peer, station.now)
        if is_vouched_for or fifo.last_heard.get(peer) == station.now:
            self._heard_at = self._watched
        if peer not in fifo.disconnected:
            self._connected_at = self._watched
        # After each slow sync here, the peer's latest report lists this station as silent, but an earlier one does not.
        if station.own not in fifo.silent_at.get(peer, ()) or fifo.audible_at.get(peer) == station.now:
            self._unheard_for, self._reported_at = 0, self._watched
        elif fifo.inaudible_at.get(peer) == station.now:
            # The age of a report is no evidence, because its correction may be queued behind a large frame.
            self._unheard_for += min(self._watched - self._reported_at, self._timeout)
            self._reported_at = self._watched

    @property
    def _timeout(self) -> int:
        return max(self.station.settings.isolation_timeout, self.station.settings.heartbeat)

    def _obstacle(self, peer: int) -> str | None:
        """Return why the peer cannot hold the second copy, for the operator's log, or None if it can."""
        station, fifo = self.station, self.station.fifo
        now, settings = self._watched, station.settings
        if now - self._connected_at >= settings.failover_timeout:
            return "disconnected"
        if not fifo.holders:
            return "joining" if peer in station.view.joining else "retiring"
        timeout = self._timeout
        silence_max = SILENCES * timeout + fifo.timing.allowance(peer)
        if now - self._heard_at >= silence_max:
            return "silent"
        # The peer reports this station only after a silence of its own, so that one is deducted.
        if self._unheard_for >= silence_max - timeout:
            return "not-receiving"
        return "cannot-store" if peer in fifo.unable_to_store else None

    def _report(self, peer: int, obstacle: str | None) -> None:
        station, fifo = self.station, self.station.fifo
        is_known = self.has_one_copy or peer in fifo.copies_at  # after a start, only the peer's report shows a lack
        is_lacking = is_known and fifo.second_copy < station.table.origins[station.own].delivered
        has_one_copy = fifo.waives_copy or is_lacking
        if has_one_copy != self.has_one_copy:
            self.has_one_copy = has_one_copy
            if has_one_copy:
                station.notice("warning", "one-copy", slot=peer, cause=obstacle or "catching-up")
            else:
                station.notice("info", "one-copy-ended")
