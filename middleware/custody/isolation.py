"""Detect that a station is cut off from the peers that must copy its entries (docs/internals/failover.md).

With two copies, a station whose entries no peer stores can neither acknowledge nor deliver them, and one that hears no
peer receives nothing. With the defaults, it is isolated after 3 s in which it has heard no peer, or after 6 s in which
its peers have answered but stored none of its entries. Slow links and disks extend both times. A station that keeps one
copy needs no peer, and is never isolated. Nor is a station of a pair (`custody.pair`).
"""

from __future__ import annotations

from roamcast.middleware.model.fitness import FIT
from roamcast.middleware.state.station import StationState

SYNCS_PER_ANSWER = 2
"""A frame may have to wait for a peer's current commit, and then for its own."""


class Isolation:
    """The timeouts of one station."""

    def __init__(self, station: StationState) -> None:
        self.station = station
        self.is_isolated = False
        self.hears_nobody = False
        """Whether the silence of all peers is the cause."""
        self._started_at = 0
        """The monotonic time of the start, or of the end of a freeze. The peers' silence counts from here."""
        self._copied = 0
        """The highest own entry that had a second copy at the last check."""
        self._copied_at = 0
        """The last time at which all entries had a second copy, or more of them than before."""

    def restart(self) -> None:
        """Start the timeouts: in the first tick, and after a freeze, in which the peers' frames have waited unread."""
        if not self.is_isolated:
            self._started_at = self._copied_at = self.station.now

    def check(self) -> None:
        """Update `is_isolated`."""
        station = self.station
        was_isolated, self.is_isolated = self.is_isolated, self._lacks_peers()
        if self.is_isolated and not was_isolated:
            station.notice("warning", "isolated", hosts=sum(each.record.tokens for each in station.channels.values()))
        elif was_isolated and not self.is_isolated:
            station.notice("info", "isolation-ended")

    def _sync_of(self, peer: int) -> int:
        """Return the time that a peer needs for a commit, unless it has been silent for longer than that explains."""
        station = self.station
        at, report = station.fifo.reports.get(peer, (0, FIT))
        is_current = station.now - at < 2 * (station.settings.isolation_timeout + SYNCS_PER_ANSWER * report.sync)
        return report.sync if is_current and peer not in station.fifo.disconnected else 0

    def _lacks_peers(self) -> bool:
        station = self.station
        fifo = station.fifo
        now = station.now
        copied = fifo.copied
        is_transferring = any(fifo.timing.is_transferring(peer, now) for peer in fifo.peers)
        if copied > self._copied or copied >= station.table.origins[station.own].stored or is_transferring:
            self._copied_at = now
        self._copied = copied
        self.hears_nobody = False
        if not fifo.peers or not fifo.guarantees_copy:
            return False
        # Suppose that every sync in the group takes 4 s. With a fixed timeout, each station would find its peers
        # silent, and all hosts would be sent away although their messages were about to be confirmed.
        pace = SYNCS_PER_ANSWER * max([fifo.fitness.sync, *map(self._sync_of, fifo.peers)])
        timeout = station.settings.isolation_timeout + max(pace, *map(fifo.timing.allowance, fifo.peers))
        heard_at = max(self._started_at, *(fifo.last_heard.get(peer, 0) for peer in fifo.peers))
        self.hears_nobody = now - heard_at >= max(timeout, 2 * station.settings.heartbeat)
        # Hearing the peers is not enough. Suppose that their frames arrive here, but this station's entries reach none
        # of them. No entry then gets its second copy, so the hosts here get no receipts although every peer looks live.
        # A new entry queues behind the ones in transit, so a slow link gets twice the time to confirm it.
        return self.hears_nobody or now - self._copied_at >= 2 * timeout
