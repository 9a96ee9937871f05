"""The decision whether a station does its duties, or *stands aside* (docs/internals/failover.md, "Standing aside").

A station reports its worst `Ailment` in its CLAIMS. It stands aside while a peer reports a lesser one and keeps up with
its log. It then counts as down for every duty: `custody.failover` sends its hosts away, and all other parts ask
`PeerState.is_on_duty`. The fittest station never stands aside, so a lone station, or a group that ails as a whole, goes
on serving. The only exception is a station that hears no peer, and so has nothing to compare itself with.

    ON DUTY --a peer is fitter, for the onset time--> ASIDE
    ASIDE --well and up to date, for `Standing.patience`--> ON DUTY
    ASIDE --no peer that is as fit is on duty--> ON DUTY

Nothing but speed depends on the decision. To a host and to its peers, a wrong one looks like a short outage.
"""

from __future__ import annotations

from roamcast.middleware.custody.isolation import Isolation
from roamcast.middleware.model.fitness import Ailment, Fitness, Standing
from roamcast.middleware.model.rows import Vector
from roamcast.middleware.model.settings import SECOND
from roamcast.middleware.state.backpressure import Backpressure
from roamcast.middleware.state.station import StationState

SHARED = (Ailment.SLOW_DISK, Ailment.NO_INTAKE)
"""The ailments that load causes at all stations, at about the same time. The peers get time to report them too."""
QUICKER = 4
"""A station with a slow disk stands aside for a peer whose commits are this many times quicker."""
RELAPSE_WITHIN = 120 * SECOND
"""A station that stands aside so soon after its return has relapsed."""
PATIENCE_MIN = 5 * SECOND
PATIENCE_MAX = 60 * SECOND
"""The range of `Standing.patience` after a relapse. Without one it is 0."""


class Duties:
    """The standing of one station. It sets `PeerState.fitness`."""

    def __init__(self, station: StationState, backpressure: Backpressure, isolation: Isolation) -> None:
        self.station = station
        self._backpressure = backpressure
        self._isolation = isolation
        self.standing = Standing()
        self.sync = 0
        """As in `Fitness`. The driver measures it, and `is_disk_slow` too."""
        self.is_disk_slow = False
        self._change_since: int | None = None
        """The monotonic time since which the station has had a reason to stand aside, or to return."""
        self._missing: dict[int, int] = {}
        """What the peers had stored and this station had not, when it was last found to lag."""
        self._goals: dict[int, tuple[int, Vector, bool]] = {}
        """By peer: a time, this station's DELIV at that time, and whether the peer has reached the last one in time."""

    @property
    def is_aside(self) -> bool:
        """Whether this station leaves its duties to its peers."""
        return self.standing.cause is not Ailment.NONE

    def review(self, is_stopping: bool) -> None:
        """Decide anew, and report the result to the peers."""
        own = Fitness(self._ailment(is_stopping), self.sync)
        if self.is_aside:
            self._consider_return(own)
        elif own.ailment:
            self._consider_standing_aside(own)
        else:
            self._change_since, self._goals = None, {}
        self.station.fifo.set_fitness(Fitness(own.ailment, own.sync, self.is_aside))

    def _ailment(self, is_stopping: bool) -> Ailment:
        station = self.station
        if is_stopping or station.view.retiring or not station.view.serving:
            return Ailment.NOT_SERVING
        if self._isolation.is_isolated:
            return Ailment.CUT_OFF
        if not station.fifo.can_store:
            return Ailment.CANNOT_STORE
        # A log that another station holds back is no fault of this one, and that station may lack much of it.
        if self._backpressure.blocked_reason() is not None and self._backpressure.blocking_slot in (0, station.own):
            return Ailment.NO_INTAKE
        if station.clock.is_wrong:
            return Ailment.WRONG_CLOCK
        return Ailment.SLOW_DISK if self.is_disk_slow else Ailment.NONE

    def _reports(self) -> list[Fitness]:
        """Return the recent reports of the peers that could admit this station's hosts."""
        station, fifo = self.station, self.station.fifo
        oldest = station.now - station.settings.down_after - 4 * self.sync  # they also age during own commits
        peers = [peer for peer in fifo.holders if peer not in fifo.disconnected and self._keeps_up(peer, oldest)]
        return [report for at, report in filter(None, map(fifo.reports.get, peers)) if at > oldest]

    def _keeps_up(self, peer: int, oldest: int) -> bool:
        """Return whether a peer stores what is delivered here, and has not needed since the time `oldest` for that."""
        # Suppose that the other station of a pair is well, but does not hear this one. It lacks what the hosts here
        # have received, and so cannot admit them. If this station stood aside for it, nobody would serve them.
        station = self.station
        stored = station.fifo.stored_by.get(peer, {})
        is_first = peer not in self._goals  # a peer that lags at the onset has yet to show that it keeps up
        since, goal, was_in_time = self._goals.setdefault(peer, (station.now, station.vector(), False))
        if all(stored.get(slot, 0) >= n for slot, n in enumerate(goal)):
            if station.now > since or is_first:
                self._goals[peer] = station.now, station.vector(), since > oldest
            return self._goals[peer][2]
        return was_in_time and since > oldest

    def _is_outdone(self, own: Fitness) -> bool:
        """Return whether hosts are better served by a peer."""
        if own.ailment in (Ailment.NONE, Ailment.NOT_SERVING):  # the rules of membership move the hosts of the latter
            return False
        return self._isolation.hears_nobody or any(self._is_fitter(peer, own) for peer in self._reports())

    def _is_fitter(self, peer: Fitness, own: Fitness) -> bool:
        if own.ailment is not Ailment.SLOW_DISK or peer.ailment > own.ailment:
            return peer.ailment < own.ailment
        # A peer reports a slow disk only after several syncs, but their duration at once. The way back has a lower
        # threshold, so that one large commit at the peer does not bring this station back.
        if self.is_aside:
            return peer.ailment is Ailment.NONE or QUICKER * peer.sync < 2 * own.sync
        return QUICKER * peer.sync < own.sync

    def _consider_standing_aside(self, own: Fitness) -> None:
        station, standing = self.station, self.standing
        if not self._is_outdone(own):
            self._change_since = None
            return
        is_relapse = standing.returned_at is not None and station.now - standing.returned_at < RELAPSE_WITHIN
        onset = max(2 * station.settings.heartbeat, 2 * own.sync, standing.patience if is_relapse else 0)
        if own.ailment not in SHARED or self._has_lasted(onset):
            standing.cause, self._change_since = own.ailment, None
            standing.patience = min(max(PATIENCE_MIN, 2 * standing.patience), PATIENCE_MAX) if is_relapse else 0
            station.notice("warning", "stands-aside", cause=own.ailment.name.lower().replace("_", "-"))

    def _consider_return(self, own: Fitness) -> None:
        station, standing = self.station, self.standing
        if self._is_outdone(own):
            standing.cause, self._change_since, self._missing = own.ailment, None, {}
            return
        # A core that has been rebuilt after a failed commit knows nothing about its peers at first.
        if own.ailment is Ailment.NOT_SERVING or station.fifo.awaits_reports(station.now):
            return
        is_relieved = any(peer.ailment <= own.ailment and not peer.is_aside for peer in self._reports())
        has_waited = self._has_lasted(standing.patience)
        if not is_relieved or (has_waited and self._has_caught_up()):
            standing.cause, standing.returned_at, self._change_since = Ailment.NONE, station.now, None
            station.notice("info", "stands-aside-ended")

    def _has_lasted(self, duration: int) -> bool:
        if self._change_since is None:
            self._change_since = self.station.now
        return self.station.now - self._change_since >= duration

    def _has_caught_up(self) -> bool:
        self._missing = self.station.fifo.missing(self.station.now, self._missing)
        return not self._missing
